//! Measures and judges the faults that the active node must forward through.

use super::LOGINS_PER_TICK;
use crate::lab::churn::Churn;
use crate::lab::quorum_faults::QuorumFault;
use crate::scenario::{Lab, Measured, WARM_UP};
use anyhow::Result;
use dataplane::boottime_now;
use std::time::Duration;

/// Timeout for a healthy cluster after the fault is healed.
const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// One measured [`QuorumFault`].
pub(super) struct Run {
    pub(super) measured: Measured,
    /// Logins that succeeded while the fault lasted.
    pub(super) logins: u64,
    /// Unmet expectations of the cluster or the fault.
    pub(super) violation: Option<String>,
}

/// Injects `fault`, keeps it for `duration` while subscribers log in, and heals it. The gaps include the recovery.
pub(super) async fn measure(
    lab: &mut Lab,
    churn: &mut Churn,
    fault: QuorumFault,
    duration: Duration,
) -> Result<Run> {
    lab.flowing(boottime_now() + WARM_UP).await?;
    let leader = lab.cluster.status().await?.leader;
    let mark = lab.subscribers.mark();
    let mut outstanding = fault.inject(&mut lab.cluster).await?;
    churn.take_logins();
    churn.run(&lab.subscribers, duration, LOGINS_PER_TICK).await;
    let logins = churn.take_logins();
    churn.stop(&lab.subscribers);
    let healed_at = boottime_now();
    outstanding.heal(&mut lab.cluster).await?;
    lab.wait_ready(RECOVERY_MAX).await?;
    let recovery = boottime_now().since(healed_at);
    lab.flowing(boottime_now()).await?;
    let (up, down) = lab.subscribers.gaps(&mark);
    lab.probe_all().await?;
    let (node, kept) = (outstanding.active, lab.subscribers.kept(&mark));
    let led = leader == Some(node.to_string());
    let no_effect = (!outstanding.acted).then(|| "the fault had no effect".to_owned());
    let measured = Measured { node, led, up, down, kept, recovery };
    Ok(Run { measured, logins, violation: outstanding.violation.or(no_effect) })
}

impl Run {
    /// Lists the violations, including a gap above `lease` and sessions that were not kept.
    pub(super) fn violations(&self, fault: QuorumFault, lease: Duration) -> Vec<String> {
        let Measured { up, down, kept, .. } = &self.measured;
        let gap = up.iter().chain(down).map(|gap| gap.silence).max().unwrap_or_default();
        let most = fault.gap_max(lease);
        let too_long = (gap > most)
            .then(|| format!("a gap of {} ms exceeds {} ms", gap.as_millis(), most.as_millis()));
        let probes: u64 = up.iter().chain(down).map(|gap| gap.lost).sum();
        let dropped = (fault == QuorumFault::AccessSwitch && probes > 0)
            .then(|| format!("{probes} probes were lost"));
        let ended = kept.sessions - kept.kept;
        let lost = (ended > 0).then(|| format!("{ended} of {} sessions ended", kept.sessions));
        [too_long, dropped, lost, self.violation.clone()].into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::NodeName;
    use crate::lab::probe::Gap;
    use crate::lab::subscribers::Kept;

    #[test]
    fn a_gap_above_the_lease_and_a_session_that_reconnects_are_violations() {
        let ms = Duration::from_millis;
        let violations = |gap_ms, kept| {
            let measured = Measured {
                node: NodeName(0),
                led: false,
                up: vec![Gap::default()],
                down: vec![Gap::default(), Gap { silence: ms(gap_ms), lost: 0 }],
                kept: Kept { sessions: 4, kept, lost: 0, redialled: 4 - kept },
                recovery: ms(0),
            };
            Run { measured, logins: 0, violation: None }.violations(QuorumFault::DisksFull, ms(200))
        };
        assert_eq!(violations(200, 4), [""; 0]);
        assert_eq!(violations(201, 4), ["a gap of 201 ms exceeds 200 ms"]);
        assert_eq!(violations(5, 3), ["1 of 4 sessions ended"]);
    }
}
