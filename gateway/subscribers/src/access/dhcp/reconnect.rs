//! Gives a DHCP client a new session after its last has ended without the client knowing.
//!
//! The client would be offline until its next renewal. It is authorised again and keeps its leases: shortly after a
//! disconnect, when its customer's record changes, and when it sends a packet. A client that is suspended, rejected or
//! assigned another address stays offline.
//!
//! A *kept lease* is the replicated record of a lease that is still valid although its session has ended. To *propose*
//! is to submit a change to the Raft log. `Bug::is_planted` is true only in tests that inject a fault to prove that
//! they detect it.

use super::logins::{Client, PendingLogin, Trigger};
use super::pool_choice::{is_moved_by_record, needs_other_pool};
use super::{DhcpAccess, Grant};
use crate::access::admission::Decision;
use crate::access::engine::{Pending, Wire};
use context::settings::running;
use context::settings::users::is_suspended;
use dhcp::wire::{Message, MessageType};
use model::{
    Attachment, DhcpClient, DownReason, GroupId, Inheritance, Ipv6Request, Ipv6Use, Pool, Session,
    SessionId, SessionKind, Tick,
};
use platform::Bug;
use raft_store::{CustomerNames, KeptLease, LeaseGrant, Refusal, SessionOp, State};
use std::collections::{BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

/// Delay before reconnecting, which gives the operator time to delete the pool. Also the least time between two
/// attempts.
const RECONNECT_DELAY: Duration = Duration::from_secs(3);

/// Ended sessions whose clients still hold their leases.
#[derive(Default)]
pub(in crate::access) struct Reconnects {
    /// The end of each delay, and whether the session is then reconnected.
    delays: VecDeque<(Tick, Arc<Session>, bool)>,
    /// The sessions whose packets start no attempt now.
    delayed: BTreeSet<SessionId>,
}

impl Reconnects {
    pub(super) fn add(&mut self, session: &Arc<Session>, now: Tick) {
        self.delay(session, true, now);
    }

    fn delay(&mut self, session: &Arc<Session>, is_due_then: bool, now: Tick) {
        self.delayed.insert(session.id);
        self.delays.push_back((now + RECONNECT_DELAY, Arc::clone(session), is_due_then));
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        self.delays.front().map(|(at, ..)| *at)
    }
}

/// Returns whether the client of an ended session still holds a usable lease.
pub(super) fn has_lease(session: &Session, state: &State) -> bool {
    let SessionKind::Dhcp(lease) = &session.kind else { return false };
    let Some(client) = DhcpClient::of(session) else { return false };
    // The lease is unusable if the client now has a reservation for another address.
    let reserved = state.reserved_address(session.group, None, &client);
    let matches_reservation = reserved.is_none_or(|address| address == session.address);
    !session.waits_for_dhcp()
        && lease.expires_at > state.time()
        && state.session_by_address(session.address).is_none()
        && matches_reservation
        && !state.is_reserved_for_other(session.address, Some(&client))
}

/// Returns the request for the IPv6 prefixes of an ended session.
pub(super) fn same_ipv6(previous: &Session) -> Option<Ipv6Request> {
    previous.ipv6.as_deref().map(|old| Ipv6Request {
        pool: Some(old.pool.clone()),
        link: old.get(Ipv6Use::Link),
        address: old.address,
        delegated: old.get(Ipv6Use::Delegated),
    })
}

/// Returns the address in `pool` that a host without a DHCP session already uses: that of its login at the first
/// packet, or that of the lease of its ended session.
pub(super) fn kept_address(pool: &Pool, host: Attachment, state: &State) -> Option<Ipv4Addr> {
    let mut here = state.sessions_by_attachment(pool.group, &host);
    if let Some(session) = here.find(|s| s.is_first_packet_login() && pool.contains(s.address)) {
        return Some(session.address);
    }
    let session = &state.kept_lease_of(pool.group, host)?.session;
    (pool.contains(session.address) && has_lease(session, state)).then_some(session.address)
}

/// Returns the operation for a DHCPRELEASE of a lease without a session.
pub(super) fn release(
    state: &State,
    group: GroupId,
    host: Attachment,
    payload: &[u8],
) -> Option<SessionOp> {
    let session = &state.kept_lease_of(group, host)?.session;
    let message = Message::decode(payload).ok()?;
    if message.kind != MessageType::Release || message.ciaddr != session.address {
        return None;
    }
    Some(SessionOp::Down { session: session.id, reason: DownReason::UserRequest })
}

/// Ends the sessions of removed customers, which would otherwise go on without their rates and restrictions.
fn end_unknown(wire: &mut Wire, names: &CustomerNames, state: &State) {
    let group = wire.group;
    for session in state.sessions_of(group) {
        if !matches!(session.kind, SessionKind::Dhcp(_)) || !names.may_own(session) {
            continue;
        }
        if !Client::of(session, state).is_known(group, state) {
            let down = SessionOp::Down { session: session.id, reason: DownReason::AdminReset };
            wire.propose(Pending::Nothing, down);
        }
    }
}

impl DhcpAccess {
    /// Reconnects the sessions that are due.
    pub(super) fn reconnect_due(&mut self, wire: &mut Wire, state: &State, now: Tick) {
        while let Some((_, session, is_due)) =
            self.reconnects.delays.pop_front_if(|(at, ..)| *at <= now)
        {
            self.reconnects.delayed.remove(&session.id);
            // This delay has only limited the rate of attempts.
            if !is_due {
                continue;
            }

            // The client or an operator may have ended the lease meanwhile.
            let is_kept = state.kept_lease(session.address).is_some();
            if is_kept && has_lease(&session, state) {
                self.forget(wire, session.attachment);
                self.reauthorise(wire, &session, state, now);
            } else if session.waits_for_dhcp() {
                // An IPv6-only host gets its next session by answering a probe.
                self.forget(wire, session.attachment);
                self.probe_again(wire, &session, state, now);
            }
        }
    }

    /// Handles a packet from an address without a session. Returns whether its sender has a lease for it.
    pub(in crate::access) fn on_source(
        &mut self,
        wire: &mut Wire,
        (address, from): (Ipv4Addr, Attachment),
        state: &State,
        now: Tick,
    ) -> bool {
        // The source is the leased address itself, or lies in a network that was routed to the sender.
        let kept = state.kept_lease(address).or_else(|| {
            let lease = state.kept_lease_of(wire.group, from)?;
            let is_routed_to_sender =
                lease.session.routes().any(|net| net.contains(&IpAddr::from(address)));
            is_routed_to_sender.then_some(lease)
        });
        let Some(KeptLease { session, .. }) = kept else { return false };
        // An IPv6-only host was never given its IPv4 address.
        if session.waits_for_dhcp() {
            return false;
        }
        let is_from_client = session.group == wire.group && session.station() == from;
        if !is_from_client {
            return false;
        }

        // The client keeps sending, so a later packet starts the attempt that is skipped here.
        let is_paused = self.is_stopped
            || wire.quorum.is_lost()
            || self.reconnects.delayed.contains(&session.id);
        if !is_paused && has_lease(session, state) && !Bug::PacketIgnored.is_planted() {
            self.reconnects.delay(session, false, now);
            self.reauthorise(wire, session, state, now);
        }
        true
    }

    /// Handles an IPv6 packet from a host without a session, which may have a lease.
    pub(in crate::access) fn on_ipv6_source(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        state: &State,
        now: Tick,
    ) {
        let Some(KeptLease { session, .. }) = state.kept_lease_of(wire.group, from) else { return };
        if !session.waits_for_dhcp() {
            self.on_source(wire, (session.address, from), state, now);
        } else if !wire.quorum.is_lost() && !self.reconnects.delayed.contains(&session.id) {
            self.reconnects.delay(session, false, now);
            self.probe_again(wire, session, state, now);
        }
    }

    /// Reconnects the disconnected clients of customers whose records have changed.
    pub(in crate::access) fn on_customers_changed(
        &mut self,
        wire: &mut Wire,
        names: &CustomerNames,
        state: &State,
        now: Tick,
    ) {
        if names.is_empty() || Bug::EnableIgnored.is_planted() {
            return;
        }
        for lease in state.kept_leases().filter(|lease| lease.reason == DownReason::AdminReset) {
            if lease.session.group == wire.group && names.may_own(&lease.session) {
                self.reconnects.add(&lease.session, now);
            }
        }
        // A changed MAC address that has no record belongs to a customer that was removed.
        if self.needs_record()
            && names.macs().any(|mac| state.subscriber_by_login(&mac.to_string()).is_none())
        {
            end_unknown(wire, names, state);
        }
    }

    /// Reports why the client of an ended session stays offline.
    pub(in crate::access) fn on_reconnect_refused(
        &self,
        previous: &Session,
        refusal: &Refusal,
        state: &State,
    ) {
        // A stale epoch means that this node is no longer active, which says nothing about the client.
        if !matches!(refusal, Refusal::StaleEpoch { .. }) {
            self.counters.on_refusal(refusal);
            self.log_refusal(previous.account(), &previous.attachment, &refusal.to_string(), state);
        }
    }

    /// Reauthorises the client of an ended session.
    fn reauthorise(&mut self, wire: &mut Wire, session: &Arc<Session>, state: &State, now: Tick) {
        if session.names().any(|name| is_suspended(state, name)) {
            return;
        }
        let from = session.attachment;
        let s_tag = from.vlans.has_service_tag();
        let pending_login =
            PendingLogin { from, s_tag, trigger: Trigger::Ended(Arc::clone(session)) };
        match self.admit(wire, &Client::of(session, state), pending_login, state, now) {
            Some(Decision::Admit(grant)) => {
                self.propose_reconnect(wire, session, grant.as_deref(), state)
            }
            Some(refused) => self.counters.add("dhcp_drop", refused.label()),
            None => {}
        }
    }

    /// Proposes the successor of an ended session, with the client's existing leases.
    ///
    /// `grant` is the new answer from RADIUS. It is `None` if DHCP clients do not use RADIUS, or if no server has
    /// answered. A client that has just been refused does not get here. Without an answer, the last Access-Accept holds
    /// until the next renewal, unless its volume is used up or the client was rejected since.
    pub(super) fn propose_reconnect(
        &self,
        wire: &mut Wire,
        previous: &Arc<Session>,
        grant: Option<&Grant>,
        state: &State,
    ) {
        let SessionKind::Dhcp(lease) = &previous.kind else { return };
        // The client may have reconnected by itself.
        if state.sessions_by_attachment(wire.group, &previous.attachment).next().is_some() {
            return;
        }
        let uses_radius = self.asks_radius(state.pool(&previous.pool));
        let is_unanswered = uses_radius && grant.is_none();
        let is_authorised = state.kept_lease(previous.address).is_none_or(KeptLease::is_authorised);
        if is_unanswered && !is_authorised {
            return;
        }

        // A client that is to get another address or pool must ask for a new lease. While RADIUS does not answer it
        // could not get one, so a change of its customer record does not move it then.
        let is_moved_by_server = grant.is_some_and(|grant| {
            grant.address.is_some_and(|address| address != previous.address)
                || needs_other_pool(previous, grant, state)
                || grant.withdraws_address(previous, state)
        });
        if is_moved_by_server || (!is_unanswered && is_moved_by_record(previous, grant, state)) {
            return self.force_renew(wire, previous, state);
        }

        let Inheritance { mut authorisation, own_rate } = match grant {
            Some(grant) => Inheritance {
                authorisation: Some(Box::new(grant.authorisation.clone())),
                own_rate: grant.own_rate,
            },
            None => previous.inheritance(),
        };
        // Every renewal asks RADIUS only if the session has a Session-Timeout. Add one, or the unconfirmed
        // authorisation would last for a day.
        if is_unanswered && let Some(last) = &mut authorisation {
            last.answer
                .terms
                .session_timeout_s
                .get_or_insert(running(state).config.radius.retry_s());
        }

        if state.pool(&previous.pool).is_none() {
            return;
        }
        // The client does not learn of the new session, so the lease must end when the client expects it to.
        let remaining_s = lease.expires_at.as_secs().saturating_sub(state.time().as_secs()).max(1);
        let op = SessionOp::LeaseGrant(LeaseGrant {
            attachment: previous.attachment,
            client_id: lease.client_id.clone(),
            hostname: lease.hostname.clone(),
            relay_info: lease.relay_info.clone(),
            address: Some(previous.address),
            lease_s: u32::try_from(remaining_s).unwrap_or(u32::MAX),
            pool: Some(previous.pool.clone()),
            rate: own_rate,
            authorisation,
            // The client still uses its IPv6 prefixes, so it gets them again unless RADIUS assigns others.
            ipv6: grant.and_then(|grant| grant.ipv6.clone()).or(same_ipv6(previous)).map(Box::new),
            router: lease.router,
        });
        wire.propose(Pending::Reconnect { previous: Arc::clone(previous) }, op);
    }
}
