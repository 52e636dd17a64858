//! PPPoE sessions as the log has them: their SESSION_ID and addresses.

use model::{GroupService, Session, SessionKind};
use ppp::Addresses;
use raft_store::State;
use tracing::debug;

pub(super) fn is_pppoe(session: &Session) -> bool {
    session.kind.service() == GroupService::Pppoe
}

pub(super) fn sid_of(session: &Session) -> Option<u16> {
    match &session.kind {
        SessionKind::Pppoe(pppoe) => Some(pppoe.sid),
        SessionKind::Dhcp(_) | SessionKind::Static(_) => None,
    }
}

pub(super) fn addresses(session: &Session, state: &State) -> Option<Addresses> {
    let pool = state.pool(&session.pool);
    if pool.is_none() {
        debug!(pool = session.pool, "a session's pool is gone");
    }
    let given = session.authorisation.as_ref().map(|given| &given.dns);
    let given = given.filter(|dns| !dns.is_empty());
    pool.map(|p| Addresses {
        local: p.gateway,
        peer: session.address,
        dns: given.unwrap_or(&p.dns).clone(),
    })
}
