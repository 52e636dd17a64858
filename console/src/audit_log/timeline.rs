//! What people did and what the node has logged, in one line of time, the newest first.

use super::actions::{is_change, is_login, words};
use crate::client::{Refused, User};
use api::Permission;
use api::types::status::{LogLine, LogList};
use api::types::{AuditEntry, AuditList};
use serde_json::Value;
use std::iter::Peekable;

/// Things that happened within so many seconds of each other may belong together.
const TOGETHER_S: u64 = 10;

/// What is wanted of the journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Show {
    #[default]
    All,
    /// What people did, without logins.
    Changes,
    Logins,
    /// What the node has logged.
    Node,
    /// Warnings, errors, and what was refused.
    Trouble,
}

impl Show {
    const NAMES: &[(&str, &str, Self)] = &[
        ("all", "Everything", Self::All),
        ("trouble", "Warnings and refusals", Self::Trouble),
        ("changes", "What people changed", Self::Changes),
        ("logins", "Logins", Self::Logins),
        ("node", "What the node logged", Self::Node),
    ];

    /// By its name in an address; all of it for another one.
    pub(super) fn read(name: &str) -> Self {
        let found = Self::NAMES.iter().find(|(known, ..)| *known == name);
        found.map(|(.., show)| *show).unwrap_or_default()
    }

    pub(super) fn choices() -> Vec<(&'static str, &'static str)> {
        Self::NAMES.iter().map(|(name, words, _)| (*name, *words)).collect()
    }

    pub(super) fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(.., show)| *show == self).map_or("all", |(name, ..)| name)
    }
}

/// One thing that happened.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) at_s: u64,
    /// The user, or the node.
    pub(super) who: String,
    pub(super) is_person: bool,
    pub(super) text: String,
    /// Its stable name: `TANDEM-CARRIER-LOST`, `session.rate`.
    pub(super) name: String,
    /// `done` or why not; for the node `info`, `warn` or `error`.
    pub(super) result: String,
    pub(super) is_trouble: bool,
    /// The browser's address, and the values before and after.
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
            is_person: true,
            text: words(entry),
            name: entry.action.clone(),
            result: entry.outcome.clone(),
            is_trouble: !["done", "requested"].contains(&entry.outcome.as_str()),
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
            is_person: false,
            text: line.details.clone(),
            name: line.action.clone(),
            result: line.level.clone(),
            is_trouble: line.level != "info",
            from: String::new(),
            before: String::new(),
            after: String::new(),
        }
    }

    fn fits(&self, show: Show, search: &str) -> bool {
        let is_shown = match show {
            Show::All => true,
            Show::Changes => self.is_person && is_change(&self.name),
            Show::Logins => self.is_person && is_login(&self.name),
            Show::Node => !self.is_person,
            Show::Trouble => self.is_trouble,
        };
        let has = |text: &String| text.to_lowercase().contains(search);
        is_shown
            && [&self.who, &self.text, &self.name, &self.result, &self.from].into_iter().any(has)
    }
}

/// Where a page begins: behind this record, and behind this line of the node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) audit: Option<String>,
    pub(super) log: Option<u64>,
}

/// A part of the journal.
#[derive(Debug, Default)]
pub(super) struct Stretch {
    pub(super) entries: Vec<Entry>,
    /// Where the next part begins; none at the end.
    pub(super) next: Option<Place>,
}

/// The newer one of two heads; a node's line stands above the act of the same second that it may be a consequence of.
fn is_log_next(audit: Option<&&AuditEntry>, log: Option<&&LogLine>) -> bool {
    match (audit, log) {
        (Some(audit), Some(log)) => log.timestamp >= audit.created_at,
        (None, Some(_)) => true,
        (_, None) => false,
    }
}

/// Lays both into one line, until `most` entries fit, or older records have to be asked for.
fn merge(
    (audit, logs): (&AuditList, &LogList),
    mut place: Place,
    fits: impl Fn(&Entry) -> bool,
    most: usize,
) -> Stretch {
    let mut acts: Peekable<_> = audit.audit.iter().peekable();
    let after = place.log;
    let mut lines = logs.logs.iter().filter(|line| after.is_none_or(|id| line.id < id)).peekable();
    let mut entries = Vec::new();
    while entries.len() < most {
        let entry = if is_log_next(acts.peek(), lines.peek()) {
            // Older records may still be newer than this line.
            if acts.peek().is_none() && audit.next.is_some() {
                break;
            }
            let Some(line) = lines.next() else { break };
            place.log = Some(line.id);
            Entry::logged(&logs.node, line)
        } else {
            let Some(act) = acts.next() else { break };
            place.audit = Some(act.id.clone());
            Entry::from(act)
        };
        if fits(&entry) {
            entries.push(entry);
        }
    }
    let is_more = acts.peek().is_some() || lines.peek().is_some() || audit.next.is_some();
    Stretch { entries, next: is_more.then_some(place) }
}

/// What is asked for.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    pub(super) show: Show,
    /// In small letters.
    pub(super) search: String,
    /// Records of the audit trail that are read at once, and the most entries.
    pub(super) records: usize,
    pub(super) most: usize,
}

/// Reads the journal from a place on, as far as the user may.
pub(super) async fn read(user: &User, wanted: &Wanted, place: Place) -> Result<Stretch, Refused> {
    let mut audit = AuditList { audit: Vec::new(), count: 0, next: None };
    let mut logs = LogList { node: String::new(), logs: Vec::new(), count: 0 };
    if user.may().contains(Permission::UsersRead) && wanted.show != Show::Node {
        let before = place.audit.as_deref().map(crate::text::encoded);
        let before = before.map(|id| format!("&before={id}")).unwrap_or_default();
        let records = wanted.records;
        let path = format!("/api/v1/auth/audit?consistency=local&limit={records}{before}");
        audit = user.get(&path).await?;
    }
    if user.may().contains(Permission::LogsView) {
        logs = user.get("/api/v1/logs?limit=1000").await?;
    }
    let fits = |entry: &Entry| entry.fits(wanted.show, &wanted.search);
    Ok(merge((&audit, &logs), place, fits, wanted.most))
}

/// Things that happened shortly after each other.
pub(super) fn blocks(entries: Vec<Entry>) -> Vec<Vec<Entry>> {
    let mut blocks: Vec<Vec<Entry>> = Vec::new();
    for entry in entries {
        let newer = blocks.last().and_then(|block| block.last()).map(|newer| newer.at_s);
        match blocks.last_mut() {
            Some(block) if newer.is_some_and(|at| at.saturating_sub(entry.at_s) <= TOGETHER_S) => {
                block.push(entry);
            }
            _ => blocks.push(vec![entry]),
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

    fn times(stretch: &Stretch) -> Vec<u64> {
        stretch.entries.iter().map(|entry| entry.at_s).collect()
    }

    #[test]
    fn pages_follow_each_other_without_a_gap_or_a_repetition() {
        let lines = logs(&[95, 90, 55, 40, 5]);
        let first = merge((&audit(&[91, 60], Some("a60")), &lines), Place::default(), |_| true, 9);
        assert_eq!(times(&first), [95, 91, 90, 60], "records of 59 to 55 may be still to come");
        let second = merge((&audit(&[50, 30], None), &lines), first.next.unwrap(), |_| true, 3);
        assert_eq!(times(&second), [55, 50, 40]);
        let third = merge((&audit(&[30], None), &lines), second.next.unwrap(), |_| true, 3);
        assert_eq!((times(&third), third.next), (vec![30, 5], None));
    }

    #[test]
    fn a_filter_leaves_the_place_behind_what_it_passed_over() {
        let (records, lines) = (audit(&[80, 70], Some("a70")), logs(&[75]));
        let fits = |entry: &Entry| entry.fits(Show::Trouble, "odd");
        let found = merge((&records, &lines), Place::default(), fits, 9);
        assert_eq!(times(&found), [75]);
        assert_eq!(found.next, Some(Place { audit: Some("a70".to_owned()), log: Some(75) }));
        let entry = &merge((&records, &lines), Place::default(), |_| true, 1).entries[0];
        let fits = [
            (Show::All, "ANN"),
            (Show::All, "ann"),
            (Show::Changes, ""),
            (Show::Logins, ""),
            (Show::Node, ""),
        ];
        assert_eq!(
            fits.map(|(show, search)| entry.fits(show, search)),
            [false, true, true, false, false]
        );
    }

    #[test]
    fn what_happened_shortly_after_each_other_is_one_block() {
        let all =
            merge((&audit(&[100, 50], None), &logs(&[93, 84, 61])), Place::default(), |_| true, 9);
        let sizes: Vec<_> = blocks(all.entries).iter().map(Vec::len).collect();
        assert_eq!(sizes, [3, 1, 1]);
    }
}
