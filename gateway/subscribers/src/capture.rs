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
    fn of(state: &State, name: &str) -> Vec<Self> {
        let at = |Attachment { mac, vlans, .. }, address| Self {
            host: CaptureHost { mac, address },
            vlans: Some(vlans),
        };
        let sessions = target::sessions(state, name);
        let online = sessions.iter().map(|session| {
            let is_routed = session.station() != session.attachment;
            at(session.station(), is_routed.then_some(session.address))
        });
        let by_mac = target::mac(name)
            .map(|mac| Self { host: CaptureHost { mac, address: None }, vlans: None });
        let offline = by_mac.or_else(|| Some(at(target::last_attachment(state, name)?, None)));
        online.chain(offline.filter(|_| sessions.is_empty())).collect()
    }

    fn matches(&self, frame: &Frame<'_>, is_sent: bool) -> bool {
        let (mac, at) = if is_sent { (frame.dst, DESTINATION_AT) } else { (frame.src, SOURCE_AT) };
        let has_address = |address: std::net::Ipv4Addr| {
            frame.ethertype == ethertype::IPV4
                && frame.payload.get(at..at + 4) == Some(&address.octets())
        };
        mac == self.host.mac
            && self.vlans.is_none_or(|vlans| vlans == frame.vlans)
            && self.host.address.is_none_or(has_address)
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
    let is_l2tp = (frame.ethertype, ip[9], u16::from_be_bytes([*high, *low]))
        == (ethertype::IPV4, UDP, model::l2tp::PORT);
    match l2tp::wire::Packet::parse_captured(datagram).filter(|_| is_l2tp)? {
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
        bytes.iter_mut().skip(start).for_each(|byte| *byte = b'*');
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
        let newly_missed = missed.saturating_sub(std::mem::replace(&mut self.missed, missed));
        self.captures.values_mut().for_each(|capture| capture.collected.missed += newly_missed);
        let (origin, origin_us) =
            *self.origin.get_or_insert_with(|| (clock::now(), clock::wall().0 * 1000));
        for CapturedFrame { at, is_sent, length, mut bytes } in frames {
            mask_password(&mut bytes);
            let Ok(frame) = Frame::parse(&bytes) else { continue };
            let at_us = (origin_us + at.as_ns() / 1000).saturating_sub(origin.as_ns() / 1000);
            let is_wanted = |capture: &&mut Capture| {
                capture.filters.iter().any(|filter| filter.matches(&frame, is_sent))
            };
            for capture in self.captures.values_mut().filter(is_wanted) {
                let kept = &bytes[..bytes.len().min(capture.snap_bytes as usize)];
                capture.collected_bytes += kept.len() + FRAME_OVERHEAD_BYTES;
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
        self.origin.take_if(|_| self.captures.is_empty());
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
        let filters = Filter::of(&context.store.state(), &request.name);
        let request::Capture { id, snap_bytes, is_last, .. } = *request;
        let (this, plane) = (self.clone(), dataplane.clone());
        let poll = move || {
            let mut running = this.0.lock().unwrap_or_else(PoisonError::into_inner);
            running.collect(&plane);
            let previous = running.captures.remove(&id);
            let is_new = previous.is_none();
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
            running.captures.extend((!is_last).then_some((id, next)));
            running.program(&plane)?;
            Ok((previous.map(|capture| capture.collected).unwrap_or_default(), is_new))
        };
        let (packets, is_new) =
            platform::spawn_blocking(poll).await.map_err(|e| e.to_string())??;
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
