//! Recent activity on the overview: user actions, mass outages and failovers. Individual sessions are never listed.

use crate::audit_log::actions::{describe, is_activity};
use crate::cluster::takeovers::describe_takeover;
use crate::outages::lost_and_back;
use api::types::AuditEntry;
use api::types::past::{Disturbance, Takeover};
use std::cmp::Reverse;

/// Number of entries shown.
const SHOWN: usize = 8;

/// One entry of the activity list.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Activity {
    pub(super) at_s: u64,
    /// A user, a node or an interface.
    pub(super) who: String,
    pub(super) what: String,
    /// The page with the details.
    pub(super) link: &'static str,
}

/// Whether two records are the same action by the same user, and can share an entry.
fn is_same(one: &AuditEntry, other: &AuditEntry) -> bool {
    // Commits, imports and bulk changes each say what they did.
    let is_summary = one.action.starts_with("config.") || one.object == "local_user";
    one.user_id == other.user_id && one.action == other.action && !is_summary
}

/// Collapses a run of similar records, newest first, into one entry.
fn collapse(alike: &[AuditEntry]) -> Option<Activity> {
    let newest = alike.first()?;
    let more = match alike.len() {
        1 => String::new(),
        n => format!(", and {} more", n - 1),
    };
    let who = newest.user_id.clone();
    let what = describe(newest) + &more;
    Some(Activity { at_s: newest.created_at, who, what, link: "/journal" })
}

impl From<Disturbance> for Activity {
    fn from(lost: Disturbance) -> Self {
        let what = lost_and_back(&lost);
        Self { at_s: lost.started_at, who: lost.interface, what, link: "/disturbances" }
    }
}

impl From<&Takeover> for Activity {
    fn from(takeover: &Takeover) -> Self {
        let who = takeover.to.clone();
        let what = describe_takeover(takeover);
        Self { at_s: takeover.at, who, what, link: "/cluster" }
    }
}

/// Returns the newest entries. Refused requests and actions without effect are left out.
pub(super) fn activity(
    mut audit: Vec<AuditEntry>,
    disturbances: Vec<Disturbance>,
    takeovers: &[Takeover],
) -> Vec<Activity> {
    audit.retain(|record| record.outcome == "done" && is_activity(&record.action));
    let mut activity: Vec<Activity> = audit.chunk_by(is_same).filter_map(collapse).collect();
    activity.extend(disturbances.into_iter().map(Activity::from));
    activity.extend(takeovers.iter().map(Activity::from));
    activity.sort_by_key(|one| Reverse(one.at_s));
    activity.truncate(SHOWN);
    activity
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::takeovers::example::takeover;
    use serde_json::json;

    fn record(at: u64, action: &str, outcome: &str) -> AuditEntry {
        let entry = json!({
            "id": at.to_string(), "revision": at, "created_at": at, "actor_id": "ann", "user_id": "ann", "role": "admin",
            "credential": "token", "action": action, "object": "config/candidate", "outcome": outcome, "details": "",
            "before": null, "after": null, "ip_addr": null, "request_id": "", "node": "n1"
        });
        serde_json::from_value(entry).unwrap()
    }

    #[test]
    fn activity_groups_similar_actions_and_omits_logins() {
        let audit = vec![
            record(90, "logout", "done"),
            record(80, "config.commit", "done"),
            record(70, "config.set", "done"),
            record(69, "config.set", "done"),
            record(68, "config.set", "refused: no such field"),
            record(60, "login", "done"),
            record(50, "member.drain", "done"),
            record(40, "member.drain", "done"),
        ];
        let lost = Disturbance {
            interface: "port1.100".to_owned(),
            started_at: 75,
            seconds: 20,
            lost: 312,
            back: 290,
            timed_out_at: None,
        };
        let activity = activity(audit, vec![lost], &[takeover(85, "owner_lost", Some((14, 204)))]);
        let texts: Vec<_> =
            activity.iter().map(|one| format!("{} {}", one.who, one.what)).collect();
        let want = [
            "n2 took over south from n1, 14 to 204 ms",
            "ann committed the configuration",
            "port1.100 312 dropped in 20 s, 290 back",
            "ann drained config candidate, and 1 more",
        ];
        assert_eq!(texts, want);
    }
}
