//! Web console for an ISP's support desk, engineers and management.
//!
//! Every page is rendered from API responses, requested in process with the logged-in user's token. Permissions, audit
//! log, lockout and 2FA are therefore those of the API, and everything the console does is also available to API
//! clients.

mod audit_log;
mod cache;
mod capacity;
mod chart;
mod client;
mod clock;
mod cluster;
mod configuration;
mod download;
mod firewall;
mod form;
mod ip_lookup;
mod layout;
mod live;
mod login;
mod outages;
mod overview;
mod subscriber;
mod subscribers;
mod text;
mod topology;
mod users;
mod verdict;

use axum::Router;
use axum::http::header;
use axum::middleware::from_fn;
use axum::response::IntoResponse;
use axum::routing::get;
use client::Console;

/// Returns the console's router, which gets its data from `api`. Requests for other paths go to `others`.
pub fn over(api: Router, others: Router) -> Router {
    let console = Console::new(api);
    Router::new()
        .merge(login::routes())
        .merge(overview::routes())
        .merge(subscriber::routes())
        .merge(subscribers::routes())
        .merge(outages::routes())
        .merge(cluster::routes())
        .merge(capacity::routes())
        .merge(audit_log::routes())
        .merge(configuration::routes())
        .merge(firewall::routes())
        .merge(ip_lookup::routes())
        .merge(users::routes())
        .method_not_allowed_fallback(layout::redirect_to_form_page)
        .layer(from_fn(layout::guard))
        .route("/console/style.css", get(async || asset("text/css", STYLE)))
        .route("/console/script.js", get(async || asset("text/javascript", SCRIPT)))
        .with_state(console)
        .fallback_service(others)
}

const STYLE: &str = include_str!("../assets/style.css");
const SCRIPT: &str = include_str!("../assets/script.js");

/// Serves a static asset. Browsers cache it for an hour, so they pick up an upgrade within that time.
fn asset(content_type: &'static str, content: &'static str) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, content_type), (header::CACHE_CONTROL, "max-age=3600")], content)
}
