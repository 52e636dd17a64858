//! The page of the worst places and lines, and that of one place's last day and lines.

use crate::chart::{Axis, Chart, PeriodParam};
use crate::client::{Console, RequestError, User};
use crate::layout::{Layout, html};
use crate::subscriber::charts;
use crate::text::url_encode;
use api::types::past::LineHistory;
use api::types::quality::{QualityReport, percent};
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;
use serde::Deserialize;

#[derive(Template)]
#[template(path = "quality.html")]
struct Page {
    layout: Layout,
    report: QualityReport,
}

async fn show(user: User) -> Result<Response, RequestError> {
    let (layout, report) = tokio::join!(
        Layout::of(&user, "/quality", "Line quality"),
        user.get("/api/v1/subscribers/quality")
    );
    Ok(html(&Page { layout, report: report? }))
}

#[derive(Deserialize)]
struct PlaceParams {
    #[serde(default)]
    name: String,
    period: Option<u64>,
}

#[derive(Template)]
#[template(path = "place.html")]
struct PlacePage {
    layout: Layout,
    /// This page's URL up to a further query parameter.
    link: String,
    period_s: u64,
    charts: Vec<Chart>,
    /// The ranking with this place's lines.
    report: QualityReport,
}

async fn show_place(
    user: User,
    Query(PlaceParams { name, period }): Query<PlaceParams>,
) -> Result<Response, RequestError> {
    let path = format!("/api/v1/subscribers/place?name={}", url_encode(&name));
    let lines_path = format!("/api/v1/subscribers/quality?place={}", url_encode(&name));
    let link = format!("/quality/place?name={}&", url_encode(&name));
    let (layout, history, report) = tokio::join!(
        Layout::of(&user, "/quality", format!("Place {name}")),
        user.get::<LineHistory>(&path),
        user.get(&lines_path)
    );
    let history = history?;
    let now_s = layout.clock.now.as_secs();
    let recorded_s = history.steps.first().map_or(0, |first| now_s.saturating_sub(first.at));
    let period_s = PeriodParam { period }.or_default(charts::PERIODS, recorded_s);
    let charts = charts::charts(&history, &Axis::of(&user, &layout.clock, period_s).await);
    Ok(html(&PlacePage { layout, link, period_s, charts, report: report? }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/quality", get(show)).route("/quality/place", get(show_place))
}
