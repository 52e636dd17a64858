//! Gateway selection within an uplink group. No I/O and no clock.

use config::{Sharing, UplinkGroupConfig};
use status::uplinks::GatewayState;
use std::time::Duration;

/// A group member that is not down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) id: &'a str,
    pub(super) tier: u32,
    pub(super) weight: u32,
    pub(super) state: GatewayState,
    /// Time since it was last down.
    pub(super) good_for: Duration,
    /// Whether it currently carries traffic.
    pub(super) is_active: bool,
}

/// Selects among members of one IP version. Returns each selected member with its weight.
pub(super) fn select<'a>(
    group: &UplinkGroupConfig,
    mut candidates: Vec<Candidate<'a>>,
) -> Vec<(&'a str, u32)> {
    // A preference is skipped if no candidate satisfies it.
    let mut prefer = |is_preferred: &dyn Fn(&Candidate<'_>, &[Candidate<'_>]) -> bool| {
        let preferred: Vec<_> = candidates
            .iter()
            .copied()
            .filter(|candidate| is_preferred(candidate, &candidates))
            .collect();
        if !preferred.is_empty() {
            candidates = preferred;
        }
    };
    prefer(&|candidate, _| {
        candidate.is_active
            || candidate.good_for >= Duration::from_millis(group.hysteresis_ms.into())
    });
    if !group.preempt {
        prefer(&|candidate, candidates| {
            candidates.iter().any(|other| other.is_active && other.tier == candidate.tier)
        });
    }
    prefer(&|candidate, candidates| candidates.iter().all(|other| candidate.tier <= other.tier));
    match group.policy {
        Sharing::Failover => {
            prefer(&|candidate, _| candidate.is_active && !group.preempt);
            prefer(&|candidate, candidates| {
                candidates.iter().all(|other| candidate.weight >= other.weight)
            });
            prefer(&|candidate, _| candidate.is_active);
            candidates.truncate(1);
        }
        Sharing::Adaptive => prefer(&|candidate, _| candidate.state != GatewayState::Warning),
        Sharing::WeightedLb | Sharing::LoadBalance => {}
    }
    let share = |candidate: &Candidate<'_>| {
        if group.policy == Sharing::LoadBalance { 1 } else { candidate.weight }
    };
    candidates.iter().map(|candidate| (candidate.id, share(candidate))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members are written like `a12*`: ID, tier, weight, then `*` if active, `!` if just recovered, `?` if in warning
    /// state.
    fn selected(policy: Sharing, preempt: bool, members: &str) -> String {
        let group = UplinkGroupConfig { policy, preempt, ..UplinkGroupConfig::default() };
        let candidates = members.split_whitespace().map(|text| Candidate {
            id: &text[..1],
            tier: text[1..2].parse().unwrap(),
            weight: text[2..3].parse().unwrap(),
            state: if text.contains('?') { GatewayState::Warning } else { GatewayState::Up },
            good_for: Duration::from_secs(if text.contains('!') { 1 } else { 2 }),
            is_active: text.contains('*'),
        });
        select(&group, candidates.collect())
            .iter()
            .map(|(id, share)| format!("{id}{share}"))
            .collect()
    }

    #[test]
    fn failover_is_immediate_and_failback_waits_for_hysteresis() {
        use Sharing::{Adaptive, Failover, LoadBalance, WeightedLb};
        for (policy, preempt, members, want) in [
            (Failover, true, "a11! b21!", "a1"),
            (Failover, true, "b21!", "b1"),
            (Failover, true, "a11! b21*", "b1"),
            (Failover, true, "a11 b21*", "a1"),
            (Failover, false, "a11 b21*", "b1"),
            (Failover, true, "a11 b11*", "b1"),
            (Failover, true, "", ""),
            (WeightedLb, true, "a13* b11 c11! d21", "a3b1"),
            (LoadBalance, true, "a13* b11*", "a1b1"),
            (Adaptive, true, "a13*? b11*", "b1"),
            (Adaptive, true, "a13*? b21", "a3"),
        ] {
            assert_eq!(selected(policy, preempt, members), want, "{policy:?} {members}");
        }
    }
}
