//! Latency monitor for the disk that holds the Raft log. Reading it never blocks on I/O.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Number of recent flushes in the median, so that a single outlier has no effect.
const RECENT: usize = 5;

/// Current latency figures of the disk that holds the Raft log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskHealth {
    /// Age of the oldest write whose flush has not returned.
    pub unfinished: Option<Duration>,
    /// Median duration of the last few writes, including the flush. `None` before the first flush.
    pub recent: Option<Duration>,
    /// Time since the last flush returned.
    pub last_ended: Option<Duration>,
}

/// Flush timings, updated by the writer thread. The lock is never held during I/O.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    times: Mutex<Times>,
}

#[derive(Debug, Default)]
struct Times {
    began: Option<Instant>,
    ended: Option<Instant>,
    recent: [Duration; RECENT],
    flushes: usize,
}

impl DiskWatch {
    fn lock(&self) -> MutexGuard<'_, Times> {
        self.times.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the start of a batch.
    pub(super) fn begin(&self, now: Instant) {
        self.lock().began = Some(now);
    }

    /// Records the end of a batch. Only a `flushed` batch counts as a latency sample.
    pub(super) fn end(&self, now: Instant, flushed: bool) {
        let mut times = self.lock();
        let Some(began) = times.began.take() else { return };
        if flushed {
            let slot = times.flushes % RECENT;
            times.recent[slot] = now.saturating_duration_since(began);
            times.flushes += 1;
            times.ended = Some(now);
        }
    }

    pub(crate) fn read(&self, now: Instant) -> DiskHealth {
        let times = self.lock();
        let samples = times.flushes.min(RECENT);
        let mut recent = times.recent;
        let recent = &mut recent[..samples];
        recent.sort_unstable();
        DiskHealth {
            unfinished: times.began.map(|at| now.saturating_duration_since(at)),
            recent: recent.get(samples / 2).copied(),
            last_ended: times.ended.map(|at| now.saturating_duration_since(at)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn a_pending_flush_ages_and_the_median_ignores_an_outlier() {
        let watch = DiskWatch::default();
        let start = Instant::now();
        assert_eq!(watch.read(start), DiskHealth::default());
        watch.begin(start);
        assert_eq!(watch.read(start + ms(700)).unfinished, Some(ms(700)));
        let mut now = start;
        for took in [2, 900, 3] {
            watch.begin(now);
            now += ms(took);
            watch.end(now, true);
        }
        let health = watch.read(now + ms(40));
        let want = DiskHealth { unfinished: None, recent: Some(ms(3)), last_ended: Some(ms(40)) };
        assert_eq!(health, want);
        for took in [800, 850] {
            watch.begin(now);
            now += ms(took);
            watch.end(now, true);
        }
        assert_eq!(watch.read(now).recent, Some(ms(800)), "three of five were slow");
    }

    #[test]
    fn a_batch_without_a_flush_is_not_sampled() {
        let watch = DiskWatch::default();
        let now = Instant::now();
        watch.begin(now);
        watch.end(now + ms(1), false);
        assert_eq!(watch.read(now + ms(5)), DiskHealth::default());
    }
}
