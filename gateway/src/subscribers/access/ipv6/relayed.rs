//! DHCPv6 for routed subscribers, through the relay agent on their router. RFC 8415 §19.
//!
//! The router is trusted by the same `relays` entry as for DHCPv4, and needs no IPv6 session of its own. A relayed
//! message belongs to the session of the client's MAC address.

use super::core::neighbour_reply;
use super::{Ipv6Access, SubscriberPacket, pool_of};
use crate::subscribers::access::engine::Wire;
use dhcp::v6::Relayed;
use dhcp::v6::wire::SERVER_PORT;
use ether::{Frame, Udp6, ethertype};
use model::{Attachment, GroupService, Tick};
use raft_store::State;
use std::net::Ipv6Addr;

/// Returns whether a DHCPv6 message to this address is for the group.
pub(super) fn is_server(address: Ipv6Addr, wire: &Wire, state: &State) -> bool {
    let mut pools = state.pools().filter(|pool| pool.group == wire.group);
    address.is_multicast()
        || address == wire.vmac.link_local()
        || pools.any(|pool| pool.ipv6.as_ref().and_then(|ipv6| ipv6.router()) == Some(address))
}

/// Returns the message in a packet that a router has relayed. A lightweight relay agent (RFC 6221) keeps the client's
/// source address.
fn relayed_by_router(packet: &[u8]) -> Option<Relayed> {
    let udp = Udp6::parse(packet).ok()?.filter(|udp| udp.dst_port == SERVER_PORT)?;
    let relayed = Relayed::decode(udp.payload).ok()?;
    (relayed.relays.first()?.peer != udp.src).then_some(relayed)
}

/// What a frame has turned out to be.
pub(in crate::subscribers::access) enum RouterFrame {
    /// Not from a trusted router, or its own traffic as a subscriber.
    Other,
    Handled,
    /// A relayed message of a client without a session.
    NoSession(Relayed),
}

impl Ipv6Access {
    /// Handles a trusted router's relayed DHCPv6 message, or its neighbour solicitation if it has no session with IPv6.
    pub(in crate::subscribers::access) fn on_router_frame(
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
        let (s_tag, packet) = (frame.s_tag, frame.payload);
        let Some(relayed) = relayed_by_router(packet) else {
            let is_subscriber = SubscriberPacket::of(frame, from, wire.group, state).is_some();
            let reply = neighbour_reply(wire.vmac, packet, now).filter(|_| !is_subscriber);
            reply.iter().for_each(|reply| wire.send(from, s_tag, from.mac, ethertype::IPV6, reply));
            return if reply.is_some() { RouterFrame::Handled } else { RouterFrame::Other };
        };
        if Udp6::parse(packet).ok().flatten().is_some_and(|udp| !is_server(udp.dst, wire, state)) {
            self.counters.add("dhcpv6_drop", "other_server");
            return RouterFrame::Handled;
        }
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
