//! Audit log page (`/journal`): user actions and the node's log on one timeline, event descriptions, and CSV export.

pub(crate) mod actions;
mod export;
mod guide;
mod timeline;

use crate::client::{Console, RequestError, User};
use crate::clock::Clock;
use crate::form::FormData;
use crate::layout::{Layout, html};
use crate::text;
use api::types::{Member, MemberList};
use api::{ApiError, Permission};
use askama::Template;
use axum::Router;
use axum::extract::{Path, Query};
use axum::response::Response;
use axum::routing::get;
use guide::{Block, Span};
use serde::Deserialize;
use timeline::{Batch, Category, Cursor, Entry, Filter, blocks, read};

/// Entries per page.
const PAGE_SIZE: usize = 100;
/// Audit records scanned per page when a filter is set.
const RECORDS_SCANNED: usize = 500;

/// Query parameters: the filter and the cursor.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Params {
    show: String,
    search: String,
    audit: Option<String>,
    log: Option<String>,
}

impl Params {
    fn filter(&self) -> Filter {
        let show = Category::read(&self.show);
        let search = self.search.trim().to_lowercase();
        let is_all = show == Category::All && search.is_empty();
        let records = if is_all { PAGE_SIZE } else { RECORDS_SCANNED };
        Filter { show, search, records, entries_max: PAGE_SIZE }
    }

    fn cursor(&self) -> Cursor {
        let log = self.log.as_ref().and_then(|id| id.parse().ok());
        Cursor { audit: self.audit.clone().filter(|id| !id.is_empty()), log }
    }

    fn form(&self) -> FormData {
        let show = Category::read(&self.show).name().to_owned();
        [("show", show), ("search", self.search.clone())].into()
    }

    /// Returns the filter as a query string.
    fn query(&self) -> String {
        let show = Category::read(&self.show).name();
        format!("show={show}&search={}", text::url_encode(self.search.trim()))
    }
}

struct Row {
    when: String,
    entry: Entry,
    /// Whether the manual describes the event.
    is_explained: bool,
}

/// Entries that are close together in time.
struct RowGroup {
    /// Whether the group has both user actions and node events, which may then be related.
    is_mixed: bool,
    rows: Vec<Row>,
}

impl RowGroup {
    fn of(entries: Vec<Entry>, clock: &Clock) -> Self {
        let has_actions = entries.iter().any(|entry| entry.is_user_action);
        let has_events = entries.iter().any(|entry| !entry.is_user_action);
        let rows = entries.into_iter().map(|entry| row(entry, clock)).collect();
        Self { is_mixed: has_actions && has_events, rows }
    }
}

/// Another node, for a link to its own log.
struct OtherNode {
    name: String,
    address: String,
}

#[derive(Template)]
#[template(path = "audit_log.html")]
struct Page {
    layout: Layout,
    summary: String,
    params: Params,
    blocks: Vec<RowGroup>,
    older: Option<String>,
    others: Vec<OtherNode>,
    may_read_audit: bool,
    may_read_log: bool,
}

fn row(entry: Entry, clock: &Clock) -> Row {
    let is_explained = !entry.is_user_action && guide::is_known(&entry.name);
    Row { when: clock.to_the_second(entry.at_s), entry, is_explained }
}

/// Summarises the user actions and node events on the page.
fn summary(batch: &Batch, layout: &Layout) -> String {
    let Some(oldest) = batch.entries.last() else {
        return match batch.next {
            Some(_) => {
                "No matches among the newest records. Older records are available.".to_owned()
            }
            None => "No matching records.".to_owned(),
        };
    };
    let (actions, events): (Vec<&Entry>, Vec<&Entry>) =
        batch.entries.iter().partition(|entry| entry.is_user_action);
    let mut parts = Vec::new();
    if !actions.is_empty() {
        parts.push(text::plural(actions.len() as u64, "user action"));
    }
    if !events.is_empty() {
        let warnings = events.iter().filter(|event| event.is_warning).count();
        let warnings = text::plural(warnings as u64, "warning");
        let events = text::plural(events.len() as u64, "event");
        parts.push(format!("{events} on {} ({warnings})", layout.node));
    }
    format!("Since {}: {}.", layout.clock.when(oldest.at_s), parts.join(" and "))
}

fn others(members: Vec<Member>, node: &str) -> Vec<OtherNode> {
    let others = members.into_iter().filter(|other| other.name != node);
    others
        .map(|other| OtherNode { address: other.api_addr.to_string(), name: other.name })
        .collect()
}

async fn show(user: User, Query(params): Query<Params>) -> Result<Response, RequestError> {
    let filter = params.filter();
    let (batch, layout, members) = tokio::join!(
        read(&user, &filter, params.cursor()),
        Layout::of(&user, "/journal", "Audit log"),
        user.get::<MemberList>("/api/v1/cluster/members"),
    );
    let batch = batch?;
    let summary = summary(&batch, &layout);
    let older = batch.next.as_ref().map(|cursor| {
        let audit = cursor.audit.as_deref().map(text::url_encode).unwrap_or_default();
        let log = cursor.log.map(|id| id.to_string()).unwrap_or_default();
        format!("{}&audit={audit}&log={log}", params.query())
    });
    Ok(html(&Page {
        summary,
        blocks: blocks(batch.entries)
            .into_iter()
            .map(|entries| RowGroup::of(entries, &layout.clock))
            .collect(),
        older,
        others: members.map(|list| others(list.members, &layout.node)).unwrap_or_default(),
        may_read_audit: user.permissions().contains(Permission::UsersRead),
        may_read_log: user.permissions().contains(Permission::LogsView),
        params,
        layout,
    }))
}

#[derive(Template)]
#[template(path = "audit_log/event.html")]
struct Event {
    layout: Layout,
    name: String,
    meaning: Vec<Block>,
    steps: Vec<Block>,
}

/// Shows the description and runbook entry of an event or alert.
async fn explain(user: User, Path(name): Path<String>) -> Result<Response, RequestError> {
    let meaning = guide::meaning(&name);
    let steps = guide::steps(&name);
    if meaning.is_empty() && steps.is_empty() {
        return Err(ApiError::not_found("an event of that name").into());
    }
    let layout = Layout::of(&user, "/journal", &*name).await;
    Ok(html(&Event { layout, name, meaning, steps }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/journal", get(show))
        .route("/journal/event/{name}", get(explain))
        .merge(export::routes())
}
