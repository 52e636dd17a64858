//! Graphs page: traffic of the cluster and of each group, and the use of each pool.

use crate::chart::{Axis, Chart, PERIODS, PeriodParam, TimeSpan, Unit};
use crate::client::{Console, RequestError, User};
use crate::clock::Clock;
use crate::form::{FormData, Paged, Pagination, invalid};
use crate::layout::{Layout, html};
use crate::text::url_encode;
use api::types::status::{MetricNames, SeriesQuery};
use api::types::zone::parse_time;
use askama::Template;
use axum::Router;
use axum::extract::Query;
use axum::response::Response;
use axum::routing::get;

#[derive(Template)]
#[template(path = "graphs.html")]
struct Page {
    layout: Layout,
    /// 0 for a range of dates.
    period_s: u64,
    range: FormData,
    charts: Vec<Chart>,
    pools: Paged<String>,
}

impl Page {
    /// Returns this page's URL up to the number of a page of pools.
    fn page_link(&self) -> String {
        let from = url_encode(self.range.text("from"));
        let to = url_encode(self.range.text("to"));
        format!("/graphs?period={}&from={from}&to={to}&list=pools&page=", self.period_s)
    }
}

/// Parses a field with a time in the site's time zone into Unix seconds; `None` if it is empty.
fn time_field(form: &FormData, name: &str, clock: &Clock) -> Result<Option<u64>, RequestError> {
    let Some(text) = form.given(name) else { return Ok(None) };
    match parse_time(&format!("{text} {}", clock.zone())) {
        Ok(at) => Ok(Some(at.as_secs())),
        Err(error) => Err(invalid(name, error.to_string())),
    }
}

/// Returns the range of dates that the form asks for, if any. Without an end, it lasts until now.
fn chosen_span(form: &FormData, clock: &Clock) -> Result<Option<TimeSpan>, RequestError> {
    let now = clock.now.as_secs();
    let kept_s = u64::from(SeriesQuery::RANGE_MAX);
    let (from, to) = match (time_field(form, "from", clock)?, time_field(form, "to", clock)?) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return Err(invalid("from", "is required")),
        (Some(from), to) => (from, to.map_or(now, |to| to.min(now))),
    };
    if from >= to {
        return Err(invalid("from", "must be before the end, and in the past"));
    }
    if to + kept_s <= now {
        return Err(invalid("to", "is too long ago: graphs are kept for 30 days"));
    }
    Ok(Some(TimeSpan { from: from.max(now.saturating_sub(kept_s)), to }))
}

/// Returns the groups or pools that have a series: the part of each series name between `prefix` and `suffix`.
fn names_between(series: &[String], prefix: &str, suffix: &str) -> Vec<String> {
    series
        .iter()
        .filter_map(|name| name.strip_circumfix(prefix, suffix))
        .map(str::to_owned)
        .collect()
}

async fn show(
    user: User,
    Query(period): Query<PeriodParam>,
    Query(pagination): Query<Pagination>,
    Query(range): Query<FormData>,
) -> Result<Response, RequestError> {
    let (layout, names) = tokio::join!(
        Layout::of(&user, "/graphs", "Graphs"),
        user.get::<MetricNames>("/api/v1/metrics/list")
    );
    let MetricNames { names, recorded_s, .. } = names?;
    let period_s = period.or_default(PERIODS, recorded_s);
    let (chosen, range) = match chosen_span(&range, &layout.clock) {
        Ok(chosen) => (chosen, range),
        Err(refused) => (None, range.with("from", "").refused(&refused)),
    };
    let span = chosen.unwrap_or_else(|| TimeSpan::ending_at(layout.clock.now.as_secs(), period_s));
    let period_s = if chosen.is_some() { 0 } else { period_s };
    let axis = Axis::of_span(&user, &layout.clock, span).await;
    let mut charts = Chart::of_cluster(&user, &axis).await;
    for group in names_between(&names, "group.", ".bps_down") {
        let title = format!("Group {group}");
        let series = format!("group.{group}");
        if let Some(chart) = Chart::of_traffic(&user, title, &series, &axis).await {
            charts.push(chart);
        }
    }
    let pools = names_between(&names, "pool.", ".addresses_percent");
    let pools = Paged::of(pools, pagination.page("pools"));
    for pool in &pools.rows {
        let series = [
            ("Addresses in use", format!("pool.{pool}.addresses_percent")),
            ("CGNAT port blocks in use", format!("pool.{pool}.blocks_percent")),
        ];
        let title = format!("Pool {pool}");
        if let Some(chart) = Chart::of_series(&user, title, Unit::Percent, &series, &axis).await {
            charts.push(chart);
        }
    }
    Ok(html(&Page { layout, period_s, range, charts, pools }))
}

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/graphs", get(show))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subscriber::snapshot::example::NOW;

    #[test]
    fn a_range_is_in_local_time_and_within_what_is_kept() {
        let span = |from: &str, to: &str| {
            let form = FormData::from([("from", from.to_owned()), ("to", to.to_owned())]);
            let span = chosen_span(&form, &Clock::new("Europe/Berlin", NOW)).ok()?;
            Some(span.map(|span| (NOW.as_secs() - span.from, NOW.as_secs() - span.to)))
        };
        assert_eq!(span("", ""), Some(None));
        assert_eq!(span("2026-12-24T13:00", "2026-12-24T14:00"), Some(Some((7200, 3600))));
        assert_eq!(span("2026-01-01T00:00", "2027-01-01T00:00"), Some(Some((2_592_000, 0))));
        for (from, to) in [
            ("", "2026-12-24T14:00"),
            ("soon", ""),
            ("2026-12-25T00:00", ""),
            ("2026-01-01T00:00", "2026-02-01T00:00"),
        ] {
            assert_eq!(span(from, to), None, "{from} {to}");
        }
    }
}
