//! Charts of a subscriber's last 24 hours: traffic, LCP echo round-trip time and echo loss.

use crate::chart::{self, Curve, TimeSpan};
use crate::client::User;
use crate::text::{self, url_encode};
use api::types::past::{LineHistory, LineStep};
use api::types::status::Point;

/// A chart's name, the accessor for its value in one step, and the formatter for that value.
type ChartSpec = (&'static str, fn(&LineStep) -> Option<u64>, fn(u64) -> String);

const CHARTS: [ChartSpec; 4] = [
    ("download", |step| Some(step.bps_out), text::rate),
    ("upload", |step| Some(step.bps_in), text::rate),
    ("LCP echo RTT", |step| step.echo_ms, |ms| format!("{ms} ms")),
    ("LCP echo loss", |step| step.echoes_lost_percent.map(u64::from), |n| format!("{n} %")),
];

/// Returns the charts that have data.
fn curves(history: &LineHistory, span: TimeSpan) -> Vec<Curve> {
    let curve = |(name, value, format_value): ChartSpec| {
        let steps = history.steps.iter();
        let values: Vec<_> = steps.filter_map(|step| Some((step.at, value(step)?))).collect();
        let (now, peak) = (values.last()?.1, values.iter().map(|(_, v)| *v).max()?);
        // Draw each step from start to end, so that a single step is visible.
        let ends = |&(at, v): &(u64, u64)| {
            let v = v as f64;
            [at, (at + history.step_s).min(span.to)].map(|t| Point { t, v, min: v, max: v })
        };
        let points: Vec<_> = values.iter().flat_map(ends).collect();
        let line = chart::line(&points, span, 0);
        Some(Curve { name, now: format_value(now), peak: format_value(peak), line })
    };
    CHARTS.into_iter().filter_map(curve).collect()
}

pub(super) async fn load(user: &User, account: &str, span: TimeSpan) -> Vec<Curve> {
    let path = format!("/api/v1/subscribers/line?username={}", url_encode(account));
    user.get::<LineHistory>(&path).await.map(|all| curves(&all, span)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_echoes_has_only_traffic_charts_with_gaps() {
        let step = |at, bps_out| LineStep {
            at,
            bps_in: 0,
            bps_out,
            echo_ms: None,
            echoes_lost_percent: None,
        };
        let steps = vec![step(0, 2_000_000), step(43_200, 1_000_000)];
        let all = curves(&LineHistory { step_s: 300, steps }, TimeSpan { from: 0, to: 86_400 });
        let [down, up] = &all[..] else { panic!("{} curves", all.len()) };
        assert_eq!((down.name, up.name), ("download", "upload"));
        assert_eq!((&down.now, &down.peak), (&text::rate(1_000_000), &text::rate(2_000_000)));
        assert_eq!(down.line, "M0 1L1 1M150 24L151 24");
    }
}
