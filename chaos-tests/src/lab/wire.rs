//! Wire watcher: detects split brain by recording which nodes send from the group's virtual MAC.
//!
//! It captures at the switch end of each node's links, after all of the node's own filters. *One active node* means
//! that on each side (access or core) two nodes never send from the virtual MAC in overlapping intervals, and no two
//! fences are open at once. *Silent standby* means that a node with a shut fence sends no frame reserved for the active
//! node; see [`super::silence`].

use super::cluster::pause;
use super::netns;
use super::silence::{FenceLog, FrameChecker, Side, Tally, Violation};
use super::topology::{PIN_ROOT, VRID, node_name};
use anyhow::{Result, bail};
use dataplane::{FenceView, PacketSocket, Received, boottime_now};
use model::{MacAddr, Tick};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// A pause this long ends an [`Interval`].
const PAUSE: Duration = Duration::from_millis(3);
const POLL: Duration = Duration::from_millis(20);
/// Time for which frames gather in the socket. The kernel stamps them, and waking up for each costs a tenth of a CPU.
const BATCH_INTERVAL: Duration = Duration::from_millis(4);
/// Fence sampling interval.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum number of violations stored; one already fails the run.
const VIOLATIONS_MAX: usize = 16;
/// Capture length in bytes: two VLAN tags, IPv4 with options, UDP.
const CAPTURE_BYTES: usize = 128;

/// An interval in which a node sent frames without a pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    /// Time of its first frame.
    pub first: Tick,
    /// Time of its last frame.
    pub last: Tick,
}

/// The sending intervals of each link (`acc-n1`), in order.
pub type Intervals = BTreeMap<String, Vec<Interval>>;

/// The group that a watcher checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// The lab has one group, so all frames are checked against its fence.
    #[default]
    OnlyGroup,
    /// One of several groups. Only the frames from its virtual MAC address can be attributed to it.
    OneOfSeveral {
        /// The group's position, from 0. That is its slot in the fence map, and the offset of its VRID from [`VRID`].
        slot: u8,
    },
}

impl Scope {
    fn slot(self) -> u8 {
        match self {
            Self::OnlyGroup => 0,
            Self::OneOfSeveral { slot } => slot,
        }
    }
}

/// The running watcher.
pub struct Watcher {
    shared: Arc<Shared>,
    threads: Vec<std::thread::JoinHandle<Result<()>>>,
}

#[derive(Default)]
struct Shared {
    scope: Scope,
    intervals: Mutex<Intervals>,
    /// One for each data node.
    fences: Mutex<Vec<FenceLog>>,
    frame_report: Mutex<FrameReport>,
    stop: AtomicBool,
}

/// Results of the per-frame checks.
#[derive(Clone, Debug, Default)]
pub struct FrameReport {
    /// Frame counts by class.
    pub tally: Tally,
    /// The first frames sent while the sender's fence was shut.
    pub violations: Vec<Violation>,
    /// First time at which two fences were open at once.
    pub both_open: Option<Tick>,
    /// Total time in sampling gaps, for the worst node.
    pub unwatched: Duration,
}

impl FrameReport {
    /// Fails when a standby was not silent, or two fences were open.
    ///
    /// # Errors
    /// The first violation.
    pub fn verdict(&self) -> Result<()> {
        if let Some(at) = self.both_open {
            bail!(
                "two fences were open at {:.6} s",
                Duration::from_nanos(at.as_ns()).as_secs_f64()
            );
        }
        match self.violations.first() {
            Some(violation) => bail!("a standby was not silent: {violation}"),
            None => Ok(()),
        }
    }
}

impl Watcher {
    /// Starts watching the links and fences of `data` running data nodes.
    ///
    /// # Errors
    /// Fails if a thread cannot start.
    pub fn start(data: usize) -> Result<Self> {
        Self::start_for(data, Scope::OnlyGroup)
    }

    /// Like [`Watcher::start`], for the group of `scope`.
    ///
    /// # Errors
    /// Fails if a thread cannot start.
    pub fn start_for(data: usize, scope: Scope) -> Result<Self> {
        let shared = Arc::new(Shared {
            scope,
            fences: Mutex::new(vec![FenceLog::default(); data]),
            ..Shared::default()
        });
        let views = (0..data)
            .map(|i| FenceView::open(&Path::new(PIN_ROOT).join(node_name(i))))
            .collect::<Result<Vec<_>, _>>()?;
        let sampling = shared.clone();
        let fences = netns::thread_in("tdm-sw", "fences", move || sample(views, sampling))?;
        let listening = shared.clone();
        let wire = netns::thread_in("tdm-sw", "wire", move || async move {
            let local = tokio::task::LocalSet::new();
            let mut handles = Vec::new();
            for (side, prefix) in [(Side::Access, "acc"), (Side::Core, "core")] {
                for i in 0..data {
                    handles.push(local.spawn_local(watch(prefix, side, i, listening.clone())));
                }
            }
            local.await;
            for handle in handles {
                handle.await??;
            }
            Ok(())
        })?;
        Ok(Self { shared, threads: vec![wire, fences] })
    }

    /// Returns the sending intervals recorded so far.
    #[must_use]
    pub fn intervals(&self) -> Intervals {
        lock(&self.shared.intervals).clone()
    }

    /// The largest number of nodes that sent from the virtual MAC at one time on one side. More than one fails the lab
    /// even if the host has stalled, because the fence must hold then too.
    #[must_use]
    pub fn owners_max(&self) -> usize {
        let owners = owners_max(&self.intervals());
        if owners > 1 {
            super::outcome::note_violation();
        }
        owners
    }

    /// Returns the results of the per-frame checks so far.
    #[must_use]
    pub fn frame_report(&self) -> FrameReport {
        let unwatched = lock(&self.shared.fences).iter().map(FenceLog::unwatched).max();
        let mut frame_report = lock(&self.shared.frame_report).clone();
        frame_report.unwatched = unwatched.unwrap_or_default();
        frame_report
    }

    /// Checks that the watcher threads are running.
    ///
    /// # Errors
    /// Fails if a thread has exited.
    pub fn check(&self) -> Result<()> {
        if self.threads.iter().any(std::thread::JoinHandle::is_finished) {
            bail!("a wire watcher thread has exited");
        }
        Ok(())
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            match thread.join() {
                Ok(Ok(())) => {}
                Ok(Err(error)) => eprintln!("lab: the wire watcher failed: {error:#}"),
                Err(_) => eprintln!("lab: the wire watcher panicked"),
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One sample of one fence.
#[derive(Clone, Copy)]
struct Sample {
    start: Tick,
    end: Tick,
    until: Tick,
}

impl Sample {
    /// Samples one group's fence on each node.
    fn of_all(views: &[FenceView], slot: u8) -> Result<Vec<Self>> {
        let mut samples = Vec::with_capacity(views.len());
        for view in views {
            let start = boottime_now();
            let until = view.until(slot)?;
            samples.push(Self { start, end: boottime_now(), until });
        }
        Ok(samples)
    }
}

/// Samples all fences in two rounds. A value that is equal in both rounds held for the time between them.
async fn sample(mut views: Vec<FenceView>, shared: Arc<Shared>) -> Result<()> {
    let mut tick = tokio::time::interval(SAMPLE_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    while !shared.stop.load(Ordering::Acquire) {
        tick.tick().await;
        views.iter_mut().for_each(FenceView::follow_upgrade);
        let first = Sample::of_all(&views, shared.scope.slot())?;
        let again = Sample::of_all(&views, shared.scope.slot())?;
        if let Some(at) = both_open(&first, &again) {
            lock(&shared.frame_report).both_open.get_or_insert(at);
        }
        let mut logs = lock(&shared.fences);
        for ((log, first), again) in logs.iter_mut().zip(&first).zip(&again) {
            log.note(first.start, first.end, first.until);
            log.note(again.start, again.end, again.until);
        }
    }
    Ok(())
}

/// Returns a time at which two fences were certainly open: both were unchanged across the two rounds and unexpired
/// after the first.
fn both_open(first: &[Sample], again: &[Sample]) -> Option<Tick> {
    let middle = first.iter().map(|l| l.end).max()?;
    let open = first.iter().zip(again).filter(|(a, b)| a.until == b.until && a.until > middle);
    if open.count() > 1 { Some(middle) } else { None }
}

/// Captures on one link of a node until the watcher stops, and records its sending intervals and violations.
async fn watch(prefix: &str, side: Side, node: usize, shared: Arc<Shared>) -> Result<()> {
    let cable = format!("{prefix}-{}", node_name(node));
    let vmac = MacAddr::virtual_router(VRID + shared.scope.slot()).0;
    let socket = PacketSocket::open_all(&cable)?;
    socket.stamp()?;
    let mut checker = FrameChecker::new(&cable, side);
    let mut bufs = vec![vec![0u8; CAPTURE_BYTES]; 64];
    let mut received: Vec<Received> = Vec::with_capacity(64);
    while !shared.stop.load(Ordering::Acquire) {
        // After a full batch more frames may be waiting, so the next read follows at once.
        if received.len() < bufs.len() {
            pause(BATCH_INTERVAL).await;
        }
        received.clear();
        let batch = tokio::time::timeout(POLL, socket.recv_batch(&mut bufs, &mut received)).await;
        let count = match batch {
            Ok(Ok(count)) => count,
            Ok(Err(_)) => {
                // The link is down and will come back.
                tokio::task::yield_now().await;
                0
            }
            Err(_timeout) => 0,
        };
        {
            let mut found = lock(&shared.intervals);
            let intervals = found.entry(cable.clone()).or_default();
            for (buf, frame) in bufs.iter().zip(&received).take(count) {
                let at = frame.at.unwrap_or_else(boottime_now);
                let is_from_group = buf.get(6..12) == Some(&vmac[..]);
                if is_from_group {
                    note(intervals, at);
                }
                if is_from_group || shared.scope == Scope::OnlyGroup {
                    checker.frame(at, &buf[..frame.len.min(buf.len())])?;
                }
            }
        }
        let wrong = checker.settle(&lock(&shared.fences)[node]);
        let mut frame_report = lock(&shared.frame_report);
        frame_report.tally.add(checker.take_tally());
        let room = VIOLATIONS_MAX.saturating_sub(frame_report.violations.len());
        frame_report.violations.extend(wrong.into_iter().take(room));
    }
    Ok(())
}

/// Extends the last interval to a frame that was sent `at`, or begins a new interval after a pause.
fn note(intervals: &mut Vec<Interval>, at: Tick) {
    match intervals.last_mut() {
        Some(open) if at <= open.last + PAUSE => open.last = open.last.max(at),
        Some(_) | None => intervals.push(Interval { first: at, last: at }),
    }
}

/// See [`Watcher::owners_max`]. Two nodes overlap when a frame of one lies inside an interval of the other.
#[must_use]
pub fn owners_max(intervals: &Intervals) -> usize {
    let mut most = 0;
    for side in ["acc-", "core-"] {
        // Each interval adds a sender at its first frame, and removes that sender just after its last frame.
        let mut edges: Vec<(Tick, i32)> = Vec::new();
        let cables = intervals.iter().filter(|(cable, _)| cable.starts_with(side));
        for interval in cables.flat_map(|(_, of_cable)| of_cable) {
            edges.push((interval.first, 1));
            edges.push((interval.last + Duration::from_nanos(1), -1));
        }
        edges.sort_unstable();
        let mut senders = 0;
        for (_, step) in edges {
            senders += step;
            most = most.max(senders);
        }
    }
    usize::try_from(most).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(rows: &[(&str, &[u64])]) -> Intervals {
        let mut intervals = Intervals::new();
        for (cable, times) in rows {
            let list = intervals.entry((*cable).to_owned()).or_default();
            for ms in *times {
                note(list, Tick::from_ms(*ms));
            }
        }
        intervals
    }

    #[test]
    fn two_fences_open_in_both_rounds_are_detected() {
        let sample = |at_ms: u64, until_ms: u64| Sample {
            start: Tick::from_ms(at_ms),
            end: Tick::from_ms(at_ms),
            until: Tick::from_ms(until_ms),
        };
        // Deadlines of the two fences in the first round (at 10 and 11 ms) and in the second.
        let rows = [
            ((200, 0), (200, 0), None),
            ((200, 210), (200, 210), Some(Tick::from_ms(11))),
            ((200, 210), (0, 210), None), // released between the rounds
            ((200, 0), (0, 210), None),   // handed over between the rounds
            ((9, 210), (9, 210), None),   // one has expired
            ((11, 210), (11, 210), None), // one expires at that moment
        ];
        for (first, again, want) in rows {
            let first = [sample(10, first.0), sample(11, first.1)];
            let again = [sample(12, again.0), sample(13, again.1)];
            assert_eq!(both_open(&first, &again), want);
        }
    }

    #[test]
    fn a_handover_is_one_owner_and_an_overlap_is_two() {
        assert_eq!(owners_max(&sent(&[])), 0);
        assert_eq!(owners_max(&sent(&[("acc-n1", &[1, 2, 3]), ("acc-n2", &[5, 6])])), 1);
        assert_eq!(
            owners_max(&sent(&[("acc-n1", &[1, 2, 3]), ("core-n2", &[2])])),
            1,
            "other side"
        );
        assert_eq!(owners_max(&sent(&[("acc-n1", &[1, 3, 5]), ("acc-n2", &[4])])), 2);
        assert_eq!(
            owners_max(&sent(&[("acc-n1", &[1, 2, 9, 10]), ("acc-n2", &[5, 6])])),
            1,
            "there and back"
        );
    }
}
