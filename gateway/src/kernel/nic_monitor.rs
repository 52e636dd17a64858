//! NIC monitor: audits the NICs and the operator's routing rules, and reports frames that are lost inside the node.

use context::clock;
use dataplane::{Dataplane, LOSS_REASONS};
use model::Tick;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::warn;

const AUDIT_INTERVAL: Duration = Duration::from_secs(2);
/// Losses are logged at most this often.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

type Drops = BTreeMap<&'static str, u64>;

/// The losses that have been logged.
struct LossLog {
    logged: Drops,
    quiet_until: Tick,
}

impl LossLog {
    /// Returns the frames lost since the last report, by reason, if a report is due.
    fn take_due(&mut self, drops: Drops, now: Tick) -> Drops {
        let mut lost = Drops::new();
        for reason in LOSS_REASONS {
            let total = drops.get(reason).copied().unwrap_or(0);
            let logged = self.logged.get(reason).copied().unwrap_or(0);
            if total > logged {
                lost.insert(reason, total - logged);
            }
        }
        if lost.is_empty() || now < self.quiet_until {
            return Drops::new();
        }
        *self = Self { logged: drops, quiet_until: now + REPORT_INTERVAL };
        lost
    }
}

/// Starts to count the frames that the kernel drops, or logs why it cannot.
pub(crate) fn trace_drops(plane: &Dataplane) {
    if let Err(error) = plane.trace_drops() {
        warn!(
            event = "TANDEM-TRACEPOINTS-MISSING",
            %error,
            "frames that the kernel drops are not counted, and a queue's drops are billed"
        );
    }
}

/// Runs for the life of the daemon. `drift` counts the repaired devices.
pub(crate) async fn run(plane: Arc<Dataplane>, drift: watch::Sender<u64>) {
    // The counters outlive the daemon, so the first reading is only a baseline.
    let mut log = LossLog { logged: Drops::from_iter(plane.drops()), quiet_until: Tick::ZERO };
    loop {
        match plane.audit_nics().await {
            Ok(0) => {}
            Ok(repaired) => drift.send_modify(|total| *total += repaired as u64),
            Err(error) => warn!(%error, "cannot audit the NICs"),
        }
        if let Err(error) = plane.follow_routing_rules().await {
            warn!(%error, "cannot read the policy routing rules");
        }
        let lost = log.take_due(Drops::from_iter(plane.drops()), clock::now());
        if !lost.is_empty() {
            let reasons = lost.iter().map(|(reason, frames)| format!("{reason}={frames}"));
            warn!(
                event = "TANDEM-PACKET-LOSS",
                frames = lost.values().sum::<u64>(),
                reasons = Vec::from_iter(reasons).join(" "),
                "frames were lost inside this node"
            );
        }
        clock::until(Some(clock::now() + AUDIT_INTERVAL)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_lost_frame_is_reported_once_and_at_most_one_report_a_minute() {
        let drops = |full, policed| Drops::from([("cpu_queue_full", full), ("policed", policed)]);
        // An earlier process has counted seven.
        let mut log = LossLog { logged: drops(7, 0), quiet_until: Tick::ZERO };
        // at_s, lost, policed, reported
        let rows =
            [(2, 7, 50, 0), (4, 10, 50, 3), (6, 30, 50, 0), (64, 31, 50, 21), (200, 31, 90, 0)];
        for (at_s, lost, policed, reported) in rows {
            let due = log.take_due(drops(lost, policed), Tick::from_ms(at_s * 1000));
            assert_eq!(due.values().sum::<u64>(), reported, "at {at_s} s");
        }
    }

    #[test]
    fn the_alert_rule_has_every_loss_reason() {
        let rules = include_str!("../../../deploy/prometheus/tandem.rules.yml");
        assert!(rules.contains(&format!("reason=~\"{}\"", LOSS_REASONS.join("|"))));
    }
}
