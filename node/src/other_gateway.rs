//! Looks for another gateway on an access port, so that `bngctl setup` does not take over a live network.
//!
//! A switch shows a new port little of its neighbours' traffic, so the search sends a PADI in every VLAN. Discovery keeps no
//! state at a concentrator. It sends no DHCPDISCOVER, since an IPoE gateway may end a line's session when a new host
//! appears there. A DHCP server is therefore found only if it or one of its clients broadcasts meanwhile.

use context::clock;
use dataplane::PacketSocket;
use dhcp::wire::{CLIENT_PORT, Message, SERVER_PORT, code};
use ether::{Frame, Udp4, ethertype};
use model::{MacAddr, Vlans};
use pppoe::{Code, Packet, Tag, tag};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::time::Duration;

const VLAN_MAX: u16 = 4094;
/// The search sends this many PADIs in each step, about 2,000 a second.
const PADIS_PER_STEP: usize = 20;
const STEP: Duration = Duration::from_millis(10);
/// Time for the replies after the last PADI. A gateway may delay its PADO on purpose.
const LINGER: Duration = Duration::from_secs(3);
/// Maximum number of double tags that are probed. There are too many to try all, so only those that are heard count.
const DOUBLE_TAGS_MAX: usize = 256;
/// Maximum number of frames that are read in one step, so that a busy port cannot prolong the search.
const FRAMES_PER_STEP: usize = 1000;
const FRAME_BYTES: usize = 2048;

/// The VLANs to probe, and the judgement of what is heard. It does no I/O.
struct Search {
    mac: MacAddr,
    /// Each with whether its outer tag is an S-tag.
    unprobed: VecDeque<(Vlans, bool)>,
    double_tags: BTreeSet<Vlans>,
}

impl Search {
    fn new(mac: MacAddr) -> Self {
        // An outer tag of 0 is an untagged frame.
        let single_tags = (0..=VLAN_MAX).map(|outer| (Vlans { outer, inner: 0 }, false));
        Self { mac, unprobed: single_tags.collect(), double_tags: BTreeSet::new() }
    }

    fn next_padi(&mut self) -> Option<Vec<u8>> {
        let (vlans, s_tag) = self.unprobed.pop_front()?;
        let any_service = Tag::new(tag::SERVICE_NAME, &[]);
        let payload = &Packet { code: Code::Padi, session_id: 0, tags: vec![any_service] }.emit();
        let ethertype = ethertype::PPPOE_DISCOVERY;
        Some(
            Frame { dst: MacAddr::BROADCAST, src: self.mac, vlans, s_tag, ethertype, payload }
                .emit(),
        )
    }

    /// Returns a description of the gateway that a frame gives away.
    fn hear(&mut self, octets: &[u8]) -> Option<String> {
        let frame = Frame::parse(octets).ok()?;
        let Vlans { outer, inner } = frame.vlans;
        if inner != 0
            && self.double_tags.len() < DOUBLE_TAGS_MAX
            && self.double_tags.insert(frame.vlans)
        {
            self.unprobed.push_front((frame.vlans, frame.s_tag));
        }
        let gateway = gateway_of(&frame)?;
        Some(match (outer, inner) {
            (0, _) => gateway,
            (_, 0) => format!("{gateway} in VLAN {outer}"),
            (_, _) => format!("{gateway} in VLAN {outer}.{inner}"),
        })
    }
}

fn gateway_of(frame: &Frame<'_>) -> Option<String> {
    if frame.ethertype == ethertype::PPPOE_DISCOVERY {
        let is_offer = Packet::parse(frame.payload).ok()?.code == Code::Pado;
        return if is_offer { Some(format!("the PPPoE concentrator {}", frame.src)) } else { None };
    }
    if frame.ethertype != ethertype::IPV4 {
        return None;
    }
    let datagram = Udp4::parse(frame.payload).ok()??;
    if ![SERVER_PORT, CLIENT_PORT].contains(&datagram.dst_port) {
        return None;
    }
    // A server names itself in its replies, and a client names the server whose offer it takes.
    let server = Message::decode(datagram.payload).ok()?.options.ipv4(code::SERVER_ID).ok()??;
    Some(format!("the DHCP server {server}"))
}

/// Searches an interface that is up for about five seconds. Returns a description of the first gateway found.
///
/// # Errors
/// If the interface does not exist or cannot send, or the process lacks `CAP_NET_RAW`.
pub async fn find(interface: &str) -> io::Result<Option<String>> {
    let socket = PacketSocket::open_all(interface)?;
    let mac = socket.mac().ok_or_else(|| io::Error::other("the interface has no MAC address"))?;
    let mut search = Search::new(mac);
    let mut buffer = [0; FRAME_BYTES];
    let mut end = clock::now() + LINGER;
    while clock::now() < end {
        for _ in 0..PADIS_PER_STEP {
            let Some(padi) = search.next_padi() else { break };
            socket.send_async(&padi).await?;
            end = clock::now() + LINGER;
        }
        clock::until(Some(clock::now() + STEP)).await;
        for _ in 0..FRAMES_PER_STEP {
            let received = match socket.try_recv(&mut buffer) {
                Ok(received) => received,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            };
            if let Some(gateway) = search.hear(&buffer[..received.len]) {
                return Ok(Some(gateway));
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dhcp::wire::MessageType;
    use std::net::Ipv4Addr;

    const OWN: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);
    const OTHER: MacAddr = MacAddr([2, 0, 0, 0, 0, 2]);

    fn frame(vlans: Vlans, ethertype: u16, payload: &[u8]) -> Vec<u8> {
        Frame { dst: OWN, src: OTHER, vlans, s_tag: false, ethertype, payload }.emit()
    }

    fn discovery(vlans: Vlans, code: Code) -> Vec<u8> {
        let packet = Packet { code, session_id: 0, tags: Vec::new() };
        frame(vlans, ethertype::PPPOE_DISCOVERY, &packet.emit())
    }

    fn request(server: Option<[u8; 4]>) -> Vec<u8> {
        let mut message = Message::from_client(MessageType::Request, 1, OTHER);
        if let Some(server) = server {
            message.options.push(code::SERVER_ID, &server);
        }
        let datagram = Udp4 {
            src: Ipv4Addr::UNSPECIFIED,
            dst: Ipv4Addr::BROADCAST,
            src_port: CLIENT_PORT,
            dst_port: SERVER_PORT,
            ttl: 64,
            payload: &message.encode(),
        };
        frame(Vlans::NONE, ethertype::IPV4, &datagram.emit())
    }

    #[test]
    fn a_gateway_is_found_by_its_offers_and_a_waiting_client_is_none() {
        let vlan = Vlans { outer: 100, inner: 0 };
        let rows = [
            (
                discovery(vlan, Code::Pado),
                Some("the PPPoE concentrator 02:00:00:00:00:02 in VLAN 100"),
            ),
            (request(Some([192, 0, 2, 1])), Some("the DHCP server 192.0.2.1")),
            (discovery(vlan, Code::Padi), None),
            (request(None), None),
            (vec![0; 9], None),
        ];
        for (frame, want) in rows {
            assert_eq!(Search::new(OWN).hear(&frame).as_deref(), want);
        }
    }

    #[test]
    fn every_single_tag_and_a_bounded_number_of_heard_double_tags_is_probed_once() {
        let mut search = Search::new(OWN);
        for inner in (1..1000).chain(1..1000) {
            search.hear(&discovery(Vlans { outer: 7, inner }, Code::Padi));
        }
        let padis = Vec::from_iter(std::iter::from_fn(|| search.next_padi()));
        let vlans = BTreeSet::from_iter(padis.iter().map(|padi| Frame::parse(padi).unwrap().vlans));
        assert_eq!([padis.len(), vlans.len()], [4095 + DOUBLE_TAGS_MAX; 2]);
        assert!(vlans.contains(&Vlans::NONE) && vlans.contains(&Vlans { outer: 7, inner: 1 }));
    }
}
