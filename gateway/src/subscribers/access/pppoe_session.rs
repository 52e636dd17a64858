//! Accessors for replicated PPPoE sessions: SESSION_ID and IPCP addresses.

use model::{GroupService, Session, SessionKind};
use ppp::Addresses;
use raft_store::State;
use tracing::debug;

pub(super) fn is_pppoe(session: &Session) -> bool {
    session.kind.service() == GroupService::Pppoe
}

pub(super) fn sid_of(session: &Session) -> Option<u16> {
    match &session.kind {
        SessionKind::Ppp(_) => session.kind.pppoe_sid(),
        SessionKind::Dhcp(_) | SessionKind::Static(_) => None,
    }
}

pub(super) fn addresses(session: &Session, state: &State) -> Option<Addresses> {
    let pool = state.pool(&session.pool);
    if pool.is_none() {
        debug!(pool = session.pool, "a session's pool is gone");
    }
    let assigned = session.authorisation.as_ref().map(|assigned| &assigned.dns);
    let assigned = assigned.filter(|dns| !dns.is_empty());
    pool.map(|p| Addresses {
        local: p.gateway,
        peer: session.address,
        dns: assigned.unwrap_or(&p.dns).clone(),
    })
}
