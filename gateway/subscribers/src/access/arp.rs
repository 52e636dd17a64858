//! ARP replies and probes from a group's virtual MAC address.

use super::engine::Wire;
use ether::{Arp, ArpOperation, Frame, ethertype};
use model::{Attachment, Group, GroupId, MacAddr, Pool, Session, SessionKind, Vlans};
use raft_store::State;
use std::net::Ipv4Addr;

/// Returns the target address if an IPoE subscriber's ARP request needs proxy ARP (RFC 1027). The access network
/// isolates subscribers, so the gateway answers for its neighbours. It also answers for unassigned addresses, because
/// hosts use a pool's previous gateway until they renew.
pub(super) fn proxy_arp_target(
    group: GroupId,
    from: Attachment,
    arp: &[u8],
    state: &State,
) -> Option<Ipv4Addr> {
    let arp = Arp::parse(arp).ok()?;
    // Only known subscribers are answered.
    let requester = ipoe_session(group, arp.sender_ip, state)
        .filter(|requester| requester.attachment == from)?;
    let target = arp.target_ip;
    if target == requester.address {
        return None;
    }

    let network = state.pool(&requester.pool)?.network()?;
    // RADIUS may have given the requester another network and gateway.
    let own =
        requester.authorisation.as_ref().and_then(|given| given.answer.dhcp).unwrap_or_default();
    let own_network = own.prefix_len.and_then(|len| model::Ipv4Net::around(requester.address, len));
    let is_on_link = network.contains(target)
        || own_network.is_some_and(|net| net.contains(target))
        || own.gateway == Some(target);
    let is_neighbour =
        is_on_link && state.session_by_address(target).is_none_or(|other| other.group == group);
    if is_neighbour || ipoe_session(group, target, state).is_some() { Some(target) } else { None }
}

/// Returns the group's IPoE session with this address.
fn ipoe_session(group: GroupId, address: Ipv4Addr, state: &State) -> Option<&Session> {
    let session: &Session = state.session_by_address(address)?;
    let is_ipoe = !matches!(session.kind, SessionKind::Ppp(_));
    (session.group == group && is_ipoe).then_some(session)
}

/// Builds the virtual MAC's reply to an ARP request for one of `addresses`.
pub(super) fn arp_reply(group: &Group, addresses: &[Ipv4Addr], bytes: &[u8]) -> Option<Vec<u8>> {
    let frame = Frame::parse(bytes).ok().filter(|f| f.ethertype == ethertype::ARP)?;
    let request =
        Arp::parse(frame.payload).ok().filter(|a| a.operation == ArpOperation::Request)?;
    // A gratuitous ARP (sender equals target) needs no reply.
    if !addresses.contains(&request.target_ip) || request.sender_ip == request.target_ip {
        return None;
    }
    let vmac = group.virtual_mac();
    let payload = request.answer(vmac).emit();
    let vlans: Vlans = frame.vlans;
    Some(
        Frame {
            dst: frame.src,
            src: vmac,
            vlans,
            s_tag: frame.s_tag,
            ethertype: ethertype::ARP,
            payload: &payload,
        }
        .emit(),
    )
}

/// Sends a host an ARP request from its gateway.
pub(super) fn probe(wire: &mut Wire, to: Attachment, target_ip: Ipv4Addr, pool: &Pool) {
    let request = Arp {
        operation: ArpOperation::Request,
        sender_mac: wire.vmac,
        sender_ip: pool.gateway,
        target_mac: MacAddr::default(),
        target_ip,
    };
    wire.send(to, to.vlans.has_service_tag(), to.mac, ethertype::ARP, &request.emit());
}
