//! Time series charts as SVG paths.

use api::types::status::Point;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Width and height of a chart's view box.
pub(crate) const WIDTH: u32 = 300;
pub(crate) const HEIGHT: u32 = 48;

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
}

/// A chart with its caption values.
pub(crate) struct Curve {
    pub(crate) name: &'static str,
    pub(crate) now: String,
    pub(crate) peak: String,
    /// The `d` of an SVG path; empty when there are no points.
    pub(crate) line: String,
}

/// Builds the SVG path for the points within `span`. Gaps in the data stay gaps. If several
/// points share an x coordinate, the highest is drawn.
pub(crate) fn line(points: &[Point], span: TimeSpan, step_s: u64) -> String {
    let points = points.iter().filter(|point| (span.from..=span.to).contains(&point.t));
    let mut columns: BTreeMap<u64, f64> = BTreeMap::new();
    for point in points {
        let highest = columns.entry(x_of(point.t, span)).or_default();
        *highest = highest.max(point.v);
    }
    let top = columns.values().copied().fold(0.0, f64::max);
    let scale = if top > 0.0 { f64::from(HEIGHT - 2) / top } else { 0.0 };
    let gap = 2 + 2 * x_of(span.from + step_s, span);
    let mut path = String::new();
    let mut last = None;
    for (x, v) in columns {
        let y = f64::from(HEIGHT - 1) - v * scale;
        let command = if last.is_some_and(|last| x - last <= gap) { 'L' } else { 'M' };
        // Writing to a `String` cannot fail.
        let _ = write!(path, "{command}{x} {y:.0}");
        last = Some(x);
    }
    path
}

/// Returns the x coordinate of a time.
pub(crate) fn x_of(at: u64, span: TimeSpan) -> u64 {
    at.saturating_sub(span.from) * u64::from(WIDTH) / span.to.saturating_sub(span.from).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_curve_is_scaled_to_the_view_box_and_breaks_at_gaps() {
        let point = |t, v| Point { t, v, min: v, max: v };
        let points = [point(0, 0.0), point(10, 10.0), point(11, 4.0), point(900, 10.0)];
        assert_eq!(line(&points, TimeSpan { from: 0, to: 1000 }, 10), "M0 47L3 1M270 1");
        assert_eq!(line(&[], TimeSpan { from: 0, to: 1000 }, 10), "");
        assert_eq!(
            line(&[point(10, 0.0)], TimeSpan { from: 0, to: 1000 }, 10),
            "M3 47",
            "no division by zero"
        );
    }
}
