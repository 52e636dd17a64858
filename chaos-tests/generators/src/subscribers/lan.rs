//! Forwarding between simulated subscribers and hosts with the kernel's IP stack. A host has its subscriber's MAC address.

use super::host::{Host, index_of};
use crate::network::TARGET6;
use crate::network::{LAN_GATEWAY, LAN_LINK};
use crate::probe::SUBSCRIBER_PORT;
use dataplane::PacketSocket;
use ether::{Frame, Ipv6, Udp4, Udp6, ethertype};
use model::MacAddr;
use std::collections::BTreeSet;

pub(super) struct Lan {
    socket: PacketSocket,
    /// The hosts that have sent a frame.
    learnt: BTreeSet<MacAddr>,
}

impl Lan {
    pub(super) fn open() -> std::io::Result<Self> {
        Ok(Self { socket: PacketSocket::open_all(LAN_LINK)?, learnt: BTreeSet::new() })
    }

    /// Returns the hosts' queued packets as frames of their subscribers.
    pub(super) fn receive(&mut self, buf: &mut [u8], subscribers: &[Host]) -> Vec<Vec<u8>> {
        let mut frames = Vec::new();
        while let Ok(received) = self.socket.try_recv(buf) {
            if let Ok(frame) = Frame::parse(&buf[..received.len])
                && frame.dst == LAN_GATEWAY
                && let Some(subscriber) = index_of(frame.src).and_then(|i| subscribers.get(i))
            {
                self.learnt.insert(frame.src);
                let wrap =
                    if frame.ethertype == ethertype::IPV4 { Host::wrap } else { Host::wrap_ipv6 };
                frames.extend(wrap(subscriber, frame.payload));
            }
        }
        frames
    }

    /// Sends a subscriber's packet on to its host, unless it is a probe or for the link. Returns whether it did.
    pub(super) fn forward(&self, subscriber: &Host, frame: &Frame<'_>) -> bool {
        if !self.learnt.contains(&subscriber.mac) {
            return false;
        }
        let (ethertype, payload, port) = if let Some(packet) = subscriber.ipv4_in(frame) {
            (ethertype::IPV4, packet, Udp4::parse(packet).ok().flatten().map(|udp| udp.dst_port))
        } else if let Some(packet) = subscriber.ipv6_in(frame)
            && Ipv6::parse(packet).is_ok_and(|packet| packet.src == TARGET6)
        {
            (ethertype::IPV6, packet, Udp6::parse(packet).ok().flatten().map(|udp| udp.dst_port))
        } else {
            return false;
        };
        let frame = Frame { src: LAN_GATEWAY, ethertype, payload, ..*frame };
        port != Some(SUBSCRIBER_PORT) && self.socket.send(&frame.emit()).is_ok()
    }
}
