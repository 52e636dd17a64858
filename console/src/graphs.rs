//! Graphs page: traffic of the cluster and of each group, and the use of each pool.

use crate::chart::{Axis, Chart, PERIODS, PeriodParam, Unit};
use crate::client::{Console, RequestError, User};
use crate::form::{Paged, Pagination};
use crate::layout::{Layout, html};
use api::types::status::MetricNames;
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;

#[derive(Template)]
#[template(path = "graphs.html")]
struct Page {
    layout: Layout,
    period_s: u64,
    charts: Vec<Chart>,
    pools: Paged<String>,
}

async fn show(
    user: User,
    Query(period): Query<PeriodParam>,
    Query(pagination): Query<Pagination>,
) -> Result<Response, RequestError> {
    let (layout, names) = tokio::join!(
        Layout::of(&user, "/graphs", "Graphs"),
        user.get::<MetricNames>("/api/v1/metrics/list")
    );
    let (names, period_s) = (names?.names, period.or_default(PERIODS, layout.up_s));
    let between = |prefix, suffix| -> Vec<String> {
        names
            .iter()
            .filter_map(|name| name.strip_prefix(prefix)?.strip_suffix(suffix))
            .map(Into::into)
            .collect()
    };
    let axis = Axis::of(&user, &layout.clock, period_s).await;
    let mut charts = Chart::of_cluster(&user, &axis).await;
    for group in between("group.", ".bps_down") {
        charts.extend(
            Chart::of_traffic(&user, format!("Group {group}"), &format!("group.{group}"), &axis)
                .await,
        );
    }
    let pools = Paged::of(between("pool.", ".addresses_percent"), pagination.page("pools"));
    for pool in &pools.rows {
        let series = [
            ("Addresses in use", format!("pool.{pool}.addresses_percent")),
            ("CGNAT port blocks in use", format!("pool.{pool}.blocks_percent")),
        ];
        charts.extend(
            Chart::of_series(&user, format!("Pool {pool}"), Unit::Percent, &series, &axis).await,
        );
    }
    Ok(html(&Page { layout, period_s, charts, pools }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/graphs", get(show))
}
