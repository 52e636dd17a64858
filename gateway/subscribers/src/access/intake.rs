//! Receive queues between the access ports and the engine.
//!
//! Discovery frames (the first frame of a new subscriber) have their own queues, one for PPPoE and one for DHCP. In a
//! connection storm, setups in progress finish first, and new subscribers get their PADO or OFFER slightly later. The
//! newest goes first, because the sender of an old frame has probably moved on, and its login would be wasted.
//!
//! Each queue serves the access lines in turn, so the backlog of one line does not delay the others.
//!
//! A frame is valid only in the epoch in which it was read. Otherwise a node that stalled could end a session that the
//! subscriber has since opened with another owner.

use super::FrameSocket;
use super::events::EventCounters;
use super::fair_queue::{FairQueue, Order};
use super::tags::LearnedTpids;
use context::lease::LeaseStatus;
use context::{clock, supervisor};
use dataplane::Received;
use dhcp::nd::wire::is_solicitation;
use dhcp::v6::wire::{MessageType, SERVER_PORT};
use ether::{Frame, Udp4, Udp6, ethertype};
use model::{Epoch, GroupId, Line, PortId, Tick, VlanSet, Vlans};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tracing::debug;

/// Capacity of a group's queue for ordinary control frames.
const FRAMES_MAX: usize = 8192;
/// Capacity of each of a group's discovery queues.
const DISCOVERY_MAX: usize = 16_384;
/// Age at which a queued frame is dropped, because its sender has retransmitted or given up. A shorter time would idle
/// the engine in a connection storm, between the retransmissions of clients that back off.
const AGE_MAX: Duration = Duration::from_secs(10);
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
    /// When the kernel received it.
    pub(super) arrived_at: Tick,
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

/// A frame in a receive queue.
struct Queued {
    frame: ReceivedFrame,
    /// When it entered the queue. Its age counts from here and not from the kernel's timestamp, which is in wall time:
    /// a step of the wall clock must not make a frame stale.
    queued_at: Tick,
    /// The name of its drop counter.
    counter: &'static str,
}

/// The receive queues of a group.
struct Queues {
    frames: FairQueue<Queued>,
    pppoe: FairQueue<Queued>,
    dhcp: FairQueue<Queued>,
}

/// The state that the port readers share with the engine.
struct Shared {
    queues: Mutex<Queues>,
    arrived: Notify,
    counters: Arc<EventCounters>,
}

/// The engine's end of the receive queues.
pub(super) struct Intake(Arc<Shared>);

/// The discovery queues to read now.
#[derive(Clone, Copy, Default)]
pub(super) struct AcceptedQueues {
    pub(super) pppoe: bool,
    pub(super) dhcp: bool,
}

/// The port readers' end of the receive queues.
#[derive(Clone)]
struct Sender {
    shared: Weak<Shared>,
    fence: Fence,
    tags: LearnedTpids,
}

impl Intake {
    /// Starts a reader for each port. A port listed in `vlans` accepts only those outer VLANs.
    pub(super) fn start(
        ports: &BTreeMap<PortId, Arc<dyn FrameSocket>>,
        vlans: &BTreeMap<PortId, VlanSet>,
        fence: Fence,
        tags: &LearnedTpids,
        counters: Arc<EventCounters>,
    ) -> Self {
        let intake = Self::new(counters);
        let sender = Sender { shared: Arc::downgrade(&intake.0), fence, tags: tags.clone() };
        for (port, socket) in ports {
            let vlans = vlans.get(port).cloned();
            supervisor::spawn_vital(read(*port, vlans, socket.clone(), sender.clone()));
        }
        intake
    }

    fn new(counters: Arc<EventCounters>) -> Self {
        let queues = Mutex::new(Queues::new());
        Self(Arc::new(Shared { queues, arrived: Notify::new(), counters }))
    }

    /// Discards all queued frames, after the fence has closed.
    pub(super) fn clear(&mut self) {
        *self.0.queues() = Queues::new();
    }

    /// Waits for frames and appends those of `epoch` to `to`. Cancel-safe.
    pub(super) async fn next(
        &mut self,
        accepted: AcceptedQueues,
        epoch: Epoch,
        to: &mut Vec<ReceivedFrame>,
    ) {
        // Queues that never run empty must not keep other tasks from running.
        tokio::task::coop::consume_budget().await;
        while !self.0.take(accepted, epoch, clock::now(), to) {
            self.0.arrived.notified().await;
        }
    }
}

impl Queues {
    fn new() -> Self {
        Self {
            frames: FairQueue::new(FRAMES_MAX),
            pppoe: FairQueue::new(DISCOVERY_MAX).serving(Order::Newest),
            dhcp: FairQueue::new(DISCOVERY_MAX).serving(Order::Newest),
        }
    }
}

impl Shared {
    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a frame. If its queue is full, the line with the most frames in it loses one.
    fn push(&self, port: PortId, epoch: Epoch, bytes: &[u8], arrived_at: Tick, now: Tick) {
        let vlans = Frame::parse(bytes).map_or(Vlans::NONE, |frame| frame.vlans);
        let counter = discovery_counter(bytes).unwrap_or("access_drop");
        let frame = ReceivedFrame { port, frame: bytes.to_vec(), arrived_at, epoch };
        let queued = Queued { frame, queued_at: now, counter };
        let mut queues = self.queues();
        let queue = match counter {
            "access_drop" => &mut queues.frames,
            "pppoe_drop" => &mut queues.pppoe,
            _dhcp => &mut queues.dhcp,
        };
        if let Some(shed) = queue.push(Line { port, vlans }, queued) {
            self.counters.add(shed.counter, "shed");
        }
    }

    /// Appends a batch of ordinary frames to `to`, and one frame of each accepted discovery queue, so that those have
    /// lower priority but cannot starve. Returns whether `to` has any.
    fn take(
        &self,
        accepted: AcceptedQueues,
        epoch: Epoch,
        now: Tick,
        to: &mut Vec<ReceivedFrame>,
    ) -> bool {
        let mut queues = self.queues();
        let Queues { frames, pppoe, dhcp } = &mut *queues;
        let counts = [BATCH, usize::from(accepted.pppoe), usize::from(accepted.dhcp)];
        for (queue, count) in [frames, pppoe, dhcp].into_iter().zip(counts) {
            let current = std::iter::from_fn(|| queue.pop())
                .filter(|queued| self.check_current(queued, epoch, now));
            to.extend(current.take(count).map(|queued| queued.frame));
        }
        !to.is_empty()
    }

    /// Returns whether a frame is recent and was read in `epoch`. Counts a frame that has waited too long.
    fn check_current(&self, queued: &Queued, epoch: Epoch, now: Tick) -> bool {
        if now.since(queued.queued_at) > AGE_MAX {
            self.counters.add(queued.counter, "stale");
            return false;
        }
        queued.frame.epoch == epoch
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
    let Some(vlans) = vlans else { return true };
    Frame::parse(bytes).is_ok_and(|frame| vlans.contains(frame.vlans.outer))
}

/// Moves a port's frames into the receive queues, until the queues are dropped.
async fn read(port: PortId, vlans: Option<VlanSet>, socket: Arc<dyn FrameSocket>, to: Sender) {
    let mut bufs = vec![vec![0; FRAME_BYTES]; BATCH];
    let mut received: Vec<Received> = Vec::with_capacity(BATCH);
    loop {
        if let Err(error) = socket.recv_batch(&mut bufs, &mut received).await {
            // ENETDOWN while the link is down, which the carrier monitor handles.
            debug!(%error, port = port.0, "reading the port failed");
            clock::until(Some(clock::now() + READ_RETRY_DELAY)).await;
            continue;
        }
        let Some(shared) = to.shared.upgrade() else { return };
        // A standby discards what it reads.
        let Some(epoch) = to.fence.epoch() else { continue };
        let now = clock::now();
        for (buf, got) in bufs.iter().zip(&received) {
            let frame = &buf[..got.len.min(buf.len())];
            if is_for(vlans.as_ref(), frame) {
                to.tags.learn(port, frame);
                shared.push(port, epoch, frame, got.at.unwrap_or(now), now);
            }
        }
        shared.arrived.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use model::MacAddr;
    use pppoe::Code::{Padi, Padr, Padt};

    const FIRST: Epoch = Epoch(1);
    const ALL: AcceptedQueues = AcceptedQueues { pppoe: true, dhcp: true };

    /// Returns a PPPoE discovery frame from a C-VLAN in S-VLAN 200.
    fn discovery(code: pppoe::Code, inner: u16) -> Vec<u8> {
        let payload = pppoe::Packet { code, session_id: 0, tags: vec![] }.emit();
        Frame {
            dst: MacAddr::BROADCAST,
            src: MacAddr([2, 0, 0, 0, 0, 1]),
            vlans: Vlans { outer: 200, inner },
            s_tag: true,
            ethertype: ethertype::PPPOE_DISCOVERY,
            payload: &payload,
        }
        .emit()
    }

    impl Intake {
        fn push_at(&self, frame: &[u8], ms: u64) {
            let now = Tick::from_ms(ms);
            self.0.push(PortId(1), FIRST, frame, now, now);
        }

        fn take_at(&self, accepted: AcceptedQueues, epoch: Epoch, ms: u64) -> Vec<Vec<u8>> {
            let mut to = Vec::new();
            self.0.take(accepted, epoch, Tick::from_ms(ms), &mut to);
            to.into_iter().map(|received| received.frame).collect()
        }
    }

    #[test]
    fn frames_of_an_earlier_epoch_are_discarded() {
        let intake = Intake::new(Arc::default());
        let padt = discovery(Padt, 20);
        for (epoch, want) in [(FIRST, vec![padt.clone()]), (Epoch(2), vec![])] {
            intake.push_at(&padt, 0);
            assert_eq!(intake.take_at(ALL, epoch, 0), want, "{epoch}");
        }
    }

    #[test]
    fn discovery_frames_wait_until_accepted_and_block_nothing() {
        let intake = Intake::new(Arc::default());
        let (padi, padr) = (discovery(Padi, 20), discovery(Padr, 20));
        [&padi, &padi, &padr].into_iter().for_each(|frame| intake.push_at(frame, 0));
        let next = |pppoe| intake.take_at(AcceptedQueues { pppoe, dhcp: true }, FIRST, 0);
        assert_eq!(next(true), [padr, padi.clone()]);
        assert!(next(false).is_empty());
        assert_eq!(next(true), [padi]);
    }

    #[test]
    fn port_on_a_shared_interface_accepts_only_its_vlans() {
        let padi = discovery(Padi, 20);
        let rows = [(None, true), (Some("100-300"), true), (Some("20"), false)];
        for (vlans, want) in rows {
            let vlans: Option<VlanSet> = vlans.map(|text| text.parse().unwrap());
            assert_eq!(is_for(vlans.as_ref(), &padi), want, "{vlans:?}");
        }
    }

    #[test]
    fn line_that_fills_a_queue_neither_delays_nor_displaces_its_neighbour() {
        let mut intake = Intake::new(Arc::default());
        let (flood, neighbour) = (discovery(Padi, 20), discovery(Padi, 21));
        (0..DISCOVERY_MAX).for_each(|_| intake.push_at(&flood, 0));
        [&neighbour, &flood, &flood].into_iter().for_each(|frame| intake.push_at(frame, 0));
        assert_eq!(intake.0.counters.all(), [("pppoe_drop", "shed", 3)]);
        let served = [(); 2].map(|()| intake.take_at(ALL, FIRST, 0)).concat();
        assert_eq!(served, [flood, neighbour]);
        intake.clear();
        assert!(intake.next(ALL, FIRST, &mut Vec::new()).now_or_never().is_none());
    }

    #[test]
    fn stale_frames_are_counted_and_skipped() {
        let intake = Intake::new(Arc::default());
        let padi = discovery(Padi, 20);
        [&padi, &padi, &discovery(Padr, 20)].into_iter().for_each(|frame| intake.push_at(frame, 0));
        intake.push_at(&padi, 1);
        assert_eq!(intake.take_at(ALL, FIRST, 10_001), [padi]);
        assert!(intake.take_at(ALL, FIRST, 10_001).is_empty());
        let counted = [("access_drop", "stale", 1), ("pppoe_drop", "stale", 2)];
        assert_eq!(intake.0.counters.all(), counted);
    }

    #[test]
    fn a_step_of_the_wall_clock_makes_no_frame_stale() {
        const STEP_MS: u64 = 3 * 3600 * 1000;
        let intake = Intake::new(Arc::default());
        let padi = discovery(Padi, 20);
        // The clock steps between the frame's arrival and its reading, so the kernel's timestamp looks old.
        intake.0.push(PortId(1), FIRST, &padi, Tick::ZERO, Tick::from_ms(STEP_MS));
        assert_eq!(intake.take_at(ALL, FIRST, STEP_MS), [padi]);
    }
}
