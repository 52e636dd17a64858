//! The status headline of a page, and its computation for the cluster: whether all groups are in service and redundant.

use api::types::{ClusterStatus, GroupNodeStatus, GroupStatus, NodeStatus, timestamp};
use askama::Template;
use model::{Fence, NodeRole, UnixMs};

/// Severity of a status. A symbol and the text convey it as well as the colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// In service, and able to survive a failure.
    Ok,
    /// In service, but another failure would cause an outage.
    Warning,
    /// Subscribers are out of service, or cannot log in.
    Critical,
}

impl Severity {
    /// Returns the CSS class.
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Ok => "good",
            Self::Warning => "warn",
            Self::Critical => "bad",
        }
    }

    /// Returns a symbol that does not depend on colour.
    pub(crate) fn sign(self) -> &'static str {
        match self {
            Self::Ok => "✓",
            Self::Warning => "!",
            Self::Critical => "✕",
        }
    }
}

/// The status shown at the top of a page.
#[derive(Clone, Debug, PartialEq, Eq, Template)]
#[template(path = "verdict.html")]
pub(crate) struct Verdict {
    pub(crate) severity: Severity,
    pub(crate) summary: String,
    /// An explanation or the suggested action.
    pub(crate) detail: String,
}

/// Joins names with commas and a final `and`.
fn list(names: &[&str]) -> String {
    match names {
        [] => String::new(),
        [one] => (*one).to_owned(),
        [rest @ .., last] => format!("{} and {last}", rest.join(", ")),
    }
}

fn names(groups: &[&GroupStatus]) -> String {
    list(&groups.iter().map(|group| group.name.as_str()).collect::<Vec<_>>())
}

/// Whether a node is forwarding the group's traffic.
pub(crate) fn is_served(group: &GroupStatus) -> bool {
    group.fence == Some(Fence::Open)
}

/// Returns the group's standby nodes.
fn standbys(group: &GroupStatus) -> impl Iterator<Item = &GroupNodeStatus> {
    group.nodes.iter().filter(|node| Some(&node.name) != group.owner.as_ref())
}

/// Returns the standby nodes that are eligible to take over.
fn successors(group: &GroupStatus) -> impl Iterator<Item = &str> {
    standbys(group).filter(|node| node.eligible).map(|node| node.name.as_str())
}

/// Explains why no standby is eligible.
fn ineligibility(group: &GroupStatus) -> String {
    let reasons: Vec<String> = standbys(group)
        .map(|node| match &node.reason {
            Some(reason) => format!("{}: {reason}", node.name),
            None => format!("{} is not ready", node.name),
        })
        .collect();
    if reasons.is_empty() { "there is no second data node".to_owned() } else { reasons.join("; ") }
}

/// Returns the unreachable voters if one more failure would lose the quorum.
fn missing_voters(nodes: &[NodeStatus]) -> Option<Vec<&str>> {
    let voters: Vec<_> = nodes.iter().filter(|node| node.voter).collect();
    let reachable = voters.iter().filter(|node| node.reachable).count();
    let missing = voters.iter().filter(|node| !node.reachable).map(|node| node.name.as_str());
    let is_last = reachable > 0 && reachable - 1 <= voters.len() / 2;
    (is_last && voters.len() > 1 && reachable < voters.len()).then(|| missing.collect())
}

/// Returns the verdict for failed stores, if there are any.
fn failed_stores(nodes: &[NodeStatus]) -> Option<Verdict> {
    let reason = nodes.iter().find_map(|node| node.store_failure.as_ref())?;
    let failed = nodes.iter().filter(|node| node.store_failure.is_some());
    let names = list(&failed.map(|node| node.name.as_str()).collect::<Vec<_>>());
    let voters = || nodes.iter().filter(|node| node.voter);
    let working = voters().filter(|node| node.reachable && node.store_failure.is_none()).count();
    let (severity, effect) = if 2 * working > voters().count() {
        (Severity::Warning, "All groups are in service")
    } else {
        (Severity::Critical, "Sessions are forwarded, but nobody can log in")
    };
    let summary = format!("{effect}: the store has failed on {names}.");
    Some(Verdict { severity, summary, detail: format!("Cause: {reason}.") })
}

/// Evaluates the cluster status as this node sees it.
pub(crate) fn verdict(status: &ClusterStatus) -> Verdict {
    let down: Vec<_> = status.groups.iter().filter(|group| !is_served(group)).collect();
    if !down.is_empty() {
        let notice = down.iter().find_map(|group| group.quorum_notice());
        let reachable = status.nodes.iter().filter(|n| n.role == NodeRole::Data && n.reachable);
        let detail = match (&status.leader, reachable.count()) {
            (None, _) => {
                "The cluster has no leader: a majority of its nodes must be able to reach each other."
            }
            (Some(_), 0) => "No data node is reachable: check their power and links.",
            (Some(_), _) => "See the state of each node below.",
        };
        return Verdict {
            severity: Severity::Critical,
            summary: format!("Outage in {}: no node is forwarding.", names(&down)),
            detail: notice.unwrap_or_else(|| detail.to_owned()),
        };
    }
    if let Some(group) = status.groups.iter().find(|group| group.no_quorum_since.is_some()) {
        let since = group.no_quorum_since.map(|s| timestamp(UnixMs(s.saturating_mul(1000))));
        return Verdict {
            severity: Severity::Critical,
            summary: format!("Forwarding without a quorum since {}.", since.unwrap_or_default()),
            detail: group.quorum_notice().unwrap_or_default(),
        };
    }
    if let Some(verdict) = failed_stores(&status.nodes) {
        return verdict;
    }
    if let Some(detail) = status.groups.iter().find_map(GroupStatus::quorum_notice) {
        let summary = "All groups are in service, but redundancy is degraded.".to_owned();
        return Verdict { severity: Severity::Warning, summary, detail };
    }
    redundancy(status)
}

/// Evaluates a cluster that has a quorum and serves all groups.
fn redundancy(status: &ClusterStatus) -> Verdict {
    if status.groups.is_empty() {
        return Verdict {
            severity: Severity::Warning,
            summary: "No redundancy group is configured.".to_owned(),
            detail: "Start by configuring a redundancy group with its access ports and pools."
                .to_owned(),
        };
    }
    let unprotected: Vec<_> =
        status.groups.iter().filter(|group| successors(group).next().is_none()).collect();
    if let Some(first) = unprotected.first() {
        return Verdict {
            severity: Severity::Warning,
            summary: "All groups are in service, but redundancy is degraded.".to_owned(),
            detail: format!(
                "No eligible standby for {} ({}).",
                names(&unprotected),
                ineligibility(first)
            ),
        };
    }
    if let Some(missing) = missing_voters(&status.nodes) {
        return Verdict {
            severity: Severity::Warning,
            summary: "All groups are in service, but redundancy is degraded.".to_owned(),
            detail: format!(
                "With {} unreachable, one more node failure loses the quorum.",
                list(&missing)
            ),
        };
    }
    let mut plans = Vec::new();
    for group in &status.groups {
        let (Some(owner), Some(successor)) = (&group.owner, successors(group).next()) else {
            continue;
        };
        let text = format!("If {owner} fails, {successor} takes over.");
        if !plans.contains(&text) {
            plans.push(text);
        }
    }
    Verdict {
        severity: Severity::Ok,
        summary: "All groups are in service.".to_owned(),
        detail: plans.join(" "),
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

    fn evaluate(leader: Option<&str>, nodes: &[Value], group: &Value) -> Verdict {
        let status = json!({
            "cluster_id": "c", "leader": leader, "term": 1, "revision": 9, "nodes": nodes, "groups": [group]
        });
        verdict(&serde_json::from_value(status).unwrap())
    }

    #[test]
    fn the_verdict_reports_the_most_severe_problem() {
        let trio = |witness| {
            [node("n1", "data", true), node("n2", "data", true), node("n3", "witness", witness)]
        };
        let good = evaluate(Some("n3"), &trio(true), &group("open", None));
        assert_eq!((good.severity, &*good.detail), (Severity::Ok, "If n1 fails, n2 takes over."));
        let behind = evaluate(Some("n3"), &trio(true), &group("open", Some("its link is down")));
        assert_eq!(behind.severity, Severity::Warning);
        assert_eq!(behind.detail, "No eligible standby for south (n2: its link is down).");
        let no_witness = evaluate(Some("n1"), &trio(false), &group("open", None));
        assert_eq!(
            no_witness.detail,
            "With n3 unreachable, one more node failure loses the quorum."
        );
        let mut full = trio(true);
        full[2]["store_failure"] = json!("no space");
        let one = evaluate(Some("n2"), &full, &group("open", None));
        assert_eq!((one.severity, &*one.detail), (Severity::Warning, "Cause: no space."));
        full[1]["store_failure"] = json!("no space");
        let two = evaluate(None, &full, &group("open", None));
        assert_eq!(two.severity, Severity::Critical);
        assert!(two.summary.ends_with("the store has failed on n2 and n3."), "{}", two.summary);
        let down = evaluate(None, &trio(true), &group("shut", None));
        assert_eq!(
            (down.severity, &*down.summary),
            (Severity::Critical, "Outage in south: no node is forwarding.")
        );
        assert!(down.detail.contains("no leader"), "{}", down.detail);

        let mut held = group("open", None);
        held["hold"] = json!({ "node": "n1", "remaining_s": 580 });
        let warned = evaluate(Some("n2"), &trio(false), &held);
        assert!(warned.detail.starts_with("n1 has a hold on south"), "{}", warned.detail);
        held["no_quorum_since"] = json!(86_400);
        let alone = evaluate(None, &trio(false), &held);
        assert!(alone.summary.starts_with("Forwarding without a quorum since 1970-01-02"));
        assert!(alone.detail.contains("in 580 s") && alone.detail.contains("hold extend south"));
        (held["fence"], held["no_quorum_since"]) = (Value::Null, Value::Null);
        let waiting = evaluate(Some("n3"), &trio(true), &held);
        assert!(waiting.detail.contains("hold end south"), "{}", waiting.detail);
    }
}
