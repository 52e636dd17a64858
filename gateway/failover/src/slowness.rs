//! Reports when this machine or the network is too slow for the timer profile.
//!
//! The timers cannot adapt. The lease duration must be equal on all nodes, and openraft fixes its timeouts at startup:
//! it discards a heartbeat response that takes longer than the heartbeat interval, and a vote that takes longer than
//! the shortest election timeout. Where delays exceed these, no leader is elected or none keeps its quorum.

use context::peer::request;
use context::{NodeContext, clock};
use futures::future::join_all;
use model::Tick;
use quorum_lease::Timing;
use raft_store::RaftTiming;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tracing::{info, warn};

/// Interval between two samples of each cause.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of recent samples that are evaluated.
const WINDOW: u32 = 10;
/// How long a cause must be absent before it clears.
const HOLD_DOWN: Duration = Duration::from_secs(60);

/// A delay that can break the timer profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The lease thread woke late despite its real-time priority.
    Stall,
    /// Raft and the other ordinary tasks wait for a CPU.
    Cpu,
    /// Writes to the Raft log are slow.
    Disk,
    /// A request to another node takes long.
    RoundTrip,
}

impl Cause {
    /// All causes.
    pub const ALL: [Self; 4] = [Self::Stall, Self::Cpu, Self::Disk, Self::RoundTrip];

    /// Returns the name in events and metrics.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Stall => "stall",
            Self::Cpu => "cpu",
            Self::Disk => "disk",
            Self::RoundTrip => "round_trip",
        }
    }

    /// Returns the longest delay that the timers allow for.
    fn limit(self, lease: &Timing, raft: &RaftTiming) -> Duration {
        match self {
            // Half of the stall that closes the fence.
            Self::Stall => lease.open_for().saturating_sub(lease.renew) / 2,
            Self::Cpu => raft.heartbeat,
            // A takeover adds one flush and four round trips to the lease duration.
            Self::Disk => lease.lease / 5,
            Self::RoundTrip => lease.lease / 10,
        }
    }

    /// Returns how many samples of the window must exceed the limit.
    fn samples_min(self) -> u32 {
        match self {
            // A single stall can cause a failover.
            Self::Stall => 1,
            Self::Cpu | Self::Disk | Self::RoundTrip => WINDOW / 2,
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Self::Stall => {
                "the lease thread stalled, which can cause a failover. Give bngd CAP_SYS_NICE, and a virtual machine dedicated CPUs"
            }
            Self::Cpu => {
                "bngd waits for a CPU, so the cluster may find no leader. Reduce the load or add CPUs"
            }
            Self::Disk => "Raft log writes delay failovers and elections. Use a faster disk",
            Self::RoundTrip => {
                "another node responds late, which delays failovers and elections. Check the network and that node's load"
            }
        }
    }
}

/// The causes for which this node is currently too slow. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Slowness(Arc<[AtomicBool; Cause::ALL.len()]>);

impl Slowness {
    /// Starts measuring, until the store stops.
    #[must_use]
    pub fn start(context: &NodeContext, lease: Timing, raft: RaftTiming) -> Self {
        let this = Self::default();
        let monitor = this.clone();
        context.supervise("slowness", move |context| monitor.clone().watch(context, lease, raft));
        this
    }

    /// Returns whether `cause` is present.
    #[must_use]
    pub fn has(&self, cause: Cause) -> bool {
        self.0[cause as usize].load(Ordering::Relaxed)
    }

    async fn watch(self, context: NodeContext, lease: Timing, raft: RaftTiming) {
        let stall = Lateness::default();
        let cpu = Lateness::default();
        context.lease.spawn(stall.measure(lease.renew));
        tokio::spawn(cpu.measure(raft.heartbeat));
        let mut monitors = Cause::ALL.map(|cause| Monitor::new(cause, cause.limit(&lease, &raft)));
        let status = context.store.status();
        while status.has_changed().is_ok() {
            let next = clock::now() + SAMPLE_INTERVAL;
            let round_trip = longest_round_trip(&context).await;
            clock::until(Some(next)).await;
            let disk = context.store.disk();
            // An idle disk still reports its last latency, which must not count as a new sample.
            let has_flushed = disk.last_ended.is_some_and(|ago| ago <= SAMPLE_INTERVAL);
            for monitor in &mut monitors {
                let sample = match monitor.cause {
                    Cause::Stall => Some(stall.take()),
                    Cause::Cpu => Some(cpu.take()),
                    Cause::Disk if has_flushed => disk.recent,
                    Cause::Disk => None,
                    Cause::RoundTrip => round_trip,
                };
                if let Some(is_slow) = monitor.step(sample, clock::now()) {
                    self.0[monitor.cause as usize].store(is_slow, Ordering::Relaxed);
                    monitor.log(is_slow, sample.unwrap_or_default());
                }
            }
        }
    }
}

/// Returns the response time of the slowest member that responds. Silent members are reported elsewhere.
async fn longest_round_trip(context: &NodeContext) -> Option<Duration> {
    let others: Vec<_> =
        context.store.state().nodes().map(|n| n.id).filter(|id| *id != context.me).collect();
    let requests = others.into_iter().map(|node| async move {
        let sent = clock::now();
        context.request(node, &request::Status, SAMPLE_INTERVAL).await.ok()?;
        Some(clock::now().since(sent))
    });
    join_all(requests).await.into_iter().flatten().max()
}

/// The longest delay of a task's timer since it was last read, in nanoseconds. The lease thread must not wait for a lock.
#[derive(Default)]
struct Lateness(Arc<AtomicU64>);

impl Lateness {
    /// Returns a task that wakes every `interval` and records its delay, until `self` is dropped.
    fn measure(&self, interval: Duration) -> impl Future<Output = ()> + Send + use<> {
        let longest = Arc::downgrade(&self.0);
        async move {
            loop {
                let due = clock::now() + interval;
                clock::until(Some(due)).await;
                let Some(longest) = longest.upgrade() else { return };
                let late_ns = clock::now().as_ns().saturating_sub(due.as_ns());
                longest.fetch_max(late_ns, Ordering::Relaxed);
            }
        }
    }

    fn take(&self) -> Duration {
        Duration::from_nanos(self.0.swap(0, Ordering::Relaxed))
    }
}

/// Decides when one cause is present, with hysteresis.
struct Monitor {
    cause: Cause,
    limit: Duration,
    /// One bit for each sample, set if it exceeded the limit. The newest is the lowest.
    exceeded: u32,
    /// When the cause was last seen; `None` once it has cleared.
    seen_at: Option<Tick>,
}

impl Monitor {
    fn new(cause: Cause, limit: Duration) -> Self {
        Self { cause, limit, exceeded: 0, seen_at: None }
    }

    /// Records a sample, if there is one. Returns whether the cause is present, if that has changed.
    fn step(&mut self, sample: Option<Duration>, now: Tick) -> Option<bool> {
        let was_present = self.seen_at.is_some();
        let is_exceeded = sample.is_some_and(|took| took > self.limit);
        if sample.is_some() {
            self.exceeded = (self.exceeded << 1 | u32::from(is_exceeded)) % (1 << WINDOW);
        }
        if is_exceeded && self.exceeded.count_ones() >= self.cause.samples_min() {
            self.seen_at = Some(now);
        }
        self.seen_at = self.seen_at.filter(|at| now < *at + HOLD_DOWN);
        let is_present = self.seen_at.is_some();
        if is_present == was_present { None } else { Some(is_present) }
    }

    fn log(&self, is_slow: bool, took: Duration) {
        let cause = self.cause.label();
        if is_slow {
            warn!(
                event = "TANDEM-NODE-SLOW",
                cause,
                took_ms = took.as_millis(),
                bound_ms = self.limit.as_millis(),
                "this node is too slow for its timer profile: {}, or set a slower cluster.profile on all nodes",
                self.cause.advice()
            );
        } else {
            info!(event = "TANDEM-NODE-RECOVERED", cause, "this delay is within its limit again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_millis(10);

    /// Feeds one sample a second (`x` above the limit, `.` at it, `-` none) and returns the changes with their times.
    fn changes(cause: Cause, samples: &str) -> Vec<(u64, bool)> {
        let mut monitor = Monitor::new(cause, LIMIT);
        let step = |(s, sample): (u64, char)| {
            let took = (sample != '-').then(|| if sample == 'x' { LIMIT * 2 } else { LIMIT });
            Some((s, monitor.step(took, Tick::from_ms(s * 1_000))?))
        };
        (1..).zip(samples.chars()).filter_map(step).collect()
    }

    #[test]
    fn one_stall_or_a_lasting_delay_is_reported_and_clears_after_a_minute() {
        let rows = [
            (Cause::Stall, format!("..x{}", ".".repeat(70)), vec![(3, true), (63, false)]),
            (Cause::Cpu, "xxxxx".to_owned(), vec![(5, true)]),
            (Cause::Cpu, "xxxx......".repeat(10), vec![]),
            (Cause::Cpu, "x.".repeat(100), vec![(9, true)]),
            (Cause::Disk, "x---------".repeat(5), vec![(41, true)]),
            (Cause::RoundTrip, format!("xxxxx{}", "-".repeat(70)), vec![(5, true), (65, false)]),
        ];
        for (cause, samples, want) in rows {
            assert_eq!(changes(cause, &samples), want, "{cause:?} {samples}");
        }
    }

    #[tokio::test]
    async fn a_blocked_thread_is_measured() {
        let lateness = Lateness::default();
        let mut task = Box::pin(lateness.measure(Duration::from_millis(5)));
        assert_eq!(futures::FutureExt::now_or_never(&mut task), None);
        let (_keep, never) = std::sync::mpsc::channel::<()>();
        let _ = never.recv_timeout(Duration::from_millis(40));
        let task = tokio::spawn(task);
        while lateness.0.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        assert!(lateness.take() >= Duration::from_millis(30));
        drop(lateness);
        task.await.unwrap();
    }
}
