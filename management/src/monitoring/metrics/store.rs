//! Metrics of the Raft store.

use super::{Text, one};
use raft_store::{LatencySummary, StoreMetrics};

pub(super) fn write(text: &mut Text, store: &StoreMetrics) {
    text.counter(
        "tandem_log_entries_total",
        "Entries appended to the Raft log.",
        one(store.entries_appended),
    );
    text.counter(
        "tandem_log_flushes_total",
        "Flushes of the Raft log to disk.",
        one(store.flushes),
    );
    text.counter(
        "tandem_log_flush_microseconds_total",
        "Time spent in flushes of the Raft log.",
        one(microseconds(&store.flush)),
    );
    text.gauge("tandem_log_bytes", "Size of the Raft log on disk.", one(store.log_bytes));
    text.counter(
        "tandem_commits_total",
        "Completed proposals of this node.",
        one(store.commit.count),
    );
    text.counter(
        "tandem_commit_microseconds_total",
        "Total latency of this node's proposals.",
        one(microseconds(&store.commit)),
    );
    text.counter(
        "tandem_proposals_refused_total",
        "Proposals refused because too many were outstanding.",
        one(store.overloaded),
    );
    text.counter("tandem_snapshots_built_total", "Snapshots written.", one(store.snapshots_built));
    text.counter(
        "tandem_snapshots_failed_total",
        "Snapshots that could not be written or received.",
        one(store.snapshots_failed),
    );
    text.gauge("tandem_snapshot_bytes", "Size of the newest snapshot.", one(store.snapshot_bytes));
    text.gauge(
        "tandem_disk_free_bytes",
        "Free space on the disk that holds the store.",
        one(store.disk_free_bytes),
    );
    text.gauge(
        "tandem_disk_reserve_bytes",
        "Free space that the Raft log and the next snapshot need.",
        one(store.disk_reserve_bytes),
    );
    text.counter(
        "tandem_snapshots_installed_total",
        "Snapshots received, or read at start.",
        one(store.snapshots_installed),
    );
    text.counter(
        "tandem_peers_refused_total",
        "Peer requests rejected by the identity check.",
        one(store.peers_refused),
    );
}

fn microseconds(latency: &LatencySummary) -> u64 {
    u64::try_from(latency.sum.as_micros()).unwrap_or(u64::MAX)
}
