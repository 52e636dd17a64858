//! Charts of the last 24 hours of a line or a place: traffic, round-trip time and loss.

use crate::chart::{Axis, Chart, Line, PERIODS as ALL_PERIODS, Period, Unit};
use crate::client::User;
use crate::text::url_encode;
use api::types::past::{LineHistory, LineStep};

/// The periods that a line's history covers: from 1 hour to 24 hours.
pub(crate) const PERIODS: &[Period] = ALL_PERIODS.split_at(4).0.split_at(1).1;

/// Returns the line of one value, without the steps that lack the value.
fn line_of(history: &LineHistory, name: &'static str, value: fn(&LineStep) -> Option<u64>) -> Line {
    let points = history.steps.iter().filter_map(|step| Some((step.at, value(step)? as f64)));
    Line { name, step_s: history.step_s, points: points.collect() }
}

/// Returns the charts that have data.
pub(crate) fn charts(history: &LineHistory, axis: &Axis) -> Vec<Chart> {
    let download = line_of(history, "Download", |step| Some(step.bps_out));
    let upload = line_of(history, "Upload", |step| Some(step.bps_in));
    let round_trip = line_of(history, "Round trip", |step| step.echo_ms);
    let highest = line_of(history, "Highest", |step| step.echo_highest_ms);
    let lowest = line_of(history, "Lowest", |step| step.echo_lowest_ms);
    let mut times = vec![round_trip, highest, lowest];
    times.retain(|line| !line.points.is_empty());
    let loss = line_of(history, "Loss", |step| step.echoes_lost_percent.map(u64::from));
    let charts = [
        Chart::new("Traffic", Unit::Rate, &[download, upload], axis),
        Chart::new("Latency", Unit::Milliseconds, &times, axis),
        Chart::new("Packet loss", Unit::Percent, &[loss], axis),
    ];
    charts.into_iter().flatten().collect()
}

pub(super) async fn load(user: &User, account: &str) -> Option<LineHistory> {
    let path = format!("/api/v1/subscribers/line?username={}", url_encode(account));
    user.get(&path).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chart::tests::axis;
    use crate::text::rate;

    #[test]
    fn a_line_without_echoes_has_only_a_traffic_chart() {
        let step = |at, bps_out| LineStep {
            at,
            bps_in: 0,
            bps_out,
            echo_ms: None,
            echo_lowest_ms: None,
            echo_highest_ms: None,
            echoes_lost_percent: None,
        };
        let steps = vec![step(300, 2_000_000), step(43_200, 1_000_000)];
        let all = charts(&LineHistory { step_s: 300, steps }, &axis(0, 86_400));
        let [traffic] = &all[..] else { panic!("{} charts", all.len()) };
        let want = [("Download", rate(1_000_000), rate(2_000_000)), ("Upload", rate(0), rate(0))];
        assert_eq!(traffic.summaries, want);
    }
}
