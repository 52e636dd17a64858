//! Descriptions of audit actions.

use crate::text::{count, plural};
use api::types::{AuditEntry, AuditKind};
use serde_json::Value;

const COMMIT: &str = "config.commit";

/// Actions whose description needs no object.
const WITHOUT_OBJECT: &[(&str, &str)] = &[
    ("ai.test", "tested a language model provider"),
    ("cluster.backup", "created a cluster backup"),
    ("cluster.clock", "corrected the cluster clock"),
    ("cluster.s3_backup", "stored a cluster backup in S3"),
    ("mail.test", "sent a test email"),
    ("s3_backup.test", "tested the S3 bucket"),
    ("cluster.join_token", "created a join token"),
    ("cluster.leader", "transferred leadership"),
    ("cluster.revoke_join_token", "revoked a join token"),
    ("config.confirm", "confirmed the configuration"),
    ("config.discard", "discarded the pending configuration changes"),
    ("config.window_closed", "closed a commit-confirm window"),
    ("config.window_opened", "opened a commit-confirm window"),
    ("ids.analyze", "had a language model classify intrusion alerts"),
    ("ids.purge", "deleted all intrusion alerts"),
    ("ids.reload", "reloaded the intrusion detection rules"),
    ("kernel.reload", "started a kernel state check on all nodes"),
    ("login", "logged in"),
    ("logout", "logged out"),
    ("member.address", "changed its address"),
    ("member.join", "joined the cluster"),
    ("token.reused", "reused an old refresh token; the login was revoked"),
    ("totp.disable", "disabled 2FA"),
    ("totp.enable", "enabled 2FA"),
    ("totp.setup", "started 2FA setup"),
];

/// Actions whose description is followed by the object's name.
const WITH_OBJECT: &[(&str, &str)] = &[
    ("acme.key", "downloaded the key of"),
    ("acme.publish", "published"),
    ("acme.renew", "ordered"),
    ("acme.test", "tested"),
    ("address.ask", "looked up"),
    ("certificate.export_key", "downloaded the key of"),
    ("certificate.revoke", "revoked"),
    ("group.end_hold", "ended the hold on"),
    ("group.failover", "failed over"),
    ("ids.review", "reviewed"),
    ("l2tp.close", "closed"),
    ("member.promote", "promoted"),
    ("session.disconnect", "disconnected"),
    ("session.rate", "changed the rate of"),
    ("troubleshooting.capture", "captured the packets of"),
    ("troubleshooting.radius", "made a RADIUS test login as"),
    ("troubleshooting.trace", "traced the logins of"),
    ("uplinks.migrate", "restarted the flows of"),
    ("user.register", "registered"),
    ("user.reset", "reset the password of"),
];

/// Returns a field of the record's `before` value, or else of its `after` value.
fn field<'a>(entry: &'a AuditEntry, name: &str) -> Option<&'a Value> {
    [&entry.before, &entry.after].into_iter().find_map(|value| value.get(name))
}

/// Names the object of an action, such as `alice` or `webhook https://crm.example`.
fn object(entry: &AuditEntry) -> String {
    let (kind, id) = entry.object.split_once('/').unwrap_or((&entry.object, ""));
    let name =
        ["username", "name", "url"].into_iter().find_map(|name| field(entry, name)?.as_str());
    let name = name.unwrap_or(id);
    match kind {
        // The name alone identifies a session or a member.
        "session" | "member" if name != id => name.to_owned(),
        "address" | "ban" => id.to_owned(),
        "local_user" => format!("customer {name}"),
        _ => format!("{} {name}", kind.replace('_', " ")).trim_end().to_owned(),
    }
}

/// Describes an edit of the candidate configuration.
fn describe_edit(entry: &AuditEntry) -> String {
    match entry.after.as_array().map(Vec::as_slice) {
        Some([one]) => format!("staged a change to {}", one["path"].as_str().unwrap_or_default()),
        Some(all @ [_, _, ..]) => format!("staged {} changes", all.len()),
        Some([]) | None => "edited the candidate configuration".to_owned(),
    }
}

/// Describes an import or a bulk change of customers.
fn describe_customers(entry: &AuditEntry) -> Option<String> {
    let customers = plural(entry.after["count"].as_u64().unwrap_or_default(), "customer");
    match (&*entry.action, entry.after["state"].as_str(), entry.after["plan"].as_str()) {
        ("local_user.import", ..) => {
            let added = entry.after["added"].as_u64().unwrap_or_default();
            let changed = entry.after["changed"].as_u64().unwrap_or_default();
            let customers = plural(added + changed, "customer");
            Some(format!("imported {customers} ({} new, {} changed)", count(added), count(changed)))
        }
        ("local_user.bulk", Some(state), _) => Some(format!("set {customers} to {state}")),
        ("local_user.bulk", None, Some(plan)) => {
            Some(format!("gave {customers} the plan {plan:?}"))
        }
        ("local_user.bulk", None, None) => Some(format!("removed {customers}")),
        _ => None,
    }
}

/// Whether the action is a login, a logout or a related step.
pub(super) fn is_login(action: &str) -> bool {
    AuditKind::of(action) == AuditKind::Login
}

fn without_object(action: &str) -> Option<&'static str> {
    WITHOUT_OBJECT.iter().find(|(key, _)| *key == action).map(|(_, label)| *label)
}

/// Whether the action requests a change.
pub(super) fn is_change(action: &str) -> bool {
    matches!(AuditKind::of(action), AuditKind::Change | AuditKind::Subscriber)
}

/// Whether the action belongs under "Recent activity": it takes effect, unlike an edit of the candidate.
pub(crate) fn is_activity(action: &str) -> bool {
    let is_edit =
        action.starts_with("config.") && action != COMMIT && without_object(action).is_none();
    // A manual failover is already listed as the new active node's takeover.
    is_change(action) && !is_edit && action != "group.failover"
}

/// Describes the action of an audit record.
pub(crate) fn describe(entry: &AuditEntry) -> String {
    let action = entry.action.as_str();
    if let Some(label) = without_object(action) {
        return label.to_owned();
    }
    if let Some(text) = describe_customers(entry) {
        return text;
    }
    if action == COMMIT {
        return match entry.after["comment"].as_str() {
            None | Some("") => "committed the configuration".to_owned(),
            Some(comment) => format!("committed the configuration: {comment}"),
        };
    }
    if action.starts_with("config.") {
        return describe_edit(entry);
    }
    let phrase = WITH_OBJECT.iter().find(|(key, _)| *key == action).map(|(_, label)| *label);
    let verb = match action.rsplit(['.', '_']).next().unwrap_or_default() {
        "drain" if entry.after.get("drained") == Some(&Value::Bool(false)) => "undrained",
        "drain" => "drained",
        "ban" if entry.after["banned"] == Value::Bool(true) => "banned",
        "ban" => "unbanned",
        "create" => "created",
        "delete" | "remove" => "removed",
        "change" | "put" | "state" | "subscriber" | "update" => "changed",
        _ => phrase.unwrap_or(action),
    };
    format!("{verb} {}", object(entry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    #[expect(clippy::too_many_lines, reason = "a table")]
    fn a_description_names_the_action_and_its_object() {
        let rows = [
            ("login", "user/ann", json!(null), json!(null), "logged in"),
            (
                "local_user.import",
                "local_user",
                json!(null),
                json!({ "added": 7, "changed": 2 }),
                "imported 9 customers (7 new, 2 changed)",
            ),
            (
                "session.rate",
                "session/42",
                json!({ "username": "alice" }),
                json!({}),
                "changed the rate of alice",
            ),
            (
                "member.drain",
                "member/2",
                json!({ "name": "n2" }),
                json!({ "drained": true }),
                "drained n2",
            ),
            (
                "member.drain",
                "member/2",
                json!({ "name": "n2" }),
                json!({ "drained": false }),
                "undrained n2",
            ),
            (
                "user.update",
                "user/ann",
                json!({ "username": "ann" }),
                json!({}),
                "changed user ann",
            ),
            (
                "local_user.remove",
                "local_user/bob",
                json!(null),
                json!(null),
                "removed customer bob",
            ),
            (
                "radius.user_remove",
                "radius_user/bob",
                json!(null),
                json!(null),
                "removed radius user bob",
            ),
            (
                "config.set",
                "config/candidate",
                json!(null),
                json!(null),
                "edited the candidate configuration",
            ),
            (
                "config.set",
                "config/candidate",
                json!(null),
                json!([{ "path": "system.name", "after": "south" }]),
                "staged a change to system.name",
            ),
            (
                "config.commit",
                "config/running",
                json!(null),
                json!({ "comment": "longer leases" }),
                "committed the configuration: longer leases",
            ),
            (
                "webhook.create",
                "webhook",
                json!(null),
                json!({ "url": "https://crm.example" }),
                "created webhook https://crm.example",
            ),
            (
                "policy.ban",
                "ban/203.0.113.9/32",
                json!({ "banned": false }),
                json!({ "banned": true }),
                "banned 203.0.113.9/32",
            ),
            (
                "address.ask",
                "address/203.0.113.7",
                json!(null),
                json!({ "port": 40213 }),
                "looked up 203.0.113.7",
            ),
            ("moon.paint", "moon", json!(null), json!(null), "moon.paint moon"),
        ];
        for (action, object, before, after, want) in rows {
            let entry = json!({
                "id": "1", "revision": 1, "created_at": 1, "actor_id": "a", "user_id": "a", "role": "admin",
                "credential": "token", "action": action, "object": object, "outcome": "done", "details": "",
                "before": before, "after": after, "ip_addr": null, "request_id": "", "node": "n1"
            });
            assert_eq!(describe(&serde_json::from_value(entry).unwrap()), want);
        }
    }
}
