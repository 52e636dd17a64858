//! Tests with ARP whether the switch passes a group's virtual MAC address. That needs no route on the core router.
//!
//! The requests are ARP probes (RFC 5227 §2.1.1). They have no sender IP address, so they change no ARP cache.

use super::{ATTEMPTS, MacTest, TIMEOUT};
use dataplane::PacketSocket;
use ether::{Arp, ArpOperation, Frame, ethertype};
use model::{MacAddr, Vlans};
use std::net::Ipv4Addr;

/// Where the core router sends a group's downloads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Downloads {
    /// To the virtual MAC address.
    ToGroup,
    /// To the NIC's address, because the group's core address is the host's own.
    ToNic,
}

/// Requests the router's address from the virtual MAC address and from the NIC's, and compares the responses.
pub(super) async fn test(
    interface: &str,
    router: Ipv4Addr,
    virtual_mac: MacAddr,
    downloads: Downloads,
) -> MacTest {
    let Ok(socket) = PacketSocket::open_probes(interface, true) else { return MacTest::NotTested };
    let result = compare(&socket, router, virtual_mac, downloads).await;
    super::close(socket);
    result
}

async fn compare(
    socket: &PacketSocket,
    router: Ipv4Addr,
    virtual_mac: MacAddr,
    downloads: Downloads,
) -> MacTest {
    let Some(own_mac) = socket.mac() else { return MacTest::NotTested };
    for _ in 0..ATTEMPTS {
        // A request that cannot be sent counts as lost.
        let _ = socket.send(&request(virtual_mac, virtual_mac, router));
        let mut accepted = vec![virtual_mac];
        if downloads == Downloads::ToNic {
            // The switch then need not deliver frames for the virtual MAC address, so this response goes to the NIC's.
            let _ = socket.send(&request(virtual_mac, own_mac, router));
            accepted.push(own_mac);
        }
        if is_answered(socket, router, &accepted).await {
            return MacTest::Passes;
        }
        // Some routers ignore ARP probes, and a link that loses the NIC's request too proves nothing.
        let _ = socket.send(&request(own_mac, own_mac, router));
        if !is_answered(socket, router, &[own_mac]).await {
            return MacTest::NotTested;
        }
    }
    MacTest::Filtered
}

/// Waits for a response to one of these MAC addresses.
async fn is_answered(socket: &PacketSocket, router: Ipv4Addr, accepted: &[MacAddr]) -> bool {
    let response = async {
        let mut buf = [0; 128];
        loop {
            if let Ok(received) = socket.recv(&mut buf).await
                && let Some(to) = requester(&buf[..received.len], router)
                && accepted.contains(&to)
            {
                return;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, response).await.is_ok()
}

/// Returns a request in a frame from `from`, which the router answers to `respond_to`.
fn request(from: MacAddr, respond_to: MacAddr, router: Ipv4Addr) -> Vec<u8> {
    let arp = Arp {
        operation: ArpOperation::Request,
        sender_mac: respond_to,
        sender_ip: Ipv4Addr::UNSPECIFIED,
        target_mac: MacAddr::default(),
        target_ip: router,
    };
    let frame = Frame {
        dst: MacAddr::BROADCAST,
        src: from,
        vlans: Vlans::NONE,
        s_tag: false,
        ethertype: ethertype::ARP,
        payload: &arp.emit(),
    };
    frame.emit()
}

/// Returns the destination of a frame, if it is the router's response to an ARP probe.
fn requester(bytes: &[u8], router: Ipv4Addr) -> Option<MacAddr> {
    let frame = Frame::parse(bytes).ok()?;
    if frame.ethertype != ethertype::ARP {
        return None;
    }
    let arp = Arp::parse(frame.payload).ok()?;
    if arp.sender_ip == router && arp.target_ip.is_unspecified() { Some(frame.dst) } else { None }
}
