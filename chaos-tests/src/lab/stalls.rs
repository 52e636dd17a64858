//! Detects host stalls: hypervisors occasionally pause a virtual machine, and no daemon runs meanwhile.

use dataplane::{boottime_now, raise_thread_priority};
use model::Tick;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::time::Duration;

/// Clock sampling interval.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(5);
/// A wakeup this late is attributed to the host, not to the lab's load.
const LATE: Duration = Duration::from_millis(30);

/// The CPUs that [`monitor`] samples.
static CPUS: OnceLock<Vec<Arc<Cpu>>> = OnceLock::new();

/// Samples the clock on every CPU until the process ends; a single virtual CPU can stall on its own.
pub fn monitor() {
    CPUS.get_or_init(|| {
        let allowed = sched_getaffinity(Pid::from_raw(0)).unwrap_or_default();
        let numbers = (0..CpuSet::count()).filter(|n| allowed.is_set(*n).unwrap_or(false));
        numbers.map(Cpu::monitor).collect()
    });
}

fn cpus() -> &'static [Arc<Cpu>] {
    CPUS.get().map(Vec::as_slice).unwrap_or_default()
}

/// Returns the longest stall of any CPU that ended after `since`.
#[must_use]
pub fn longest_since(since: Tick) -> Duration {
    let now = boottime_now();
    let longest = cpus().iter().filter_map(|cpu| cpu.log().stalls(since, now).max());
    longest.max().unwrap_or_default()
}

struct Cpu {
    number: usize,
    log: Mutex<Log>,
}

impl Cpu {
    fn monitor(number: usize) -> Arc<Self> {
        let cpu = Arc::new(Self { number, log: Mutex::new(Log::new(boottime_now())) });
        let sampled = cpu.clone();
        std::thread::spawn(move || {
            let mut only = CpuSet::new();
            // If the CPU has gone offline, run on any other.
            let _ = only.set(number).and_then(|()| sched_setaffinity(Pid::from_raw(0), &only));
            // Same priority as the lease thread, so that the lab's load causes no delay.
            raise_thread_priority();
            let (_keep, never) = mpsc::channel::<()>();
            loop {
                let _ = never.recv_timeout(SAMPLE_INTERVAL);
                let now = boottime_now();
                sampled.log().sample(now);
            }
        });
        cpu
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time for which the hypervisor has kept this CPU waiting since boot.
    fn stolen(&self) -> Duration {
        let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
        steal_time(&stat, self.number).unwrap_or_default()
    }
}

/// Reads a CPU's steal time from the text of `/proc/stat`: the eighth column, in ticks of 10 ms.
fn steal_time(stat: &str, cpu: usize) -> Option<Duration> {
    let times = stat.lines().find_map(|line| line.strip_prefix(&format!("cpu{cpu} ")))?;
    let ticks: u64 = times.split_whitespace().nth(7)?.parse().ok()?;
    Some(Duration::from_millis(10 * ticks))
}

/// The stalls of one CPU.
struct Log {
    last_sample: Tick,
    /// The end and the length of each stall.
    ended: Vec<(Tick, Duration)>,
}

impl Log {
    fn new(now: Tick) -> Self {
        Self { last_sample: now, ended: Vec::new() }
    }

    /// Returns the length of the stall that lasts until `now`, if there is one.
    fn ongoing(&self, now: Tick) -> Option<Duration> {
        let late = now.since(self.last_sample).saturating_sub(SAMPLE_INTERVAL);
        if late >= LATE { Some(late) } else { None }
    }

    fn sample(&mut self, now: Tick) {
        if let Some(length) = self.ongoing(now) {
            self.ended.push((now, length));
        }
        self.last_sample = now;
    }

    /// Returns the lengths of the stalls that ended after `since`. A check on another CPU can fail while this one is
    /// still stalled, so that stall counts too.
    fn stalls(&self, since: Tick, now: Tick) -> impl Iterator<Item = Duration> {
        let ended = self.ended.iter().filter(move |(end, _)| *end > since);
        ended.map(|(_, length)| *length).chain(self.ongoing(now))
    }
}

/// The stalls since some point in time. It sees none unless [`monitor`] runs.
#[derive(Debug)]
pub struct Stalls {
    since: Tick,
    /// The steal time of each CPU at that point.
    stolen_before: Vec<Duration>,
}

impl Stalls {
    /// Begins to count now.
    #[must_use]
    pub fn watch() -> Self {
        let stolen_before = cpus().iter().map(|cpu| cpu.stolen()).collect();
        Self { since: boottime_now(), stolen_before }
    }

    /// Total stall time of the worst CPU. The steal time also shows stalls that are too short to be sampled.
    #[must_use]
    pub fn total(&self) -> Duration {
        let mut worst = Duration::ZERO;
        for (cpu, stolen_before) in cpus().iter().zip(&self.stolen_before) {
            let sampled: Duration = cpu.log().stalls(self.since, boottime_now()).sum();
            let stolen = cpu.stolen().saturating_sub(*stolen_before);
            worst = worst.max(sampled).max(stolen);
        }
        worst
    }

    /// The longest single stall.
    #[must_use]
    pub fn longest(&self) -> Duration {
        longest_since(self.since)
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
    fn only_long_delays_in_the_period_count_as_stalls() {
        let at = |ms| Tick::ZERO + Duration::from_millis(ms);
        let mut log = Log::new(at(0));
        // These samples are 1, 29, 30, 400 and 70 ms late.
        for ms in [6, 40, 75, 480, 555] {
            log.sample(at(ms));
        }
        let stalls_ms = |since, now| -> Vec<u128> {
            log.stalls(at(since), at(now)).map(|stall| stall.as_millis()).collect()
        };
        assert_eq!(stalls_ms(0, 560), [30, 400, 70]);
        assert_eq!(stalls_ms(480, 560), [70]);
        assert_eq!(stalls_ms(555, 760), [200], "the CPU is still stalled");
    }
}
