//! Which gateways of a group carry its packets. No clock, no network.

use api::types::config::{Sharing, UplinkGroupConfig};
use api::types::uplinks::GatewayState;
use std::time::Duration;

/// A member that is not down.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate<'a> {
    pub(super) id: &'a str,
    pub(super) tier: u32,
    pub(super) weight: u32,
    pub(super) state: GatewayState,
    /// For how long it has not been down.
    pub(super) good_for: Duration,
    /// Whether it carries them now.
    pub(super) is_active: bool,
}

/// Chooses among members of one IP version; returns each with its share.
pub(super) fn choose<'a>(
    group: &UplinkGroupConfig,
    mut all: Vec<Candidate<'a>>,
) -> Vec<(&'a str, u32)> {
    // Each wish gives way when it would leave nobody.
    let mut prefer = |is_wanted: &dyn Fn(&Candidate<'_>, &[Candidate<'_>]) -> bool| {
        let wanted: Vec<_> = all.iter().copied().filter(|one| is_wanted(one, &all)).collect();
        if !wanted.is_empty() {
            all = wanted;
        }
    };
    prefer(&|one, _| {
        one.is_active || one.good_for >= Duration::from_millis(group.hysteresis_ms.into())
    });
    if !group.preempt {
        prefer(&|one, all| all.iter().any(|other| other.is_active && other.tier == one.tier));
    }
    prefer(&|one, all| all.iter().all(|other| one.tier <= other.tier));
    match group.policy {
        Sharing::Failover => {
            prefer(&|one, _| one.is_active && !group.preempt);
            prefer(&|one, all| all.iter().all(|other| one.weight >= other.weight));
            prefer(&|one, _| one.is_active);
            all.truncate(1);
        }
        Sharing::Adaptive => prefer(&|one, _| one.state != GatewayState::Warning),
        Sharing::WeightedLb | Sharing::LoadBalance => {}
    }
    let share =
        |one: &Candidate<'_>| if group.policy == Sharing::LoadBalance { 1 } else { one.weight };
    all.iter().map(|one| (one.id, share(one))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members such as `a12*`: id, tier, weight; `*` for one that is active, `!` for one that has just come back, `?` for a warning.
    fn chosen(policy: Sharing, preempt: bool, members: &str) -> String {
        let group = UplinkGroupConfig { policy, preempt, ..UplinkGroupConfig::default() };
        let candidates = members.split_whitespace().map(|text| Candidate {
            id: &text[..1],
            tier: text[1..2].parse().unwrap(),
            weight: text[2..3].parse().unwrap(),
            state: if text.contains('?') { GatewayState::Warning } else { GatewayState::Up },
            good_for: Duration::from_secs(if text.contains('!') { 1 } else { 2 }),
            is_active: text.contains('*'),
        });
        choose(&group, candidates.collect())
            .iter()
            .map(|(id, share)| format!("{id}{share}"))
            .collect()
    }

    #[test]
    fn packets_leave_a_dead_gateway_at_once_and_return_to_one_that_has_lasted() {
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
            assert_eq!(chosen(policy, preempt, members), want, "{policy:?} {members}");
        }
    }
}
