//! The status headline of a page, and that of the cluster.

use api::types::problem::{HealthCheck, Problem, ProblemSeverity};
use api::types::{ClusterStatus, GroupStatus};
use askama::Template;
use model::Fence;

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

/// Whether a node is forwarding the group's traffic.
pub(crate) fn is_served(group: &GroupStatus) -> bool {
    group.fence == Some(Fence::Open)
}

/// Says who takes over if each active node fails.
fn takeover_plans(status: &ClusterStatus) -> String {
    let mut plans = Vec::new();
    for group in &status.groups {
        let Some(owner) = &group.owner else { continue };
        let text = match group.nodes.iter().find(|node| node.eligible && node.name != *owner) {
            Some(standby) => format!("If {owner} fails, {} takes over.", standby.name),
            None => format!("{owner} has no standby."),
        };
        if !plans.contains(&text) {
            plans.push(text);
        }
    }
    plans.join(" ")
}

/// Summarises the cluster by its most urgent problem.
pub(crate) fn verdict(status: &ClusterStatus) -> Verdict {
    let (severity, summary, detail) = match status.problems.first() {
        Some(Problem {
            severity: ProblemSeverity::Critical, cause, next_step, affects, ..
        }) => {
            let detail = match affects.describe() {
                Some(subscribers) => format!("Affects {subscribers}. {next_step}"),
                None => next_step.clone(),
            };
            (Severity::Critical, format!("{cause}."), detail)
        }
        _ if status.groups.is_empty() => (
            Severity::Warning,
            "No redundancy group is configured.".to_owned(),
            "Start by configuring a redundancy group with its access ports and pools.".to_owned(),
        ),
        Some(Problem { check, cause, next_step, .. }) => {
            let is_redundancy = matches!(check, HealthCheck::Redundancy | HealthCheck::Quorum);
            let but =
                if is_redundancy { "redundancy is degraded" } else { "something needs attention" };
            (
                Severity::Warning,
                format!("All groups are in service, but {but}."),
                format!("{cause}. {next_step}"),
            )
        }
        None => (Severity::Ok, "All groups are in service.".to_owned(), takeover_plans(status)),
    };
    Verdict { severity, summary, detail }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_verdict_is_green_only_without_problems() {
        let node = |name| json!({ "name": name, "eligible": true });
        let status = json!({
            "cluster_id": "c", "term": 1, "revision": 9, "nodes": [],
            "groups": [{
                "id": 1, "name": "south", "vrid": 51, "virtual_mac": "00:00:5e:00:01:33", "owner": "n1", "epoch": 3,
                "fence": "open", "revision": 9, "sessions": { "pppoe": 1, "dhcp": 0 }, "nodes": [node("n1"), node("n2")],
            }],
        });
        let mut status: ClusterStatus = serde_json::from_value(status).unwrap();
        let good = verdict(&status);
        assert_eq!((good.severity, &*good.detail), (Severity::Ok, "If n1 fails, n2 takes over."));
        let problem = HealthCheck::Radius.warning("A server is down", "Test it.");
        status.problems = vec![problem.clone()];
        let warned = verdict(&status);
        assert_eq!(
            (warned.severity, &*warned.detail),
            (Severity::Warning, "A server is down. Test it.")
        );
        status.problems = vec![problem.critical_if(true)];
        let down = verdict(&status);
        assert_eq!((down.severity, &*down.summary), (Severity::Critical, "A server is down."));
    }
}
