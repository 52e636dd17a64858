//! Builds a login's Access-Request, and converts the Access-Accept to a grant. No I/O and no clock.

use super::attributes;
use crate::settings::running;
use crate::subscribers::access::{Grant, LoginOutcome, LoginRequest};
use ::radius::{Accept, BadValue, FramedIp, Limits, Names, Problem, Request, attr};
use model::{Authorisation, DhcpSettings, GroupService, Ipv4Net, Ipv6Request};
use ppp::Credentials;
use raft_store::{LEVEL_DNS_V6, LEVEL_PLANS, State};

/// Returns the Access-Request of a login.
#[must_use]
pub fn request(login: &LoginRequest, state: &State) -> Request {
    let LoginRequest { credentials, attachment, service, agent, names } = login.clone();
    // There is no session ID yet. Use the credentials' username, because a server may have replaced the accounting name.
    let names = Authorisation { username: credentials.username().to_owned(), ..names };
    let mut identity = attributes::identity(&names, attachment, service, &agent, String::new());
    identity.has_accel_ids = running(state).config.radius.formats.accel_ids;
    Request::access(&identity, to_radius(credentials))
}

/// Returns the outcome of an Access-Accept, and the attributes that have no effect.
#[must_use]
pub fn outcome(
    mut accept: Accept,
    login: &LoginRequest,
    state: &State,
) -> (LoginOutcome, Vec<Problem>) {
    let mut problems = std::mem::take(&mut accept.problems);
    problems.extend(resolve_names(&mut accept.limits, state));
    let pool = accept.pool.as_ref().filter(|name| state.pool(name).is_none());
    problems.extend(pool.map(|name| Problem {
        attribute: attr::FRAMED_POOL,
        value: format!("{name:?}"),
        why: BadValue::NoPool,
    }));
    let is_dhcp = login.service == GroupService::Dhcp;
    problems.extend(accept.limits.dhcp.prefix_len.filter(|_| !is_dhcp).map(|len| Problem {
        attribute: attr::FRAMED_IP_NETMASK,
        value: format!("/{len}"),
        why: BadValue::NoEffect,
    }));
    if state.level() < LEVEL_DNS_V6 {
        accept.dns_v6.clear();
    }
    let mut grant = grant(accept, login.names.clone());
    grant.authorisation.dhcp.take_if(|_| !is_dhcp);
    if state.level() < LEVEL_PLANS {
        grant.authorisation = grant.authorisation.without_level_9();
    }
    (LoginOutcome::Accepted(Box::new(grant)), problems)
}

/// Interprets the names of filters and plans by the configuration, and returns those that mean nothing.
pub(super) fn resolve_names(limits: &mut Limits, state: &State) -> Vec<Problem> {
    let running = running(state);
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
