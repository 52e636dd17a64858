//! Neighbour discovery for the group's virtual MAC on the core network.

use dhcp::nd::{self, Advertiser, RouterConfig};
use ether::{Frame, ethertype};
use model::{Group, MacAddr, Tick, Vlans};
use std::net::Ipv6Addr;

/// MAC address of the all-nodes multicast group. RFC 2464 §7.
const ALL_NODES_MAC: MacAddr = MacAddr([0x33, 0x33, 0, 0, 0, 1]);

/// Builds the reply to a neighbour solicitation for the core's next hop to the group's IPv6 networks. That is the
/// virtual MAC's link-local address, or the address with the same interface identifier in the core's prefix.
pub(in crate::access) fn core_reply(group: &Group, bytes: &[u8], now: Tick) -> Option<Vec<u8>> {
    let frame = Frame::parse(bytes).ok().filter(|f| f.ethertype == ethertype::IPV6)?;
    let vmac = group.virtual_mac();
    let packet = nd::wire::Packet::decode(frame.payload).ok()??;
    let nd::wire::Message::NeighborSolicitation { target, .. } = packet.message else {
        return None;
    };
    if target != vmac.address_in(target) {
        return None;
    }
    let payload = reply_for(target, vmac, frame.payload, now)?;
    Some(Frame { dst: frame.src, src: vmac, payload: &payload, ..frame }.emit())
}

/// Builds the reply to an IPv6 packet, if that is a neighbour solicitation for the virtual MAC's link-local address.
pub(super) fn neighbour_reply(vmac: MacAddr, packet: &[u8], now: Tick) -> Option<Vec<u8>> {
    reply_for(vmac.link_local(), vmac, packet, now)
}

/// Builds the reply to an IPv6 packet, if that is a neighbour solicitation for `address`.
fn reply_for(address: Ipv6Addr, vmac: MacAddr, packet: &[u8], now: Tick) -> Option<Vec<u8>> {
    let cfg = RouterConfig { mac: Some(vmac), ..RouterConfig::new(address) };
    match Advertiser::new(None, 0).step(nd::Event::Packet(packet), now, &cfg).pop()? {
        nd::Action::Send(reply) => Some(reply),
        nd::Action::Drop(_) => None,
    }
}

/// Builds an unsolicited neighbour advertisement for the virtual MAC's link-local address.
pub(crate) fn announcement(group: &Group) -> Vec<u8> {
    let vmac = group.virtual_mac();
    let target: Ipv6Addr = vmac.link_local();
    let message = nd::wire::Message::NeighborAdvertisement {
        target,
        router: true,
        solicited: false,
        overrides: true,
        mac: Some(vmac),
    };
    let payload = nd::wire::Packet { src: target, dst: nd::wire::ALL_NODES, message }.encode();
    Frame {
        dst: ALL_NODES_MAC,
        src: vmac,
        vlans: Vlans::NONE,
        s_tag: false,
        ethertype: ethertype::IPV6,
        payload: &payload,
    }
    .emit()
}
