//! DHCPv6 for routed subscribers, through the relay agent on their router. RFC 8415 §19.
//!
//! The router is trusted by the same `relays` entry as for DHCPv4, and needs no IPv6 session of its own. A relayed
//! message belongs to the session of the client's MAC address.

use super::core::neighbour_reply;
use super::{Ipv6Access, SubscriberPacket, pool_of};
use crate::access::engine::{Pending, Wire};
use dhcp::v6::Relayed;
use dhcp::v6::wire::{MessageType, SERVER_PORT};
use ether::{Frame, Udp6, ethertype};
use model::{AgentIds, Attachment, GroupService, Session, Tick};
use raft_store::{SessionOp, State};
use std::net::Ipv6Addr;

/// Length of the enterprise number that precedes a Remote-Id. RFC 4649 §3.
const ENTERPRISE_OCTETS: usize = 4;

/// Returns the line IDs in a DHCPv6 message that requests or extends service.
pub(in crate::access) fn dhcpv6_line(relayed: &Relayed) -> Option<AgentIds> {
    match relayed.message.kind {
        MessageType::Solicit
        | MessageType::Request
        | MessageType::Confirm
        | MessageType::Renew
        | MessageType::Rebind
        | MessageType::InformationRequest => {}
        MessageType::Release
        | MessageType::Decline
        | MessageType::Advertise
        | MessageType::Reply
        | MessageType::Reconfigure => return None,
    }
    let info = relayed.info();
    let remote_id = info.remote_id.get(ENTERPRISE_OCTETS..).unwrap_or_default();
    Some(AgentIds::new(&info.interface_id, remote_id))
}

/// Stores the line IDs of an IPv6-only session that has none, because a router solicitation has started it.
pub(super) fn record_line(wire: &mut Wire, session: &Session, relayed: &Relayed) {
    let is_unknown = session.waits_for_dhcp() && session.agent_ids() == AgentIds::default();
    let relay_info = dhcpv6_line(relayed).unwrap_or_default().to_relay_info();
    if is_unknown && !relay_info.is_empty() {
        wire.propose(Pending::Nothing, SessionOp::SetRelayInfo { session: session.id, relay_info });
    }
}

/// Returns whether a DHCPv6 message to this address is for the group.
pub(super) fn is_server(address: Ipv6Addr, wire: &Wire, state: &State) -> bool {
    let mut pools = state.pools().filter(|pool| pool.group == wire.group);
    address.is_multicast()
        || address == wire.vmac.link_local()
        || pools.any(|pool| pool.ipv6.as_ref().and_then(|ipv6| ipv6.router()) == Some(address))
}

/// Returns the destination and the message of a packet that a router has relayed.
fn relayed_by_router(packet: &[u8]) -> Option<(Ipv6Addr, Relayed)> {
    let udp = Udp6::parse(packet).ok()?.filter(|udp| udp.dst_port == SERVER_PORT)?;
    let relayed = Relayed::decode(udp.payload).ok()?;
    // A lightweight relay agent (RFC 6221) is not a router, and keeps the client's source address.
    if relayed.relays.first()?.peer == udp.src {
        return None;
    }
    Some((udp.dst, relayed))
}

/// The result of handling a frame as a router's.
pub(in crate::access) enum RouterFrame {
    /// Not from a trusted router, or its own traffic as a subscriber.
    Other,
    Handled,
    /// A relayed message of a client without a session.
    NoSession(Relayed),
}

impl Ipv6Access {
    /// Handles a trusted router's relayed DHCPv6 message, or its neighbour solicitation if it has no session with IPv6.
    pub(in crate::access) fn on_router_frame(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        frame: &Frame<'_>,
        state: &State,
        now: Tick,
    ) -> RouterFrame {
        let pools = state.pools_of(wire.group, GroupService::Dhcp);
        let mut relays = pools.filter(|pool| pool.ipv6.is_some()).flat_map(|p| p.relays.values());
        if frame.ethertype != ethertype::IPV6 || !relays.any(|relay| relay.admits(&from)) {
            return RouterFrame::Other;
        }

        let Frame { s_tag, payload: packet, .. } = *frame;
        let Some((server, relayed)) = relayed_by_router(packet) else {
            // A router with an IPv6 session of its own is answered like any subscriber.
            if SubscriberPacket::of(frame, from, wire.group, state).is_some() {
                return RouterFrame::Other;
            }
            let Some(reply) = neighbour_reply(wire.vmac, packet, now) else {
                return RouterFrame::Other;
            };
            wire.send(from, s_tag, from.mac, ethertype::IPV6, &reply);
            return RouterFrame::Handled;
        };
        if !is_server(server, wire, state) {
            self.counters.add("dhcpv6_drop", "other_server");
            return RouterFrame::Handled;
        }

        // The message may name several MAC addresses. The first with a session behind this router is the client's.
        let group = wire.group;
        let session = relayed.client_macs().into_iter().find_map(|mac| {
            let mut sessions = state.sessions_by_attachment(group, &Attachment { mac, ..from });
            sessions.find(|session| state.is_reachable_via(session, &from))
        });
        let Some(session) = session else { return RouterFrame::NoSession(relayed) };
        match pool_of(session, state) {
            Some(pool) => self.on_udp(
                wire,
                &SubscriberPacket { session, from, s_tag, packet },
                pool,
                state,
                now,
            ),
            None => self.counters.add("dhcpv6_drop", "no_session"),
        }
        RouterFrame::Handled
    }
}
