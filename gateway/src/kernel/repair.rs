//! Puts back at once what other programs take out of the kernel: `nft flush ruleset`, a network manager that removes routes which it does not know.

use crate::clock;
use dataplane::{Dataplane, Taken};
use model::Tick;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{error, warn};

/// Repairs in a row after which somebody takes things away on purpose.
const PATIENCE: u32 = 3;
/// Without a repair for so long, the next one begins a new row.
const PEACE: Duration = Duration::from_secs(60);
/// Pause after the first repair that is one too many; each further one doubles it.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Pause after the kernel refused something; each further refusal doubles it.
const RETRY: Duration = Duration::from_secs(1);

/// Runs as long as the daemon. `drift` counts what was put back.
pub async fn keep(plane: Arc<Dataplane>, drift: watch::Sender<u64>) {
    let mut monitor = match plane.monitor() {
        Ok(Some(monitor)) => monitor,
        Ok(None) => return,
        Err(error) => {
            error!(%error, "what others take out of the kernel is put back by the regular comparison alone");
            return;
        }
    };
    let mut quarrel = Quarrel::default();
    loop {
        let taken = monitor.next().await;
        let pause = mend(&plane, &taken, &drift, &mut quarrel).await;
        if let Some(pause) = pause {
            clock::until(Some(clock::now() + pause)).await;
        }
    }
}

/// Returns how long to leave things alone then.
async fn mend(
    plane: &Dataplane,
    taken: &Taken,
    drift: &watch::Sender<u64>,
    quarrel: &mut Quarrel,
) -> Option<Duration> {
    let mut retry = RETRY;
    let mended = loop {
        match plane.mend(taken).await {
            Ok(mended) => break mended,
            Err(error) => {
                if retry == RETRY {
                    error!(%error, label = error.label(), "what others took out of the kernel cannot be put back yet; trying again");
                }
                clock::until(Some(clock::now() + retry)).await;
                retry = (retry * 2).min(PAUSE_MAX);
            }
        }
    };
    let sum = |drift: dataplane::Drift| drift.missing + drift.stale + drift.changed;
    let total = sum(mended.total());
    if total == 0 {
        return None;
    }
    drift.send_modify(|n| *n += total);
    let (routes, rules, queues) = (sum(mended.routes), sum(mended.rules), sum(mended.queues));
    let by = taken.by.as_deref().unwrap_or("unknown");
    warn!(
        event = "TANDEM-TAKEN",
        by,
        routes,
        rules,
        queues,
        "another program took parts of the data plane out of the kernel; they are back"
    );
    let pause = quarrel.note(clock::now());
    if pause == Some(PAUSE) {
        warn!(
            event = "TANDEM-QUARREL",
            by,
            "another program takes parts of the data plane away again and again; they are put back less and less often"
        );
    }
    pause
}

/// Repairs that follow each other closely.
#[derive(Debug, Default)]
struct Quarrel {
    repairs: u32,
    last: Option<Tick>,
}

impl Quarrel {
    /// Notes a repair; returns the pause that is due after it.
    fn note(&mut self, now: Tick) -> Option<Duration> {
        if self.last.is_some_and(|last| now.since(last) > PEACE) {
            self.repairs = 0;
        }
        self.last = Some(now);
        self.repairs = self.repairs.saturating_add(1);
        let too_many = self.repairs.checked_sub(PATIENCE)?;
        Some(PAUSE.saturating_mul(1 << too_many.min(16)).min(PAUSE_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_takes_things_away_again_and_again_is_answered_less_often() {
        let mut quarrel = Quarrel::default();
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
            let got = quarrel.note(Tick::from_ms(at_s * 1000));
            assert_eq!(got, pause_s.map(Duration::from_secs), "at {at_s} s");
        }
    }
}
