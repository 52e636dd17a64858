//! What somebody did, in words.

use api::types::AuditEntry;
use serde_json::Value;

const COMMIT: &str = "config.commit";

/// Acts of which the words say everything.
const WHOLE: &[(&str, &str)] = &[
    ("cluster.backup", "made a backup of the cluster"),
    ("cluster.clock", "put the cluster's time right"),
    ("cluster.join_token", "made a token that lets one node join"),
    ("cluster.leader", "handed the lead on"),
    ("config.confirm", "confirmed the configuration"),
    ("config.discard", "dropped the changes of the configuration that were not committed"),
    ("config.window_closed", "ended the time in which changes go back unless confirmed"),
    ("config.window_opened", "began a time in which changes go back unless confirmed"),
    ("kernel.reload", "let all nodes check their kernels"),
    ("login", "logged in"),
    ("logout", "logged out"),
    ("member.join", "joined the cluster"),
    ("token.reused", "came with an old login, which was ended"),
    ("totp.disable", "switched the second factor off"),
    ("totp.enable", "switched the second factor on"),
    ("totp.setup", "began with a second factor"),
];

/// Acts on something that is named behind them.
const ACTS: &[(&str, &str)] = &[
    ("address.ask", "asked who had"),
    ("group.failover", "moved"),
    ("local_user.import", "imported customers into"),
    ("member.promote", "gave a vote to"),
    ("session.disconnect", "disconnected"),
    ("session.rate", "changed the rate of"),
    ("user.register", "registered"),
];

/// A field of what was there before, or is there now.
fn field<'a>(entry: &'a AuditEntry, name: &str) -> Option<&'a Value> {
    [&entry.before, &entry.after].into_iter().find_map(|value| value.get(name))
}

/// What it was done to: `alice`, `webhook https://crm.example`.
fn object(entry: &AuditEntry) -> String {
    let (kind, id) = entry.object.split_once('/').unwrap_or((&entry.object, ""));
    let name =
        ["username", "name", "url"].into_iter().find_map(|name| field(entry, name)?.as_str());
    let name = name.unwrap_or(id);
    match kind {
        // Everybody knows them by their names.
        "session" | "member" if name != id => name.to_owned(),
        "address" | "ban" => id.to_owned(),
        "local_user" => format!("customer {name}"),
        _ => format!("{} {name}", kind.replace('_', " ")).trim_end().to_owned(),
    }
}

/// What somebody does to the configuration before it counts.
fn edited(entry: &AuditEntry) -> String {
    match entry.after.as_array().map(Vec::as_slice) {
        Some([one]) => format!("prepared a change of {}", one["path"].as_str().unwrap_or_default()),
        Some(all @ [_, _, ..]) => format!("prepared {} changes", all.len()),
        Some([]) | None => "edited the configuration, without committing it".to_owned(),
    }
}

/// Whether somebody only came or went.
pub(super) fn is_login(action: &str) -> bool {
    ["login", "logout", "token.reused"].contains(&action)
}

fn whole(action: &str) -> Option<&'static str> {
    WHOLE.iter().find(|(known, _)| *known == action).map(|(_, words)| *words)
}

/// Whether somebody wants something to be different.
pub(super) fn is_change(action: &str) -> bool {
    !is_login(action) && action != "address.ask"
}

/// Whether something is different since.
pub(crate) fn is_news(action: &str) -> bool {
    let is_edit = action.starts_with("config.") && action != COMMIT && whole(action).is_none();
    // A move is told as what the new owner has done.
    is_change(action) && !is_edit && action != "group.failover"
}

/// The act of an audit record.
pub(crate) fn words(entry: &AuditEntry) -> String {
    let action = entry.action.as_str();
    if let Some(words) = whole(action) {
        return words.to_owned();
    }
    if action == COMMIT {
        let why = entry.after["comment"].as_str().filter(|why| !why.is_empty());
        let why = why.map(|why| format!(": {why}")).unwrap_or_default();
        return format!("committed the configuration{why}");
    }
    if action.starts_with("config.") {
        return edited(entry);
    }
    let act = ACTS.iter().find(|(known, _)| *known == action).map(|(_, words)| *words);
    let verb = match action.rsplit(['.', '_']).next().unwrap_or_default() {
        "drain" if entry.after.get("drained") == Some(&Value::Bool(false)) => {
            "ended the maintenance of"
        }
        "drain" => "began the maintenance of",
        "ban" if entry.after["banned"] == Value::Bool(true) => "banned",
        "ban" => "lifted the ban of",
        "create" => "made",
        "delete" | "remove" => "removed",
        "change" | "put" | "state" | "subscriber" | "update" => "changed",
        _ => act.unwrap_or(action),
    };
    format!("{verb} {}", object(entry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    #[expect(clippy::too_many_lines, reason = "a table")]
    fn an_act_names_what_it_was_done_to() {
        let rows = [
            ("login", "user/ann", json!(null), json!(null), "logged in"),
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
                "began the maintenance of n2",
            ),
            (
                "member.drain",
                "member/2",
                json!({ "name": "n2" }),
                json!({ "drained": false }),
                "ended the maintenance of n2",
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
                "edited the configuration, without committing it",
            ),
            (
                "config.set",
                "config/candidate",
                json!(null),
                json!([{ "path": "system.name", "after": "south" }]),
                "prepared a change of system.name",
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
                "made webhook https://crm.example",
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
                "asked who had 203.0.113.7",
            ),
            ("moon.paint", "moon", json!(null), json!(null), "moon.paint moon"),
        ];
        for (action, object, before, after, want) in rows {
            let entry = json!({
                "id": "1", "revision": 1, "created_at": 1, "actor_id": "a", "user_id": "a", "role": "admin",
                "credential": "token", "action": action, "object": object, "outcome": "done", "details": "",
                "before": before, "after": after, "ip_addr": null, "request_id": "", "node": "n1"
            });
            assert_eq!(words(&serde_json::from_value(entry).unwrap()), want);
        }
    }
}
