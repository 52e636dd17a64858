//! Conditions of a cluster that need an operator, as the console shows them and as they are sent by email.

use super::ClusterStatus;
use std::collections::BTreeSet;

/// Returns alerts for unreachable nodes, failed paths, drained nodes and VRID conflicts.
#[must_use]
pub fn cluster_alerts(status: &ClusterStatus) -> Vec<String> {
    let unreachable = status.nodes.iter().filter(|node| !node.reachable);
    let unreachable = unreachable.map(|node| format!("{} is unreachable", node.name));
    let drained = status.nodes.iter().filter(|node| node.drained);
    let drained = drained.map(|node| format!("{} is drained for maintenance", node.name));
    let groups = status.groups.iter().filter(|group| !group.strangers.is_empty());
    let conflicts = groups.map(|group| {
        let who: Vec<_> = group.strangers.iter().map(ToString::to_string).collect();
        format!("VRID conflict: {} uses the VRID of {}", who.join(", "), group.name)
    });
    unreachable.chain(failed_paths(status)).chain(drained).chain(conflicts).collect()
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
        assert_eq!(alerts, ["n3 is unreachable", "The primary path between n1 and n2 is down"]);
    }
}
