//! Common page layout (menu, search, current user, commit-confirm countdown), error pages and security headers.

use crate::client::{RequestError, User};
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

/// Content Security Policy: same-origin resources only, and no framing.
const CONTENT_SECURITY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
                       form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// A menu entry: path, label and permissions, any one of which makes the entry visible.
type Entry = (&'static str, &'static str, &'static [Permission]);

/// The menu, grouped by task.
#[rustfmt::skip]
const MENU: &[(&str, &[Entry])] = &[
    ("Monitor", &[
        ("/", "Overview", &[Permission::ClusterRead]),
        ("/graphs", "Graphs", &[Permission::DashboardView]),
        ("/capacity", "Capacity", &[Permission::DhcpRead, Permission::InterfacesRead]),
    ]),
    ("Support", &[
        ("/subscribers", "Subscribers", &[Permission::SubscribersRead]),
        ("/subscribers/customers", "Customers", &[Permission::SubscribersRead]),
        ("/disturbances", "Outages", &[Permission::SubscribersRead]),
        ("/quality", "Line quality", &[Permission::SubscribersRead]),
        ("/address", "IP lookup", &[Permission::NatRead]),
    ]),
    ("Service", &[
        ("/settings?at=plans", "Plans", &[Permission::BackupRead]),
        ("/limits", "Shared limits", &[Permission::SubscribersRead]),
        ("/settings?at=pools", "Pools", &[Permission::BackupRead]),
        ("/settings?at=radius", "RADIUS", &[Permission::BackupRead]),
        ("/settings?at=walled_garden", "Walled garden", &[Permission::BackupRead]),
    ]),
    ("Network", &[
        ("/cluster", "Cluster", &[Permission::ClusterRead]),
        ("/settings?at=groups", "Groups", &[Permission::BackupRead]),
        ("/settings?at=bgp", "BGP", &[Permission::BackupRead]),
        ("/settings?at=ospf", "OSPF", &[Permission::BackupRead]),
        ("/l2tp", "L2TP", &[Permission::SubscribersRead]),
        ("/access", "Firewall", &[Permission::PolicyRead, Permission::RulesRead, Permission::NatRead]),
    ]),
    ("System", &[
        ("/settings", "Settings", &[Permission::BackupRead]),
        ("/journal", "Audit log", &[Permission::UsersRead, Permission::LogsView]),
        ("/people", "Users", &[]),
    ]),
];

/// The heading of a menu group, and the paths and labels of its entries.
type MenuGroup = (&'static str, Vec<(&'static str, &'static str)>);

/// Returns the menu entries that a role may see.
fn menu(permissions: PermissionSet) -> Vec<MenuGroup> {
    let mut groups = Vec::new();
    for &(heading, entries) in MENU {
        let mut shown = Vec::new();
        for &(path, label, needs) in entries {
            let is_for_everyone = needs.is_empty();
            if is_for_everyone || needs.iter().any(|needed| permissions.contains(*needed)) {
                shown.push((path, label));
            }
        }
        if !shown.is_empty() {
            groups.push((heading, shown));
        }
    }
    groups
}

/// Returns the path of the menu entry that links to `path`, if there is one.
pub(crate) fn menu_entry(path: &str) -> Option<&'static str> {
    MENU.iter().flat_map(|(_, entries)| *entries).map(|(path, ..)| *path).find(|own| *own == path)
}

/// Returns the first page that a role may see.
pub(crate) fn first_page(permissions: PermissionSet) -> &'static str {
    menu(permissions).first().map_or("/people", |(_, entries)| entries[0].0)
}

/// Data for the layout template `page.html`.
pub(crate) struct Layout {
    pub(crate) title: String,
    /// Path of the current menu entry.
    pub(crate) open: &'static str,
    pub(crate) username: String,
    permissions: PermissionSet,
    pub(crate) site: String,
    pub(crate) node: String,
    pub(crate) is_simulated: bool,
    pub(crate) clock: Clock,
    /// Success message of the last form submission.
    pub(crate) done: Option<String>,
    /// Whether the last form submission was discarded because the login had expired.
    pub(crate) was_discarded: bool,
    /// Unix time at which an unconfirmed commit rolls back.
    pub(crate) rollback_at: Option<u64>,
}

impl Layout {
    pub(crate) async fn of(user: &User, open: &'static str, title: impl Into<String>) -> Self {
        let (health, general, pending) = tokio::join!(
            user.get::<SystemHealth>("/api/v1/system/health"),
            user.get::<GeneralSettings>("/api/v1/system/general?consistency=local"),
            user.get::<Pending>("/api/v1/pending?consistency=local"),
        );
        // Render the page without the values that the role may not read.
        let is_simulated = health.as_ref().is_ok_and(|health| health.simulated);
        let (node, zone) = health.map(|health| (health.node, health.timezone)).unwrap_or_default();
        Self {
            title: title.into(),
            open,
            username: user.me.username.clone(),
            permissions: user.permissions(),
            site: general.map(|general| general.name).unwrap_or_default(),
            node,
            is_simulated,
            clock: Clock::new(&zone, now()),
            done: None,
            was_discarded: user.was_discarded,
            rollback_at: pending.ok().and_then(|pending| pending.confirm_deadline),
        }
    }

    pub(crate) fn menu(&self) -> Vec<MenuGroup> {
        menu(self.permissions)
    }

    /// Whether to show the subscriber search.
    pub(crate) fn shows_search(&self) -> bool {
        self.permissions.contains(Permission::SubscribersRead)
    }

    /// Formats the time left to confirm a commit.
    pub(crate) fn time_left(&self) -> Option<String> {
        let time_left = self.rollback_at?.saturating_sub(self.clock.now.as_secs());
        Some(text::countdown(time_left))
    }
}

/// Renders a template as a response.
pub(crate) fn html(page: &impl Template) -> Response {
    match page.render() {
        Ok(text) => Html(text).into_response(),
        Err(error) => {
            tracing::error!(%error, "cannot render a console page");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    }
}

/// Redirects after a successful form submission.
pub(crate) fn redirect(path: &str) -> Response {
    Redirect::to(path).into_response()
}

/// Redirects to an anchor on `page`, keeping the pagination of the page that submitted the form.
pub(crate) fn redirect_back(user: &User, page: &str, anchor: &str) -> Response {
    let from = match user.from.as_deref() {
        Some(from) if from.split('?').next() == Some(page) => from,
        _ => page,
    };
    redirect(&format!("{from}#{anchor}"))
}

/// Renders a form's page again, with the status code of the error.
pub(crate) fn with_error_status(refused: &RequestError, page: &impl Template) -> Response {
    (refused.status, html(page)).into_response()
}

/// Returns the page that a form's action URL belongs to. Browsers GET that URL after a reload or a login.
fn page_of(target: &Uri) -> String {
    let mut parts = target.path().split('/').skip(1);
    let page = match (parts.next(), parts.next()) {
        (Some("customer"), Some(name)) => format!("/customer/{name}"),
        (Some("subscribers"), Some("customers")) => "/subscribers/customers".to_owned(),
        (Some(first), Some(_)) => format!("/{first}"),
        _ => "/".to_owned(),
    };
    let query = target.query().map(|query| format!("?{query}"));
    page + &query.unwrap_or_default()
}

/// Fallback for POST-only routes: redirects a GET to the form's page.
pub(crate) async fn redirect_to_form_page(method: Method, target: Uri) -> Response {
    match method {
        Method::GET | Method::HEAD => redirect(&page_of(&target)),
        _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
    }
}

#[derive(Template)]
#[template(path = "error.html")]
struct ErrorPage<'a> {
    title: &'static str,
    refused: &'a RequestError,
    step: &'static str,
}

/// Renders an error page with a suggested action.
pub(crate) fn error_page(refused: &RequestError) -> Response {
    let (title, step) = match refused.body.code.as_str() {
        "not_initialised" => (
            "No cluster yet",
            "Run `bngctl cluster init` on the first node, or `bngctl cluster join` on an additional node.",
        ),
        "starting" => (
            "This node is starting",
            "This page reloads automatically. Another node may already be available.",
        ),
        "stopping" | "out_of_service" => {
            ("This node is unavailable", "Open the console on another node.")
        }
        "no_leader" => (
            "The cluster has no leader",
            "A majority of the nodes must be able to reach each other. `bngctl cluster status` shows which are unreachable.",
        ),
        "forbidden" | "denied" => (
            "Permission denied",
            "A user with the permission `users:write` can add the missing permission to your role.",
        ),
        "not_found" => (
            "Not found",
            "It may have ended or been removed. You can search by name, address or circuit ID.",
        ),
        _ => ("Request failed", "Try again. This node's log has the cause."),
    };
    let mut response = (refused.status, html(&ErrorPage { title, refused, step })).into_response();
    if ["starting", "no_leader"].contains(&refused.body.code.as_str()) {
        response.headers_mut().insert("refresh", HeaderValue::from_static("2"));
    }
    response
}

impl IntoResponse for RequestError {
    fn into_response(self) -> Response {
        error_page(&self)
    }
}

/// Returns the value of a header; `None` if it is missing or not printable ASCII.
pub(crate) fn header_text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

/// CSRF check: whether the request's `Origin` header matches its `Host`.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let Some(origin) = header_text(headers, header::ORIGIN) else { return false };
    let Some((_scheme, host)) = origin.split_once("://") else { return false };
    header_text(headers, header::HOST) == Some(host)
}

/// Middleware that rejects cross-origin writes and WebSocket upgrades, and sets the security headers.
pub(crate) async fn guard(request: Request, next: Next) -> Response {
    let is_write = ![Method::GET, Method::HEAD].contains(request.method());
    let is_stream = request.headers().contains_key(header::UPGRADE);
    if (is_write || is_stream) && !is_same_origin(request.headers()) {
        return (StatusCode::FORBIDDEN, "Cross-origin request rejected.").into_response();
    }
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY),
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
    fn a_role_starts_on_the_first_page_it_may_see() {
        let permissions = |all: &[Permission]| first_page(all.iter().copied().collect());
        assert_eq!(permissions(Permission::ALL), "/");
        assert_eq!(
            permissions(&[Permission::NatRead, Permission::SubscribersRead]),
            "/subscribers"
        );
        assert_eq!(permissions(&[]), "/people");
    }

    #[test]
    fn a_form_action_maps_to_its_page() {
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
    fn cross_origin_requests_are_detected() {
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
            assert_eq!(is_same_origin(&headers), want, "{origin:?}");
        }
    }
}
