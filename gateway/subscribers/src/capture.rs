//! Packet captures of single subscribers on this node.
//!
//! The node that serves the API request polls every data node. The first poll starts a capture, and it ends soon after
//! the last, so none outlives its reader.

use super::target;
pub use context::peer::capture::{Packet, Packets};
use context::peer::request;
use context::{NodeContext, clock};
use dataplane::{CaptureHost, CapturedFrame, Dataplane};
use ether::{Frame, ethertype};
use model::{Attachment, Tick, Vlans};
use ppp::wire::protocol;
use raft_store::State;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Maximum number of captures on a node.
const CAPTURES_MAX: usize = CaptureHost::MAX / target::HOSTS_MAX;
/// A capture or trace ends if it is not polled for this long.
pub(super) const POLL_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum bytes in the response to one poll, which shares its connection with Raft.
const POLL_BYTES_MAX: usize = 1 << 20;
/// Approximate size of a frame's other fields in that response.
const FRAME_OVERHEAD_BYTES: usize = 64;
/// The offsets of the addresses in an IPv4 header.
const SOURCE_AT: usize = 12;
const DESTINATION_AT: usize = 16;

/// A host, on the given VLANs or on any.
#[derive(Clone, Copy)]
struct Filter {
    host: CaptureHost,
    vlans: Option<Vlans>,
}

impl Filter {
    /// Returns the filters for the subscriber `name`: one for each session, or one for the host if it is offline.
    fn of(state: &State, name: &str) -> Vec<Self> {
        let mut filters = Vec::new();
        for session in target::sessions(state, name) {
            // Subscribers behind a router share its MAC address, so the IP address must match too.
            let is_routed = session.station() != session.attachment;
            let address = if is_routed { Some(session.address) } else { None };
            filters.push(Self::at(session.station(), address));
        }
        if filters.is_empty() {
            if let Some(mac) = target::mac(name) {
                filters.push(Self { host: CaptureHost { mac, address: None }, vlans: None });
            } else if let Some(attachment) = target::last_attachment(state, name) {
                filters.push(Self::at(attachment, None));
            }
        }
        filters
    }

    /// Returns the filter for the host at an attachment.
    fn at(Attachment { mac, vlans, .. }: Attachment, address: Option<Ipv4Addr>) -> Self {
        Self { host: CaptureHost { mac, address }, vlans: Some(vlans) }
    }

    fn matches(&self, frame: &Frame<'_>, is_sent: bool) -> bool {
        let (mac, at) = if is_sent { (frame.dst, DESTINATION_AT) } else { (frame.src, SOURCE_AT) };
        let is_other_vlan = self.vlans.is_some_and(|vlans| vlans != frame.vlans);
        if mac != self.host.mac || is_other_vlan {
            return false;
        }
        let Some(address) = self.host.address else { return true };
        frame.ethertype == ethertype::IPV4
            && frame.payload.get(at..at + 4) == Some(&address.octets())
    }
}

/// Returns the PPP frame in PPPoE or L2TP, up to the end of the captured bytes.
fn ppp_of(bytes: &[u8]) -> Option<&[u8]> {
    const UDP: u8 = 17;
    let frame = Frame::parse(bytes).ok()?;
    if frame.ethertype == ethertype::PPPOE_SESSION {
        return frame.payload.get(pppoe::HEADER_OCTETS..);
    }
    // The kernel captures no tunnel packet with IP options.
    let (ip, rest) = frame.payload.split_first_chunk::<20>()?;
    let ([_, _, high, low, ..], datagram) = rest.split_first_chunk::<8>()?;
    let is_udp = frame.ethertype == ethertype::IPV4 && ip[9] == UDP;
    let destination_port = u16::from_be_bytes([*high, *low]);
    if !is_udp || destination_port != model::l2tp::PORT {
        return None;
    }
    match l2tp::wire::Packet::parse_captured(datagram)? {
        l2tp::wire::Packet::Data { ppp, .. } => Some(ppp),
        l2tp::wire::Packet::Control(_) => None,
    }
}

/// Overwrites the password of a PAP Authenticate-Request, which the API never reveals. RFC 1334 §2.2.1.
fn mask_password(bytes: &mut [u8]) {
    let Some(ppp @ [high, low, 1, _, _, _, name_length, ..]) = ppp_of(bytes) else { return };
    if u16::from_be_bytes([*high, *low]) == protocol::PAP {
        // The protocol, the header, the name with its length, and the password's length.
        let start = bytes.len() - ppp.len() + 2 + 4 + 1 + usize::from(*name_length) + 1;
        for byte in bytes.iter_mut().skip(start) {
            *byte = b'*';
        }
    }
}

struct Capture {
    filters: Vec<Filter>,
    snap_bytes: u32,
    expires: Tick,
    collected: Packets,
    collected_bytes: usize,
}

#[derive(Default)]
struct Running {
    captures: BTreeMap<u64, Capture>,
    /// The kernel's count of missed frames at the last read.
    missed: u64,
    /// A moment on both clocks. It stays fixed while captures run, so that their times never go back.
    origin: Option<(Tick, u64)>,
}

impl Running {
    /// Moves the kernel's frames to the captures that they belong to.
    fn collect(&mut self, dataplane: &Dataplane) {
        let (frames, missed) = dataplane.take_captured();
        // `missed` is a running total. The kernel does not know whose frames it has missed, so they count for every
        // capture.
        let newly_missed = missed.saturating_sub(self.missed);
        self.missed = missed;
        for capture in self.captures.values_mut() {
            capture.collected.missed += newly_missed;
        }
        // The kernel stamps frames with the monotonic clock. `origin` converts that to Unix time.
        let (origin, origin_us) =
            *self.origin.get_or_insert_with(|| (clock::now(), clock::wall().0 * 1000));
        for CapturedFrame { at, is_sent, length, mut bytes } in frames {
            mask_password(&mut bytes);
            let Ok(frame) = Frame::parse(&bytes) else { continue };
            let at_us = (origin_us + at.as_ns() / 1000).saturating_sub(origin.as_ns() / 1000);
            for capture in self.captures.values_mut() {
                if !capture.filters.iter().any(|filter| filter.matches(&frame, is_sent)) {
                    continue;
                }
                // The kernel cuts frames at the largest length that any capture wants, so cut again for this capture.
                let kept = &bytes[..bytes.len().min(capture.snap_bytes as usize)];
                capture.collected_bytes += kept.len() + FRAME_OVERHEAD_BYTES;
                // A larger response would delay Raft's messages on the same connection.
                if capture.collected_bytes > POLL_BYTES_MAX {
                    capture.collected.missed += 1;
                } else {
                    capture.collected.packets.push(Packet {
                        at_us,
                        is_sent,
                        length,
                        bytes: kept.to_vec(),
                    });
                }
            }
        }
    }

    /// Removes the expired captures, and gives the kernel the hosts of the others.
    fn program(&mut self, dataplane: &Dataplane) -> Result<(), String> {
        let now = clock::now();
        self.captures.retain(|_, capture| capture.expires > now);
        if self.captures.is_empty() {
            self.origin = None;
        }
        let filters = self.captures.values().flat_map(|capture| &capture.filters);
        let hosts: Vec<_> = filters.map(|filter| filter.host).collect();
        let snap_bytes = self.captures.values().map(|capture| capture.snap_bytes).max();
        let set = dataplane.set_capture(&hosts, snap_bytes.unwrap_or(0), now + POLL_TIMEOUT);
        set.map_err(|error| error.to_string())
    }
}

/// The captures that run on this node. Cheap to clone.
#[derive(Clone, Default)]
pub struct Captures(Arc<Mutex<Running>>);

impl Captures {
    /// Starts or continues a capture, and returns its new frames.
    ///
    /// # Errors
    /// The node has no data plane, or too many captures.
    pub async fn poll(
        &self,
        context: &NodeContext,
        request: &request::Capture,
    ) -> Result<Packets, String> {
        let dataplane = context.dataplane.clone().ok_or("it has no data plane")?;
        // The filters are computed at each poll, so the capture follows a subscriber who connects or moves.
        let filters = Filter::of(&context.store.state(), &request.name);
        let request::Capture { id, snap_bytes, is_last, .. } = *request;
        let this = self.clone();
        let plane = dataplane.clone();
        let polled = platform::spawn_blocking(move || {
            let mut running = this.0.lock().unwrap_or_else(PoisonError::into_inner);
            running.collect(&plane);
            // The capture is taken out with its frames, and replaced by an empty one unless this is the last poll.
            let previous = running.captures.remove(&id);
            let is_new = previous.is_none();
            // The kernel's table of hosts has a fixed size. This capture has just been removed, so it cannot be refused
            // once it runs.
            if running.captures.len() >= CAPTURES_MAX {
                return Err(format!("{CAPTURES_MAX} captures are running already"));
            }
            let expires = clock::now() + POLL_TIMEOUT;
            let next = Capture {
                filters,
                snap_bytes,
                expires,
                collected: Packets::default(),
                collected_bytes: 0,
            };
            if !is_last {
                running.captures.insert(id, next);
            }
            running.program(&plane)?;
            Ok((previous.map(|capture| capture.collected).unwrap_or_default(), is_new))
        });
        let (packets, is_new) = polled.await.map_err(|e| e.to_string())??;
        // If the reader vanishes, no poll removes the capture, so a task does.
        if is_new {
            tokio::spawn(self.clone().expire(id, dataplane));
        }
        Ok(packets)
    }

    /// Stops a capture once it is no longer polled.
    async fn expire(self, id: u64, dataplane: Arc<Dataplane>) {
        loop {
            clock::until(Some(clock::now() + POLL_TIMEOUT)).await;
            let mut running = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            if running.program(&dataplane).is_err() || !running.captures.contains_key(&id) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::MacAddr;

    const HOST: MacAddr = MacAddr([2, 0, 0, 0, 0, 7]);
    const NODE: MacAddr = MacAddr([0, 0, 0x5e, 0, 1, 1]);

    fn frame(outer: u16, ethertype: u16, payload: &[u8]) -> Frame<'_> {
        Frame {
            dst: NODE,
            src: HOST,
            vlans: Vlans { outer, inner: 0 },
            s_tag: false,
            ethertype,
            payload,
        }
    }

    #[test]
    fn a_pap_password_is_masked_even_in_a_truncated_frame() {
        let pap = b"\xc0\x23\x01\x07\x00\x0f\x03ann\x06secret";
        let tunnelled =
            [&[0, 2, 0, 7, 0, 9][..], &[0x40, 2, 0, 27, 0, 7, 0, 9, 0xff, 3]].map(|header| {
                let (address, payload) = ([192, 0, 2, 1].into(), &[header, pap].concat());
                let udp = ether::Udp4 {
                    src: address,
                    dst: address,
                    src_port: 1,
                    dst_port: 1701,
                    ttl: 1,
                    payload,
                };
                frame(0, ethertype::IPV4, &udp.emit()).emit()
            });
        let direct = frame(10, ethertype::PPPOE_SESSION, &pppoe::emit_session(1, pap)).emit();
        for whole in tunnelled.into_iter().chain([direct]) {
            let mut masked = whole.clone();
            masked[whole.windows(6).position(|text| text == b"secret").unwrap()..].fill(b'*');
            for length in 0..=whole.len() {
                let mut bytes = whole[..length].to_vec();
                mask_password(&mut bytes);
                assert_eq!(bytes, masked[..length]);
            }
        }
    }

    #[test]
    fn a_filter_leaves_out_other_vlans_and_other_hosts_behind_a_router() {
        let mut header = [0; 20];
        header[SOURCE_AT..SOURCE_AT + 4].copy_from_slice(&[100, 64, 0, 7]);
        let vlans = Some(Vlans { outer: 10, inner: 0 });
        let filter = |last| Filter {
            host: CaptureHost { mac: HOST, address: Some([100, 64, 0, last].into()) },
            vlans,
        };
        assert!(filter(7).matches(&frame(10, ethertype::IPV4, &header), false));
        assert!(!filter(8).matches(&frame(10, ethertype::IPV4, &header), false));
        assert!(!filter(7).matches(&frame(11, ethertype::IPV4, &header), false));
        assert!(!filter(7).matches(&frame(10, ethertype::IPV4, &header), true));
    }
}
