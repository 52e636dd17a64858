//! The first page: is everything served, would the next failure hurt, what just changed?

mod activity;
mod alerts;
mod charts;
mod websocket;

use crate::capacity::{almost_full, growth};
use crate::chart::{self, Curve};
use crate::client::{Console, Refused, User};
use crate::clock::Clock;
use crate::cluster::takeovers::{last, takeovers};
use crate::layout::{Frame, first_page, go_to, html};
use crate::live::{Now, Part};
use crate::topology::{Drawing, draw};
use crate::verdict::{Worry, verdict};
use activity::{News, news};
use alerts::{Need, lacking, lost, waiting};
use api::Permission;
use api::types::address::PoolList;
use api::types::history::{HistoryList, Pending};
use api::types::past::DisturbanceList;
use api::types::{AuditList, ClusterStatus, SubscriberTotals};
use askama::Template;
use axum::Router;
use axum::response::Response;
use axum::routing::get;
use charts::{Mark, curves, marks};
use std::sync::Arc;

/// Times that the curves can show, in seconds, and their names. A node that has just begun would have an empty day.
const SPANS: [(u64, &str); 4] = [
    (300, "Last 5 minutes"),
    (1800, "Last 30 minutes"),
    (21_600, "Last 6 hours"),
    (86_400, "Last 24 hours"),
];

#[derive(Template)]
#[template(path = "overview/takeover.html")]
struct LastTakeover {
    last: Option<String>,
}

#[derive(Template)]
#[template(path = "overview/topology.html")]
struct Picture {
    drawing: Drawing,
}

#[derive(Template)]
#[template(path = "overview/totals.html")]
struct Totals {
    totals: SubscriberTotals,
}

#[derive(Template)]
#[template(path = "overview/alerts.html")]
struct Needs {
    needs: Vec<Need>,
    /// Whether the sentence on top already has one.
    is_worried: bool,
}

#[derive(Template)]
#[template(path = "overview/activity.html")]
struct Recent<'a> {
    news: Vec<News>,
    clock: &'a Clock,
}

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview<'a> {
    frame: Frame,
    span: &'static str,
    present: &'a Now,
    curves: Vec<Curve>,
    marks: Vec<Mark>,
}

/// Everything that changes, as the user may see it.
async fn at_present(user: &User) -> Result<Arc<Now>, Refused> {
    let (status, takeovers, totals, pools, growth, pending, audit, disturbances, clock) = tokio::join!(
        user.get::<ClusterStatus>("/api/v1/cluster"),
        takeovers(user),
        user.get::<SubscriberTotals>("/api/v1/subscribers/summary?consistency=local"),
        user.get::<PoolList>("/api/v1/pools?consistency=local"),
        growth(user),
        user.get::<Pending>("/api/v1/pending?consistency=local"),
        user.get::<AuditList>("/api/v1/auth/audit?consistency=local&limit=100"),
        user.get::<DisturbanceList>("/api/v1/subscribers/disturbances?consistency=local"),
        user.clock(),
    );
    let (status, takeovers, now) = (status?, takeovers?, clock.now);
    let verdict = verdict(&status);
    let full = pools.ok().and_then(|list| almost_full(&list.pools, growth));
    // A role that may not see something has the page without it.
    let audit = audit.map(|list| list.audit).unwrap_or_default();
    let disturbances = disturbances.map(|list| list.disturbances).unwrap_or_default();
    let mut needs = lost(&disturbances, &clock);
    needs.extend(waiting(pending.ok().as_ref(), now));
    needs.extend(lacking(&status));
    needs.extend(full.map(|text| Need { text, link: "/capacity" }));
    let news = news(audit, disturbances, &takeovers);
    let mut parts = vec![
        Part::of("verdict", &verdict)?,
        Part::of("takeover", &LastTakeover { last: last(&takeovers, now) })?,
        Part::of("drawing", &Picture { drawing: draw(&status, &takeovers, now) })?,
        Part::of("needs", &Needs { needs, is_worried: verdict.worry != Worry::None })?,
        Part::of("recent", &Recent { news, clock: &clock })?,
    ];
    if let Ok(totals) = totals {
        parts.push(Part::of("totals", &Totals { totals })?);
    }
    Ok(Arc::new(Now { verdict, clock, parts }))
}

/// The same for everybody who asks in this second.
async fn latest(user: &User) -> Result<Arc<Now>, Refused> {
    user.console.overview.get(user.may(), 1, at_present(user)).await
}

async fn show(user: User) -> Result<Response, Refused> {
    if user.lacks(Permission::ClusterRead).is_some() {
        return Ok(go_to(first_page(user.may())));
    }
    let present = latest(&user).await?;
    let frame = Frame::of(&user, "/", &*present.verdict.sentence).await;
    let to = frame.clock.now.as_secs();
    let (span_s, name) = SPANS.into_iter().find(|(s, _)| *s >= frame.up_s).unwrap_or(SPANS[3]);
    let span = (to.saturating_sub(span_s), to);
    let (curves, commits, takeovers) = tokio::join!(
        curves(&user, span),
        user.get::<HistoryList>("/api/v1/config/history?limit=50&consistency=local"),
        takeovers(&user),
    );
    let commits = commits.map(|list| list.versions).unwrap_or_default();
    let marks = marks(commits, &takeovers.unwrap_or_default(), span, &frame.clock);
    Ok(html(&Overview { frame, span: name, present: &present, curves, marks }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/", get(show)).route("/console/live", get(websocket::open))
}
