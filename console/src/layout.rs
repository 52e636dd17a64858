//! What stands around every page: menu, search, who is logged in, and a countdown while a commit waits for its confirmation.

use crate::client::{Refused, User};
use crate::clock::{Clock, now};
use crate::text;
use api::types::history::Pending;
use api::types::machine::GeneralSettings;
use api::types::network::SystemHealth;
use api::{Permission, PermissionSet};
use askama::Template;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::Next;
use axum::response::{Html, IntoResponse, Redirect, Response};

/// Scripts, styles and connections of this host only, and no frame around the pages.
const CONTENT: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
                       form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The pages in the order of the menu, each with permissions of which one is enough to see something there.
const MENU: &[(&str, &str, &[Permission])] = &[
    ("/", "Overview", &[Permission::ClusterRead]),
    ("/subscribers", "Subscribers", &[Permission::SubscribersRead]),
    ("/disturbances", "Disturbances", &[Permission::SubscribersRead]),
    ("/cluster", "Cluster", &[Permission::ClusterRead]),
    ("/capacity", "Capacity", &[Permission::DhcpRead, Permission::InterfacesRead]),
    ("/configuration", "Configuration", &[Permission::BackupRead]),
    ("/access", "Access", &[Permission::PolicyRead, Permission::RulesRead, Permission::NatRead]),
    ("/journal", "Journal", &[Permission::UsersRead, Permission::LogsView]),
    ("/address", "Who had this address?", &[Permission::NatRead]),
    ("/people", "People", &[]),
];

/// The pages on which a role sees something.
fn menu(may: PermissionSet) -> impl Iterator<Item = (&'static str, &'static str)> {
    let is_shown = move |needs: &[Permission]| {
        needs.is_empty() || needs.iter().any(|permission| may.contains(*permission))
    };
    MENU.iter().filter(move |(.., needs)| is_shown(needs)).map(|(path, name, _)| (*path, *name))
}

/// The first page that a role sees.
pub(crate) fn first_page(may: PermissionSet) -> &'static str {
    menu(may).next().map_or("/people", |(path, _)| path)
}

/// What stands around a page.
pub(crate) struct Frame {
    pub(crate) title: String,
    /// The path of the menu's entry that is open.
    pub(crate) open: &'static str,
    pub(crate) username: String,
    may: PermissionSet,
    pub(crate) site: String,
    pub(crate) node: String,
    /// For how long the node has been up, in seconds; without end when it does not tell.
    pub(crate) up_s: u64,
    pub(crate) clock: Clock,
    /// What the last form has done.
    pub(crate) done: Option<String>,
    /// Whether it was not sent on.
    pub(crate) is_undone: bool,
    /// When a commit goes back unless somebody confirms it.
    pub(crate) goes_back: Option<u64>,
}

impl Frame {
    pub(crate) async fn of(user: &User, open: &'static str, title: impl Into<String>) -> Self {
        let (health, general, pending) = tokio::join!(
            user.get::<SystemHealth>("/api/v1/system/health"),
            user.get::<GeneralSettings>("/api/v1/system/general?consistency=local"),
            user.get::<Pending>("/api/v1/pending?consistency=local"),
        );
        // A role that may not see one of them has the page without it.
        let up_s = health.as_ref().map_or(u64::MAX, |health| health.uptime_s);
        let (node, zone) = health.map(|health| (health.node, health.timezone)).unwrap_or_default();
        Self {
            title: title.into(),
            open,
            username: user.me.username.clone(),
            may: user.may(),
            site: general.map(|general| general.name).unwrap_or_default(),
            node,
            up_s,
            clock: Clock::new(&zone, now()),
            done: None,
            is_undone: user.is_undone,
            goes_back: pending.ok().and_then(|pending| pending.confirm_deadline),
        }
    }

    pub(crate) fn menu(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        menu(self.may)
    }

    /// Whether there is anybody to be found.
    pub(crate) fn finds(&self) -> bool {
        self.may.contains(Permission::SubscribersRead)
    }

    /// How long a commit still waits.
    pub(crate) fn left(&self) -> Option<String> {
        let left = self.goes_back?.saturating_sub(self.clock.now.as_secs());
        Some(text::countdown(left))
    }
}

/// A page as an answer.
pub(crate) fn html(page: &impl Template) -> Response {
    match page.render() {
        Ok(text) => Html(text).into_response(),
        Err(error) => {
            tracing::error!(%error, "a page of the console could not be made");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

/// Another page, after something was done.
pub(crate) fn go_to(path: &str) -> Response {
    Redirect::to(path).into_response()
}

/// Back to a place on a page after something was done there, to the same part of a long list.
pub(crate) fn back_to(user: &User, page: &str, place: &str) -> Response {
    let is_same = |from: &&str| from.split('?').next() == Some(page);
    let from = user.from.as_deref().filter(is_same).unwrap_or(page);
    go_to(&format!("{from}#{place}"))
}

/// The page of a form once more, which says why it was refused.
pub(crate) fn again(refused: &Refused, page: &impl Template) -> Response {
    (refused.status, html(page)).into_response()
}

/// The page to which the address of a form's target belongs: somebody loads it anew, or comes back from a login.
fn page_of(target: &Uri) -> String {
    let mut parts = target.path().split('/').skip(1);
    let page = match (parts.next(), parts.next()) {
        (Some("customer"), Some(name)) => format!("/customer/{name}"),
        (Some(first), Some(_)) => format!("/{first}"),
        _ => "/".to_owned(),
    };
    let query = target.query().map(|query| format!("?{query}"));
    page + &query.unwrap_or_default()
}

/// What an address answers that only takes forms.
pub(crate) async fn only_forms(method: Method, target: Uri) -> Response {
    match method {
        Method::GET | Method::HEAD => go_to(&page_of(&target)),
        _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
    }
}

#[derive(Template)]
#[template(path = "error.html")]
struct Trouble<'a> {
    title: &'static str,
    refused: &'a Refused,
    step: &'static str,
}

/// A page that says why there is no other one, and what to do.
pub(crate) fn trouble(refused: &Refused) -> Response {
    let (title, step) = match refused.body.code.as_str() {
        "not_initialised" => (
            "No cluster yet",
            "Run `bngctl cluster init` on the first node, or `bngctl cluster join` on a further one.",
        ),
        "starting" => {
            ("This node is starting", "The page comes by itself; another node may answer now.")
        }
        "stopping" | "out_of_service" => {
            ("This node does not answer", "Open the console on another node.")
        }
        "no_leader" => (
            "The cluster has no leader",
            "Most of the nodes must reach each other. `bngctl cluster status` names those that are missing.",
        ),
        "forbidden" | "denied" => (
            "Not for this login",
            "Somebody with the permission `users:write` can give it to the role of this user.",
        ),
        "not_found" => (
            "Not found",
            "It may have ended since. The search looks for names, addresses and lines.",
        ),
        _ => ("That did not work", "Try again; the log of this node has the cause."),
    };
    let mut response = (refused.status, html(&Trouble { title, refused, step })).into_response();
    if ["starting", "no_leader"].contains(&refused.body.code.as_str()) {
        response.headers_mut().insert("refresh", HeaderValue::from_static("2"));
    }
    response
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        trouble(&self)
    }
}

/// Whether a request that changes something, or opens a stream, comes from a page of this console. Browsers tell where from.
fn is_own(headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let Some(origin) = text(header::ORIGIN) else { return false };
    let from = origin.split_once("://").map(|(_, host)| host);
    from.is_some() && from == text(header::HOST)
}

/// Lets only own pages do anything, and tells the browser what a page may load.
pub(crate) async fn guard(request: Request, next: Next) -> Response {
    let is_write = ![Method::GET, Method::HEAD].contains(request.method());
    let is_stream = request.headers().contains_key(header::UPGRADE);
    if (is_write || is_stream) && !is_own(request.headers()) {
        return (StatusCode::FORBIDDEN, "This came from another site's page.").into_response();
    }
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CONTENT),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_begins_with_the_first_page_that_it_sees() {
        let may = |all: &[Permission]| first_page(all.iter().copied().collect());
        assert_eq!(may(Permission::ALL), "/");
        assert_eq!(may(&[Permission::NatRead, Permission::SubscribersRead]), "/subscribers");
        assert_eq!(may(&[]), "/people");
    }

    #[test]
    fn the_target_of_a_form_belongs_to_a_page() {
        for (target, want) in [
            ("/customer/a%20b/rate?undone=1", "/customer/a%20b?undone=1"),
            ("/access/bans/add", "/access"),
            ("/login/code", "/login"),
            ("/logout", "/"),
        ] {
            assert_eq!(page_of(&target.parse().unwrap()), want);
        }
    }

    #[test]
    fn another_sites_page_is_told_by_its_origin() {
        for (origin, want) in [
            (Some("https://n1.example:8443"), true),
            (Some("https://n1.example"), false),
            (Some("https://elsewhere.example:8443"), false),
            (Some("null"), false),
            (None, false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, HeaderValue::from_static("n1.example:8443"));
            if let Some(origin) = origin {
                headers.insert(header::ORIGIN, HeaderValue::from_static(origin));
            }
            assert_eq!(is_own(&headers), want, "{origin:?}");
        }
    }
}
