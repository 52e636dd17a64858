//! What needs somebody: things with a next step, each with the page where to take it.

use crate::clock::Clock;
use crate::outages::PAST_S;
use crate::text;
use api::types::ClusterStatus;
use api::types::history::Pending;
use api::types::past::Disturbance;
use model::UnixMs;

/// Something with a next step.
pub(super) struct Need {
    pub(super) text: String,
    /// The page where to take it.
    pub(super) link: &'static str,
}

/// Places where most of those who were lost a moment ago are still away.
pub(super) fn lost(disturbances: &[Disturbance], clock: &Clock) -> Vec<Need> {
    let away = |all: &Disturbance| {
        // The page that it leads to looks back as far.
        let is_fresh = all.started_at + PAST_S > clock.now.as_secs();
        let away = all.lost.saturating_sub(all.back);
        let subscribers = text::things(away as u64, "subscriber");
        let (place, since) = (&all.interface, clock.when(all.started_at));
        let text = format!("{subscribers} of {place} away since {since}");
        (is_fresh && away > all.back).then_some(Need { text, link: "/disturbances" })
    };
    disturbances.iter().filter_map(away).collect()
}

/// A commit that goes back unless somebody confirms it.
pub(super) fn waiting(pending: Option<&Pending>, now: UnixMs) -> Option<Need> {
    let left = text::countdown(pending?.confirm_deadline?.saturating_sub(now.as_secs()));
    let text = format!("A commit waits for its confirmation, {left} left");
    Some(Need { text, link: "/configuration" })
}

/// What nodes and groups lack.
pub(super) fn lacking(status: &ClusterStatus) -> Vec<Need> {
    let silent = status.nodes.iter().filter(|node| !node.reachable);
    let silent = silent.map(|node| format!("{} is not heard", node.name));
    let drained = status.nodes.iter().filter(|node| node.drained);
    let drained = drained.map(|node| format!("{} is in maintenance", node.name));
    let groups = status.groups.iter().filter(|group| !group.strangers.is_empty());
    let strangers = groups.map(|group| {
        let who: Vec<_> = group.strangers.iter().map(ToString::to_string).collect();
        format!("{} uses the router id of {}", who.join(", "), group.name)
    });
    let all = silent.chain(drained).chain(strangers);
    all.map(|text| Need { text, link: "/cluster" }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_needs_somebody_while_most_of_it_is_away() {
        let clock = Clock::new("", UnixMs(1_798_120_800_000)); // 2026-12-24 14:00 UTC
        let need = |ago_s, back| {
            let started_at = clock.now.as_secs() - ago_s;
            let interface = "port1.100".to_owned();
            let all = Disturbance { interface, started_at, seconds: 20, lost: 312, back };
            lost(&[all], &clock).pop().map(|need| need.text)
        };
        let want = "302 subscribers of port1.100 away since 13:50";
        assert_eq!(need(600, 10).as_deref(), Some(want));
        assert_eq!((need(600, 200), need(7200, 10)), (None, None));
    }
}
