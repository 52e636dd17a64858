//! Merges audit records and the node's log into one timeline, newest first.

use super::actions::{describe, is_change, is_login};
use crate::client::{RequestError, User};
use api::Permission;
use api::types::status::{LogLine, LogList};
use api::types::{AuditEntry, AuditList};
use serde_json::Value;
use std::iter::Peekable;

/// Entries at most this many seconds apart are grouped as possibly related.
const GROUP_WITHIN_S: u64 = 10;

/// The category of entries to show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Category {
    #[default]
    All,
    /// User actions other than logins.
    Changes,
    Logins,
    /// The node's log.
    Node,
    /// Warnings, errors and refused requests.
    Warnings,
}

impl Category {
    const NAMES: &[(&str, &str, Self)] = &[
        ("all", "All", Self::All),
        ("trouble", "Warnings and refusals", Self::Warnings),
        ("changes", "User changes", Self::Changes),
        ("logins", "Logins", Self::Logins),
        ("node", "Node log", Self::Node),
    ];

    /// Parses the query parameter; an unknown value selects all entries.
    pub(super) fn read(name: &str) -> Self {
        let found = Self::NAMES.iter().find(|(key, ..)| *key == name);
        found.map(|(.., show)| *show).unwrap_or_default()
    }

    pub(super) fn choices() -> Vec<(&'static str, &'static str)> {
        Self::NAMES.iter().map(|(name, label, _)| (*name, *label)).collect()
    }

    pub(super) fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(.., show)| *show == self).map_or("all", |(name, ..)| name)
    }
}

/// An audit record or a log line.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) at_s: u64,
    /// The user, or the node.
    pub(super) who: String,
    pub(super) is_user_action: bool,
    pub(super) text: String,
    /// The event id or audit action, such as `TANDEM-CARRIER-LOST` or `session.rate`.
    pub(super) name: String,
    /// The outcome of an audit record (`done`, or the reason for failure), or the log level.
    pub(super) result: String,
    pub(super) is_warning: bool,
    /// The client's IP address.
    pub(super) from: String,
    pub(super) before: String,
    pub(super) after: String,
}

fn value(value: &Value) -> String {
    if value.is_null() { String::new() } else { value.to_string() }
}

impl From<&AuditEntry> for Entry {
    fn from(entry: &AuditEntry) -> Self {
        Self {
            at_s: entry.created_at,
            who: entry.user_id.clone(),
            is_user_action: true,
            text: describe(entry),
            name: entry.action.clone(),
            result: entry.outcome.clone(),
            is_warning: !["done", "requested"].contains(&entry.outcome.as_str()),
            from: entry.ip_addr.clone().unwrap_or_default(),
            before: value(&entry.before),
            after: value(&entry.after),
        }
    }
}

impl Entry {
    fn logged(node: &str, line: &LogLine) -> Self {
        Self {
            at_s: line.timestamp,
            who: node.to_owned(),
            is_user_action: false,
            text: line.details.clone(),
            name: line.action.clone(),
            result: line.level.clone(),
            is_warning: line.level != "info",
            from: String::new(),
            before: String::new(),
            after: String::new(),
        }
    }

    fn matches(&self, show: Category, search: &str) -> bool {
        let is_shown = match show {
            Category::All => true,
            Category::Changes => self.is_user_action && is_change(&self.name),
            Category::Logins => self.is_user_action && is_login(&self.name),
            Category::Node => !self.is_user_action,
            Category::Warnings => self.is_warning,
        };
        let searched = [&self.who, &self.text, &self.name, &self.result, &self.from];
        is_shown && searched.iter().any(|text| text.to_lowercase().contains(search))
    }
}

/// Position in the timeline: the last audit record and the last log line already shown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) audit: Option<String>,
    pub(super) log: Option<u64>,
}

/// One page of the timeline.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    /// Cursor of the next page; `None` at the end.
    pub(super) next: Option<Cursor>,
}

/// Whether the next log line is newer than the next audit record. Within one second the log line counts as newer, since
/// the user action may have caused it.
fn is_log_next(audit: Option<&&AuditEntry>, log: Option<&&LogLine>) -> bool {
    match (audit, log) {
        (Some(audit), Some(log)) => log.timestamp >= audit.created_at,
        (None, Some(_)) => true,
        (_, None) => false,
    }
}

/// Merges both sources until `entries_max` entries match or older audit records must be fetched.
fn merge(
    audit: &AuditList,
    logs: &LogList,
    mut cursor: Cursor,
    matches: impl Fn(&Entry) -> bool,
    entries_max: usize,
) -> Batch {
    let mut records: Peekable<_> = audit.audit.iter().peekable();
    let after = cursor.log;
    let mut lines = logs.logs.iter().filter(|line| after.is_none_or(|id| line.id < id)).peekable();
    let mut entries = Vec::new();
    while entries.len() < entries_max {
        let entry = if is_log_next(records.peek(), lines.peek()) {
            // Audit records that are not fetched yet may be newer than this line.
            if records.peek().is_none() && audit.next.is_some() {
                break;
            }
            let Some(line) = lines.next() else { break };
            cursor.log = Some(line.id);
            Entry::logged(&logs.node, line)
        } else {
            let Some(record) = records.next() else { break };
            cursor.audit = Some(record.id.clone());
            Entry::from(record)
        };
        if matches(&entry) {
            entries.push(entry);
        }
    }
    let is_more = records.peek().is_some() || lines.peek().is_some() || audit.next.is_some();
    let next = if is_more { Some(cursor) } else { None };
    Batch { entries, next }
}

/// The filter and size of a timeline read.
#[derive(Clone, Debug)]
pub(super) struct Filter {
    pub(super) show: Category,
    /// Search text, in lower case.
    pub(super) search: String,
    /// Number of audit records to fetch per request.
    pub(super) records: usize,
    pub(super) entries_max: usize,
}

/// Reads the timeline from a cursor, limited to the sources that the user may read.
pub(super) async fn read(
    user: &User,
    filter: &Filter,
    cursor: Cursor,
) -> Result<Batch, RequestError> {
    let mut audit = AuditList { audit: Vec::new(), count: 0, next: None };
    let mut logs = LogList { node: String::new(), logs: Vec::new(), count: 0 };
    if user.permissions().contains(Permission::UsersRead) && filter.show != Category::Node {
        let before = cursor.audit.as_deref().map(crate::text::url_encode);
        let before = before.map(|id| format!("&before={id}")).unwrap_or_default();
        let records = filter.records;
        let kind = match filter.show {
            Category::Changes => "&kind=change,subscriber,refused",
            Category::Logins => "&kind=login,refused",
            Category::All | Category::Node | Category::Warnings => "",
        };
        let path = format!("/api/v1/auth/audit?consistency=local&limit={records}{kind}{before}");
        audit = user.get(&path).await?;
    }
    if user.permissions().contains(Permission::LogsView) {
        logs = user.get("/api/v1/logs?limit=1000").await?;
    }
    let matches = |entry: &Entry| entry.matches(filter.show, &filter.search);
    Ok(merge(&audit, &logs, cursor, matches, filter.entries_max))
}

/// Groups entries that are close together in time.
pub(super) fn blocks(entries: Vec<Entry>) -> Vec<Vec<Entry>> {
    let mut blocks: Vec<Vec<Entry>> = Vec::new();
    for entry in entries {
        if let Some(block) = blocks.last_mut()
            && block
                .last()
                .is_some_and(|newer| newer.at_s.saturating_sub(entry.at_s) <= GROUP_WITHIN_S)
        {
            block.push(entry);
        } else {
            blocks.push(vec![entry]);
        }
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn audit(times: &[u64], next: Option<&str>) -> AuditList {
        let entry = |at: &u64| {
            json!({
                "id": format!("a{at}"), "revision": at, "created_at": at, "actor_id": "ann", "user_id": "ann", "role": "admin",
                "credential": "token", "action": "user.update", "object": "user/bob", "outcome": "done", "details": "",
                "before": null, "after": null, "ip_addr": null, "request_id": "", "node": "n1"
            })
        };
        let all: Vec<_> = times.iter().map(entry).collect();
        serde_json::from_value(json!({ "audit": all, "count": all.len(), "next": next })).unwrap()
    }

    fn logs(times: &[u64]) -> LogList {
        let line = |at: &u64| json!({ "id": at, "timestamp": at, "level": "warn", "action": "TANDEM-OWNER-FIRST", "details": "odd", "source": "s" });
        let all: Vec<_> = times.iter().map(line).collect();
        serde_json::from_value(json!({ "node": "n1", "logs": all, "count": all.len() })).unwrap()
    }

    fn times(batch: &Batch) -> Vec<u64> {
        batch.entries.iter().map(|entry| entry.at_s).collect()
    }

    #[test]
    fn pages_follow_each_other_without_a_gap_or_a_repetition() {
        let lines = logs(&[95, 90, 55, 40, 5]);
        let first = merge(&audit(&[91, 60], Some("a60")), &lines, Cursor::default(), |_| true, 9);
        assert_eq!(
            times(&first),
            [95, 91, 90, 60],
            "records of 59 to 55 may not have been fetched yet"
        );
        let second = merge(&audit(&[50, 30], None), &lines, first.next.unwrap(), |_| true, 3);
        assert_eq!(times(&second), [55, 50, 40]);
        let third = merge(&audit(&[30], None), &lines, second.next.unwrap(), |_| true, 3);
        assert_eq!((times(&third), third.next), (vec![30, 5], None));
    }

    #[test]
    fn the_cursor_advances_past_filtered_entries() {
        let (records, lines) = (audit(&[80, 70], Some("a70")), logs(&[75]));
        let matches = |entry: &Entry| entry.matches(Category::Warnings, "odd");
        let found = merge(&records, &lines, Cursor::default(), matches, 9);
        assert_eq!(times(&found), [75]);
        assert_eq!(found.next, Some(Cursor { audit: Some("a70".to_owned()), log: Some(75) }));
        let entry = &merge(&records, &lines, Cursor::default(), |_| true, 1).entries[0];
        let matches = [
            (Category::All, "ANN"),
            (Category::All, "ann"),
            (Category::Changes, ""),
            (Category::Logins, ""),
            (Category::Node, ""),
        ];
        assert_eq!(
            matches.map(|(show, search)| entry.matches(show, search)),
            [false, true, true, false, false]
        );
    }

    #[test]
    fn entries_close_in_time_form_one_block() {
        let all =
            merge(&audit(&[100, 50], None), &logs(&[93, 84, 61]), Cursor::default(), |_| true, 9);
        let sizes: Vec<_> = blocks(all.entries).iter().map(Vec::len).collect();
        assert_eq!(sizes, [3, 1, 1]);
    }
}
