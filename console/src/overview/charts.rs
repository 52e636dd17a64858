//! Session and traffic charts of the overview, with markers for commits and failovers.

use super::activity::describe_takeover;
use crate::chart::{self, Curve, TimeSpan};
use crate::client::User;
use crate::clock::Clock;
use crate::text;
use api::types::history::HistoryEntry;
use api::types::past::Takeover;
use api::types::status::Series;
use std::cmp::Reverse;

/// A marker on the charts. Line style and symbol identify its kind without relying on colour.
pub(super) struct Mark {
    at_s: u64,
    pub(super) x: u64,
    /// CSS class: `commit` or `takeover`.
    pub(super) class: &'static str,
    pub(super) sign: &'static str,
    pub(super) text: String,
}

fn newest(series: &Series) -> f64 {
    series.points.last().map_or(0.0, |point| point.v)
}

fn highest(series: &Series) -> f64 {
    series.points.iter().map(|point| point.max).fold(0.0, f64::max)
}

/// Truncates a sample to a non-negative integer for display.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a value for display")]
fn to_integer(value: f64) -> u64 {
    value.max(0.0) as u64
}

/// Formats a sample.
type Format = fn(u64) -> String;

pub(super) async fn curves(user: &User, span: TimeSpan) -> Vec<Curve> {
    let shown: [(&str, &str, Format); 3] = [
        ("sessions", "sessions.total", text::count),
        ("download", "traffic.bps_out", text::rate),
        ("upload", "traffic.bps_in", text::rate),
    ];
    let mut curves = Vec::new();
    for (name, series, format_value) in shown {
        let path =
            format!("/api/v1/metrics/series?name={series}&range_secs={}", span.to - span.from);
        let Ok(series) = user.get::<Series>(&path).await else { continue };
        let line = chart::line(&series.points, span, u64::from(series.interval_secs));
        let (now, peak) =
            (format_value(to_integer(newest(&series))), format_value(to_integer(highest(&series))));
        curves.push(Curve { name, now, peak, line });
    }
    curves
}

/// Returns the markers for commits and failovers within `span`, newest first.
pub(super) fn marks(
    commits: Vec<HistoryEntry>,
    takeovers: &[Takeover],
    span: TimeSpan,
    clock: &Clock,
) -> Vec<Mark> {
    let mark = |at_s, class, sign, what: String| {
        let text = format!("{} {what}", clock.when(at_s));
        Mark { at_s, x: chart::x_of(at_s, span), class, sign, text }
    };
    let commits = commits.into_iter().map(|one| {
        let what = format!("{} committed version {}", one.created_by, one.version);
        mark(one.created_at, "commit", "┊", what)
    });
    let takeovers = takeovers
        .iter()
        .map(|one| mark(one.at, "takeover", "┃", format!("{} {}", one.to, describe_takeover(one))));
    let mut marks: Vec<_> = commits.chain(takeovers).filter(|mark| mark.at_s > span.from).collect();
    marks.sort_by_key(|mark| Reverse(mark.at_s));
    marks
}
