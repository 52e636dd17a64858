//! The last 24 hours of a line as curves: is it full, slow, or does it lose packets?

use crate::chart::{self, Curve};
use crate::client::User;
use crate::text::{self, encoded};
use api::types::past::{LineHistory, LineStep};
use api::types::status::Point;

/// A curve: its name, its value in a step, and how that is written.
type Shown = (&'static str, fn(&LineStep) -> Option<u64>, fn(u64) -> String);

const SHOWN: [Shown; 4] = [
    ("down", |step| Some(step.bps_out), text::rate),
    ("up", |step| Some(step.bps_in), text::rate),
    ("time of an echo", |step| step.echo_ms, |ms| format!("{ms} ms")),
    ("echoes lost", |step| step.echoes_lost_percent.map(u64::from), |n| format!("{n} %")),
];

/// Those of which anything is known, over a span in seconds.
fn curves(history: &LineHistory, span: (u64, u64)) -> Vec<Curve> {
    let curve = |(name, value, say): Shown| {
        let steps = history.steps.iter();
        let values: Vec<_> = steps.filter_map(|step| Some((step.at, value(step)?))).collect();
        let (now, most) = (values.last()?.1, values.iter().map(|(_, v)| *v).max()?);
        // A step has a beginning and an end, so that one alone is seen.
        let ends = |&(at, v): &(u64, u64)| {
            let v = v as f64;
            [at, (at + history.step_s).min(span.1)].map(|t| Point { t, v, min: v, max: v })
        };
        let points: Vec<_> = values.iter().flat_map(ends).collect();
        let line = chart::line(&points, span, 0);
        Some(Curve { name, now: say(now), most: say(most), line })
    };
    SHOWN.into_iter().filter_map(curve).collect()
}

pub(super) async fn day(user: &User, account: &str, span: (u64, u64)) -> Vec<Curve> {
    let path = format!("/api/v1/subscribers/line?username={}", encoded(account));
    user.get::<LineHistory>(&path).await.map(|all| curves(&all, span)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_echoes_has_curves_of_its_traffic_with_gaps_where_it_was_silent() {
        let step = |at, bps_out| LineStep {
            at,
            bps_in: 0,
            bps_out,
            echo_ms: None,
            echoes_lost_percent: None,
        };
        let steps = vec![step(0, 2_000_000), step(43_200, 1_000_000)];
        let all = curves(&LineHistory { step_s: 300, steps }, (0, 86_400));
        let [down, up] = &all[..] else { panic!("{} curves", all.len()) };
        assert_eq!((down.name, up.name), ("down", "up"));
        assert_eq!((&down.now, &down.most), (&text::rate(1_000_000), &text::rate(2_000_000)));
        assert_eq!(down.line, "M0 1L1 1M150 24L151 24");
    }
}
