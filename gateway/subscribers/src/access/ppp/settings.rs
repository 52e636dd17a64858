//! The parameters of PPP links, from the configuration and from their sessions.

use crate::access::ipv6;
use config::{Beyond, PppAuth, PppoeConfig};
use model::{Group, Session};
use ppp::{Addresses, AuthProtocol};
use raft_store::{SessionLimits, State};
use std::time::Duration;
use tracing::debug;

/// Returns the PPP server configuration.
pub(super) fn ppp_config(config: &PppoeConfig, group: &Group, state: &State) -> ppp::ServerConfig {
    let default = ppp::ServerConfig::default();
    ppp::ServerConfig {
        mru_octets: default.mru_octets.min(config.mtu.unwrap_or(u16::MAX)),
        name: group.ac_name.clone(),
        auth: config.auth.iter().map(auth_protocol).collect(),
        echo_interval: Duration::from_secs(config.lcp_echo_interval.into()),
        echo_unanswered_max: config.lcp_echo_failure,
        ipv6: ipv6::is_served(group, state),
        ..default
    }
}

fn auth_protocol(auth: &PppAuth) -> AuthProtocol {
    match auth {
        PppAuth::ChapMd5 => AuthProtocol::ChapMd5,
        PppAuth::MsChapV2 => AuthProtocol::MsChapV2,
        PppAuth::Pap => AuthProtocol::Pap,
    }
}

/// Returns the session limits in the state machine's format.
pub(super) fn session_limits(config: &PppoeConfig) -> SessionLimits {
    SessionLimits {
        per_host: config.sessions.per_host,
        per_line: config.sessions.per_vlan.unwrap_or(0),
        per_user: config.sessions.per_user.unwrap_or(0),
        deny: config.sessions.beyond == Beyond::Deny,
    }
}

/// Returns the IPCP parameters of a session.
pub(super) fn addresses(session: &Session, state: &State) -> Option<Addresses> {
    let Some(pool) = state.pool(&session.pool) else {
        debug!(pool = session.pool, "a session's pool is gone");
        return None;
    };
    let assigned = session.authorisation.as_ref().map(|assigned| &assigned.answer.dns);
    let assigned = assigned.filter(|dns| !dns.is_empty());
    Some(Addresses {
        local: pool.gateway,
        peer: session.address,
        dns: assigned.unwrap_or(&pool.dns).clone(),
    })
}
