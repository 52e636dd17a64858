//! Downsampled time series in bounded memory. The caller supplies the time.

use std::collections::VecDeque;

/// Number of series.
pub(super) const SERIES: usize = super::NAMES.len();

/// The name, resolution in seconds, and capacity of a tier.
type TierSize = (&'static str, u64, usize);

/// The tiers of the node's series. They cover 30 minutes, 6 hours, 7 days and 30 days.
const TIERS: [TierSize; 4] =
    [("live", 1, 1800), ("short", 10, 2160), ("mid", 60, 10_080), ("long", 300, 8640)];
/// The tiers of a group's or pool's series, of which there are many. They cover an hour, a day and 30 days.
const COARSE_TIERS: [TierSize; 3] = [("short", 5, 720), ("mid", 120, 720), ("long", 1800, 1440)];

/// Aggregate of one series over an interval.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Span {
    pub(super) mean: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

/// Aggregates of all series for the interval that starts at `at_s`.
#[derive(Clone, Debug, PartialEq)]
struct Row<const N: usize> {
    at_s: u64,
    spans: [Span; N],
}

/// The interval that is still being aggregated.
#[derive(Clone, Debug)]
struct OpenRow<const N: usize> {
    row: Row<N>,
    samples: u32,
}

#[derive(Debug)]
struct Tier<const N: usize> {
    name: &'static str,
    interval_s: u64,
    capacity: usize,
    rows: VecDeque<Row<N>>,
    open: Option<OpenRow<N>>,
}

impl<const N: usize> Tier<N> {
    fn add(&mut self, at_s: u64, values: &[f64; N]) {
        let begins = at_s - at_s % self.interval_s;
        if let Some(open) = self.open.take_if(|open| open.row.at_s != begins) {
            if self.rows.len() == self.capacity {
                self.rows.pop_front();
            }
            self.rows.push_back(open.row);
        }
        let Some(open) = &mut self.open else {
            let spans = values.map(|value| Span { mean: value, min: value, max: value });
            self.open = Some(OpenRow { row: Row { at_s: begins, spans }, samples: 1 });
            return;
        };
        open.samples += 1;
        for (span, value) in open.row.spans.iter_mut().zip(values) {
            span.mean += (value - span.mean) / f64::from(open.samples);
            span.min = span.min.min(*value);
            span.max = span.max.max(*value);
        }
    }
}

/// Result of a query: points with their start times, oldest first.
#[derive(Debug, PartialEq)]
pub(super) struct QueryResult {
    pub(super) tier: &'static str,
    pub(super) interval_s: u64,
    pub(super) points: Vec<(u64, Span)>,
}

/// `N` series in all tiers.
#[derive(Debug)]
pub(super) struct Recorder<const N: usize> {
    tiers: Vec<Tier<N>>,
    newest: Option<(u64, [f64; N])>,
}

impl Default for Recorder<SERIES> {
    fn default() -> Self {
        Self::new(&TIERS)
    }
}

impl Default for Recorder<1> {
    fn default() -> Self {
        Self::new(&COARSE_TIERS)
    }
}

impl<const N: usize> Recorder<N> {
    fn new(sizes: &[TierSize]) -> Self {
        let tier = |&(name, interval_s, capacity)| Tier {
            name,
            interval_s,
            capacity,
            rows: VecDeque::new(),
            open: None,
        };
        Self { tiers: sizes.iter().map(tier).collect(), newest: None }
    }

    /// Adds the values of one second. `at_s` must not decrease.
    pub(super) fn add(&mut self, at_s: u64, values: [f64; N]) {
        for tier in &mut self.tiers {
            tier.add(at_s, &values);
        }
        self.newest = Some((at_s, values));
    }

    /// Returns the latest values and their time.
    pub(super) fn newest(&self) -> Option<(u64, [f64; N])> {
        self.newest
    }

    /// Returns the newest `limit` points of a series in the last `range_s` seconds, from the finest tier that covers
    /// the range.
    pub(super) fn find(
        &self,
        series: usize,
        now_s: u64,
        range_s: u64,
        limit: usize,
    ) -> QueryResult {
        let reach = |tier: &&Tier<N>| {
            tier.interval_s * u64::try_from(tier.capacity).unwrap_or(u64::MAX) >= range_s
        };
        let tier = self.tiers.iter().find(reach).unwrap_or(&self.tiers[self.tiers.len() - 1]);
        let from = now_s.saturating_sub(range_s);
        let point = |row: &Row<N>| Some((row.at_s, *row.spans.get(series)?));
        let newest = tier.rows.iter().rev().take_while(|row| row.at_s >= from);
        let mut points: Vec<_> = newest.take(limit).filter_map(point).collect();
        points.reverse();
        QueryResult { tier: tier.name, interval_s: tier.interval_s, points }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(value: u32) -> [f64; SERIES] {
        [f64::from(value); SERIES]
    }

    #[test]
    fn queries_use_the_finest_covering_tier_and_report_min_and_max() {
        let mut recorder = Recorder::<SERIES>::default();
        for second in 0..7200_u32 {
            recorder.add(u64::from(second), values(second));
        }
        let rows = [
            // range, limit, tier, points, first and last second
            (60, 9999, "live", 60, 7139, 7198),
            (1800, 9999, "live", 1800, 5399, 7198),
            (1801, 9999, "short", 179, 5400, 7180),
            (1801, 3, "short", 3, 7160, 7180),
            (30_000, 9999, "mid", 119, 0, 7080),
            (2_592_000, 9999, "long", 23, 0, 6600),
        ];
        for (range, limit, tier, count, first, last) in rows {
            let found = recorder.find(0, 7199, range, limit);
            let seconds: Vec<u64> = found.points.iter().map(|(at, _)| *at).collect();
            let got = (found.tier, seconds.len(), seconds[0], seconds[count - 1]);
            assert_eq!(got, (tier, count, first, last), "{range} {limit}");
        }
        let minute = recorder.find(0, 7199, 30_000, 1).points[0].1;
        assert_eq!((minute.min, minute.max), (7080.0, 7139.0));
        assert!((minute.mean - 7109.5).abs() < 1e-6, "{minute:?}");
    }

    #[test]
    fn memory_is_bounded_and_gaps_yield_no_points() {
        let mut recorder = Recorder::<SERIES>::default();
        // Two months, ten seconds apart: more than any tier keeps.
        for n in 0..525_600_u64 {
            recorder.add(n * 10, [0.0; SERIES]);
        }
        for (tier, (name, _, capacity)) in recorder.tiers.iter().zip(TIERS) {
            assert_eq!(tier.rows.len(), capacity, "{name}");
        }
        assert_eq!(recorder.find(0, 5_255_990, 60, 100).points.len(), 6);
        assert_eq!(recorder.find(SERIES, 5_255_990, 60, 100).points, []);
    }
}
