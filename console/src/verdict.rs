//! The sentence on top of the first page: is everything served, and what would the next failure do?

use api::types::{ClusterStatus, GroupNodeStatus, GroupStatus, NodeStatus};
use askama::Template;
use model::{Fence, NodeRole};

/// How much of a worry it is. Shape and words say the same as the colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Worry {
    /// All served, and the next failure is harmless.
    None,
    /// All served, and the next failure would hurt.
    Next,
    /// Somebody is not served.
    Now,
}

impl Worry {
    /// The class of the style sheet.
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::None => "good",
            Self::Next => "warn",
            Self::Now => "bad",
        }
    }

    /// A sign that is told apart without colours.
    pub(crate) fn sign(self) -> &'static str {
        match self {
            Self::None => "✓",
            Self::Next => "!",
            Self::Now => "✕",
        }
    }
}

/// What a page says first.
#[derive(Clone, Debug, PartialEq, Eq, Template)]
#[template(path = "verdict.html")]
pub(crate) struct Verdict {
    pub(crate) worry: Worry,
    pub(crate) sentence: String,
    /// What it means, or what to do first.
    pub(crate) next: String,
}

/// Names with commas, and `and` before the last one.
fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    }
}

/// Whether somebody forwards the packets of a group.
pub(crate) fn is_served(group: &GroupStatus) -> bool {
    group.fence == Some(Fence::Open)
}

/// The nodes that do not own a group.
fn others(group: &GroupStatus) -> impl Iterator<Item = &GroupNodeStatus> {
    group.nodes.iter().filter(|node| Some(&node.name) != group.owner.as_ref())
}

/// The nodes that could take a group from its owner now.
fn successors(group: &GroupStatus) -> impl Iterator<Item = &str> {
    others(group).filter(|node| node.eligible).map(|node| node.name.as_str())
}

/// Why no other node could take a group over.
fn obstacle(group: &GroupStatus) -> String {
    let reasons: Vec<String> = others(group)
        .map(|node| match &node.reason {
            Some(reason) => format!("{}: {reason}", node.name),
            None => format!("{} is not ready", node.name),
        })
        .collect();
    if reasons.is_empty() { "there is no second data node".to_owned() } else { reasons.join("; ") }
}

/// The members without which the next one that fails takes the quorum with it.
fn missing_voters(nodes: &[NodeStatus]) -> Option<Vec<&str>> {
    let voters: Vec<_> = nodes.iter().filter(|node| node.voter).collect();
    let there = voters.iter().filter(|node| node.reachable).count();
    let missing = voters.iter().filter(|node| !node.reachable).map(|node| node.name.as_str());
    let is_last = there > 0 && there - 1 <= voters.len() / 2;
    (is_last && voters.len() > 1 && there < voters.len()).then(|| missing.collect())
}

/// Judges what a node sees of its cluster.
pub(crate) fn verdict(status: &ClusterStatus) -> Verdict {
    let names = |groups: Vec<&GroupStatus>| {
        list(&groups.iter().map(|group| group.name.as_str()).collect::<Vec<_>>())
    };
    let silent: Vec<_> = status.groups.iter().filter(|group| !is_served(group)).collect();
    if !silent.is_empty() {
        let reachable = status.nodes.iter().filter(|n| n.role == NodeRole::Data && n.reachable);
        let next = match (&status.leader, reachable.count()) {
            (None, _) => "The cluster has no leader: most of its nodes must reach each other.",
            (Some(_), 0) => "No data node answers: look at their power and their links.",
            (Some(_), _) => "See below what each node lacks.",
        };
        return Verdict {
            worry: Worry::Now,
            sentence: format!("Nobody is served in {}.", names(silent)),
            next: next.to_owned(),
        };
    }
    if status.groups.is_empty() {
        return Verdict {
            worry: Worry::Next,
            sentence: "There is no group to serve yet.".to_owned(),
            next: "A redundancy group with its access ports and pools is the first thing to configure.".to_owned(),
        };
    }
    let alone: Vec<_> =
        status.groups.iter().filter(|group| successors(group).next().is_none()).collect();
    if let Some(first) = alone.first() {
        return Verdict {
            worry: Worry::Next,
            sentence: "Everything is served, but the next failure would hurt.".to_owned(),
            next: format!("Nobody could take over {}: {}.", names(alone.clone()), obstacle(first)),
        };
    }
    if let Some(missing) = missing_voters(&status.nodes) {
        return Verdict {
            worry: Worry::Next,
            sentence: "Everything is served, but the next failure would hurt.".to_owned(),
            next: format!("Without {} the cluster cannot lose another node.", list(&missing)),
        };
    }
    let mut heirs = Vec::new();
    for group in &status.groups {
        let (Some(owner), Some(heir)) = (&group.owner, successors(group).next()) else { continue };
        let text = format!("If {owner} failed now, {heir} would take over.");
        if !heirs.contains(&text) {
            heirs.push(text);
        }
    }
    Verdict {
        worry: Worry::None,
        sentence: "Everything is served.".to_owned(),
        next: heirs.join(" "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn node(name: &str, role: &str, reachable: bool) -> Value {
        json!({
            "id": 1, "name": name, "role": role, "api_addr": "192.0.2.1:8443", "raft_state": "follower",
            "voter": true, "reachable": reachable, "applied": 1, "lag": 0
        })
    }

    fn group(owner_fence: &str, standby: Option<&str>) -> Value {
        json!({
            "id": 1, "name": "south", "vrid": 51, "virtual_mac": "00:00:5e:00:01:33", "owner": "n1", "epoch": 3,
            "fence": owner_fence, "revision": 9, "sessions": { "pppoe": 1, "dhcp": 0 },
            "nodes": [
                { "name": "n1", "programmed_revision": 9, "eligible": true, "reason": null, "fence": owner_fence },
                { "name": "n2", "programmed_revision": 9, "eligible": standby.is_none(), "reason": standby, "fence": "shut" }
            ]
        })
    }

    fn judge(leader: Option<&str>, nodes: &[Value], group: &Value) -> Verdict {
        let status = json!({
            "cluster_id": "c", "leader": leader, "term": 1, "revision": 9, "nodes": nodes, "groups": [group]
        });
        verdict(&serde_json::from_value(status).unwrap())
    }

    #[test]
    fn the_sentence_names_the_worst_thing_and_its_next_step() {
        let trio = |witness| {
            [node("n1", "data", true), node("n2", "data", true), node("n3", "witness", witness)]
        };
        let good = judge(Some("n3"), &trio(true), &group("open", None));
        assert_eq!(
            (good.worry, &*good.next),
            (Worry::None, "If n1 failed now, n2 would take over.")
        );
        let behind = judge(Some("n3"), &trio(true), &group("open", Some("its link is down")));
        assert_eq!(behind.worry, Worry::Next);
        assert_eq!(behind.next, "Nobody could take over south: n2: its link is down.");
        let no_witness = judge(Some("n1"), &trio(false), &group("open", None));
        assert_eq!(no_witness.next, "Without n3 the cluster cannot lose another node.");
        let silent = judge(None, &trio(true), &group("shut", None));
        assert_eq!((silent.worry, &*silent.sentence), (Worry::Now, "Nobody is served in south."));
        assert!(silent.next.contains("no leader"), "{}", silent.next);
    }
}
