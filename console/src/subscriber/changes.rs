//! What people have changed about a subscriber, in words.

use super::Known;
use super::details::rates;
use api::types::{AuditEntry, SessionType};
use model::Ipv4Net;
use serde_json::Value;

/// Something that somebody did.
pub(super) struct Deed {
    pub(super) at: u64,
    pub(super) who: String,
    pub(super) what: String,
}

/// Whether a record is about the subscriber.
fn is_about(entry: &AuditEntry, known: &Known) -> bool {
    let (kind, id) = entry.object.split_once('/').unwrap_or((&entry.object, ""));
    let session = known.session.as_ref();
    match kind {
        // The name also stands in records of sessions that have ended.
        "session" => entry.before["username"] == *known.name,
        "local_user" | "radius_user" => id == known.name,
        // The address of others belonged to somebody else yesterday.
        "subscriber" => session.is_some_and(|session| {
            session.session_type != SessionType::Pppoe && id == session.ip_address.to_string()
        }),
        "ban" => session.is_some_and(|s| id == Ipv4Net::host(s.ip_address).to_string()),
        _ => false,
    }
}

fn what(entry: &AuditEntry) -> String {
    let rate = |name: &str| entry.after[name].as_u64().unwrap_or_default();
    let done = match (entry.action.as_str(), &entry.after) {
        ("session.disconnect", _) => "disconnected it".to_owned(),
        ("session.rate", _) => {
            format!("set its rate to {}", rates(rate("rate_down"), rate("rate_up")))
        }
        ("local_user.state", after) if after["state"] == "suspended" => "suspended it".to_owned(),
        ("local_user.state", _) => "let it in again".to_owned(),
        ("local_user.put" | "radius.user_update", _) => {
            "changed its plan, rate, address or password".to_owned()
        }
        ("local_user.remove" | "radius.user_remove", _) => "removed the customer".to_owned(),
        ("policy.ban", after) if after["banned"] == Value::Bool(true) => {
            "banned its address".to_owned()
        }
        ("policy.ban", _) => "lifted the ban of its address".to_owned(),
        ("policy.subscriber", _) => "changed what its address may do".to_owned(),
        (other, _) => other.to_owned(),
    };
    if entry.outcome == "done" { done } else { format!("{done} ({})", entry.outcome) }
}

/// What people did about the subscriber, in the order of the records.
pub(super) fn deeds(audit: Vec<AuditEntry>, known: &Known) -> Vec<Deed> {
    let about = audit.into_iter().filter(|entry| is_about(entry, known));
    about
        .map(|entry| Deed { at: entry.created_at, what: what(&entry), who: entry.user_id })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{known, session};
    use serde_json::json;

    #[expect(clippy::needless_pass_by_value, reason = "rows are written in place")]
    fn entry(action: &str, object: &str, before: Value, after: Value) -> AuditEntry {
        let entry = json!({
            "id": "1", "revision": 1, "created_at": 9, "actor_id": "eve", "user_id": "eve", "role": "support",
            "credential": "token", "action": action, "object": object, "outcome": "done", "details": "",
            "before": before, "after": after, "ip_addr": null, "request_id": "", "node": "n1"
        });
        serde_json::from_value(entry).unwrap()
    }

    #[test]
    fn only_what_is_about_the_subscriber_is_told() {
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
        let told = deeds(audit, &known(Some(session("active", 60))));
        let told: Vec<_> = told.iter().map(|deed| deed.what.as_str()).collect();
        assert_eq!(
            told,
            ["set its rate to 50 Mbit/s down, unlimited up", "disconnected it", "suspended it"]
        );
    }
}
