//! Drift repair: restores routes, nftables rules and qdiscs that another program deleted, for example with `nft flush
//! ruleset`.

use context::clock;
use dataplane::{Dataplane, ExternalChanges};
use model::Tick;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{error, warn};

/// Number of consecutive repairs at which backoff starts.
const REPAIRS_BEFORE_BACKOFF: u32 = 3;
/// The backoff resets after this long without a repair.
const BACKOFF_RESET: Duration = Duration::from_secs(60);
/// Initial backoff; doubles with each further repair.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Initial retry delay after a kernel error; doubles with each further error.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Runs for the life of the daemon. `drift` counts the restored objects.
pub async fn run(plane: Arc<Dataplane>, drift: watch::Sender<u64>) {
    let mut monitor = match plane.monitor() {
        Ok(Some(monitor)) => monitor,
        Ok(None) => return,
        Err(error) => {
            error!(%error, "cannot monitor kernel deletions; only the periodic audit will repair drift");
            return;
        }
    };
    let mut backoff = Backoff::default();
    loop {
        let deleted = monitor.next().await;
        let delay = repair(&plane, &deleted, &drift, &mut backoff).await;
        if let Some(delay) = delay {
            clock::until(Some(clock::now() + delay)).await;
        }
    }
}

/// Restores the deleted objects, and retries until the kernel accepts them. Returns how long to pause before the next
/// repair, if at all. Without that pause, this daemon and a program that keeps deleting would undo each other's work in
/// a tight loop.
async fn repair(
    plane: &Dataplane,
    deleted: &ExternalChanges,
    drift: &watch::Sender<u64>,
    backoff: &mut Backoff,
) -> Option<Duration> {
    let mut retry = RETRY_DELAY;
    let repaired = loop {
        match plane.repair(deleted).await {
            Ok(repaired) => break repaired,
            Err(error) => {
                // Only the first failure is logged.
                if retry == RETRY_DELAY {
                    error!(%error, label = error.label(), "drift repair failed; retrying");
                }
                clock::until(Some(clock::now() + retry)).await;
                retry = (retry * 2).min(BACKOFF_MAX);
            }
        }
    };

    let total = count(&repaired.total());
    // If nothing had to be restored, the data plane did not need the deleted object, or has it again already. That does
    // not count towards the backoff.
    if total == 0 {
        return None;
    }
    drift.send_modify(|n| *n += total);
    let routes = count(&repaired.routes);
    let rules = count(&repaired.rules);
    let queues = count(&repaired.queues);
    // The program that deleted the objects, if it could be identified.
    let by = deleted.by.as_deref().unwrap_or("unknown");
    warn!(
        event = "TANDEM-TAKEN",
        by, routes, rules, queues, "another program deleted data plane objects; restored them"
    );

    // The start of a backoff is logged once, at its shortest delay.
    let delay = backoff.record(clock::now());
    if delay == Some(BACKOFF_MIN) {
        warn!(
            event = "TANDEM-QUARREL",
            by, "another program keeps deleting data plane objects; backing off"
        );
    }
    delay
}

/// Returns the number of objects that differed.
fn count(drift: &dataplane::Drift) -> u64 {
    drift.missing + drift.stale + drift.changed
}

/// Exponential backoff for repeated repairs.
#[derive(Debug, Default)]
struct Backoff {
    repairs: u32,
    last: Option<Tick>,
}

impl Backoff {
    /// Records a repair and returns the delay that follows it.
    fn record(&mut self, now: Tick) -> Option<Duration> {
        if self.last.is_some_and(|last| now.since(last) > BACKOFF_RESET) {
            self.repairs = 0;
        }
        self.last = Some(now);
        self.repairs = self.repairs.saturating_add(1);
        let too_many = self.repairs.checked_sub(REPAIRS_BEFORE_BACKOFF)?;
        Some(BACKOFF_MIN.saturating_mul(1 << too_many.min(16)).min(BACKOFF_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_repairs_back_off_exponentially() {
        let mut backoff = Backoff::default();
        let rows = [
            // at_s, pause_s
            (0, None),
            (10, None),
            (20, Some(1)),
            (21, Some(2)),
            (23, Some(4)),
            (27, Some(8)),
            (35, Some(16)),
            (51, Some(30)),
            (111, Some(30)),
            (172, None),
        ];
        for (at_s, pause_s) in rows {
            let got = backoff.record(Tick::from_ms(at_s * 1000));
            assert_eq!(got, pause_s.map(Duration::from_secs), "at {at_s} s");
        }
    }
}
