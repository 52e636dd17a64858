//! Who is online, who uses most, and who wants in and cannot. A search with one hit leads to its page at once.

mod customers;
mod export;
mod refused;
mod search;
mod top_talkers;
mod waiting;

use crate::client::{Console, Refused, User};
use crate::form::Sent;
use crate::layout::{Frame, go_to, html};
use crate::subscriber::snapshot::STILL_TRIES_S;
use crate::text::{count, encoded, is, things};
use api::types::local_user::{RefusedList, RefusedLogin};
use api::types::policy::WaitingList;
use api::types::{SubscriberList, SubscriberSummary, SubscriberTotals};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use model::{SessionId, UnixMs};
use search::{Found, Offline};
use serde::Deserialize;
use std::collections::BTreeMap;

/// The lists, each with its page.
const LISTS: &[(&str, &str)] = &[
    ("/subscribers", "Online"),
    ("/subscribers/refused", "Refused"),
    ("/subscribers/waiting", "Waiting"),
    ("/subscribers/most", "Most today"),
    ("/subscribers/customers", "Customers"),
];

/// Those of some values that are not empty, as further parts of a question to the API.
fn given<const N: usize>(values: [(&str, &str); N]) -> String {
    let given = values.iter().filter(|(_, value)| !value.is_empty());
    given.map(|(name, value)| format!("&{name}={}", encoded(value))).collect()
}

/// Which sessions.
#[derive(Clone, Debug, Default, Deserialize)]
struct Asked {
    #[serde(default)]
    search: String,
    /// `pppoe`, `dhcp`, or empty for all.
    #[serde(default)]
    kind: String,
    /// `rate`, or empty for the order in which they came.
    #[serde(default)]
    order: String,
    /// The last one of the page before.
    after: Option<SessionId>,
}

/// Ways to come in, to choose from.
const KINDS: &[(&str, &str)] = &[("", "All"), ("pppoe", "PPPoE"), ("dhcp", "DHCP")];

const ORDERS: &[(&str, &str)] = &[("", "Oldest session"), ("rate", "Highest rate now")];

impl Asked {
    fn form(&self) -> Sent {
        let Self { search, kind, order, .. } = self.clone();
        [("search", search), ("kind", kind), ("order", order)].into()
    }

    /// The same in a link of this console.
    fn link(&self) -> String {
        format!("search={}&kind={}", encoded(self.search.trim()), encoded(&self.kind))
    }

    /// The same in a question to the API.
    fn query(&self) -> String {
        let after = self.after.map(|after| after.to_string()).unwrap_or_default();
        let (search, kind, order) = (self.search.trim(), &self.kind, &self.order);
        given([("search", search), ("type", kind), ("order", order), ("after", &after)])
    }
}

/// What a list with parts is asked for.
#[derive(Default, Deserialize)]
struct Listed {
    #[serde(default)]
    search: String,
    page: Option<usize>,
}

/// Something that stands in the first lines, with the page that has more of it.
struct Lead {
    text: String,
    link: &'static str,
}

#[derive(Template)]
#[template(path = "subscribers.html")]
struct Page {
    frame: Frame,
    leads: Vec<Lead>,
    asked: Asked,
    sessions: Vec<SubscriberSummary>,
    next: Option<SessionId>,
    /// Customers and refused logins that a search has found as well.
    offline: Vec<Offline>,
}

/// How many are online, by the way they came.
fn online(totals: &SubscriberTotals) -> String {
    let kinds = [
        (totals.pppoe, "by PPPoE"),
        (totals.dhcp, "by DHCP"),
        (totals.statics, "with a static address"),
    ];
    let kinds =
        kinds.iter().filter(|(n, _)| *n > 0).map(|(n, kind)| format!("{} {kind}", count(*n)));
    let kinds: Vec<_> = kinds.collect();
    match &kinds[..] {
        [] => "Nobody is online.".to_owned(),
        _ => {
            let (all, is) = (count(totals.total), is(totals.total));
            format!("{all} {is} online: {}.", kinds.join(", "))
        }
    }
}

/// Who was refused a moment ago, and what for, the most frequent reason first.
fn still_refused(refused: &[RefusedLogin], now: UnixMs) -> Option<String> {
    let mut reasons: BTreeMap<&str, u64> = BTreeMap::new();
    for login in refused.iter().filter(|login| login.at + STILL_TRIES_S > now.as_secs()) {
        *reasons.entry(&login.reason).or_default() += 1;
    }
    let all: u64 = reasons.values().sum();
    let (reason, times) = reasons.into_iter().max_by_key(|(_, n)| *n)?;
    let most = if times == all { "" } else { ", most for" };
    Some(format!("{} refused in the last 15 minutes{most}: {reason}", things(all, "login")))
}

fn leads(refused: &[RefusedLogin], waiting: Option<usize>, now: UnixMs) -> Vec<Lead> {
    let refused = still_refused(refused, now);
    let refused = refused.map(|text| Lead { text, link: "/subscribers/refused" });
    let waiting = waiting.filter(|n| *n > 0).map(waiting::words);
    let waiting = waiting.map(|text| Lead { text, link: "/subscribers/waiting" });
    let most = Lead { text: "Who has carried most today?".to_owned(), link: "/subscribers/most" };
    refused.into_iter().chain(waiting).chain([most]).collect()
}

/// All who are online, in parts.
async fn all(user: &User, asked: Asked) -> Result<Response, Refused> {
    let list = format!("/api/v1/subscribers?limit=100{}", asked.query());
    let (mut frame, list, totals, refused, waiting) = tokio::join!(
        Frame::of(user, "/subscribers", ""),
        user.get::<SubscriberList>(&list),
        user.get::<SubscriberTotals>("/api/v1/subscribers/summary"),
        user.get::<RefusedList>("/api/v1/subscribers/refused?limit=1000"),
        user.get::<WaitingList>("/api/v1/policy/waiting"),
    );
    let list = list?;
    frame.title = online(&totals?);
    let refused = refused.map(|list| list.refused).unwrap_or_default();
    let leads = leads(&refused, waiting.ok().map(|list| list.count), frame.clock.now);
    let (sessions, next) = (list.sessions, list.next);
    Ok(html(&Page { frame, leads, asked, sessions, next, offline: Vec::new() }))
}

/// Whoever a text may mean.
async fn search(user: &User, asked: Asked) -> Result<Response, Refused> {
    let (mut frame, found) =
        tokio::join!(Frame::of(user, "/subscribers", ""), Found::of(user, &asked));
    let found = found?;
    if let Some(name) = found.only(&asked) {
        return Ok(go_to(&format!("/customer/{}", encoded(name))));
    }
    let offline = found.offline();
    frame.title = found.words(asked.search.trim(), offline.len());
    let (sessions, next) = (found.sessions.sessions, found.sessions.next);
    Ok(html(&Page { frame, leads: Vec::new(), asked, sessions, next, offline }))
}

async fn show(user: User, Query(asked): Query<Asked>) -> Result<Response, Refused> {
    if asked.search.trim().is_empty() {
        all(&user, asked).await
    } else {
        search(&user, asked).await
    }
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/subscribers", get(show))
        .route("/subscribers/export", get(export::send))
        .route("/subscribers/refused", get(refused::show))
        .route("/subscribers/waiting", get(waiting::show).post(waiting::let_in))
        .route("/subscribers/most", get(top_talkers::show))
        .route("/subscribers/customers", get(customers::show))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{NOW, refusal};

    #[test]
    fn the_first_lines_count_who_is_online_and_who_still_wants_in() {
        let totals = SubscriberTotals { total: 8412, pppoe: 8001, dhcp: 411, statics: 0 };
        assert_eq!(online(&totals), "8\u{202f}412 are online: 8\u{202f}001 by PPPoE, 411 by DHCP.");
        assert_eq!(online(&SubscriberTotals::default()), "Nobody is online.");
        let old = refusal("unknown user", 2 * STILL_TRIES_S);
        assert_eq!(still_refused(std::slice::from_ref(&old), NOW), None);
        let refused = [
            refusal("wrong password", 1),
            refusal("unknown user", 2),
            refusal("wrong password", 3),
            old,
        ];
        let want = "3 logins refused in the last 15 minutes, most for: wrong password";
        assert_eq!(still_refused(&refused, NOW).as_deref(), Some(want));
    }
}
