//! The console: pages for the support desk, the engineer and the owner of a provider.
//!
//! Every page is made of answers of the API, asked within the process with the login of whoever looks at it. So permissions, audit trail,
//! lockout and the second factor are those of the API, and whatever a page shows or does, a program can have or do as well.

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

/// Pages made of the answers of `api`; `others` answers at all other paths.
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
        .method_not_allowed_fallback(layout::only_forms)
        .layer(from_fn(layout::guard))
        .route("/console/style.css", get(async || asset("text/css", STYLE)))
        .route("/console/script.js", get(async || asset("text/javascript", SCRIPT)))
        .with_state(console)
        .fallback_service(others)
}

const STYLE: &str = include_str!("../assets/style.css");
const SCRIPT: &str = include_str!("../assets/script.js");

/// The same octets for every page; a browser asks again after an hour, so that an upgrade is seen.
fn asset(kind: &'static str, octets: &'static str) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, kind), (header::CACHE_CONTROL, "max-age=3600")], octets)
}
