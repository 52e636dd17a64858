//! Disk health monitor for the Raft log: detects a full, read-only or slow disk, and checks the requirements of profile
//! `fast`.
//!
//! An ineligible node takes over a subscriber group only as a last resort. It also asks the leader to move its own
//! groups away, and tries to give up the Raft leadership.

use context::clock;
use context::eligibility::{Eligibility, Fault};
use model::Tick;
use raft_store::{DiskHealth, DiskProblem, Store};
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::Path;
use std::time::Duration;
use tracing::{info, warn};

/// A slow disk must stay fast for this multiple of the threshold before the node is eligible again.
const RECOVERY_PERIODS: u32 = 4;
/// A recovering disk counts as fast at or below the threshold divided by this.
const RECOVERY_DIVISOR: u32 = 2;
/// Latency samples are stale after this multiple of the threshold without a flush.
const STALE_PERIODS: u32 = 10;

/// How long a disk must stay writable before its fault clears.
const WRITABLE_HOLD_DOWN: Duration = Duration::from_secs(2);

/// Tracks a full or read-only disk, with a hold-down before the fault clears.
#[derive(Debug, Default)]
struct SpaceMonitor {
    lack: Option<(DiskProblem, Tick)>,
}

impl SpaceMonitor {
    /// Records a sample. Returns whether the fault was raised or cleared.
    fn step(&mut self, found: Option<DiskProblem>, now: Tick) -> bool {
        let previous = self.lack;
        match (found, previous) {
            (Some(lack), _) => self.lack = Some((lack, now)),
            (None, Some((_, at))) if now >= at + WRITABLE_HOLD_DOWN => self.lack = None,
            (None, _) => {}
        }
        previous.is_some() != self.lack.is_some()
    }
}

/// A change in the disk's latency state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transition {
    /// Write latency has exceeded the threshold for one threshold period.
    Slow {
        /// Current write latency.
        took: Duration,
    },
    /// The disk has been fast for long enough.
    Recovered,
}

/// Decides when a disk counts as slow, with hysteresis.
#[derive(Debug)]
struct Monitor {
    threshold: Duration,
    slow: bool,
    /// Since when samples have contradicted the current state.
    contradicted_since: Option<Tick>,
    probed_at: Option<Tick>,
}

impl Monitor {
    fn new(threshold: Duration) -> Self {
        Self { threshold, slow: false, contradicted_since: None, probed_at: None }
    }

    /// Records a sample. The state changes once the samples have contradicted it for long enough.
    fn step(&mut self, health: DiskHealth, now: Tick) -> Option<Transition> {
        let fresh = health.last_ended.is_some_and(|ago| ago <= self.threshold * STALE_PERIODS);
        // A slow disk does not recover by being idle; probe writes decide.
        let recent =
            if fresh || self.slow { health.recent.unwrap_or_default() } else { Duration::ZERO };
        let unfinished = health.unfinished.unwrap_or_default();
        let took = recent.max(unfinished);

        let (contradicts, hold_time) = if self.slow {
            // A single write may take up to the full threshold, as on a healthy disk.
            let is_fast =
                recent <= self.threshold / RECOVERY_DIVISOR && unfinished <= self.threshold;
            (is_fast, self.threshold * RECOVERY_PERIODS)
        } else {
            (took > self.threshold, self.threshold)
        };
        if !contradicts {
            self.contradicted_since = None;
            return None;
        }

        let since = *self.contradicted_since.get_or_insert(now);
        if now < since + hold_time {
            return None;
        }
        self.slow = !self.slow;
        self.contradicted_since = None;
        Some(if self.slow { Transition::Slow { took } } else { Transition::Recovered })
    }

    /// Returns whether a probe write is due: the disk is slow and idle. If so, records that the caller now makes one.
    fn wants_probe(&mut self, health: DiskHealth, now: Tick) -> bool {
        let idle = health.unfinished.is_none()
            && health.last_ended.is_none_or(|ago| ago >= self.threshold);
        let due = self.probed_at.is_none_or(|at| now >= at + self.threshold);
        let wants = self.slow && idle && due;
        if wants {
            self.probed_at = Some(now);
        }
        wants
    }
}

/// Monitors the disk of `store`. The node is ineligible while the disk is full or read-only, or write latency stays
/// above `threshold`.
pub async fn watch(store: Store, eligibility: Eligibility, threshold: Duration) {
    let poll = (threshold / 8).clamp(Duration::from_millis(5), Duration::from_millis(100));
    let bound_ms = threshold.as_millis();
    let raft = store.status();
    let mut monitor = Monitor::new(threshold);
    let mut space = SpaceMonitor::default();
    let mut slow = None;
    let mut reported = None;
    // `has_changed` fails once the store has stopped. The status itself is not needed.
    while raft.has_changed().is_ok() {
        let health = store.disk();
        let now = clock::now();
        if space.step(store.disk_problem(), now) {
            log_space(&space);
        }
        match monitor.step(health, now) {
            Some(Transition::Slow { took }) => {
                let took_ms = took.as_millis();
                warn!(
                    event = "TANDEM-DISK-SLOW",
                    took_ms,
                    bound_ms,
                    "the Raft log disk is slow; this node is ineligible until it recovers"
                );
                let message = format!(
                    "its disk is slow: a write took {took_ms} ms, the limit is {bound_ms} ms"
                );
                slow = Some(message);
            }
            Some(Transition::Recovered) => {
                info!(event = "TANDEM-DISK-RECOVERED", bound_ms, "the Raft log disk has recovered");
                slow = None;
            }
            None => {}
        }

        // Both conditions share one fault, which clears only when both are gone.
        let why = slow.clone().or_else(|| space.lack.map(|(lack, _)| lack.to_string()));
        if why != reported {
            report(&eligibility, Fault::Disk, why.clone());
            reported = why;
        }

        // An idle disk yields no samples, so it could not show that it has recovered.
        if monitor.wants_probe(health, now) {
            store.probe_disk();
        }
        clock::until(Some(clock::now() + poll)).await;
    }
}

/// Keeps the node ineligible while its store has failed.
pub async fn watch_store(store: Store, eligibility: Eligibility) {
    let mut failure = store.fatal();
    loop {
        let reason = failure.borrow_and_update().clone();
        let description = reason.map(|why| format!("its store has failed: {why}"));
        report(&eligibility, Fault::Store, description);
        if failure.changed().await.is_err() {
            return;
        }
    }
}

/// Raises a fault or replaces its description. `None` clears the fault.
fn report(eligibility: &Eligibility, fault: Fault, description: Option<String>) {
    match description {
        Some(description) => eligibility.explain(fault, description),
        None => eligibility.set(fault, None),
    };
}

fn log_space(space: &SpaceMonitor) {
    match space.lack {
        Some((lack, _)) => warn!(
            event = "TANDEM-DISK-FULL",
            %lack,
            "the Raft log disk is not writable; this node is ineligible, leads only if no other node can, and rejects API writes as leader"
        ),
        None => info!(event = "TANDEM-DISK-HAS-ROOM", "the Raft log disk is writable again"),
    }
}

/// Number of flushes measured for profile `fast`.
const SAMPLES: usize = 100;
/// Size of each sample write: about one framed log entry.
const SAMPLE_BYTES: usize = 4096;
/// Time limit for the whole measurement.
const MEASURE_MAX: Duration = Duration::from_secs(3);
/// Limit for the 99th percentile of flush latency.
const FAST_FLUSH: Duration = Duration::from_millis(5);

/// This machine does not meet the requirements of profile `fast`.
#[derive(Debug, thiserror::Error)]
pub enum FastProfileError {
    /// Real-time scheduling was denied, the disk is too slow, or both.
    #[error(
        "profiles \"fast\" and \"fastest\" are not supported on this machine: {}. Or set cluster.profile = \"default\" on all nodes",
        failures.join("; ")
    )]
    Unsupported {
        /// Each unmet requirement, with its measurement and remedy.
        failures: Vec<String>,
    },
    /// The measurement itself failed.
    #[error("cannot measure the disk in {dir} for the timer profile: {source}")]
    Measure {
        /// The data directory.
        dir: String,
        /// The underlying error.
        source: std::io::Error,
    },
}

/// Checks that this machine meets the requirements of profile `fast`. Blocks for at most a few seconds.
///
/// # Errors
/// [`FastProfileError`] names the unmet requirements and their remedies.
pub fn check_fast(data_dir: &Path) -> Result<(), FastProfileError> {
    // Use a separate thread, because the raised priority stays with the thread.
    let realtime = std::thread::spawn(dataplane::raise_thread_priority).join().unwrap_or(false);
    let mut flushes = match measure(data_dir) {
        // The active node may need this node's lease vote, which needs no disk.
        Err(error) if error.kind() == std::io::ErrorKind::StorageFull => {
            warn!(%error, "profile fast: cannot measure a full disk; starting without that check");
            return evaluate(realtime, Duration::ZERO);
        }
        Err(source) => {
            return Err(FastProfileError::Measure { dir: data_dir.display().to_string(), source });
        }
        Ok(flushes) => flushes,
    };
    let p99 = p99(&mut flushes);
    info!(realtime, p99_us = p99.as_micros(), flushes = flushes.len(), "profile fast: measured");
    evaluate(realtime, p99)
}

fn evaluate(realtime: bool, p99: Duration) -> Result<(), FastProfileError> {
    let mut failures = Vec::new();
    if !realtime {
        failures.push(
            "real-time scheduling (SCHED_FIFO) was refused; run as root or give CAP_SYS_NICE \
             (systemd: AmbientCapabilities=CAP_SYS_NICE)"
                .to_owned(),
        );
    }
    if p99 >= FAST_FLUSH {
        failures.push(format!(
            "the 99th percentile of flushes in the data directory is {:.1} ms, the limit is {} ms; use a faster disk",
            p99.as_secs_f64() * 1000.0,
            FAST_FLUSH.as_millis()
        ));
    }
    if failures.is_empty() { Ok(()) } else { Err(FastProfileError::Unsupported { failures }) }
}

/// Measures flush latency with a temporary file in `dir`.
fn measure(dir: &Path) -> std::io::Result<Vec<Duration>> {
    let path = dir.join(".flush-check");
    let flushes = File::create(&path).and_then(|mut file| {
        let block = [0x5a_u8; SAMPLE_BYTES];
        let began = clock::now();
        let mut flushes = Vec::with_capacity(SAMPLES);
        while flushes.len() < SAMPLES && clock::now().since(began) < MEASURE_MAX {
            let at = clock::now();
            file.write_all(&block)?;
            file.sync_data()?;
            flushes.push(clock::now().since(at));
            file.rewind()?;
        }
        Ok(flushes)
    });
    let removed = std::fs::remove_file(&path);
    let flushes = flushes?;
    removed?;
    Ok(flushes)
}

/// Returns the 99th percentile, which is the maximum for fewer than 100 samples.
fn p99(flushes: &mut [Duration]) -> Duration {
    flushes.sort_unstable();
    let rank = (flushes.len() * 99).div_ceil(100);
    flushes.get(rank.saturating_sub(1)).copied().unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests;
