//! IPoE sessions that an operator or a server has ended: their clients know of nothing, and go on using their leases.
//!
//! Such a client would be without service until it renews, half an hour later. So it is let in anew after a moment, on what its login gives
//! by now, and keeps its leases. Who is suspended, refused, or meant to have another address stays out until it asks.

use super::{Admission, DhcpAccess, Grant};
use crate::settings::users::is_suspended;
use crate::subscribers::access::engine::{Pending, Wire};
use crate::subscribers::access::host_logins::{PendingLogin, Said};
use model::{DhcpClient, DownReason, Ipv6Use, Ipv6Wish, Session, SessionKind, Tick};
use raft_store::{LeaseGrant, SessionOp, State};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// How long such a client stays out: whoever has ended its session may be about to take the pool away.
const PAUSE: Duration = Duration::from_secs(3);

/// Suspended clients whose leases are remembered.
const KEPT_OUT_MAX: usize = 10_000;

/// Ended sessions whose clients go on using their leases.
#[derive(Default)]
pub(in crate::subscribers::access) struct Returning {
    /// Those that come back, and when.
    due: VecDeque<(Tick, Arc<Session>)>,
    /// Those of suspended customers, who come back when that ends.
    kept_out: VecDeque<Arc<Session>>,
}

impl Returning {
    pub(super) fn add(&mut self, session: &Arc<Session>, state: &State, now: Tick) {
        if !is_suspended(state, &session.username) {
            return self.due.push_back((now + PAUSE, Arc::clone(session)));
        }
        if self.kept_out.len() >= KEPT_OUT_MAX {
            self.kept_out.pop_front();
        }
        self.kept_out.push_back(Arc::clone(session));
    }

    /// Looks who is suspended still.
    pub(in crate::subscribers::access) fn on_users(&mut self, state: &State, now: Tick) {
        for session in std::mem::take(&mut self.kept_out) {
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

/// Whether the client of an ended session goes on using its lease.
pub(super) fn has_lease(session: &Session, reason: DownReason, state: &State) -> bool {
    let SessionKind::Dhcp(lease) = &session.kind else { return false };
    let client = DhcpClient::of(session);
    let is_for_it = client.as_ref().is_some_and(|client| {
        let reserved = state.reserved_address(session.group, None, client);
        reserved.is_none_or(|address| address == session.address)
    });
    reason == DownReason::AdminReset
        && !session.waits_for_dhcp()
        && lease.expires_at > state.time()
        && state.session_by_address(session.address).is_none()
        && is_for_it
        && !state.is_for_another(session.address, client.as_ref())
}

impl DhcpAccess {
    /// Lets those in whose pause is over.
    pub(super) fn let_return(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        while let Some(session) = self.returning.next(now) {
            if has_lease(&session, DownReason::AdminReset, state)
                && !is_suspended(state, &session.username)
            {
                self.ask_again(wire, &session, state, now);
            }
        }
    }

    /// Asks whether the client of an ended session may come in again.
    fn ask_again(&mut self, wire: &mut Wire, session: &Arc<Session>, state: &State, now: Tick) {
        let from = session.attachment;
        self.host_logins.forget(wire, from);
        let s_tag = from.vlans.has_service_tag();
        let waiting = PendingLogin { from, s_tag, said: Said::Ended(Arc::clone(session)) };
        match self.host_logins.admit(wire, (from, session.agent_ids()), waiting, state, now) {
            Admission::In(grant) => self.bring_back(wire, session, grant.as_deref(), state),
            Admission::Out(None) => {}
            Admission::Out(Some(reason)) => self.counters.add("dhcp_drop", reason),
        }
    }

    /// Proposes the successor of an ended session, with the leases that its client has.
    pub(super) fn bring_back(
        &self,
        wire: &mut Wire,
        former: &Arc<Session>,
        grant: Option<&Grant>,
        state: &State,
    ) {
        let SessionKind::Dhcp(lease) = &former.kind else { return };
        let (until, now) = (lease.expires_at.as_secs(), state.time().as_secs());
        let is_other = |address| address != former.address;
        // Its login may have given it another address, or its client may have asked by itself meanwhile.
        if grant.and_then(|grant| grant.address).is_some_and(is_other)
            || state.sessions_by_attachment(wire.group, &former.attachment).next().is_some()
        {
            return;
        }
        let Some(pool) = state.pool(&former.pool) else { return };
        let had = former.ipv6.as_deref();
        let keeps = had.map(|had| Ipv6Wish {
            pool: Some(had.pool.clone()),
            link: had.get(Ipv6Use::Link),
            address: had.address,
            delegated: had.get(Ipv6Use::Delegated),
        });
        let op = SessionOp::LeaseGrant(LeaseGrant {
            attachment: former.attachment,
            client_id: lease.client_id.clone(),
            hostname: lease.hostname.clone(),
            relay_info: lease.relay_info.clone(),
            address: Some(former.address),
            lease_s: u32::try_from(until.saturating_sub(now).max(1)).unwrap_or(u32::MAX),
            pool: Some(former.pool.clone()),
            rate: grant.and_then(|grant| grant.rate(pool.group, pool.service, state)),
            authorisation: grant.map(|grant| Box::new(grant.authorisation.clone())),
            ipv6: grant.and_then(|grant| grant.ipv6.clone()).or(keeps).map(Box::new),
            router: lease.router,
        });
        wire.propose(Pending::Return { former: Arc::clone(former) }, op);
    }
}
