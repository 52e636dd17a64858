//! Store metrics: counters and latency histograms.

use crate::log::DiskWatch;
use crate::raft::snapshot::SnapshotDir;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const BUCKETS: usize = 32;

/// Latency histogram with power-of-two buckets in microseconds: 0-1, 1-2, 2-4, ...
#[derive(Debug, Default)]
pub(crate) struct Latency {
    buckets: [AtomicU64; BUCKETS],
    sum_us: AtomicU64,
    max_us: AtomicU64,
}

impl Latency {
    pub(crate) fn record(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = usize::try_from(us.bit_width()).unwrap_or(BUCKETS).min(BUCKETS - 1);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
        self.max_us.fetch_max(us, Ordering::Relaxed);
    }

    pub(crate) fn summary(&self) -> LatencySummary {
        let counts: Vec<u64> = self.buckets.iter().map(|b| b.load(Ordering::Relaxed)).collect();
        let count: u64 = counts.iter().sum();
        let max_us = self.max_us.load(Ordering::Relaxed);
        LatencySummary {
            count,
            sum: Duration::from_micros(self.sum_us.load(Ordering::Relaxed)),
            p50: quantile(&counts, 500, max_us),
            p99: quantile(&counts, 990, max_us),
            max: Duration::from_micros(max_us),
        }
    }
}

/// Returns the upper bound of the bucket that holds a quantile, but at most `max_us`. Zero if there are no samples.
fn quantile(counts: &[u64], per_mille: u64, max_us: u64) -> Duration {
    let total: u64 = counts.iter().sum();
    let rank = (total * per_mille).div_ceil(1000);
    if rank == 0 {
        return Duration::ZERO;
    }
    let mut seen = 0;
    for (bucket, count) in counts.iter().enumerate() {
        seen += count;
        if seen >= rank {
            return Duration::from_micros((1_u64 << bucket).min(max_us));
        }
    }
    Duration::ZERO
}

/// Latency statistics since the store was opened. Quantiles are upper bounds, at most twice the true value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LatencySummary {
    /// Number of samples.
    pub count: u64,
    /// Sum of the samples.
    pub sum: Duration,
    /// Median.
    pub p50: Duration,
    /// 99th percentile.
    pub p99: Duration,
    /// Maximum.
    pub max: Duration,
}

/// Live counters, shared by the store's components.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) append: Latency,
    pub(crate) flush: Latency,
    pub(crate) commit: Latency,
    pub(crate) apply: Latency,
    pub(crate) disk: DiskWatch,
    pub(crate) entries_appended: AtomicU64,
    pub(crate) bytes_appended: AtomicU64,
    pub(crate) flushes: AtomicU64,
    pub(crate) entries_applied: AtomicU64,
    pub(crate) proposals: AtomicU64,
    pub(crate) forwarded: AtomicU64,
    pub(crate) overloaded: AtomicU64,
    pub(crate) snapshots_built: AtomicU64,
    pub(crate) snapshots_installed: AtomicU64,
    pub(crate) snapshot_bytes_sent: AtomicU64,
    pub(crate) peers_refused: AtomicU64,
}

pub(crate) fn add(counter: &AtomicU64, n: u64) {
    counter.fetch_add(n, Ordering::Relaxed);
}

/// A snapshot of the store's metrics. Counters start when the store is opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreMetrics {
    /// Time from Raft submitting a batch of entries until the engine has them, excluding the flush.
    pub append: LatencySummary,
    /// Duration of an engine flush.
    pub flush: LatencySummary,
    /// Time from a proposal on this node to its reply.
    pub commit: LatencySummary,
    /// Time to apply one batch of committed entries.
    pub apply: LatencySummary,
    /// Log entries written.
    pub entries_appended: u64,
    /// Payload bytes written.
    pub bytes_appended: u64,
    /// Engine flushes. Entries per flush show how well group commit works.
    pub flushes: u64,
    /// Entries applied.
    pub entries_applied: u64,
    /// Proposals made on this node.
    pub proposals: u64,
    /// Proposals forwarded to the leader.
    pub forwarded: u64,
    /// Proposals refused because too many were outstanding.
    pub overloaded: u64,
    /// Snapshots written.
    pub snapshots_built: u64,
    /// Snapshots received and installed, or read at start.
    pub snapshots_installed: u64,
    /// Snapshot bytes sent to peers.
    pub snapshot_bytes_sent: u64,
    /// Peer requests refused by the identity or version check.
    pub peers_refused: u64,
    /// Size of the log on disk.
    pub log_bytes: u64,
    /// Snapshots that could not be written or received.
    pub snapshots_failed: u64,
    /// Size of the newest snapshot.
    pub snapshot_bytes: u64,
    /// Free space on the disk that holds the store.
    pub disk_free_bytes: u64,
    /// Free space that the log and the next snapshot need.
    pub disk_reserve_bytes: u64,
}

impl Counters {
    pub(crate) fn read(&self, log_bytes: u64, snapshots: &SnapshotDir) -> StoreMetrics {
        let disk = snapshots.disk();
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        StoreMetrics {
            append: self.append.summary(),
            flush: self.flush.summary(),
            commit: self.commit.summary(),
            apply: self.apply.summary(),
            entries_appended: get(&self.entries_appended),
            bytes_appended: get(&self.bytes_appended),
            flushes: get(&self.flushes),
            entries_applied: get(&self.entries_applied),
            proposals: get(&self.proposals),
            forwarded: get(&self.forwarded),
            overloaded: get(&self.overloaded),
            snapshots_built: get(&self.snapshots_built),
            snapshots_installed: get(&self.snapshots_installed),
            snapshot_bytes_sent: get(&self.snapshot_bytes_sent),
            peers_refused: get(&self.peers_refused),
            log_bytes,
            snapshots_failed: snapshots.failures(),
            snapshot_bytes: snapshots.current().map_or(0, |current| current.handle.length),
            disk_free_bytes: disk.map_or(0, |disk| disk.free_bytes),
            disk_reserve_bytes: disk.map_or(0, |disk| disk.reserve_bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quantile_is_an_upper_bound_within_a_factor_of_two() {
        let latency = Latency::default();
        for us in 1..=1000 {
            latency.record(Duration::from_micros(us));
        }
        let s = latency.summary();
        assert_eq!(s.count, 1000);
        assert_eq!(s.max, Duration::from_micros(1000));
        assert!((500..=1000).contains(&s.p50.as_micros()), "{s:?}");
        assert!((990..=1000).contains(&s.p99.as_micros()), "{s:?}");
        assert_eq!(Latency::default().summary(), LatencySummary::default());
    }
}
