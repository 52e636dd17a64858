//! DHCPv6 for routed subscribers, through the relay agent on their router. RFC 8415 §19.
//!
//! The router is trusted by the same `relays` entry as for DHCPv4, and needs no IPv6 session of its own. A relayed
//! message belongs to the session that the client's MAC address has from DHCPv4.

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

impl Ipv6Access {
    /// Handles a trusted router's relayed DHCPv6 message, or its neighbour solicitation if it has no session with IPv6.
    /// Returns false for all other frames.
    pub(in crate::subscribers::access) fn on_router_frame(
        &mut self,
        wire: &mut Wire,
        from: Attachment,
        frame: &Frame<'_>,
        state: &State,
        now: Tick,
    ) -> bool {
        let pools = state.pools_of(wire.group, GroupService::Dhcp);
        let mut relays = pools.filter(|pool| pool.ipv6.is_some()).flat_map(|p| p.relays.values());
        if frame.ethertype != ethertype::IPV6 || !relays.any(|relay| relay.admits(&from)) {
            return false;
        }
        let (s_tag, packet) = (frame.s_tag, frame.payload);
        let Some(relayed) = relayed_by_router(packet) else {
            let is_subscriber = SubscriberPacket::of(frame, from, wire.group, state).is_some();
            let reply = neighbour_reply(wire.vmac, packet, now).filter(|_| !is_subscriber);
            reply.iter().for_each(|reply| wire.send(from, s_tag, from.mac, ethertype::IPV6, reply));
            return reply.is_some();
        };
        let group = wire.group;
        let session = relayed.client_macs().into_iter().find_map(|mac| {
            let mut sessions = state.sessions_by_attachment(group, &Attachment { mac, ..from });
            sessions.find(|session| state.is_reachable_via(session, &from))
        });
        match session.and_then(|session| Some((session, pool_of(session, state)?))) {
            Some((session, pool)) => {
                let incoming = SubscriberPacket { session, from, s_tag, packet };
                self.on_udp(wire, &incoming, pool, state, now);
            }
            None => self.counters.add("dhcpv6_drop", "no_session"),
        }
        true
    }
}
