//! Gateway selection within an uplink group. No I/O and no clock.
//!
//! A group's members are upstream routers in tiers. The lowest tier is preferred, and higher tiers are its backups. The
//! group's policy decides how the gateways of one tier share the traffic.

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

/// Keeps only the preferred candidates, unless there are none.
fn prefer(candidates: &mut Vec<Candidate<'_>>, is_preferred: impl Fn(&Candidate<'_>) -> bool) {
    if candidates.iter().any(&is_preferred) {
        candidates.retain(is_preferred);
    }
}

/// Selects among members of one IP version. Returns each selected member with its weight.
pub(super) fn select<'a>(
    group: &UplinkGroupConfig,
    mut candidates: Vec<Candidate<'a>>,
) -> Vec<(&'a str, u32)> {
    // Each step narrows the candidates but never removes the last, because a poor gateway is better than none. A
    // recovered gateway must stay up for a while before traffic returns to it, in case it is flapping.
    let hysteresis = Duration::from_millis(group.hysteresis_ms.into());
    prefer(&mut candidates, |candidate| candidate.is_active || candidate.good_for >= hysteresis);

    // Without preemption, traffic stays in its tier even if a lower tier has recovered.
    if !group.preempt {
        let active = candidates.iter().filter(|candidate| candidate.is_active);
        let active_tiers: Vec<u32> = active.map(|candidate| candidate.tier).collect();
        prefer(&mut candidates, |candidate| active_tiers.contains(&candidate.tier));
    }
    let lowest_tier = candidates.iter().map(|candidate| candidate.tier).min();
    prefer(&mut candidates, |candidate| Some(candidate.tier) == lowest_tier);

    match group.policy {
        // One gateway carries everything, and the weight is its priority. Without preemption, a recovered gateway of a
        // higher weight does not displace the active one.
        Sharing::Failover => {
            if !group.preempt {
                prefer(&mut candidates, |candidate| candidate.is_active);
            }
            let highest_weight = candidates.iter().map(|candidate| candidate.weight).max();
            prefer(&mut candidates, |candidate| Some(candidate.weight) == highest_weight);
            // Among equals, the traffic stays where it is.
            prefer(&mut candidates, |candidate| candidate.is_active);
            candidates.truncate(1);
        }
        Sharing::Adaptive => {
            // `Warning` means that the gateway works, but with high loss or latency.
            prefer(&mut candidates, |candidate| candidate.state != GatewayState::Warning);
        }
        Sharing::WeightedLb | Sharing::LoadBalance => {}
    }

    let shares_equally = group.policy == Sharing::LoadBalance;
    candidates
        .iter()
        .map(|candidate| (candidate.id, if shares_equally { 1 } else { candidate.weight }))
        .collect()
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
