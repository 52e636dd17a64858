//! Test traffic: subscribers, their flows, and 64-byte frames.

use anyhow::{Context as _, Result, ensure};
use ether::{Frame, Udp4, ethertype};
use model::{MacAddr, NatBlock, Vlans};
use rand::SeedableRng as _;
use rand::seq::SliceRandom as _;
use rand_pcg::Pcg64;
use std::net::Ipv4Addr;

/// The gateway's virtual MAC.
pub(super) const VMAC: MacAddr = MacAddr::virtual_router(51);
/// The core router.
pub(super) const ROUTER_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 0xfe]);
/// Number of flows in the single-subscriber case.
const FLOWS_ALONE: usize = 64;
/// Number of remote addresses in the many-subscriber case.
const FAR_ENDS: usize = 4096;
const FIRST_FAR_END: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
const FAR_PORT: u16 = 9000;
const FIRST_SUBSCRIBER: Ipv4Addr = Ipv4Addr::new(100, 64, 0, 10);
/// First and last public address, and the port block size.
pub(super) const PUBLIC: [Ipv4Addr; 2] =
    [Ipv4Addr::new(203, 0, 113, 1), Ipv4Addr::new(203, 0, 113, 200)];
pub(super) const BLOCK_PORTS: u16 = 1024;
/// Ports below 1024 are not assigned.
const BLOCKS_PER_ADDRESS: u16 = 63;
/// UDP payload of a minimum-size frame: 64 bytes less 14 + 20 + 8 of headers and 4 of FCS.
const PAYLOAD_BYTES: usize = 18;
const TTL: u8 = 64;
const PPP_IPV4: [u8; 2] = [0x00, 0x21];

/// A subscriber, identified by its zero-based index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Subscriber(pub(super) u16);

impl Subscriber {
    /// Limited by the number of port blocks.
    pub(super) const MAX: usize = 200 * BLOCKS_PER_ADDRESS as usize;

    pub(super) fn mac(self) -> MacAddr {
        let [high, low] = self.0.to_be_bytes();
        MacAddr([2, 0x10, 0, 0, high, low])
    }

    pub(super) fn address(self) -> Ipv4Addr {
        Ipv4Addr::from(u32::from(FIRST_SUBSCRIBER) + u32::from(self.0))
    }

    pub(super) fn pppoe_sid(self) -> u16 {
        self.0 + 1
    }

    pub(super) fn block(self) -> NatBlock {
        let public = Ipv4Addr::from(u32::from(PUBLIC[0]) + u32::from(self.0 / BLOCKS_PER_ADDRESS));
        let first_port = (1 + self.0 % BLOCKS_PER_ADDRESS) * BLOCK_PORTS;
        NatBlock { public, first_port, last_port: first_port + (BLOCK_PORTS - 1) }
    }
}

/// Encapsulation and NAT mode of the subscribers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Access {
    pub(super) pppoe: bool,
    pub(super) nat: bool,
}

/// Address and port.
pub(super) type End = (Ipv4Addr, u16);

/// One UDP flow of a subscriber.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flow {
    pub(super) subscriber: Subscriber,
    inside: End,
    far: End,
}

/// Returns 64 flows for a single subscriber, or else one flow per subscriber in random order.
pub(super) fn flows(subscribers: usize) -> Vec<Flow> {
    let flow = |at: usize, subscriber: usize, far: usize| {
        let subscriber = Subscriber(u16::try_from(subscriber).unwrap_or(u16::MAX));
        let port = 40_000 + u16::try_from(at % FAR_ENDS).unwrap_or_default();
        let far = u32::from(FIRST_FAR_END) + u32::try_from(far % FAR_ENDS).unwrap_or_default();
        Flow {
            subscriber,
            inside: (subscriber.address(), port),
            far: (Ipv4Addr::from(far), FAR_PORT),
        }
    };
    if subscribers == 1 {
        return (0..FLOWS_ALONE).map(|at| flow(at, 0, 0)).collect();
    }
    let mut order: Vec<usize> = (0..subscribers).collect();
    order.shuffle(&mut Pcg64::seed_from_u64(1));
    order.into_iter().enumerate().map(|(at, subscriber)| flow(at, subscriber, at * 7)).collect()
}

impl Flow {
    /// Returns an upstream frame that carries the flow index `at`.
    pub(super) fn up(&self, at: usize, access: Access) -> Vec<u8> {
        let packet = datagram(at, self.inside, self.far);
        let src = self.subscriber.mac();
        if access.pppoe {
            let ppp = [&PPP_IPV4[..], &packet].concat();
            let payload = pppoe::emit_session(self.subscriber.pppoe_sid(), &ppp);
            return frame(src, ethertype::PPPOE_SESSION, &payload);
        }
        frame(src, ethertype::IPV4, &packet)
    }

    /// Returns a downstream frame, addressed to the flow's public endpoint `outside`.
    pub(super) fn down(&self, at: usize, outside: End) -> Vec<u8> {
        frame(ROUTER_MAC, ethertype::IPV4, &datagram(at, self.far, outside))
    }

    /// The subscriber-side address and port.
    pub(super) fn inside(&self) -> End {
        self.inside
    }

    /// Returns an upstream IP packet with the source `from`, before or after NAT.
    pub(super) fn datagram_up(&self, from: End) -> Vec<u8> {
        datagram(0, from, self.far)
    }

    /// Returns a downstream IP packet after NAT.
    pub(super) fn datagram_down(&self) -> Vec<u8> {
        datagram(0, self.far, self.inside)
    }

    /// Checks a packet that reached the core and returns its source.
    ///
    /// # Errors
    /// Fails if an address, a port or the TTL is wrong.
    pub(super) fn came_up(&self, packet: &Udp4<'_>, access: Access) -> Result<End> {
        let outside = (packet.src, packet.src_port);
        let block = self.subscriber.block();
        let is_right = if access.nat {
            outside.0 == block.public && (block.first_port..=block.last_port).contains(&outside.1)
        } else {
            outside == self.inside
        };
        ensure!(is_right, "{self:?} reached the core as {outside:?}");
        ensure!((packet.dst, packet.dst_port) == self.far, "{self:?} reached {packet:?}");
        ensure!(packet.ttl == TTL - 1, "{self:?} came with TTL {}", packet.ttl);
        Ok(outside)
    }

    /// Checks a packet that reached the access side.
    ///
    /// # Errors
    /// Fails if an address, a port or the PPPoE session is wrong.
    pub(super) fn came_down(
        &self,
        packet: &Udp4<'_>,
        sid: Option<u16>,
        access: Access,
    ) -> Result<()> {
        let inside = (packet.dst, packet.dst_port);
        ensure!(inside == self.inside, "a packet for {self:?} reached {inside:?}");
        ensure!((packet.src, packet.src_port) == self.far, "{self:?} got {packet:?}");
        let wanted = access.pppoe.then(|| self.subscriber.pppoe_sid());
        ensure!(sid == wanted, "{self:?} got a frame of session {sid:?}");
        Ok(())
    }
}

fn frame(src: MacAddr, ethertype: u16, payload: &[u8]) -> Vec<u8> {
    Frame { dst: VMAC, src, vlans: Vlans::NONE, s_tag: false, ethertype, payload }.emit()
}

fn datagram(at: usize, src: End, dst: End) -> Vec<u8> {
    let mut payload = u32::try_from(at).unwrap_or(u32::MAX).to_be_bytes().to_vec();
    payload.resize(PAYLOAD_BYTES, 0);
    let ((src, src_port), (dst, dst_port)) = (src, dst);
    Udp4 { src, dst, src_port, dst_port, ttl: TTL, payload: &payload }.emit()
}

/// Parses a forwarded frame into flow index, datagram and PPPoE session ID; `None` for other traffic.
///
/// # Errors
/// Fails if headers or checksums are wrong.
pub(super) fn read(bytes: &[u8]) -> Result<Option<(usize, Udp4<'_>, Option<u16>)>> {
    let frame = Frame::parse(bytes)?;
    let (packet, sid) = match frame.ethertype {
        ethertype::IPV4 => (frame.payload, None),
        ethertype::PPPOE_SESSION => {
            let (sid, ppp) = pppoe::parse_session(frame.payload)?;
            (ppp.strip_prefix(&PPP_IPV4).context("a PPP frame without IPv4")?, Some(sid))
        }
        _ => return Ok(None),
    };
    let Some(datagram) = Udp4::parse(packet)? else { return Ok(None) };
    let at = datagram.payload.first_chunk().context("datagram without a flow index")?;
    let at = usize::try_from(u32::from_be_bytes(*at))?;
    Ok(Some((at, datagram, sid)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_subscribers_share_a_port_block() {
        let mut blocks: Vec<NatBlock> =
            (0..Subscriber::MAX).map(|n| Subscriber(u16::try_from(n).unwrap()).block()).collect();
        assert_eq!(blocks.first().unwrap().first_port, 1024);
        assert_eq!(blocks.last().unwrap().public, PUBLIC[1]);
        blocks.sort();
        blocks.dedup();
        assert_eq!(blocks.len(), Subscriber::MAX);
        assert!(blocks.iter().all(|block| block.last_port - block.first_port == 1023));
    }

    #[test]
    fn frames_round_trip() {
        for flow in flows(1).into_iter().chain(flows(300)) {
            for pppoe in [false, true] {
                let access = Access { pppoe, nat: false };
                let frame = flow.up(77, access);
                assert_eq!(frame.len(), if pppoe { 68 } else { 60 });
                let (at, datagram, sid) = read(&frame).unwrap().unwrap();
                assert_eq!(
                    (at, datagram.src, datagram.src_port),
                    (77, flow.inside.0, flow.inside.1)
                );
                assert_eq!(sid, pppoe.then(|| flow.subscriber.pppoe_sid()));
            }
        }
    }
}
