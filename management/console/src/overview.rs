//! Overview page: service and redundancy status, traffic charts, alerts and recent activity.

mod activity;
mod alerts;
mod setup;
mod websocket;

use crate::capacity::{almost_full, growth};
use crate::chart::{Axis, Chart, PERIODS, PeriodParam};
use crate::client::{Console, RequestError, User};
use crate::clock::Clock;
use crate::cluster::takeovers::{last, takeovers};
use crate::layout::{Layout, first_page, html, redirect};
use crate::live::{Fragment, LiveView};
use crate::topology::{Diagram, draw};
use crate::verdict::{Severity, verdict};
use activity::{Activity, activity};
use alerts::{Alert, commit_alert, outage_alerts, problem_alert};
use api::Permission;
use api::types::address::PoolList;
use api::types::history::Pending;
use api::types::past::DisturbanceList;
use api::types::problem::HealthCheck;
use api::types::{AuditList, ClusterStatus, SubscriberTotals};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use setup::Setup;
use std::sync::Arc;

#[derive(Template)]
#[template(path = "overview/takeover.html")]
struct LastTakeover {
    last: Option<String>,
}

#[derive(Template)]
#[template(path = "overview/topology.html")]
struct Topology {
    diagram: Diagram,
}

#[derive(Template)]
#[template(path = "overview/totals.html")]
struct Totals {
    totals: SubscriberTotals,
}

#[derive(Template)]
#[template(path = "overview/alerts.html")]
struct Alerts {
    alerts: Vec<Alert>,
    /// Whether the headline already reports a problem.
    has_problem: bool,
}

#[derive(Template)]
#[template(path = "overview/activity.html")]
struct RecentActivity<'a> {
    activity: Vec<Activity>,
    clock: &'a Clock,
}

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview<'a> {
    layout: Layout,
    period_s: u64,
    live: &'a LiveView,
    charts: Vec<Chart>,
}

/// Renders the live content of the page with the user's permissions.
async fn render_live(user: &User) -> Result<Arc<LiveView>, RequestError> {
    let (status, takeovers, totals, pools, growth, pending, audit, disturbances, clock) = tokio::join!(
        user.get::<ClusterStatus>("/api/v1/cluster"),
        takeovers(user),
        user.get::<SubscriberTotals>("/api/v1/subscribers/summary?consistency=local"),
        user.get::<PoolList>("/api/v1/pools?consistency=local"),
        growth(user),
        user.get::<Pending>("/api/v1/pending?consistency=local"),
        user.get::<AuditList>(
            "/api/v1/auth/audit?consistency=local&kind=change,subscriber&limit=100"
        ),
        user.get::<DisturbanceList>("/api/v1/subscribers/disturbances?consistency=local"),
        user.clock(),
    );
    let status = status?;
    let takeovers = takeovers?;
    let now = clock.now;
    let verdict = verdict(&status);
    let full = pools.ok().and_then(|list| almost_full(&list.pools, growth));
    // Render the page without the data that the role may not read.
    let audit = audit.map(|list| list.audit).unwrap_or_default();
    let disturbances = disturbances.map(|list| list.disturbances).unwrap_or_default();
    let mut alerts = outage_alerts(&disturbances, &clock);
    if let Some(alert) = commit_alert(pending.ok().as_ref(), now) {
        alerts.push(alert);
    }
    alerts.extend(status.problems.iter().map(problem_alert));
    // The forecast can warn earlier than the health check.
    let is_reported = status.problems.iter().any(|problem| problem.check == HealthCheck::Pools);
    if !is_reported && let Some(text) = full {
        alerts.push(Alert { text, link: "/capacity" });
    }
    let activity = activity(audit, disturbances, &takeovers);
    let mut parts = vec![
        Fragment::of("verdict", &verdict)?,
        Fragment::of("takeover", &LastTakeover { last: last(&takeovers, now) })?,
        Fragment::of("drawing", &Topology { diagram: draw(&status, &takeovers, now) })?,
        Fragment::of("needs", &Alerts { alerts, has_problem: verdict.severity != Severity::Ok })?,
        Fragment::of("recent", &RecentActivity { activity, clock: &clock })?,
    ];
    if let Ok(totals) = totals {
        parts.push(Fragment::of("setup", &Setup::of(user, &status, &totals).await)?);
        parts.push(Fragment::of("totals", &Totals { totals })?);
    }
    Ok(Arc::new(LiveView { verdict, clock, parts }))
}

/// Returns the live content, cached for one second.
async fn latest(user: &User) -> Result<Arc<LiveView>, RequestError> {
    user.console.overview.get(user.permissions(), 1, render_live(user)).await
}

async fn show(user: User, Query(period): Query<PeriodParam>) -> Result<Response, RequestError> {
    if user.missing_permission(Permission::ClusterRead).is_some() {
        return Ok(redirect(first_page(user.permissions())));
    }
    let live = latest(&user).await?;
    let layout = Layout::of(&user, "/", &*live.verdict.summary).await;
    let period_s = period.or_default(PERIODS, layout.up_s);
    let charts = Chart::of_cluster(&user, &Axis::of(&user, &layout.clock, period_s).await).await;
    Ok(html(&Overview { layout, period_s, live: &live, charts }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/", get(show)).route("/console/live", get(websocket::open))
}
