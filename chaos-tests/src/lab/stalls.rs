//! Detects host stalls: hypervisors occasionally pause a virtual machine, and no daemon runs meanwhile.

use dataplane::{boottime_now, raise_thread_priority};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// Clock sampling interval.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
/// A wakeup this late is attributed to the host, not to the lab's load.
const LATE: Duration = Duration::from_millis(30);
/// A stall this long can expire a quorum lease or trigger an election.
const LEASE_LOST: Duration = Duration::from_millis(100);

/// Stall statistics of one CPU.
#[derive(Debug, Default)]
struct CpuStalls {
    cpu: usize,
    /// Its steal time when the monitoring began.
    stolen_before: Option<Duration>,
    total_ms: AtomicU64,
    longest_ms: AtomicU64,
    is_over: AtomicBool,
}

/// Returns the time for which the hypervisor has kept a CPU waiting since boot.
fn stolen(cpu: usize) -> Option<Duration> {
    steal_time(&std::fs::read_to_string("/proc/stat").ok()?, cpu)
}

fn steal_time(stat: &str, cpu: usize) -> Option<Duration> {
    let times = stat.lines().find_map(|line| line.strip_prefix(&format!("cpu{cpu} ")))?;
    Some(Duration::from_millis(10 * times.split_whitespace().nth(7)?.parse::<u64>().ok()?))
}

/// Samples the clock on every CPU until dropped; a single virtual CPU can stall on its own.
#[derive(Debug)]
pub struct Stalls(Vec<Arc<CpuStalls>>);

impl Stalls {
    /// Starts monitoring.
    #[must_use]
    pub fn watch() -> Self {
        let allowed = sched_getaffinity(Pid::from_raw(0)).unwrap_or_default();
        let cpus = (0..CpuSet::count()).filter(|n| allowed.is_set(*n).unwrap_or(false));
        Self(cpus.map(Self::watch_one).collect())
    }

    fn watch_one(cpu: usize) -> Arc<CpuStalls> {
        let seen = Arc::new(CpuStalls { cpu, stolen_before: stolen(cpu), ..CpuStalls::default() });
        let mine = seen.clone();
        std::thread::spawn(move || {
            let mut only = CpuSet::new();
            // If the CPU has gone offline, run on any other.
            let _ = only.set(cpu).and_then(|()| sched_setaffinity(Pid::from_raw(0), &only));
            // Same priority as the lease thread, so that the lab's load causes no delay.
            raise_thread_priority();
            let (_keep, never) = mpsc::channel::<()>();
            while !mine.is_over.load(Ordering::Relaxed) {
                let from = boottime_now();
                let _ = never.recv_timeout(SAMPLE_INTERVAL);
                mine.note(boottime_now().since(from).saturating_sub(SAMPLE_INTERVAL));
            }
        });
        seen
    }

    /// Total stall time of the worst CPU. The steal time also shows stalls that are too short to be sampled.
    #[must_use]
    pub fn total(&self) -> Duration {
        let steal =
            self.0.iter().filter_map(|seen| stolen(seen.cpu)?.checked_sub(seen.stolen_before?));
        steal.fold(self.most(|seen| &seen.total_ms), Duration::max)
    }

    /// The longest single stall.
    #[must_use]
    pub fn longest(&self) -> Duration {
        self.most(|seen| &seen.longest_ms)
    }

    /// Whether a stall could explain a failover or an election. Prints a note if so.
    #[must_use]
    pub fn may_have_cost_a_lease(&self) -> bool {
        let longest = self.longest();
        let may = longest >= LEASE_LOST;
        if may {
            let ms = longest.as_millis();
            eprintln!("the host stalled for {ms} ms: elections and failovers are not checked");
        }
        may
    }

    fn most(&self, of: impl Fn(&CpuStalls) -> &AtomicU64) -> Duration {
        let all = self.0.iter().map(|seen| of(seen).load(Ordering::Relaxed));
        Duration::from_millis(all.max().unwrap_or(0))
    }
}

impl Drop for Stalls {
    fn drop(&mut self) {
        self.0.iter().for_each(|seen| seen.is_over.store(true, Ordering::Relaxed));
    }
}

impl CpuStalls {
    fn note(&self, late: Duration) {
        if late >= LATE {
            let ms = u64::try_from(late.as_millis()).unwrap_or(u64::MAX);
            self.total_ms.fetch_add(ms, Ordering::Relaxed);
            self.longest_ms.fetch_max(ms, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steal_time_is_the_eighth_column_of_its_cpu() {
        let stat =
            "cpu  9 9 9 9 9 9 9 9 9 9\ncpu10 1 2 3 4 5 6 7 80 9 0\ncpu1 1 2 3 4 5 6 7 8 9 0\n";
        assert_eq!(
            [1, 2].map(|cpu| steal_time(stat, cpu)),
            [Some(Duration::from_millis(80)), None]
        );
    }

    #[test]
    fn only_long_delays_count_as_stalls() {
        let seen = [Arc::new(CpuStalls::default()), Arc::new(CpuStalls::default())];
        for ms in [1, 29, 30, 400, 70] {
            seen[1].note(Duration::from_millis(ms));
        }
        seen[0].note(Duration::from_millis(50));
        let stalls = Stalls(seen.into());
        assert_eq!((stalls.total().as_millis(), stalls.longest().as_millis()), (500, 400));
        assert!(stalls.may_have_cost_a_lease());
    }
}
