//! Reports failed snapshots and delays the next attempt.
//!
//! A failed snapshot loses nothing, because the log that it would have replaced is kept.

use super::SnapshotDir;
use std::io;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Delay after the first failure. It doubles with each further one.
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(5 * 60);
/// Maximum delay while the disk lacks space. Such an attempt writes nothing.
const DELAY_WITHOUT_SPACE_MAX: Duration = Duration::from_secs(30);

/// The snapshot operation that was attempted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Build,
    Receive,
}

#[derive(Debug, Default)]
pub(super) struct Retry {
    /// Failures since the store was opened.
    failures: u64,
    /// Time of the last failure and the delay after it; `None` after a success.
    last: Option<(Instant, Duration)>,
}

impl Retry {
    /// Records a failure and returns the delay.
    fn fail(&mut self, kind: io::ErrorKind, now: Instant) -> Duration {
        let max =
            if kind == io::ErrorKind::StorageFull { DELAY_WITHOUT_SPACE_MAX } else { DELAY_MAX };
        let delay = match self.last {
            Some((_, previous)) => max.min(2 * previous),
            None => DELAY_MIN,
        };
        self.failures += 1;
        self.last = Some((now, delay));
        delay
    }

    fn is_delayed(&self, now: Instant) -> bool {
        self.last.is_some_and(|(at, delay)| now < at + delay)
    }
}

impl SnapshotDir {
    fn retry(&self) -> MutexGuard<'_, Retry> {
        self.retry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn record_failure(&self, operation: Operation, error: &io::Error) {
        let retry_s = self.retry().fail(error.kind(), Instant::now()).as_secs();
        let operation = match operation {
            Operation::Build => "build",
            Operation::Receive => "receive",
        };
        tracing::error!(
            event = "TANDEM-SNAPSHOT-FAILED", operation, %error, retry_s,
            "cannot store a snapshot; the Raft log is kept. Check the free space of the data directory and the kernel log"
        );
    }

    pub(super) fn record_success(&self) {
        if self.retry().last.take().is_some() {
            tracing::info!(event = "TANDEM-SNAPSHOT-RECOVERED", "a snapshot was stored again");
        }
    }

    /// Returns whether the delay after a failure is still running.
    pub(crate) fn is_delayed(&self) -> bool {
        self.retry().is_delayed(Instant::now())
    }

    /// Returns the number of failures since the store was opened.
    pub(crate) fn failures(&self) -> u64 {
        self.retry().failures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_a_limit_that_is_lower_without_space() {
        let (mut retry, now) = (Retry::default(), Instant::now());
        assert!(!retry.is_delayed(now));
        let delays = [(); 10].map(|()| retry.fail(io::ErrorKind::Other, now).as_secs());
        assert_eq!(delays, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300]);
        let delay = retry.fail(io::ErrorKind::StorageFull, now);
        assert_eq!(delay, DELAY_WITHOUT_SPACE_MAX);
        assert!(retry.is_delayed(now + delay / 2) && !retry.is_delayed(now + delay));
    }
}
