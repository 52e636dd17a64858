//! Change history of a subscriber, from the audit log.

use super::Snapshot;
use super::details::rates;
use api::types::AuditEntry;
use model::Ipv4Net;
use serde_json::Value;

/// One operator action.
pub(super) struct Change {
    pub(super) at: u64,
    pub(super) who: String,
    pub(super) what: String,
}

/// Whether an audit record concerns the subscriber.
fn is_about(entry: &AuditEntry, snapshot: &Snapshot) -> bool {
    let (kind, id) = entry.object.split_once('/').unwrap_or((&entry.object, ""));
    let session = snapshot.session.as_ref();
    match kind {
        // Match by username, which also covers sessions that have ended.
        "session" => entry.before["username"] == *snapshot.name,
        "local_user" if id.is_empty() => entry.after["usernames"]
            .as_array()
            .is_some_and(|names| names.iter().any(|name| *name == *snapshot.name)),
        "local_user" | "radius_user" => id == snapshot.name,
        // Skip PPP sessions: their address may have belonged to another subscriber earlier.
        "subscriber" => session.is_some_and(|session| {
            !session.session_type.is_ppp() && id == session.ip_address.to_string()
        }),
        "ban" => session.is_some_and(|s| id == Ipv4Net::host(s.ip_address).to_string()),
        _ => false,
    }
}

fn describe(entry: &AuditEntry) -> String {
    let done = match (entry.action.as_str(), &entry.after) {
        ("session.disconnect", _) => "disconnected the session".to_owned(),
        ("session.rate", after) => {
            let down = after["rate_down"].as_u64().unwrap_or_default();
            let up = after["rate_up"].as_u64().unwrap_or_default();
            format!("set the rate to {}", rates(down, up))
        }
        ("local_user.state", after) if after["state"] == "suspended" => {
            "suspended the customer".to_owned()
        }
        ("local_user.state", after) if after["state"] == "restricted" => {
            "restricted the customer".to_owned()
        }
        ("local_user.bulk", _) => crate::audit_log::actions::describe(entry),
        ("local_user.put", _) if entry.before.is_null() => "added the customer".to_owned(),
        ("local_user.state", _) => "reactivated the customer".to_owned(),
        ("local_user.put" | "radius.user_update", _) => "edited the customer".to_owned(),
        ("local_user.remove" | "radius.user_remove", _) => "removed the customer".to_owned(),
        ("policy.ban", after) if after["banned"] == Value::Bool(true) => {
            "banned the address".to_owned()
        }
        ("policy.ban", _) => "unbanned the address".to_owned(),
        ("policy.subscriber", _) => "changed the address policy".to_owned(),
        (other, _) => other.to_owned(),
    };
    if entry.outcome == "done" { done } else { format!("{done} ({})", entry.outcome) }
}

/// Returns the actions that concern the subscriber, in the order of `audit`.
pub(super) fn changes(audit: Vec<AuditEntry>, snapshot: &Snapshot) -> Vec<Change> {
    let about = audit.into_iter().filter(|entry| is_about(entry, snapshot));
    about
        .map(|entry| Change { at: entry.created_at, what: describe(&entry), who: entry.user_id })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{session, snapshot};
    use serde_json::json;

    #[expect(clippy::needless_pass_by_value, reason = "callers pass literals")]
    fn entry(action: &str, object: &str, before: Value, after: Value) -> AuditEntry {
        let entry = json!({
            "id": "1", "revision": 1, "created_at": 9, "actor_id": "eve", "user_id": "eve", "role": "support",
            "credential": "token", "action": action, "object": object, "outcome": "done", "details": "",
            "before": before, "after": after, "ip_addr": null, "request_id": "", "node": "n1"
        });
        serde_json::from_value(entry).unwrap()
    }

    #[test]
    fn only_records_about_the_subscriber_are_listed() {
        let ann = || json!({ "username": "ann" });
        let rates = json!({ "rate_down": 50_000_000, "rate_up": 0 });
        let audit = vec![
            entry("session.rate", "session/7", ann(), rates.clone()),
            entry("session.rate", "session/8", json!({ "username": "bob" }), rates),
            entry("session.disconnect", "session/3", ann(), Value::Null),
            entry(
                "local_user.state",
                "local_user/ann",
                Value::Null,
                json!({ "state": "suspended" }),
            ),
            entry("local_user.state", "local_user/anna", Value::Null, json!({ "state": "active" })),
            entry("policy.subscriber", "subscriber/100.64.0.7", Value::Null, Value::Null),
            entry("config.commit", "config/running", Value::Null, Value::Null),
        ];
        let listed = changes(audit, &snapshot(Some(session("active", 60))));
        let listed: Vec<_> = listed.iter().map(|change| change.what.as_str()).collect();
        assert_eq!(
            listed,
            [
                "set the rate to 50 Mbit/s down, unlimited up",
                "disconnected the session",
                "suspended the customer"
            ]
        );
    }
}
