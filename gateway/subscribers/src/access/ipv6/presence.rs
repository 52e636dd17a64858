//! Liveness tracking for IPv6-only hosts, which have no DHCPv4 lease to renew.
//!
//! After two thirds of the session time, a host that has sent traffic or answers a probe gets a full new period. Any
//! other host is probed repeatedly until its session ends, which after an outage is later than its expiry time.

use super::{Ipv6Access, SubscriberPacket, interface_id, probe_host};
use crate::access::engine::{Pending, Wire};
use dhcp::nd::wire::{Message, Packet};
use ether::Ipv6;
use model::{DownReason, Session, SessionKind, Tick, UnixMs};
use raft_store::{SessionOp, State};
use std::time::Duration;

/// Minimum time between two checks of a host.
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Time between checks of a host whose session has outlived its expiry time.
const OVERDUE_INTERVAL: Duration = Duration::from_secs(30);

/// Liveness state of one host.
#[derive(Debug)]
pub(super) struct Presence {
    /// The end of its session in cluster time. `ends_at` is the same instant on the local clock.
    expires_at: UnixMs,
    ends_at: Tick,
    check_at: Tick,
    /// Its upstream packet count at the last check.
    packets_sent: u64,
    is_probed: bool,
    /// Interface ID of the link-local address that it last used.
    interface_id: u64,
}

impl Presence {
    /// Returns the time of the next check.
    pub(super) fn deadline(&self) -> Tick {
        self.check_at
    }

    /// Schedules the next check after two thirds of the session's remaining time.
    fn schedule(&mut self, now: Tick) {
        let left = self.ends_at.since(now);
        let wait = (left * 2 / 3).max(CHECK_INTERVAL_MIN);
        self.check_at = now + if wait < left { wait } else { OVERDUE_INTERVAL };
    }

    /// Records the interface ID so that the next owner can probe the host.
    fn record(&self, wire: &mut Wire, session: &Session) {
        let interface_id = Some(self.interface_id);
        if session.ipv6.as_ref().is_some_and(|ipv6| ipv6.interface_id != interface_id) {
            wire.propose(
                Pending::Nothing,
                SessionOp::Ipv6Link { session: session.id, interface_id },
            );
        }
    }
}

impl Ipv6Access {
    /// Starts, reschedules or stops liveness tracking for a session.
    pub(super) fn track_presence(&mut self, session: &Session, state: &State, now: Tick) {
        let Some(host) = self.hosts.get_mut(&session.id) else { return };
        let known = session.ipv6.as_ref().and_then(|ipv6| ipv6.interface_id);
        // Only IPv6-only hosts are tracked. They have no DHCPv4 renewals to show that they are present.
        let expires_at = if session.waits_for_dhcp() { session.ends_at() } else { None };
        let (Some(expires_at), Some(interface_id)) = (expires_at, known) else {
            host.presence = None;
            return;
        };
        if host.presence.as_ref().is_some_and(|presence| presence.expires_at == expires_at) {
            return;
        }

        // The session is new or was extended. The packet count and the last used interface ID carry over.
        let remaining = Duration::from_millis(expires_at.0.saturating_sub(state.time().0));
        let before = host.presence.take();
        let packets_sent = before.as_ref().map(|presence| presence.packets_sent);
        let mut presence = Presence {
            expires_at,
            ends_at: now + remaining,
            check_at: now,
            packets_sent: packets_sent.or_else(|| (self.packets_sent)(session.id)).unwrap_or(0),
            is_probed: false,
            interface_id: before.map_or(interface_id, |presence| presence.interface_id),
        };
        presence.schedule(now);
        host.presence = Some(presence);
    }

    /// Checks a host if due: renews its session if it sent traffic, otherwise probes it.
    pub(crate) fn check_presence(&mut self, wire: &mut Wire, session: &Session, now: Tick) {
        let host = self.hosts.get_mut(&session.id);
        let presence = host.and_then(|host| host.presence.as_mut());
        let Some(presence) = presence.filter(|presence| presence.check_at <= now) else { return };
        presence.schedule(now);
        let packets_sent = (self.packets_sent)(session.id).unwrap_or(presence.packets_sent);
        let has_sent = packets_sent > presence.packets_sent;
        presence.packets_sent = packets_sent;
        if has_sent {
            presence.record(wire, session);
            return self.to_extend.push(session.id);
        }
        presence.is_probed = true;
        let to = session.attachment;
        probe_host(wire, to, to.vlans.has_service_tag(), model::link_local(presence.interface_id));
    }

    /// Handles a neighbour discovery packet. Returns true if it answers an outstanding probe.
    pub(super) fn on_probe_reply(
        &mut self,
        wire: &mut Wire,
        session: &Session,
        packet: &[u8],
    ) -> bool {
        let host = self.hosts.get_mut(&session.id);
        let Some(presence) = host.and_then(|host| host.presence.as_mut()) else { return false };
        let Ok(Some(Packet { src, message, .. })) = Packet::decode(packet) else { return false };
        if src.is_unicast_link_local() {
            presence.interface_id = interface_id(src);
        }
        let is_reply = matches!(message, Message::NeighborAdvertisement { solicited: true, .. });
        if !is_reply || !presence.is_probed {
            return false;
        }
        presence.is_probed = false;
        presence.record(wire, session);
        self.to_extend.push(session.id);
        true
    }
}

/// Ends the session of a host that has released all its addresses.
pub(super) fn end_if_empty(wire: &mut Wire, session: &Session) {
    let has_nothing = session
        .ipv6
        .as_ref()
        .is_some_and(|ipv6| ipv6.link.is_none() && ipv6.lease.is_none() && ipv6.declined.is_none());
    if has_nothing && session.waits_for_dhcp() {
        let down = SessionOp::Down { session: session.id, reason: DownReason::UserRequest };
        wire.propose(Pending::Nothing, down);
    }
}

/// Records the peer's interface ID if IPv6CP opened just before the previous owner failed and was never committed.
pub(super) fn record_interface_id(wire: &mut Wire, incoming: &SubscriberPacket<'_>) {
    let session = incoming.session;
    let is_unrecorded = session.ipv6.as_ref().is_some_and(|ipv6| ipv6.interface_id.is_none());
    if is_unrecorded
        && matches!(session.kind, SessionKind::Ppp(_))
        && let Ok(ip) = Ipv6::parse(incoming.packet)
        && ip.src.is_unicast_link_local()
    {
        let interface_id = Some(interface_id(ip.src));
        let op = SessionOp::Ipv6Link { session: session.id, interface_id };
        wire.propose(Pending::Nothing, op);
    }
}
