//! Subscribers page: the session list and search. A search with exactly one match redirects to that subscriber.

mod export;
mod refused;
mod search;
mod top_talkers;
mod waiting;

use crate::client::{Console, RequestError, User};
use crate::form::FormData;
use crate::layout::{Layout, html, redirect};
use crate::sorting::{ROWS, Sorting};
use crate::subscriber::snapshot::RETRY_WINDOW_S;
use crate::text::{count, plural, rate_input, url_encode};
use api::types::local_user::{RefusedList, RefusedLogin};
use api::types::policy::WaitingList;
use api::types::{SubscriberList, SubscriberSummary, SubscriberTotals};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use model::{SessionId, UnixMs};
use search::{Matches, Offline};
use serde::Deserialize;
use std::collections::BTreeMap;

/// Path and label of each tab.
const TABS: &[(&str, &str)] = &[
    ("/subscribers", "Online"),
    ("/subscribers/refused", "Refused"),
    ("/subscribers/waiting", "Pending"),
    ("/subscribers/most", "Top talkers"),
];

/// Formats the non-empty values as `&name=value` query parameters.
pub(crate) fn query_params<const N: usize>(values: [(&str, &str); N]) -> String {
    let query_params = values.iter().filter(|(_, value)| !value.is_empty());
    query_params.map(|(name, value)| format!("&{name}={}", url_encode(value))).collect()
}

/// Query parameters of the session list.
#[derive(Clone, Debug, Default, Deserialize)]
struct Params {
    #[serde(default)]
    search: String,
    /// `pppoe`, `l2tp`, `dhcp`, `static`, or empty for all.
    #[serde(default)]
    kind: String,
    #[serde(skip)]
    sorting: Sorting,
    /// Cursor: the last session of the previous page.
    after: Option<SessionId>,
}

/// Options of the session type filter.
const KINDS: &[(&str, &str)] =
    &[("", "All"), ("pppoe", "PPPoE"), ("l2tp", "L2TP"), ("dhcp", "DHCP"), ("static", "Static")];

impl Params {
    fn form(&self) -> FormData {
        [("search", self.search.clone()), ("kind", self.kind.clone())].into()
    }

    /// Returns the filter as a query string for console links.
    fn link(&self) -> String {
        format!("search={}&kind={}", url_encode(self.search.trim()), url_encode(&self.kind))
    }

    /// Returns the filter as query parameters for the API.
    fn query(&self) -> String {
        let after = self.after.map(|after| after.to_string()).unwrap_or_default();
        let filter = [("search", self.search.trim()), ("type", &self.kind), ("after", &after)];
        format!("&partial=true{}{}", query_params(filter), self.sorting.query(self.sorting.offset))
    }
}

/// Query parameters of a paginated list.
#[derive(Default, Deserialize)]
struct ListParams {
    #[serde(default)]
    search: String,
    page: Option<usize>,
}

/// A summary line below the headline, with a link to the details.
struct Highlight {
    text: String,
    link: &'static str,
}

#[derive(Template)]
#[template(path = "subscribers.html")]
struct Page {
    layout: Layout,
    highlights: Vec<Highlight>,
    params: Params,
    sessions: Vec<SubscriberSummary>,
    next: Option<SessionId>,
    /// Search matches without a session: customers and refused logins.
    offline: Vec<Offline>,
}

/// Returns a session's state, unless it has full service.
fn exceptional_state(session: &SubscriberSummary) -> Option<&str> {
    match session.state.as_str() {
        "active" => None,
        other => Some(other),
    }
}

/// Formats a session's download and upload limits for a narrow column, such as `100M / 20M`.
fn short_rates(session: &SubscriberSummary) -> String {
    match (session.rate_down, session.rate_up) {
        (0, 0) => rate_input(0),
        (down, up) => format!("{} / {}", rate_input(down), rate_input(up)),
    }
}

/// Summarises the online sessions by type.
fn online(totals: &SubscriberTotals) -> String {
    let kinds = [
        (totals.pppoe, "PPPoE"),
        (totals.l2tp, "L2TP"),
        (totals.dhcp, "DHCP"),
        (totals.statics, "static"),
    ];
    let kinds =
        kinds.iter().filter(|(n, _)| *n > 0).map(|(n, kind)| format!("{} {kind}", count(*n)));
    let kinds: Vec<_> = kinds.collect();
    match &kinds[..] {
        [] => "No subscribers online.".to_owned(),
        _ => format!("{} online: {}.", plural(totals.total, "subscriber"), kinds.join(", ")),
    }
}

/// Summarises the recently refused logins and their most frequent reason.
fn recent_refusals(refused: &[RefusedLogin], now: UnixMs) -> Option<String> {
    let mut reasons: BTreeMap<&str, u64> = BTreeMap::new();
    for login in refused.iter().filter(|login| login.at + RETRY_WINDOW_S > now.as_secs()) {
        *reasons.entry(&login.reason).or_default() += 1;
    }
    let all: u64 = reasons.values().sum();
    let (reason, times) = reasons.into_iter().max_by_key(|(_, n)| *n)?;
    let most = if times == all { "" } else { ", most often" };
    Some(format!("{} refused in the last 15 minutes{most}: {reason}", plural(all, "login")))
}

fn highlights(refused: &[RefusedLogin], waiting: Option<usize>, now: UnixMs) -> Vec<Highlight> {
    let mut highlights = Vec::new();
    if let Some(text) = recent_refusals(refused, now) {
        highlights.push(Highlight { text, link: "/subscribers/refused" });
    }
    if let Some(hosts) = waiting
        && hosts > 0
    {
        highlights.push(Highlight { text: waiting::summary(hosts), link: "/subscribers/waiting" });
    }
    highlights.push(Highlight { text: "Top talkers today".to_owned(), link: "/subscribers/most" });
    highlights
}

/// Renders a page of all online sessions.
async fn all(user: &User, params: Params) -> Result<Response, RequestError> {
    let list = format!("/api/v1/subscribers?limit={ROWS}{}", params.query());
    let (mut layout, list, totals, refused, waiting) = tokio::join!(
        Layout::of(user, "/subscribers", ""),
        user.get::<SubscriberList>(&list),
        user.get::<SubscriberTotals>("/api/v1/subscribers/summary"),
        user.get::<RefusedList>("/api/v1/subscribers/refused?limit=1000"),
        user.get::<WaitingList>("/api/v1/policy/waiting"),
    );
    let list = list?;
    layout.title = online(&totals?);
    let refused = refused.map(|list| list.refused).unwrap_or_default();
    let highlights = highlights(&refused, waiting.ok().map(|list| list.count), layout.clock.now);
    let SubscriberList { sessions, next, .. } = list;
    Ok(html(&Page { layout, highlights, params, sessions, next, offline: Vec::new() }))
}

/// Renders the search results, or redirects if there is exactly one match.
async fn search(user: &User, params: Params) -> Result<Response, RequestError> {
    let (mut layout, matches) =
        tokio::join!(Layout::of(user, "/subscribers", ""), Matches::of(user, &params));
    let matches = matches?;
    if let Some(name) = matches.unique_match(&params) {
        return Ok(redirect(&format!("/customer/{}", url_encode(name))));
    }
    let offline = matches.offline(&params);
    // The page of an unknown host can add it as a customer, or trace its login.
    if offline.is_empty()
        && matches.sessions.sessions.is_empty()
        && let Ok(mac) = params.search.trim().parse::<model::MacAddr>()
    {
        return Ok(redirect(&format!("/customer/{mac}")));
    }
    layout.title = matches.headline(params.search.trim(), offline.len());
    let SubscriberList { sessions, next, .. } = matches.sessions;
    Ok(html(&Page { layout, highlights: Vec::new(), params, sessions, next, offline }))
}

async fn show(
    user: User,
    Query(params): Query<Params>,
    Query(sorting): Query<Sorting>,
) -> Result<Response, RequestError> {
    let params = Params { sorting, ..params };
    if params.search.trim().is_empty() {
        all(&user, params).await
    } else {
        search(&user, params).await
    }
}

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/subscribers", get(show))
        .route("/subscribers/export", get(export::send))
        .route("/subscribers/refused", get(refused::show))
        .route("/subscribers/waiting", get(waiting::show).post(waiting::allow))
        .route("/subscribers/most", get(top_talkers::show))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::{NOW, refusal};

    #[test]
    fn the_summary_counts_online_sessions_and_recent_refusals() {
        let totals = SubscriberTotals { total: 8412, pppoe: 8001, l2tp: 0, dhcp: 411, statics: 0 };
        assert_eq!(
            online(&totals),
            "8\u{202f}412 subscribers online: 8\u{202f}001 PPPoE, 411 DHCP."
        );
        assert_eq!(online(&SubscriberTotals::default()), "No subscribers online.");
        let old = refusal("unknown user", 2 * RETRY_WINDOW_S);
        assert_eq!(recent_refusals(std::slice::from_ref(&old), NOW), None);
        let refused = [
            refusal("wrong password", 1),
            refusal("unknown user", 2),
            refusal("wrong password", 3),
            old,
        ];
        let want = "3 logins refused in the last 15 minutes, most often: wrong password";
        assert_eq!(recent_refusals(&refused, NOW).as_deref(), Some(want));
    }
}
