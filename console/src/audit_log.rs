//! What people and machines did, in one line of time; what an event means; the same as a table for other programs.

pub(crate) mod actions;
mod export;
mod guide;
mod timeline;

use crate::client::{Console, Refused, User};
use crate::clock::Clock;
use crate::form::Sent;
use crate::layout::{Frame, html};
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
use timeline::{Entry, Place, Show, Stretch, Wanted, blocks, read};

/// Entries on a page.
const PAGE: usize = 100;
/// Records that are looked through for a page when only some are wanted.
const SEARCHED: usize = 500;

/// A filter, and where the page begins.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Asked {
    show: String,
    search: String,
    audit: Option<String>,
    log: Option<String>,
}

impl Asked {
    fn wanted(&self) -> Wanted {
        let (show, search) = (Show::read(&self.show), self.search.trim().to_lowercase());
        let is_all = show == Show::All && search.is_empty();
        let records = if is_all { PAGE } else { SEARCHED };
        Wanted { show, search, records, most: PAGE }
    }

    fn place(&self) -> Place {
        let log = self.log.as_ref().and_then(|id| id.parse().ok());
        Place { audit: self.audit.clone().filter(|id| !id.is_empty()), log }
    }

    fn form(&self) -> Sent {
        let show = Show::read(&self.show).name().to_owned();
        [("show", show), ("search", self.search.clone())].into()
    }

    /// The filter as a query.
    fn query(&self) -> String {
        let show = Show::read(&self.show).name();
        format!("show={show}&search={}", text::encoded(self.search.trim()))
    }
}

struct Row {
    when: String,
    entry: Entry,
    /// Whether the documents say what the event means.
    is_explained: bool,
}

/// Things that happened shortly after each other.
struct Rows {
    /// Since people and the node are both in it, one may be the cause of the other.
    is_mixed: bool,
    rows: Vec<Row>,
}

/// Another node, whose log is on its own page.
struct Other {
    name: String,
    address: String,
}

#[derive(Template)]
#[template(path = "audit_log.html")]
struct Page {
    frame: Frame,
    sentence: String,
    asked: Asked,
    blocks: Vec<Rows>,
    older: Option<String>,
    others: Vec<Other>,
    sees_people: bool,
    sees_node: bool,
}

fn row(entry: Entry, clock: &Clock) -> Row {
    let is_explained = !entry.is_person && guide::is_known(&entry.name);
    Row { when: clock.to_the_second(entry.at_s), entry, is_explained }
}

/// What there is of people and of the node, since when.
fn sentence(stretch: &Stretch, frame: &Frame) -> String {
    let Some(oldest) = stretch.entries.last() else {
        return match stretch.next {
            Some(_) => {
                "Nothing like that among the newest records; there are older ones.".to_owned()
            }
            None => "Nothing like that is kept.".to_owned(),
        };
    };
    let count = |fits: fn(&&Entry) -> bool| stretch.entries.iter().filter(fits).count() as u64;
    let mut told = Vec::new();
    match count(|entry| entry.is_person) {
        0 => {}
        acts => told.push(format!("people did {}", text::things(acts, "thing"))),
    }
    match (count(|e| !e.is_person), count(|e| !e.is_person && e.is_trouble)) {
        (0, _) => {}
        (lines, warnings) => {
            let (lines, warnings) =
                (text::things(lines, "event"), text::things(warnings, "warning"));
            told.push(format!("{} logged {lines} with {warnings}", frame.node));
        }
    }
    format!("Since {} {}.", frame.clock.when(oldest.at_s), told.join(", and "))
}

fn others(members: Vec<Member>, node: &str) -> Vec<Other> {
    let others = members.into_iter().filter(|other| other.name != node);
    others.map(|other| Other { address: other.api_addr.to_string(), name: other.name }).collect()
}

async fn show(user: User, Query(asked): Query<Asked>) -> Result<Response, Refused> {
    let wanted = asked.wanted();
    let (stretch, frame, members) = tokio::join!(
        read(&user, &wanted, asked.place()),
        Frame::of(&user, "/journal", "Journal"),
        user.get::<MemberList>("/api/v1/cluster/members"),
    );
    let stretch = stretch?;
    let sentence = sentence(&stretch, &frame);
    let older = stretch.next.as_ref().map(|place| {
        let audit = place.audit.as_deref().map(text::encoded).unwrap_or_default();
        let log = place.log.map(|id| id.to_string()).unwrap_or_default();
        format!("{}&audit={audit}&log={log}", asked.query())
    });
    let block = |entries: Vec<Entry>| Rows {
        is_mixed: entries.iter().any(|e| e.is_person) && entries.iter().any(|e| !e.is_person),
        rows: entries.into_iter().map(|entry| row(entry, &frame.clock)).collect(),
    };
    Ok(html(&Page {
        sentence,
        blocks: blocks(stretch.entries).into_iter().map(block).collect(),
        older,
        others: members.map(|list| others(list.members, &frame.node)).unwrap_or_default(),
        sees_people: user.may().contains(Permission::UsersRead),
        sees_node: user.may().contains(Permission::LogsView),
        asked,
        frame,
    }))
}

#[derive(Template)]
#[template(path = "audit_log/event.html")]
struct Event {
    frame: Frame,
    name: String,
    meaning: Vec<Block>,
    steps: Vec<Block>,
}

/// What an event or an alarm means, and what to do about it.
async fn explain(user: User, Path(name): Path<String>) -> Result<Response, Refused> {
    let (meaning, steps) = (guide::meaning(&name), guide::steps(&name));
    if meaning.is_empty() && steps.is_empty() {
        return Err(ApiError::not_found("an event of that name").into());
    }
    let frame = Frame::of(&user, "/journal", &*name).await;
    Ok(html(&Event { frame, name, meaning, steps }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/journal", get(show))
        .route("/journal/event/{name}", get(explain))
        .merge(export::routes())
}
