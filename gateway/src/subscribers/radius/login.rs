//! Logins: what a subscriber shows goes to a server, and what the server gives comes back.

use super::{Radius, names};
use crate::subscribers::access::{Grant, LoginOutcome, LoginRequest};
use ::radius::{Accept, Answer, BadValue, FramedIp, GiveUp, Problem, Request};
use model::{Authorisation, Ipv4Net, Ipv6Wish};
use ppp::Credentials;
use raft_store::LEVEL_DNS_V6;
use std::sync::PoisonError;
use std::time::Duration;
use tracing::{debug, warn};

/// Values of attributes that are told of.
const TOLD_MAX: usize = 1000;
/// How long a new configuration may take until its clients are there.
const SETUP_WITHIN: Duration = Duration::from_secs(1);

impl Radius {
    /// Asks whether a subscriber may come in. Dropping the future takes the question back.
    pub(crate) async fn login(&self, request: LoginRequest) -> LoginOutcome {
        let mut setup = self.setup.subscribe();
        // The engine may have read the new configuration first.
        let client = setup.wait_for(|setup| setup.authentication.is_some());
        let client = match tokio::time::timeout(SETUP_WITHIN, client).await {
            Ok(Ok(setup)) => setup.authentication.clone(),
            Ok(Err(_)) | Err(_) => None,
        };
        let Some(client) = client else { return LoginOutcome::Silence };
        let LoginRequest { credentials, attachment, service, agent, names } = request;
        let is_ms_chap = matches!(credentials, Credentials::MsChapV2 { .. });
        // There is no session yet that an id could be of.
        // A server may have put another name in its place for accounting; the proof is for this one.
        let username = credentials.username().to_owned();
        let asked = Authorisation { username, ..names.clone() };
        let identity = names::identity(&asked, attachment, service, &agent, String::new());
        let question = Request::access(&identity, shown(credentials));
        match client.ask(question).await {
            Ok(Answer::Accept(mut accept)) => {
                for problem in &accept.problems {
                    self.tell(problem, &names.username);
                }
                if is_ms_chap && accept.ms_chap2_success.is_none() {
                    self.counters.add("auth", "radius_without_proof");
                    let message = "the server has not proven itself".to_owned();
                    return LoginOutcome::Rejected { message };
                }
                if self.local.store.state().level() < LEVEL_DNS_V6 {
                    accept.dns_v6.clear();
                }
                LoginOutcome::Accepted(Box::new(grant(*accept, names)))
            }
            Ok(Answer::Reject(reject)) => {
                LoginOutcome::Rejected { message: reject.ms_chap_error.unwrap_or(reject.message) }
            }
            // No answer to an Access-Request.
            Ok(Answer::Recorded | Answer::Done | Answer::Refused(_)) => LoginOutcome::Silence,
            Err(GiveUp::Unsendable(error)) => {
                debug!(%error, username = names.username, "a login cannot be asked for");
                LoginOutcome::Rejected { message: "authentication failed".to_owned() }
            }
            Err(why) => {
                self.counters.add("radius_authentication", why.label());
                LoginOutcome::Silence
            }
        }
    }

    /// Says once what a server sends that cannot be used, or does nothing here.
    fn tell(&self, problem: &Problem, username: &str) {
        self.counters.add("radius_authentication", "unusable_attribute");
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        // What has no effect has none with any value.
        let has_effect = problem.why != BadValue::NoEffect;
        let value = if has_effect { problem.value.clone() } else { String::new() };
        if told.len() < TOLD_MAX && told.insert((problem.attribute, value)) {
            let value = &problem.value;
            warn!(event = "TANDEM-RADIUS-ATTRIBUTE", %problem, value, username, "an attribute of a RADIUS server is not used");
        }
    }
}

/// What a subscriber has shown, in the words of RADIUS.
fn shown(credentials: Credentials) -> ::radius::Credentials {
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

/// What an Access-Accept says of IPv6. A session has one pool for all of it, and one of each kind.
fn ipv6(accept: &Accept) -> Ipv6Wish {
    let pools = [&accept.link_prefix_pool, &accept.delegated_prefix_pool, &accept.address_v6_pool];
    Ipv6Wish {
        pool: pools.into_iter().flatten().next().cloned(),
        link: accept.link_prefixes.first().copied(),
        address: accept.addresses_v6.first().copied(),
        delegated: accept.delegated_prefixes.first().copied(),
    }
}

/// What an Access-Accept gives to a session that is called `names`.
fn grant(accept: Accept, names: Authorisation) -> Grant {
    let ipv6 = ipv6(&accept);
    let rate = accept.limits.rate;
    let terms = names::terms(accept.limits);
    let routes: Vec<Ipv4Net> = accept.routes.iter().map(|route| route.network).collect();
    let username = accept.username.unwrap_or_else(|| names.username.clone());
    let (dns, dns_v6) = (accept.dns, accept.dns_v6);
    Grant {
        message: accept.ms_chap2_success.unwrap_or(accept.message),
        authorisation: Authorisation { username, terms, dns, routes, dns_v6, ..names },
        down_bps: rate.down_bps,
        up_bps: rate.up_bps,
        address: match accept.address {
            FramedIp::Any => None,
            FramedIp::Fixed(address) => Some(address),
        },
        pool: accept.pool,
        ipv6: Some(ipv6).filter(|wish| *wish != Ipv6Wish::default()),
        mtu: accept.mtu.map(|mtu| u16::try_from(mtu).unwrap_or(u16::MAX)),
    }
}
