//! The group's virtual MAC on the core network, by neighbour discovery.

use dhcp::nd::{self, Advertiser, RouterConfig};
use ether::{Frame, ethertype};
use model::{Group, MacAddr, Tick, Vlans};
use std::net::Ipv6Addr;

/// Ethernet address of all nodes of a link. RFC 2464 §7.
const ALL_NODES_MAC: MacAddr = MacAddr([0x33, 0x33, 0, 0, 0, 1]);

/// The answer of the group's virtual MAC to a neighbour solicitation for its link-local address: the next hop of the
/// core towards the IPv6 networks of the group.
pub(in crate::subscribers::access) fn core_reply(
    group: &Group,
    octets: &[u8],
    now: Tick,
) -> Option<Vec<u8>> {
    let frame = Frame::parse(octets).ok().filter(|f| f.ethertype == ethertype::IPV6)?;
    let vmac = group.virtual_mac();
    let cfg = RouterConfig { mac: Some(vmac), ..RouterConfig::new(vmac.link_local()) };
    let event = nd::Event::Packet(frame.payload);
    let answer = Advertiser::new(None, 0).step(event, now, &cfg).pop()?;
    let nd::Action::Send(payload) = answer else { return None };
    let (dst, payload) = (frame.src, payload.as_slice());
    Some(Frame { dst, src: vmac, payload, ..frame }.emit())
}

/// Tells the core where the virtual MAC's link-local address is.
pub(crate) fn announcement(group: &Group) -> Vec<u8> {
    let vmac = group.virtual_mac();
    let target: Ipv6Addr = vmac.link_local();
    let (router, solicited, overrides, mac) = (true, false, true, Some(vmac));
    let message =
        nd::wire::Message::NeighborAdvertisement { target, router, solicited, overrides, mac };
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
