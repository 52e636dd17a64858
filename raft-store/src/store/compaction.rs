//! Log compaction: decides when to write a snapshot and how much of the log to purge.
//!
//! A restart loads the newest snapshot and replays the log after it, so a snapshot is due when the replay would cost
//! more than the load, or more than about half a second. The log after the older of the two snapshots is kept, so that it
//! can replace a corrupt newest one.

use super::Inner;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior};

/// Interval between checks for a due snapshot.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Lower and upper bound of the number of entries that triggers a snapshot. Replaying 10,000 takes about 100 ms, like
/// loading a snapshot of 10,000 sessions.
const ENTRIES_MIN: u64 = 10_000;
const ENTRIES_MAX: u64 = 50_000;
/// Between those bounds, the threshold is one entry per this many bytes of the last snapshot.
const BYTES_PER_ENTRY: u64 = 1 << 10;
/// Lower and upper bound of the log size that triggers a snapshot; between them it is the size of the last snapshot.
/// The log on disk is at most twice that, plus what arrives while a snapshot is written.
const BYTES_MIN: u64 = 16 << 20;
const BYTES_MAX: u64 = 64 << 20;
/// After this long without a snapshot, the thresholds are divided by [`AGED_DIVISOR`].
const AGED_AFTER: Duration = Duration::from_secs(10 * 60);
const AGED_DIVISOR: u64 = 16;
/// A large snapshot lengthens that time, so that these early snapshots write at most this much: 1 GiB a day.
const AGED_BYTES_PER_S: u64 = (1 << 30) / 86_400;
/// Maximum time without a fallback snapshot, as is the case after installing one from a peer.
const NO_FALLBACK_MAX: Duration = Duration::from_secs(60);

/// The work applied since the newest snapshot.
#[derive(Clone, Copy, Debug)]
struct SinceSnapshot {
    entries: u64,
    bytes: u64,
    time: Duration,
    /// Size of that snapshot; 0 before the first.
    snapshot_bytes: u64,
    /// Whether an older snapshot and the log could replace it.
    has_fallback: bool,
}

impl SinceSnapshot {
    /// Returns whether to write a snapshot now.
    fn is_due(&self) -> bool {
        let aged_after =
            AGED_AFTER.max(Duration::from_secs(self.snapshot_bytes / AGED_BYTES_PER_S));
        let divisor = if self.time >= aged_after { AGED_DIVISOR } else { 1 };
        let entries_max = (self.snapshot_bytes / BYTES_PER_ENTRY).clamp(ENTRIES_MIN, ENTRIES_MAX);
        let bytes_max = self.snapshot_bytes.clamp(BYTES_MIN, BYTES_MAX);
        let is_replay_long =
            self.entries >= entries_max / divisor || self.bytes >= bytes_max / divisor;

        // A second snapshot needs at least one new entry.
        let needs_fallback = !self.has_fallback && self.time >= NO_FALLBACK_MAX && self.entries > 0;
        is_replay_long || needs_fallback
    }
}

impl Inner {
    /// Purges the log up to the older snapshot. Returns whether the newest snapshot has a fallback.
    async fn drop_old_log(&self, purged: Option<u64>) -> bool {
        let snapshots = Arc::clone(&self.snapshots);
        let previous = platform::spawn_blocking(move || snapshots.previous()).await;
        let Ok(Ok(Some(previous))) = previous else {
            // With a single snapshot, the fallback is the complete log.
            return purged.is_none();
        };
        if purged.is_none_or(|purged| purged < previous) {
            // Fails only when Raft has stopped.
            let _ = self.raft().trigger().purge_log(previous).await;
        }
        // The older snapshot is a fallback only while the log after it is complete.
        purged.is_none_or(|purged| purged <= previous)
    }
}

/// Runs compaction until the store or the current Raft instance stops.
pub(super) async fn run(inner: Arc<Inner>) {
    let mut ticker = tokio::time::interval(CHECK_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // The snapshot that the previous check saw. The outer `None` means that there has been no check yet.
    let mut newest: Option<Option<u64>> = None;
    let mut written_at = Instant::now();
    let mut has_fallback = true;
    loop {
        tokio::select! {
            () = inner.stop.cancelled() => return,
            _ = ticker.tick() => {}
        }
        // All three are log indexes. `None` means that there is no snapshot, or that nothing has been purged.
        let (applied, snapshot, purged) = {
            let status = inner.status.borrow();
            (status.applied, status.snapshot, status.purged)
        };

        // A new snapshot makes the log before the previous snapshot obsolete.
        if newest != Some(snapshot) {
            has_fallback = inner.drop_old_log(purged).await;
            // The snapshot of the first check was already there, and its age counts from the start of this task.
            if newest.is_some() {
                written_at = Instant::now();
            }
            newest = Some(snapshot);
        }

        let since = SinceSnapshot {
            entries: applied.saturating_sub(snapshot.unwrap_or(0)),
            // The backlog is the size of the entries that were applied since the newest snapshot.
            bytes: inner.published.backlog.bytes(),
            time: written_at.elapsed(),
            snapshot_bytes: inner.snapshots.current().map_or(0, |c| c.handle.length),
            has_fallback,
        };
        // The last snapshot failed, for example on a full disk. It is still due, so without the delay it would be
        // attempted again at every check.
        if inner.snapshots.is_delayed() {
            continue;
        }
        if since.is_due() {
            // Raft ignores the trigger while a snapshot is being written. It fails only when Raft has stopped.
            let triggered = inner.raft().trigger().snapshot().await;
            if triggered.is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_when_applying_the_log_costs_as_much_as_reading_it() {
        const MIB: u64 = 1 << 20;
        const NOW: Duration = Duration::ZERO;
        // entries, bytes, age, snapshot size, has a fallback, is due
        let rows = [
            (0, 0, AGED_AFTER * 9, 0, true, false, "nothing happened"),
            (9_999, MIB, NOW, 5 * MIB, true, false, "little"),
            (10_000, MIB, NOW, 5 * MIB, true, true, "many entries"),
            (40_000, MIB, NOW, 50 * MIB, true, false, "too few for a large state"),
            (52_000, MIB, NOW, 50 * MIB, true, true, "enough for a large state"),
            (50_000, MIB, NOW, 900 * MIB, true, true, "half a second of replay"),
            (20_000, MIB, AGED_AFTER, 150 * MIB, true, false, "too early for a large state"),
            (10, 17 * MIB, NOW, 5 * MIB, true, true, "large entries"),
            (10, 17 * MIB, NOW, 50 * MIB, true, false, "a third of a large state"),
            (10, 50 * MIB, NOW, 50 * MIB, true, true, "as much as a large state"),
            (10, 64 * MIB, NOW, 900 * MIB, true, true, "the absolute limit"),
            (1_200, MIB / 2, NOW, 5 * MIB, true, false, "a few"),
            (1_300, MIB / 2, AGED_AFTER, 5 * MIB, true, true, "a few in a long time"),
            (100, MIB / 2, AGED_AFTER * 9, 5 * MIB, true, false, "almost none in a long time"),
            (1, 10, NO_FALLBACK_MAX, 5 * MIB, false, true, "no fallback"),
            (1, 10, NOW, 5 * MIB, false, false, "no fallback, but only briefly"),
        ];
        for (entries, bytes, time, snapshot_bytes, has_fallback, want, what) in rows {
            let since = SinceSnapshot { entries, bytes, time, snapshot_bytes, has_fallback };
            assert_eq!(since.is_due(), want, "{what}: {since:?}");
        }
    }

    #[test]
    fn a_state_of_150_mb_writes_less_than_8_gb_of_snapshots_a_day() {
        const SNAPSHOT_BYTES: u64 = 150_000_000;
        // 50,000 leases of an hour are renewed 28 times a second.
        for (entries_per_s, bytes_max) in [(28, 7_500_000_000), (2, 1 << 30), (0, 0)] {
            let (mut age_s, mut written) = (0, 0);
            for _ in 0..86_400 {
                age_s += 1;
                let since = SinceSnapshot {
                    entries: age_s * entries_per_s,
                    bytes: age_s * entries_per_s * 50,
                    time: Duration::from_secs(age_s),
                    snapshot_bytes: SNAPSHOT_BYTES,
                    has_fallback: true,
                };
                assert!(since.entries <= ENTRIES_MAX + entries_per_s, "{since:?}");
                if since.is_due() {
                    (age_s, written) = (0, written + SNAPSHOT_BYTES);
                }
            }
            assert!(written <= bytes_max, "{entries_per_s} entries a second: {written} bytes");
        }
    }
}
