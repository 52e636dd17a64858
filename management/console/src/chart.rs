//! Time series charts. The page carries their data, which `assets/charts.js` draws.

use crate::client::User;
use crate::clock::Clock;
use crate::cluster::takeovers::{describe_takeover, takeovers};
use crate::text::{self, url_encode};
use api::types::history::HistoryList;
use api::types::status::Series;
use askama::Template;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;

/// Maximum number of points of a line.
const POINTS_MAX: u64 = 300;

/// The time axis of a chart, in Unix seconds.
#[derive(Clone, Copy)]
pub(crate) struct TimeSpan {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl TimeSpan {
    pub(crate) fn ending_at(to: u64, length_s: u64) -> Self {
        Self { from: to.saturating_sub(length_s), to }
    }

    pub(crate) fn length_s(self) -> u64 {
        self.to.saturating_sub(self.from)
    }
}

/// A length of time to show: its seconds and its label.
pub(crate) type Period = (u64, &'static str);

pub(crate) const PERIODS: &[Period] = &[
    (300, "5 min"),
    (3600, "1 hour"),
    (21_600, "6 hours"),
    (86_400, "24 hours"),
    (604_800, "7 days"),
    (2_592_000, "30 days"),
];

/// The query parameter that selects a period, in seconds.
#[derive(Clone, Copy, Default, Deserialize)]
pub(crate) struct PeriodParam {
    pub(crate) period: Option<u64>,
}

impl PeriodParam {
    /// Returns the selected period. The default is a day, or less on a node that has not recorded that long.
    pub(crate) fn or_default(self, periods: &[Period], recorded_s: u64) -> u64 {
        let wanted = self.period.unwrap_or(recorded_s.min(86_400));
        let lengths: Vec<u64> = periods.iter().map(|(seconds, _)| *seconds).collect();
        match lengths.iter().find(|seconds| **seconds >= wanted) {
            Some(long_enough) => *long_enough,
            None => lengths.iter().copied().max().unwrap_or(wanted),
        }
    }
}

/// The unit of a chart's values.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Unit {
    Rate,
    Count,
    Percent,
    Milliseconds,
}

impl Unit {
    #[expect(clippy::cast_possible_truncation, reason = "a value for display")]
    fn format(self, value: f64) -> String {
        let whole = value.round() as u64;
        match self {
            Self::Rate => text::rate(whole),
            Self::Count => text::count(whole),
            Self::Percent => format!("{whole} %"),
            Self::Milliseconds => format!("{whole} ms"),
        }
    }
}

/// The samples of one line.
pub(crate) struct Line {
    pub(crate) name: &'static str,
    /// Seconds between two samples.
    pub(crate) step_s: u64,
    /// Times and values, oldest first.
    pub(crate) points: Vec<(u64, f64)>,
}

/// A failover or commit, drawn as a vertical line.
#[derive(Serialize)]
pub(crate) struct Mark {
    at: u64,
    is_failover: bool,
    text: String,
}

/// The time axis and markers that the charts of one page share.
pub(crate) struct Axis {
    pub(crate) span: TimeSpan,
    zone: String,
    marks: Vec<Mark>,
}

impl Axis {
    /// Returns the axis for the last `length_s` seconds, with the failovers and commits that the user may see.
    pub(crate) async fn of(user: &User, clock: &Clock, length_s: u64) -> Self {
        Self::of_span(user, clock, TimeSpan::ending_at(clock.now.as_secs(), length_s)).await
    }

    /// Like [`Self::of`], for any time.
    pub(crate) async fn of_span(user: &User, clock: &Clock, span: TimeSpan) -> Self {
        let commits = user.get::<HistoryList>("/api/v1/config/history?limit=50&consistency=local");
        let (commits, takeovers) = tokio::join!(commits, takeovers(user));
        let commits = commits.into_iter().flat_map(|list| list.versions).map(|one| Mark {
            at: one.created_at,
            is_failover: false,
            text: format!("{} committed version {}", one.created_by, one.version),
        });
        // The first assignment of a new group has no previous node, and is not a failover.
        let takeovers =
            takeovers.into_iter().flatten().filter(|one| one.from.is_some()).map(|one| Mark {
                at: one.at,
                is_failover: true,
                text: format!("{} {}", one.to, describe_takeover(&one)),
            });
        let marks = takeovers
            .chain(commits)
            .filter(|mark| mark.at > span.from && mark.at <= span.to)
            .collect();
        Self { span, zone: clock.zone().to_owned(), marks }
    }
}

#[derive(Template)]
#[template(path = "chart.html")]
pub(crate) struct Chart {
    pub(crate) title: String,
    /// The name, latest value and peak of each line.
    pub(crate) summaries: Vec<(&'static str, String, String)>,
    /// JSON for the script.
    data: String,
}

/// Returns the mean of each of `count` steps from `start`, rounded to two decimals; `None` where there is no sample.
fn resample(line: &Line, start: u64, step_s: u64, count: u64) -> Vec<Option<f64>> {
    let mut sums = BTreeMap::<u64, (f64, f64)>::new();
    for (at, value) in line.points.iter().filter(|(at, _)| *at >= start) {
        let (sum, samples) = sums.entry((at - start) / step_s).or_default();
        *sum += value;
        *samples += 1.0;
    }
    (0..count)
        .map(|step| sums.get(&step).map(|(sum, samples)| (100.0 * sum / samples).round() / 100.0))
        .collect()
}

impl Chart {
    /// Returns `None` if no line has a sample.
    pub(crate) fn new(
        title: impl Into<String>,
        unit: Unit,
        lines: &[Line],
        axis: &Axis,
    ) -> Option<Self> {
        let TimeSpan { from, to } = axis.span;
        let finest_s = lines.iter().map(|line| line.step_s).max()?.max(1);
        // Sample times can be a second off, so a step of one second would have gaps.
        let step_s = (axis.span.length_s() / POINTS_MAX).max(3).next_multiple_of(finest_s);
        let first = lines.iter().filter_map(|line| line.points.first()).map(|(at, _)| *at).min()?;
        // Samples fall in the middle of the steps, and the steps before the first one are left out.
        let start = (first + from.saturating_sub(first).next_multiple_of(step_s))
            .saturating_sub(finest_s / 2);
        let count = to.saturating_sub(start) / step_s + 1;
        let resampled: Vec<_> =
            lines.iter().map(|line| (line.name, resample(line, start, step_s, count))).collect();
        let mut summaries = Vec::new();
        for (name, values) in &resampled {
            let Some(latest) = values.iter().flatten().next_back() else { continue };
            let peak = values.iter().flatten().copied().fold(0.0, f64::max);
            summaries.push((*name, unit.format(*latest), unit.format(peak)));
        }
        if summaries.is_empty() {
            return None;
        }
        let data = json!({
            "unit": unit, "from": from, "to": to, "start": start + step_s / 2, "step": step_s,
            "lines": resampled, "marks": axis.marks, "zone": axis.zone,
        });
        Some(Self { title: title.into(), summaries, data: data.to_string() })
    }

    /// Charts recorded series, given by label and name. Those that do not exist or may not be read are left out.
    pub(crate) async fn of_series(
        user: &User,
        title: impl Into<String>,
        unit: Unit,
        series: &[(&'static str, String)],
        axis: &Axis,
    ) -> Option<Self> {
        let mut lines = Vec::new();
        for (label, name) in series {
            let path = format!(
                "/api/v1/metrics/series?name={}&range_secs={}&until={}",
                url_encode(name),
                axis.span.length_s(),
                axis.span.to
            );
            let Ok(series) = user.get::<Series>(&path).await else { continue };
            lines.push(Line {
                name: label,
                step_s: series.interval_secs.into(),
                points: series.points.iter().map(|point| (point.t, point.v)).collect(),
            });
        }
        Self::new(title, unit, &lines, axis)
    }

    /// Charts the series `NAME.bps_down` and `NAME.bps_up`.
    pub(crate) async fn of_traffic(
        user: &User,
        title: impl Into<String>,
        name: &str,
        axis: &Axis,
    ) -> Option<Self> {
        let series =
            [("Download", format!("{name}.bps_down")), ("Upload", format!("{name}.bps_up"))];
        Self::of_series(user, title, Unit::Rate, &series, axis).await
    }

    /// Charts the cluster's traffic and sessions.
    pub(crate) async fn of_cluster(user: &User, axis: &Axis) -> Vec<Self> {
        let sessions = [("Online", "sessions.total".to_owned())];
        let traffic = Self::of_traffic(user, "Subscriber traffic", "subscribers", axis).await;
        let sessions = Self::of_series(user, "Sessions", Unit::Count, &sessions, axis).await;
        traffic.into_iter().chain(sessions).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn axis(from: u64, to: u64) -> Axis {
        Axis { span: TimeSpan { from, to }, zone: "UTC".to_owned(), marks: Vec::new() }
    }

    #[test]
    fn samples_are_averaged_and_gaps_stay_gaps() {
        let points = vec![(1000, 1.0), (1005, 2.0), (1010, 4.0), (1030, 3.0)];
        let line = Line { name: "Download", step_s: 5, points };
        assert_eq!(resample(&line, 998, 10, 4), [Some(1.5), Some(4.0), None, Some(3.0)]);
        let chart = Chart::new("Traffic", Unit::Rate, &[line], &axis(0, 3000)).unwrap();
        assert_eq!(chart.summaries, [("Download", "3 bit/s".to_owned(), "4 bit/s".to_owned())]);
        let empty = Line { name: "Upload", step_s: 5, points: Vec::new() };
        assert!(Chart::new("Traffic", Unit::Rate, &[empty], &axis(0, 3000)).is_none());
    }

    #[test]
    fn the_default_period_is_the_shortest_that_covers_the_recording() {
        let period = |period, recorded_s| PeriodParam { period }.or_default(PERIODS, recorded_s);
        assert_eq!(
            [period(None, 20), period(None, 4000), period(None, u64::MAX)],
            [300, 21_600, 86_400]
        );
        assert_eq!([period(Some(3600), 20), period(Some(u64::MAX), 20)], [3600, 2_592_000]);
    }
}
