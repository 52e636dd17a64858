//! Receive queues between the access ports and the engine.
//!
//! Discovery frames (the first frame of a new subscriber) have their own queues, one for PPPoE and one for DHCP. In a
//! connection storm, setups in progress finish first, and new subscribers get their PADO or OFFER slightly later.
//!
//! A frame is valid only in the epoch in which it was read. Otherwise a node that stalled could end a session that the
//! subscriber has since opened with another owner.

use super::engine::EventCounters;
use super::tags::LearnedTpids;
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

/// Capacity of a group's queue for ordinary control frames.
const FRAMES_MAX: usize = 8192;
/// Capacity of each of a group's discovery queues.
const DISCOVERY_MAX: usize = 16_384;
/// Frames read from a port, or handled by the engine, per batch.
const BATCH: usize = 64;
/// Buffer size for the largest control frame: PPPoE over QinQ with a 1500-byte MTU, plus headroom.
const FRAME_BYTES: usize = 2048;
/// Delay after a read error. The link may be down, which the carrier monitor handles.
const READ_RETRY_DELAY: Duration = Duration::from_millis(50);
/// UDP port of DHCP servers.
const DHCP_SERVER_PORT: u16 = 67;

/// A received frame with its port and epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ReceivedFrame {
    pub(super) port: PortId,
    pub(super) frame: Vec<u8>,
    epoch: Epoch,
}

/// Reports the epoch in which a group's fence is open on this node.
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

/// The engine's end of the receive queues.
pub(super) struct Intake {
    frames: mpsc::Receiver<ReceivedFrame>,
    pppoe: mpsc::Receiver<ReceivedFrame>,
    dhcp: mpsc::Receiver<ReceivedFrame>,
}

/// The discovery queues to read now.
#[derive(Clone, Copy, Default)]
pub(super) struct AcceptedQueues {
    pub(super) pppoe: bool,
    pub(super) dhcp: bool,
}

/// The port readers' end of the receive queues.
#[derive(Clone)]
struct Queues {
    frames: mpsc::Sender<ReceivedFrame>,
    pppoe: mpsc::Sender<ReceivedFrame>,
    dhcp: mpsc::Sender<ReceivedFrame>,
    fence: Fence,
    tags: LearnedTpids,
    counters: Arc<EventCounters>,
}

impl Intake {
    /// Starts a reader for each port. A port listed in `vlans` accepts only those outer VLANs.
    pub(super) fn start(
        ports: &BTreeMap<PortId, Arc<PacketSocket>>,
        vlans: &BTreeMap<PortId, VlanSet>,
        fence: Fence,
        tags: &LearnedTpids,
        counters: Arc<EventCounters>,
    ) -> Self {
        let (frames_tx, frames) = mpsc::channel(FRAMES_MAX);
        let (pppoe_tx, pppoe) = mpsc::channel(DISCOVERY_MAX);
        let (dhcp_tx, dhcp) = mpsc::channel(DISCOVERY_MAX);
        let tags = tags.clone();
        let queues =
            Queues { frames: frames_tx, pppoe: pppoe_tx, dhcp: dhcp_tx, fence, tags, counters };
        for (port, socket) in ports {
            let vlans = vlans.get(port).cloned();
            supervisor::spawn_vital(read(*port, vlans, socket.clone(), queues.clone()));
        }
        Self { frames, pppoe, dhcp }
    }

    /// Discards all queued frames, after the fence has closed.
    pub(super) fn clear(&mut self) {
        while self.frames.try_recv().is_ok() {}
        while self.pppoe.try_recv().is_ok() {}
        while self.dhcp.try_recv().is_ok() {}
    }

    /// Waits for frames and appends those of `epoch` to `to`. Accepted discovery frames have lower priority, but one
    /// per queue joins each full batch so that they cannot starve. Cancel-safe.
    pub(super) async fn next(
        &mut self,
        accepted: AcceptedQueues,
        epoch: Epoch,
        to: &mut Vec<ReceivedFrame>,
    ) {
        tokio::select! {
            biased;
            1.. = self.frames.recv_many(to, BATCH) => {
                if to.len() >= BATCH {
                    let queues = [(accepted.pppoe, &mut self.pppoe), (accepted.dhcp, &mut self.dhcp)];
                    let queues = queues.into_iter().filter(|(is_accepted, _)| *is_accepted);
                    to.extend(queues.filter_map(|(_, queue)| queue.try_recv().ok()));
                }
            }
            Some(frame) = self.pppoe.recv(), if accepted.pppoe => to.push(frame),
            Some(frame) = self.dhcp.recv(), if accepted.dhcp => to.push(frame),
            else => std::future::pending().await,
        }
        to.retain(|received_frame| received_frame.epoch == epoch);
    }
}

impl Queues {
    /// Queues a frame, or counts it as dropped. Returns false if the receiver is gone.
    fn push(&self, port: PortId, epoch: Epoch, bytes: &[u8]) -> bool {
        let name = discovery_counter(bytes).unwrap_or("access_drop");
        let queue = match name {
            "access_drop" => &self.frames,
            "pppoe_drop" => &self.pppoe,
            _dhcp => &self.dhcp,
        };
        match queue.try_send(ReceivedFrame { port, frame: bytes.to_vec(), epoch }) {
            Ok(()) => true,
            Err(mpsc::error::TrySendError::Full(_)) => {
                self.counters.add(name, "shed");
                true
            }
            Err(mpsc::error::TrySendError::Closed(_)) => false,
        }
    }
}

/// Returns the drop counter's name if the frame is a discovery frame, whose sender has no session to lose.
fn discovery_counter(bytes: &[u8]) -> Option<&'static str> {
    let frame = Frame::parse(bytes).ok()?;
    match frame.ethertype {
        ethertype::PPPOE_DISCOVERY => {
            let is_padi = frame.payload.get(1) == Some(&pppoe::Code::Padi.octet());
            is_padi.then_some("pppoe_drop")
        }
        ethertype::IPV4 => {
            let udp = Udp4::parse(frame.payload).ok()??;
            let is_discovery = udp.dst_port == DHCP_SERVER_PORT && dhcp::is_discover(udp.payload);
            is_discovery.then_some("dhcp_drop")
        }
        ethertype::IPV6 if is_solicitation(frame.payload) => Some("ipv6_drop"),
        ethertype::IPV6 => {
            let udp = Udp6::parse(frame.payload).ok()??;
            let is_solicit = MessageType::of(udp.payload) == Some(MessageType::Solicit);
            let is_discovery = udp.dst_port == SERVER_PORT && is_solicit;
            is_discovery.then_some("dhcpv6_drop")
        }
        _other => None,
    }
}

/// Returns whether a frame belongs to a port with these outer VLANs rather than to another group on the interface.
fn is_for(vlans: Option<&VlanSet>, bytes: &[u8]) -> bool {
    let has = |vlans: &VlanSet| Frame::parse(bytes).is_ok_and(|f| vlans.contains(f.vlans.outer));
    vlans.is_none_or(has)
}

async fn read(port: PortId, vlans: Option<VlanSet>, socket: Arc<PacketSocket>, to: Queues) {
    let mut bufs = vec![vec![0; FRAME_BYTES]; BATCH];
    let mut received: Vec<Received> = Vec::with_capacity(BATCH);
    loop {
        if let Err(error) = socket.recv_batch(&mut bufs, &mut received).await {
            // ENETDOWN while the link is down, which the carrier monitor handles.
            debug!(%error, port = port.0, "reading the port failed");
            clock::until(Some(clock::now() + READ_RETRY_DELAY)).await;
            continue;
        }
        let Some(epoch) = to.fence.epoch() else { continue };
        let frames = bufs.iter().zip(&received).map(|(buf, got)| &buf[..got.len.min(buf.len())]);
        for frame in frames.filter(|frame| is_for(vlans.as_ref(), frame)) {
            to.tags.learn(port, frame);
            if !to.push(port, epoch, frame) {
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

    fn queues() -> (Queues, Intake) {
        let (frames_tx, frames) = mpsc::channel(2);
        let (pppoe_tx, pppoe) = mpsc::channel(2);
        let (dhcp_tx, dhcp) = mpsc::channel(2);
        let counters = Arc::new(EventCounters::default());
        let tags = LearnedTpids::default();
        let fence = Fence { lease: watch::Sender::default().subscribe(), group: GroupId(1) };
        let queues =
            Queues { frames: frames_tx, pppoe: pppoe_tx, dhcp: dhcp_tx, fence, tags, counters };
        (queues, Intake { frames, pppoe, dhcp })
    }

    const FIRST: Epoch = Epoch(1);

    fn received_frame(frame: &[u8]) -> ReceivedFrame {
        ReceivedFrame { port: PortId(1), frame: frame.to_vec(), epoch: FIRST }
    }

    #[test]
    fn frames_of_an_earlier_epoch_are_discarded() {
        let (queues, mut intake) = queues();
        let padt = discovery(pppoe::Code::Padt);
        for (epoch, want) in [(FIRST, vec![received_frame(&padt)]), (Epoch(2), vec![])] {
            assert!(queues.push(PortId(1), FIRST, &padt));
            let mut to = Vec::new();
            intake.next(AcceptedQueues::default(), epoch, &mut to).now_or_never();
            assert_eq!(to, want, "{epoch}");
        }
    }

    #[test]
    fn discovery_frames_wait_until_accepted_and_block_nothing() {
        let (queues, mut intake) = queues();
        let (padi, padr) = (discovery(pppoe::Code::Padi), discovery(pppoe::Code::Padr));
        assert!(queues.push(PortId(1), FIRST, &padi) && queues.push(PortId(1), FIRST, &padr));
        let mut next = |pppoe| {
            let mut to = Vec::new();
            let _ =
                intake.next(AcceptedQueues { pppoe, dhcp: true }, FIRST, &mut to).now_or_never();
            to
        };
        assert_eq!(next(true), [received_frame(&padr)]);
        assert!(next(false).is_empty());
        assert_eq!(next(true), [received_frame(&padi)]);
    }

    #[test]
    fn port_on_a_shared_interface_accepts_only_its_vlans() {
        // The outer tag is 200.
        let padi = discovery(pppoe::Code::Padi);
        let rows = [(None, true), (Some("100-300"), true), (Some("20"), false)];
        for (vlans, want) in rows {
            let vlans: Option<VlanSet> = vlans.map(|text| text.parse().unwrap());
            assert_eq!(is_for(vlans.as_ref(), &padi), want, "{vlans:?}");
        }
    }

    #[test]
    fn full_discovery_queue_counts_drops_and_blocks_nothing() {
        let (queues, mut intake) = queues();
        for _ in 0..5 {
            assert!(queues.push(PortId(1), FIRST, &discovery(pppoe::Code::Padi)));
        }
        assert!(queues.push(PortId(1), FIRST, &discovery(pppoe::Code::Padt)));
        assert_eq!(queues.counters.all(), [("pppoe_drop", "shed", 3)]);
        intake.clear();
        assert!(
            intake
                .next(AcceptedQueues { pppoe: true, dhcp: true }, FIRST, &mut Vec::new())
                .now_or_never()
                .is_none()
        );
        drop(intake);
        assert!(!queues.push(PortId(1), FIRST, &discovery(pppoe::Code::Padt)));
    }
}
