//! Whether hosts without a DHCPv4 lease are still there: nothing that they send has to renew anything.
//!
//! When two thirds of a session's time are over, a host that has sent packets since the last look, or that answers a
//! question, gets the whole time again. One that does neither is asked again and again until its session ends.

use super::{Ipv6Access, ask, interface_id};
use crate::subscribers::access::dhcp::lease_s;
use crate::subscribers::access::engine::{Pending, Wire};
use dhcp::nd::wire::{Message, Packet};
use model::{DownReason, Session, Tick, UnixMs};
use raft_store::{SessionOp, State};
use std::time::Duration;

/// Least time between two looks at a host.
const PAUSE: Duration = Duration::from_secs(1);

/// What is known of one host.
#[derive(Debug)]
pub(super) struct Presence {
    /// When its session ends, in the time of the log and of this node.
    expires_at: UnixMs,
    ends_at: Tick,
    look_at: Tick,
    /// Packets that it had sent at the last look.
    sent: u64,
    is_asked: bool,
    /// Of the link-local address that it was heard from last.
    interface_id: u64,
}

impl Presence {
    /// The next look; `None` when the session ends before.
    pub(super) fn deadline(&self) -> Option<Tick> {
        Some(self.look_at).filter(|at| *at < self.ends_at)
    }

    fn schedule(&mut self, now: Tick) {
        self.look_at = now + (self.ends_at.since(now) * 2 / 3).max(PAUSE);
    }

    /// Proposes that the session of a host that is there goes on; the next owner has to know how to ask it.
    fn renew(&self, wire: &mut Wire, session: &Session, state: &State) {
        let Some(pool) = state.pool(&session.pool) else { return };
        let (interface_id, id) = (Some(self.interface_id), session.id);
        if session.ipv6.as_ref().is_some_and(|ipv6| ipv6.interface_id != interface_id) {
            wire.propose(Pending::Nothing, SessionOp::Ipv6Link { session: id, interface_id });
        }
        let lease_s = lease_s(pool, session.authorisation.as_deref());
        wire.propose(Pending::Nothing, SessionOp::LeaseRenew { session: id, lease_s });
    }
}

impl Ipv6Access {
    /// Begins to look after the host of a session, goes on with its new end, or lets it be.
    pub(super) fn watch(&mut self, session: &Session, state: &State, now: Tick) {
        let Some(host) = self.hosts.get_mut(&session.id) else { return };
        let known = session.ipv6.as_ref().and_then(|ipv6| ipv6.interface_id);
        let Some((expires_at, interface_id)) =
            session.ends_at().zip(known).filter(|_| session.waits_for_dhcp())
        else {
            host.presence = None;
            return;
        };
        if host.presence.as_ref().is_some_and(|presence| presence.expires_at == expires_at) {
            return;
        }
        let left = Duration::from_millis(expires_at.0.saturating_sub(state.time().0));
        let before = host.presence.take();
        let sent = before.as_ref().map(|presence| presence.sent);
        let mut presence = Presence {
            expires_at,
            ends_at: now + left,
            look_at: now,
            sent: sent.or_else(|| (self.sent)(session.id)).unwrap_or(0),
            is_asked: false,
            interface_id: before.map_or(interface_id, |presence| presence.interface_id),
        };
        presence.schedule(now);
        host.presence = Some(presence);
    }

    /// Looks after a host when it is time.
    pub(crate) fn look(&mut self, wire: &mut Wire, session: &Session, state: &State, now: Tick) {
        let host = self.hosts.get_mut(&session.id);
        let presence = host.and_then(|host| host.presence.as_mut());
        let Some(presence) = presence.filter(|presence| presence.look_at <= now) else { return };
        presence.schedule(now);
        let sent = (self.sent)(session.id).unwrap_or(presence.sent);
        if std::mem::replace(&mut presence.sent, sent) < sent {
            return presence.renew(wire, session, state);
        }
        presence.is_asked = true;
        let to = session.attachment;
        ask(wire, to, to.vlans.has_service_tag(), model::link_local(presence.interface_id));
    }

    /// Consumes a packet of neighbour discovery; true when it is the answer to a question.
    pub(super) fn is_answer(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        packet: &[u8],
        state: &State,
    ) -> bool {
        let host = self.hosts.get_mut(&session.id);
        let Some(presence) = host.and_then(|host| host.presence.as_mut()) else { return false };
        let Ok(Some(Packet { src, message, .. })) = Packet::decode(packet) else { return false };
        if src.is_unicast_link_local() {
            presence.interface_id = interface_id(src);
        }
        let is_answer = matches!(message, Message::NeighborAdvertisement { solicited: true, .. });
        if !is_answer || !std::mem::take(&mut presence.is_asked) {
            return false;
        }
        presence.renew(wire, session, state);
        true
    }
}

/// Ends the session of a host that has given back all that it had.
pub(super) fn end_if_empty(wire: &mut Wire, session: &Session) {
    let has_nothing = session
        .ipv6
        .as_ref()
        .is_some_and(|ipv6| ipv6.link.is_none() && ipv6.lease.is_none() && ipv6.declined.is_none());
    if has_nothing && session.waits_for_dhcp() {
        let (session, reason) = (session.id, DownReason::UserRequest);
        wire.propose(Pending::Nothing, SessionOp::Down { session, reason });
    }
}
