//! Automatic reconnection of IPoE sessions after a disconnect by an operator or a RADIUS server.
//!
//! A DHCP client does not notice the disconnect and would be offline until its next renewal. It is therefore
//! reauthorised after a short delay and keeps its leases. A client that is suspended, rejected or assigned another
//! address stays offline until it sends DHCP again.

use super::{Admission, DhcpAccess, Grant};
use crate::settings::users::is_suspended;
use crate::subscribers::access::engine::{Pending, Wire};
use crate::subscribers::access::host_logins::{PendingLogin, Trigger};
use model::{DhcpClient, DownReason, Ipv6Request, Ipv6Use, Session, SessionKind, Tick};
use raft_store::{LeaseGrant, SessionOp, State};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Delay before reconnecting, which gives the operator time to delete the pool.
const RECONNECT_DELAY: Duration = Duration::from_secs(3);

/// Maximum number of suspended clients whose leases are remembered.
const SUSPENDED_MAX: usize = 10_000;

/// Ended sessions whose clients still hold their leases.
#[derive(Default)]
pub(in crate::subscribers::access) struct Reconnects {
    /// Sessions to reconnect, with their due times.
    due: VecDeque<(Tick, Arc<Session>)>,
    /// Sessions of suspended customers, to reconnect when the suspension is lifted.
    suspended: VecDeque<Arc<Session>>,
}

impl Reconnects {
    pub(super) fn add(&mut self, session: &Arc<Session>, state: &State, now: Tick) {
        if !is_suspended(state, &session.username) {
            return self.due.push_back((now + RECONNECT_DELAY, Arc::clone(session)));
        }
        if self.suspended.len() >= SUSPENDED_MAX {
            self.suspended.pop_front();
        }
        self.suspended.push_back(Arc::clone(session));
    }

    /// Rechecks the suspended sessions after a customer record changed.
    pub(in crate::subscribers::access) fn on_users_changed(&mut self, state: &State, now: Tick) {
        for session in std::mem::take(&mut self.suspended) {
            self.add(&session, state, now);
        }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        self.due.front().map(|(at, _)| *at)
    }

    fn next(&mut self, now: Tick) -> Option<Arc<Session>> {
        self.due.pop_front_if(|(at, _)| *at <= now).map(|(_, session)| session)
    }
}

/// Returns whether the client of an ended session still holds a usable lease.
pub(super) fn has_lease(session: &Session, reason: DownReason, state: &State) -> bool {
    let SessionKind::Dhcp(lease) = &session.kind else { return false };
    let client = DhcpClient::of(session);
    let matches_reservation = client.as_ref().is_some_and(|client| {
        let reserved = state.reserved_address(session.group, None, client);
        reserved.is_none_or(|address| address == session.address)
    });
    reason == DownReason::AdminReset
        && !session.waits_for_dhcp()
        && lease.expires_at > state.time()
        && state.session_by_address(session.address).is_none()
        && matches_reservation
        && !state.is_reserved_for_other(session.address, client.as_ref())
}

impl DhcpAccess {
    /// Reconnects the sessions that are due.
    pub(super) fn reconnect_due(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        while let Some(session) = self.reconnects.next(now) {
            if has_lease(&session, DownReason::AdminReset, state)
                && !is_suspended(state, &session.username)
            {
                self.reauthorise(wire, &session, state, now);
            }
        }
    }

    /// Reauthorises the client of an ended session.
    fn reauthorise(&mut self, wire: &mut Wire, session: &Arc<Session>, state: &State, now: Tick) {
        let from = session.attachment;
        self.host_logins.forget(wire, from);
        let s_tag = from.vlans.has_service_tag();
        let pending_login =
            PendingLogin { from, s_tag, trigger: Trigger::Ended(Arc::clone(session)) };
        match self.host_logins.admit(wire, from, &session.agent_ids(), pending_login, state, now) {
            Admission::Admit(grant) => {
                self.propose_reconnect(wire, session, grant.as_deref(), state)
            }
            Admission::Deny(None) => {}
            Admission::Deny(Some(reason)) => self.counters.add("dhcp_drop", reason),
        }
    }

    /// Proposes the successor of an ended session, with the client's existing leases.
    pub(super) fn propose_reconnect(
        &self,
        wire: &mut Wire,
        previous: &Arc<Session>,
        grant: Option<&Grant>,
        state: &State,
    ) {
        let SessionKind::Dhcp(lease) = &previous.kind else { return };
        let (until, now) = (lease.expires_at.as_secs(), state.time().as_secs());
        let is_other = |address| address != previous.address;
        // RADIUS may have assigned another address, or the client may have reconnected by itself.
        if grant.and_then(|grant| grant.address).is_some_and(is_other)
            || state.sessions_by_attachment(wire.group, &previous.attachment).next().is_some()
        {
            return;
        }
        let Some(pool) = state.pool(&previous.pool) else { return };
        let old_ipv6 = previous.ipv6.as_deref();
        let same_ipv6 = old_ipv6.map(|old_ipv6| Ipv6Request {
            pool: Some(old_ipv6.pool.clone()),
            link: old_ipv6.get(Ipv6Use::Link),
            address: old_ipv6.address,
            delegated: old_ipv6.get(Ipv6Use::Delegated),
        });
        let op = SessionOp::LeaseGrant(LeaseGrant {
            attachment: previous.attachment,
            client_id: lease.client_id.clone(),
            hostname: lease.hostname.clone(),
            relay_info: lease.relay_info.clone(),
            address: Some(previous.address),
            lease_s: u32::try_from(until.saturating_sub(now).max(1)).unwrap_or(u32::MAX),
            pool: Some(previous.pool.clone()),
            rate: grant.and_then(|grant| grant.rate(pool.group, pool.service, state)),
            authorisation: grant.map(|grant| Box::new(grant.authorisation.clone())),
            ipv6: grant.and_then(|grant| grant.ipv6.clone()).or(same_ipv6).map(Box::new),
            router: lease.router,
        });
        wire.propose(Pending::Reconnect { previous: Arc::clone(previous) }, op);
    }
}
