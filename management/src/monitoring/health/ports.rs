//! The check that the data nodes of a group have the same access ports.

use api::types::problem::{HealthCheck, Problem};
use context::connectivity::Ports;
use context::peer::Status;
use model::NodeId;
use raft_store::State;
use std::collections::BTreeMap;

/// Reports the nodes that lack a port which another node has. While such a node is active, nobody can log in there.
pub(super) fn unequal(state: &State, statuses: &BTreeMap<NodeId, Status>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for group in state.groups() {
        let mut by_node = BTreeMap::new();
        for (node, status) in statuses {
            if let Some(connectivity) = status.candidate(group.id).connectivity {
                by_node.insert(state.node_name(*node), connectivity.ports.into_keys().collect());
            }
        }
        problems.extend(judge(&group.name, &by_node, &state.ports_in_use(group.id).collect()));
    }
    problems
}

fn judge(group: &str, by_node: &BTreeMap<String, Ports>, in_use: &Ports) -> Vec<Problem> {
    let all: Ports = by_node.values().flatten().copied().collect();
    // The group's own status reports a missing port that has sessions.
    let unused = &all - in_use;
    let mut problems = Vec::new();
    for (node, ports) in by_node {
        // A node without any port is not meant to serve this group.
        if ports.is_empty() {
            continue;
        }
        for port in unused.difference(ports) {
            let cause =
                format!("{node} lacks access port {} of {group}, which another node has", port.0);
            let next_step = format!(
                "Nobody can log in there while {node} is active. Give every data node the same ports, with `bngctl setup --access` or in its bngd.toml."
            );
            problems.push(HealthCheck::Redundancy.warning(cause, next_step));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::PortId;

    fn ports(numbers: &[u16]) -> Ports {
        numbers.iter().copied().map(PortId).collect()
    }

    #[test]
    fn only_a_port_without_sessions_that_another_node_has_is_reported() {
        let nodes = [("a", &[1, 2, 3][..]), ("b", &[1]), ("other group", &[])];
        let by_node = nodes.map(|(name, numbers)| (name.to_owned(), ports(numbers))).into();
        let problems = judge("main", &by_node, &ports(&[1, 3]));
        let causes = Vec::from_iter(problems.iter().map(|problem| problem.cause.as_str()));
        assert_eq!(causes, ["b lacks access port 2 of main, which another node has"]);
    }
}
