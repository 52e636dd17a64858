//! RADIUS authentication: builds the Access-Request and converts the response to a grant.

use super::{Radius, attributes};
use crate::subscribers::access::{Grant, LoginOutcome, LoginRequest};
use ::radius::{Accept, Answer, BadValue, FramedIp, GiveUp, Limits, Names, Problem, Request, attr};
use model::{Authorisation, DhcpSettings, GroupService, Ipv4Net, Ipv6Request};
use ppp::Credentials;
use raft_store::{LEVEL_DNS_V6, LEVEL_PLANS, State};
use std::sync::PoisonError;
use std::time::Duration;
use tracing::{debug, warn};

/// Maximum number of distinct unusable attribute values that are logged.
const LOGGED_MAX: usize = 1000;
/// How long a login waits for the clients of a new configuration.
const SETUP_TIMEOUT: Duration = Duration::from_secs(1);

impl Radius {
    /// Authenticates a subscriber. Dropping the future cancels the request.
    pub(crate) async fn login(&self, request: LoginRequest) -> LoginOutcome {
        let mut setup = self.setup.subscribe();
        // The access engine may have seen the new configuration first.
        let client = setup.wait_for(|setup| setup.authentication.is_some());
        let client = match tokio::time::timeout(SETUP_TIMEOUT, client).await {
            Ok(Ok(setup)) => setup.authentication.clone(),
            Ok(Err(_)) | Err(_) => None,
        };
        let Some(client) = client else { return LoginOutcome::Timeout };
        let LoginRequest { credentials, attachment, service, agent, names } = request.clone();
        let is_ms_chap = matches!(credentials, Credentials::MsChapV2 { .. });
        // There is no session ID yet. Use the credentials' username, because a server may have replaced the accounting
        // name.
        let username = credentials.username().to_owned();
        let login_names = Authorisation { username, ..names.clone() };
        let mut identity =
            attributes::identity(&login_names, attachment, service, &agent, String::new());
        identity.has_accel_ids = self.setup.borrow().config.formats.accel_ids;
        let access_request = Request::access(&identity, to_radius(credentials));
        match client.send(access_request).await {
            Ok(Answer::Accept(mut accept)) => {
                let state = self.context.store.state();
                let unknown = resolve_names(&mut accept.limits, &state);
                let pool = accept.pool.as_ref().filter(|name| state.pool(name).is_none());
                let pool = pool.map(|name| Problem {
                    attribute: attr::FRAMED_POOL,
                    value: format!("{name:?}"),
                    why: BadValue::NoPool,
                });
                let mask = accept.limits.dhcp.prefix_len.filter(|_| service != GroupService::Dhcp);
                let mask = mask.map(|len| Problem {
                    attribute: attr::FRAMED_IP_NETMASK,
                    value: format!("/{len}"),
                    why: BadValue::NoEffect,
                });
                for problem in accept.problems.iter().chain(&unknown).chain(&pool).chain(&mask) {
                    self.counters.add("radius_authentication", "unusable_attribute");
                    self.log_unusable(problem, &names.username);
                }
                if is_ms_chap && accept.ms_chap2_success.is_none() {
                    self.counters.add("auth", "radius_without_proof");
                    let message = "the server has not proven itself".to_owned();
                    return LoginOutcome::Rejected { message };
                }
                if state.level() < LEVEL_DNS_V6 {
                    accept.dns_v6.clear();
                }
                let mut grant = grant(*accept, names);
                grant.authorisation.dhcp.take_if(|_| service != GroupService::Dhcp);
                if state.level() < LEVEL_PLANS {
                    grant.authorisation = grant.authorisation.without_level_9();
                }
                LoginOutcome::Accepted(Box::new(grant))
            }
            Ok(Answer::Reject(reject)) => {
                self.forget_reply(&attachment);
                LoginOutcome::Rejected { message: reject.ms_chap_error.unwrap_or(reject.message) }
            }
            // These are not valid responses to an Access-Request.
            Ok(Answer::Recorded | Answer::Done | Answer::Refused(_)) => LoginOutcome::Timeout,
            Err(GiveUp::Unsendable(error)) => {
                debug!(%error, username = names.username, "cannot encode the Access-Request");
                LoginOutcome::Rejected { message: "authentication failed".to_owned() }
            }
            Err(why) => {
                self.counters.add("radius_authentication", why.label());
                let grant = self
                    .fallback(&request)
                    .inspect(|_| self.counters.add("auth", "radius_fallback"));
                grant.map_or(LoginOutcome::Timeout, |grant| LoginOutcome::Accepted(Box::new(grant)))
            }
        }
    }

    /// Logs, once per value, an attribute that is invalid or unsupported.
    pub(super) fn log_unusable(&self, problem: &Problem, username: &str) {
        let mut logged_attributes =
            self.logged_attributes.lock().unwrap_or_else(PoisonError::into_inner);
        // An unsupported attribute is logged once, whatever its value.
        let has_effect = !matches!(problem.why, BadValue::NoEffect | BadValue::Priority);
        let value = if has_effect { problem.value.clone() } else { String::new() };
        if logged_attributes.len() < LOGGED_MAX
            && logged_attributes.insert((problem.attribute, value))
        {
            let value = &problem.value;
            warn!(event = "TANDEM-RADIUS-ATTRIBUTE", %problem, value, username, "a RADIUS attribute has no effect or a doubtful value");
        }
    }
}

/// Interprets the names of filters and plans by the configuration, and returns those that mean nothing.
pub(super) fn resolve_names(limits: &mut Limits, state: &State) -> Vec<Problem> {
    let running = crate::settings::running(state);
    let is_plan = |name: &str| state.plans().get(name).is_some();
    limits.resolve(Names { is_filter: &|name| running.config.is_filter(name), is_plan: &is_plan })
}

/// Converts PPP credentials to RADIUS credentials.
fn to_radius(credentials: Credentials) -> ::radius::Credentials {
    match credentials {
        Credentials::Pap { password, .. } => ::radius::Credentials::Pap { password },
        Credentials::Chap { id, challenge, response, .. } => {
            ::radius::Credentials::Chap { id, challenge, response }
        }
        Credentials::MsChapV2 { id, challenge, response, .. } => ::radius::Credentials::MsChapV2 {
            id,
            challenge,
            peer_challenge: response.peer_challenge,
            response: response.nt_response,
        },
    }
}

/// Returns the IPv6 attributes of an Access-Accept. A session has one pool and one assignment of each kind.
fn ipv6(accept: &Accept) -> Ipv6Request {
    let pools = [&accept.link_prefix_pool, &accept.delegated_prefix_pool, &accept.address_v6_pool];
    Ipv6Request {
        pool: pools.into_iter().flatten().next().cloned(),
        link: accept.link_prefixes.first().copied(),
        address: accept.addresses_v6.first().copied(),
        delegated: accept.delegated_prefixes.first().copied(),
    }
}

/// Converts an Access-Accept to the grant for a session with the identifiers `names`.
fn grant(accept: Accept, names: Authorisation) -> Grant {
    let ipv6 = ipv6(&accept);
    let (rate, dhcp) = (
        accept.limits.rate,
        Some(accept.limits.dhcp).filter(|dhcp| *dhcp != DhcpSettings::default()),
    );
    let mut terms = attributes::terms(accept.limits);
    for timeout_s in [&mut terms.session_timeout_s, &mut terms.idle_timeout_s] {
        timeout_s.take_if(|seconds| *seconds == 0);
    }
    let routes: Vec<Ipv4Net> = accept.routes.iter().map(|route| route.network).collect();
    let username = accept.username.unwrap_or_else(|| names.username.clone());
    let (dns, dns_v6) = (accept.dns, accept.dns_v6);
    Grant {
        message: accept.ms_chap2_success.unwrap_or(accept.message),
        authorisation: Authorisation { username, terms, dns, routes, dns_v6, dhcp, ..names },
        down_bps: rate.down_bps,
        up_bps: rate.up_bps,
        address: match accept.address {
            FramedIp::Any => None,
            FramedIp::Fixed(address) => Some(address),
        },
        pool: accept.pool,
        ipv6: Some(ipv6).filter(|wish| *wish != Ipv6Request::default()),
        mtu: accept.mtu.map(|mtu| u16::try_from(mtu).unwrap_or(u16::MAX)),
    }
}
