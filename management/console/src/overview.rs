//! Overview page: service and redundancy status, traffic charts, alerts and recent activity.

mod activity;
mod alerts;
mod setup;
mod websocket;

use crate::chart::{Axis, Chart, PERIODS, PeriodParam};
use crate::client::{Console, RequestError, User};
use crate::clock::Clock;
use crate::cluster::takeovers::{last, takeovers};
use crate::layout::{Layout, first_page, html, redirect};
use crate::live::{Fragment, LiveView};
use crate::topology::{Diagram, draw};
use crate::verdict::{Severity, verdict};
use activity::{Activity, activity};
use alerts::{Alert, acknowledged_text, loss_alert, outage_alerts, problem_alert};
use api::Permission;
use api::types::past::DisturbanceList;
use api::types::problem::ProblemSeverity;
use api::types::quality::QualityReport;
use api::types::status::MetricNames;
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
    acknowledged: Vec<String>,
    /// Whether there is a warning, acknowledged or not.
    has_warnings: bool,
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
    let (status, takeovers, totals, audit, disturbances, quality, clock) = tokio::join!(
        user.get::<ClusterStatus>("/api/v1/cluster"),
        takeovers(user),
        user.get::<SubscriberTotals>("/api/v1/subscribers/summary?consistency=local"),
        user.get::<AuditList>(
            "/api/v1/auth/audit?consistency=local&kind=change,subscriber&limit=100"
        ),
        user.get::<DisturbanceList>("/api/v1/subscribers/disturbances?consistency=local"),
        user.get::<QualityReport>("/api/v1/subscribers/quality?consistency=local"),
        user.clock(),
    );
    let status = status?;
    let takeovers = takeovers?;
    let now = clock.now;
    let verdict = verdict(&status);
    // Render the page without the data that the role may not read.
    let audit = audit.map(|list| list.audit).unwrap_or_default();
    let disturbances = disturbances.map(|list| list.disturbances).unwrap_or_default();
    let mut alerts = outage_alerts(&disturbances, &clock);
    alerts.extend(status.problems.iter().map(|problem| problem_alert(problem, &clock)));
    alerts.extend(loss_alert(&quality.unwrap_or_default().places));
    let found = Vec::from_iter(status.problems.iter().chain(&status.acknowledged));
    let alerts = Alerts {
        alerts,
        has_problem: verdict.severity != Severity::Ok,
        acknowledged: found.iter().filter_map(|one| acknowledged_text(one, &clock)).collect(),
        has_warnings: found.iter().any(|problem| problem.severity == ProblemSeverity::Warning),
    };
    let activity = activity(audit, disturbances, &takeovers);
    let mut parts = vec![
        Fragment::of("verdict", &verdict)?,
        Fragment::of("takeover", &LastTakeover { last: last(&takeovers, now) })?,
        Fragment::of("drawing", &Topology { diagram: draw(&status, &takeovers, now) })?,
        Fragment::of("needs", &alerts)?,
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
    let series = user.get::<MetricNames>("/api/v1/metrics/list").await;
    let period_s = period.or_default(PERIODS, series.map_or(0, |series| series.recorded_s));
    let charts = Chart::of_cluster(&user, &Axis::of(&user, &layout.clock, period_s).await).await;
    Ok(html(&Overview { layout, period_s, live: &live, charts }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/", get(show)).route("/console/live", get(websocket::open))
}
