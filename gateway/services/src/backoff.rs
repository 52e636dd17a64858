//! Exponential restart backoff for managed services.

use model::Tick;
use std::time::Duration;

/// Delay after the first failure; doubles with each further one.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// The backoff resets after this long without a failure.
const BACKOFF_RESET: Duration = Duration::from_secs(120);

/// Counts consecutive failures.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    failures: u32,
    last: Option<Tick>,
}

impl Backoff {
    /// Records an exit or a failed start. Returns the delay before the next start.
    pub(super) fn record(&mut self, now: Tick) -> Duration {
        if self.last.is_some_and(|last| now.since(last) > BACKOFF_RESET) {
            self.failures = 0;
        }
        self.last = Some(now);
        let delay = BACKOFF_MIN.saturating_mul(1 << self.failures.min(16)).min(BACKOFF_MAX);
        self.failures = self.failures.saturating_add(1);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_failures_back_off_exponentially() {
        let mut backoff = Backoff::default();
        let rows = [
            // at_s, pause_s
            (0, 1),
            (1, 2),
            (3, 4),
            (7, 8),
            (15, 16),
            (31, 32),
            (63, 60),
            (123, 60),
            (243, 60),
            (364, 1),
        ];
        for (at_s, pause_s) in rows {
            let delay = backoff.record(Tick::from_ms(at_s * 1000));
            assert_eq!(delay, Duration::from_secs(pause_s), "at {at_s} s");
        }
    }
}
