//! Alerts of the overview: conditions that need an operator, each with a link to the relevant page.

use crate::clock::Clock;
use crate::outages::WINDOW_S;
use crate::text;
use api::types::ClusterStatus;
use api::types::history::Pending;
use api::types::past::Disturbance;
use model::UnixMs;
use std::collections::BTreeSet;

/// A condition that needs an operator.
pub(super) struct Alert {
    pub(super) text: String,
    /// The page on which to act.
    pub(super) link: &'static str,
}

/// Returns an alert for each recent outage in which most subscribers are still offline.
pub(super) fn outage_alerts(disturbances: &[Disturbance], clock: &Clock) -> Vec<Alert> {
    let offline = |all: &Disturbance| {
        // Use the same window as the Outages page, which the alert links to.
        let is_fresh = all.started_at + WINDOW_S > clock.now.as_secs();
        let offline = all.lost.saturating_sub(all.back);
        let subscribers = text::plural(offline as u64, "subscriber");
        let (interface, since) = (&all.interface, clock.when(all.started_at));
        let text = format!("{subscribers} on {interface} offline since {since}");
        (is_fresh && offline > all.back).then_some(Alert { text, link: "/disturbances" })
    };
    disturbances.iter().filter_map(offline).collect()
}

/// Returns an alert if a commit awaits confirmation.
pub(super) fn commit_alert(pending: Option<&Pending>, now: UnixMs) -> Option<Alert> {
    let left = text::countdown(pending?.confirm_deadline?.saturating_sub(now.as_secs()));
    let text = format!("A commit awaits confirmation, {left} left");
    Some(Alert { text, link: "/configuration" })
}

/// Returns alerts for unreachable nodes, failed paths, drained nodes and VRID conflicts.
pub(super) fn cluster_alerts(status: &ClusterStatus) -> Vec<Alert> {
    let unreachable = status.nodes.iter().filter(|node| !node.reachable);
    let unreachable = unreachable.map(|node| format!("{} is unreachable", node.name));
    let drained = status.nodes.iter().filter(|node| node.drained);
    let drained = drained.map(|node| format!("{} is drained for maintenance", node.name));
    let groups = status.groups.iter().filter(|group| !group.strangers.is_empty());
    let conflicts = groups.map(|group| {
        let who: Vec<_> = group.strangers.iter().map(ToString::to_string).collect();
        format!("VRID conflict: {} uses the VRID of {}", who.join(", "), group.name)
    });
    let all = unreachable.chain(failed_paths(status)).chain(drained).chain(conflicts);
    all.map(|text| Alert { text, link: "/cluster" }).collect()
}

/// Describes the paths that are down between reachable nodes, once for both directions.
fn failed_paths(status: &ClusterStatus) -> BTreeSet<String> {
    let is_reachable = |name: &str| status.nodes.iter().any(|n| n.name == name && n.reachable);
    let mut all = BTreeSet::new();
    for node in &status.nodes {
        for path in node.paths.iter().filter(|path| !path.up && is_reachable(&path.to)) {
            let (first, second) = ((&node.name).min(&path.to), (&node.name).max(&path.to));
            all.insert(format!("The {} path between {first} and {second} is down", path.kind));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_path_raises_one_alert_unless_its_node_is_unreachable() {
        let node = |name: &str, down_to: &[&str]| {
            let path = |to| {
                serde_json::json!({
                    "to": to, "kind": "primary", "local_address": "192.0.2.1", "remote_address": "192.0.2.2",
                    "up": false, "carries_raft": false
                })
            };
            serde_json::json!({
                "id": 1, "name": name, "role": "data", "api_addr": "192.0.2.1:8443", "raft_state": "follower",
                "voter": true, "reachable": !down_to.is_empty(), "paths": Vec::from_iter(down_to.iter().map(path))
            })
        };
        let nodes = [node("n1", &["n2", "n3"]), node("n2", &["n1", "n3"]), node("n3", &[])];
        let status = serde_json::json!({
            "cluster_id": "c", "term": 1, "revision": 9, "nodes": nodes, "groups": []
        });
        let alerts = cluster_alerts(&serde_json::from_value(status).unwrap());
        let texts: Vec<_> = alerts.iter().map(|alert| alert.text.as_str()).collect();
        assert_eq!(texts, ["n3 is unreachable", "The primary path between n1 and n2 is down"]);
    }

    #[test]
    fn an_outage_raises_an_alert_while_most_subscribers_are_offline() {
        let clock = Clock::new("", UnixMs(1_798_120_800_000)); // 2026-12-24 14:00 UTC
        let alert = |ago_s, back| {
            let started_at = clock.now.as_secs() - ago_s;
            let interface = "port1.100".to_owned();
            let all = Disturbance { interface, started_at, seconds: 20, lost: 312, back };
            outage_alerts(&[all], &clock).pop().map(|alert| alert.text)
        };
        let want = "302 subscribers on port1.100 offline since 13:50";
        assert_eq!(alert(600, 10).as_deref(), Some(want));
        assert_eq!((alert(600, 200), alert(7200, 10)), (None, None));
    }
}
