//! Frames of the access ports on their way to the engine.
//!
//! Calls, the first frames of new subscribers, wait in lines of their own, one for PPPoE and one for DHCP: when everybody
//! dials at once, the owner finishes with those that it has begun with, and the others get their PADO or OFFER a
//! little later.
//!
//! Frames count for the ownership under which they were read, and no other: one that a node reads late, because it stood
//! still, must not end what its subscriber has begun with another owner since.

use super::engine::EventCounters;
use super::tags::HeardTags;
use crate::clock;
use crate::lease::LeaseStatus;
use crate::supervisor;
use dataplane::{PacketSocket, Received};
use dhcp::nd::wire::is_solicitation;
use dhcp::v6::wire::{MessageType, SERVER_PORT};
use ether::{Frame, Udp4, Udp6, ethertype};
use model::{Epoch, GroupId, PortId, VlanSet};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tracing::debug;

/// Frames waiting for the engine, of all ports of a group.
const FRAMES_MAX: usize = 8192;
/// Calls of one kind waiting to be answered, of all ports of a group.
const CALLS_MAX: usize = 16_384;
/// Frames read from a port, or handled by the engine, at once.
const BATCH: usize = 64;
/// Largest control frame: PPPoE over two tags on a link of 1500 octets, and some.
const FRAME_OCTETS: usize = 2048;
/// Pause after a port could not be read: its link may be down, and the carrier watch deals with it.
const READ_PAUSE: Duration = Duration::from_millis(50);
/// UDP port of DHCP servers.
const DHCP_SERVER_PORT: u16 = 67;

/// A frame with the port that it came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HeardFrame {
    pub(super) port: PortId,
    pub(super) frame: Vec<u8>,
    under: Epoch,
}

/// Tells under which ownership a group is served here.
#[derive(Clone)]
pub(super) struct Fence {
    pub(super) lease: watch::Receiver<LeaseStatus>,
    pub(super) group: GroupId,
}

impl Fence {
    fn epoch(&self) -> Option<Epoch> {
        self.lease.borrow().open.get(&self.group).copied()
    }
}

/// Where the engine takes frames from.
pub(super) struct Intake {
    frames: mpsc::Receiver<HeardFrame>,
    pppoe: mpsc::Receiver<HeardFrame>,
    dhcp: mpsc::Receiver<HeardFrame>,
}

/// Which calls are to be answered now.
#[derive(Clone, Copy, Default)]
pub(super) struct Wanted {
    pub(super) pppoe: bool,
    pub(super) dhcp: bool,
}

/// Where the readers of the ports put them.
#[derive(Clone)]
struct Lines {
    frames: mpsc::Sender<HeardFrame>,
    pppoe: mpsc::Sender<HeardFrame>,
    dhcp: mpsc::Sender<HeardFrame>,
    fence: Fence,
    tags: HeardTags,
    counters: Arc<EventCounters>,
}

impl Intake {
    /// Starts a reader for each port. Of those in `vlans` only frames with these outer VLANs are theirs.
    pub(super) fn start(
        ports: &BTreeMap<PortId, Arc<PacketSocket>>,
        vlans: &BTreeMap<PortId, VlanSet>,
        fence: Fence,
        tags: &HeardTags,
        counters: Arc<EventCounters>,
    ) -> Self {
        let (frames_tx, frames) = mpsc::channel(FRAMES_MAX);
        let (pppoe_tx, pppoe) = mpsc::channel(CALLS_MAX);
        let (dhcp_tx, dhcp) = mpsc::channel(CALLS_MAX);
        let tags = tags.clone();
        let lines =
            Lines { frames: frames_tx, pppoe: pppoe_tx, dhcp: dhcp_tx, fence, tags, counters };
        for (port, socket) in ports {
            let vlans = vlans.get(port).cloned();
            supervisor::keep(read((*port, vlans), socket.clone(), lines.clone()));
        }
        Self { frames, pppoe, dhcp }
    }

    /// Forgets what waits, when nobody is served here any more.
    pub(super) fn forget(&mut self) {
        while self.frames.try_recv().is_ok() {}
        while self.pppoe.try_recv().is_ok() {}
        while self.dhcp.try_recv().is_ok() {}
    }

    /// Waits for frames and puts those of this ownership into `to`. The calls that are wanted come when nothing else is
    /// there, and a few of them in any case, so that nobody's chatter keeps all others out. Dropping the future loses
    /// nothing.
    pub(super) async fn next(&mut self, wanted: Wanted, epoch: Epoch, to: &mut Vec<HeardFrame>) {
        tokio::select! {
            biased;
            1.. = self.frames.recv_many(to, BATCH) => {
                if to.len() >= BATCH {
                    let lines = [(wanted.pppoe, &mut self.pppoe), (wanted.dhcp, &mut self.dhcp)];
                    let lines = lines.into_iter().filter(|(is_wanted, _)| *is_wanted);
                    to.extend(lines.filter_map(|(_, line)| line.try_recv().ok()));
                }
            }
            Some(call) = self.pppoe.recv(), if wanted.pppoe => to.push(call),
            Some(call) = self.dhcp.recv(), if wanted.dhcp => to.push(call),
            else => std::future::pending().await,
        }
        to.retain(|heard| heard.under == epoch);
    }
}

impl Lines {
    /// Puts a frame into its line, or counts it; false when nobody listens any more.
    fn put(&self, port: PortId, under: Epoch, octets: &[u8]) -> bool {
        let name = call(octets).unwrap_or("access_drop");
        let line = match name {
            "access_drop" => &self.frames,
            "pppoe_drop" => &self.pppoe,
            _dhcp => &self.dhcp,
        };
        match line.try_send(HeardFrame { port, frame: octets.to_vec(), under }) {
            Ok(()) => true,
            Err(mpsc::error::TrySendError::Full(_)) => {
                self.counters.add(name, "shed");
                true
            }
            Err(mpsc::error::TrySendError::Closed(_)) => false,
        }
    }
}

/// The counter of a frame that begins something new, whose sender has nothing to lose yet.
fn call(octets: &[u8]) -> Option<&'static str> {
    let frame = Frame::parse(octets).ok()?;
    match frame.ethertype {
        ethertype::PPPOE_DISCOVERY => {
            let is_padi = frame.payload.get(1) == Some(&pppoe::Code::Padi.octet());
            is_padi.then_some("pppoe_drop")
        }
        ethertype::IPV4 => {
            let udp = Udp4::parse(frame.payload).ok()??;
            let is_call = udp.dst_port == DHCP_SERVER_PORT && dhcp::is_discover(udp.payload);
            is_call.then_some("dhcp_drop")
        }
        ethertype::IPV6 if is_solicitation(frame.payload) => Some("ipv6_drop"),
        ethertype::IPV6 => {
            let udp = Udp6::parse(frame.payload).ok()??;
            let is_solicit = MessageType::of(udp.payload) == Some(MessageType::Solicit);
            let is_call = udp.dst_port == SERVER_PORT && is_solicit;
            is_call.then_some("dhcpv6_drop")
        }
        _other => None,
    }
}

/// Whether a frame is for a port with these outer VLANs, and not for another group on the same interface.
fn is_for(vlans: Option<&VlanSet>, octets: &[u8]) -> bool {
    let has = |vlans: &VlanSet| Frame::parse(octets).is_ok_and(|f| vlans.contains(f.vlans.outer));
    vlans.is_none_or(has)
}

async fn read((port, vlans): (PortId, Option<VlanSet>), socket: Arc<PacketSocket>, to: Lines) {
    let mut bufs = vec![vec![0; FRAME_OCTETS]; BATCH];
    let mut received: Vec<Received> = Vec::with_capacity(BATCH);
    loop {
        if let Err(error) = socket.recv_batch(&mut bufs, &mut received).await {
            // ENETDOWN while the link is down; the carrier watch deals with it.
            debug!(%error, port = port.0, "reading the port failed");
            clock::until(Some(clock::now() + READ_PAUSE)).await;
            continue;
        }
        let Some(epoch) = to.fence.epoch() else { continue };
        let frames = bufs.iter().zip(&received).map(|(buf, got)| &buf[..got.len.min(buf.len())]);
        for frame in frames.filter(|frame| is_for(vlans.as_ref(), frame)) {
            to.tags.hear(port, frame);
            if !to.put(port, epoch, frame) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ether::Frame;
    use futures::FutureExt as _;
    use model::{MacAddr, Vlans};

    fn discovery(code: pppoe::Code) -> Vec<u8> {
        let payload = pppoe::Packet { code, session_id: 0, tags: vec![] }.emit();
        Frame {
            dst: MacAddr::BROADCAST,
            src: MacAddr([2, 0, 0, 0, 0, 1]),
            vlans: Vlans { outer: 200, inner: 20 },
            s_tag: true,
            ethertype: ethertype::PPPOE_DISCOVERY,
            payload: &payload,
        }
        .emit()
    }

    fn lines() -> (Lines, Intake) {
        let (frames_tx, frames) = mpsc::channel(2);
        let (pppoe_tx, pppoe) = mpsc::channel(2);
        let (dhcp_tx, dhcp) = mpsc::channel(2);
        let counters = Arc::new(EventCounters::default());
        let tags = HeardTags::default();
        let fence = Fence { lease: watch::Sender::default().subscribe(), group: GroupId(1) };
        let lines =
            Lines { frames: frames_tx, pppoe: pppoe_tx, dhcp: dhcp_tx, fence, tags, counters };
        (lines, Intake { frames, pppoe, dhcp })
    }

    const FIRST: Epoch = Epoch(1);

    fn heard(frame: &[u8]) -> HeardFrame {
        HeardFrame { port: PortId(1), frame: frame.to_vec(), under: FIRST }
    }

    #[test]
    fn what_was_heard_under_a_former_ownership_is_not_answered() {
        let (lines, mut intake) = lines();
        let padt = discovery(pppoe::Code::Padt);
        for (epoch, want) in [(FIRST, vec![heard(&padt)]), (Epoch(2), vec![])] {
            assert!(lines.put(PortId(1), FIRST, &padt));
            let mut to = Vec::new();
            intake.next(Wanted::default(), epoch, &mut to).now_or_never();
            assert_eq!(to, want, "{epoch}");
        }
    }

    #[test]
    fn a_call_waits_until_it_is_wanted_and_lets_all_others_pass() {
        let (lines, mut intake) = lines();
        let (padi, padr) = (discovery(pppoe::Code::Padi), discovery(pppoe::Code::Padr));
        assert!(lines.put(PortId(1), FIRST, &padi) && lines.put(PortId(1), FIRST, &padr));
        let mut next = |pppoe| {
            let mut to = Vec::new();
            let _ = intake.next(Wanted { pppoe, dhcp: true }, FIRST, &mut to).now_or_never();
            to
        };
        assert_eq!(next(true), [heard(&padr)]);
        assert!(next(false).is_empty());
        assert_eq!(next(true), [heard(&padi)]);
    }

    #[test]
    fn a_port_that_shares_its_interface_hears_its_own_vlans_alone() {
        // The outer tag is 200.
        let padi = discovery(pppoe::Code::Padi);
        let rows = [(None, true), (Some("100-300"), true), (Some("20"), false)];
        for (vlans, want) in rows {
            let vlans: Option<VlanSet> = vlans.map(|text| text.parse().unwrap());
            assert_eq!(is_for(vlans.as_ref(), &padi), want, "{vlans:?}");
        }
    }

    #[test]
    fn what_finds_no_room_is_counted_and_a_full_line_of_calls_stops_nobody_else() {
        let (lines, mut intake) = lines();
        for _ in 0..5 {
            assert!(lines.put(PortId(1), FIRST, &discovery(pppoe::Code::Padi)));
        }
        assert!(lines.put(PortId(1), FIRST, &discovery(pppoe::Code::Padt)));
        assert_eq!(lines.counters.all(), [("pppoe_drop", "shed", 3)]);
        intake.forget();
        assert!(
            intake
                .next(Wanted { pppoe: true, dhcp: true }, FIRST, &mut Vec::new())
                .now_or_never()
                .is_none()
        );
        drop(intake);
        assert!(!lines.put(PortId(1), FIRST, &discovery(pppoe::Code::Padt)));
    }
}
