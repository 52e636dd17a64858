//! Downsampled time series in bounded memory. The caller supplies the time.

use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::RangeInclusive;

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
    fn close(&mut self) {
        if let Some(open) = self.open.take() {
            if self.rows.len() == self.capacity {
                self.rows.pop_front();
            }
            self.rows.push_back(open.row);
        }
    }

    fn add(&mut self, at_s: u64, values: &[f64; N]) {
        let begins = at_s - at_s % self.interval_s;
        if self.open.as_ref().is_some_and(|open| open.row.at_s != begins) {
            self.close();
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

/// A tier as it is saved: the start of each interval, with the mean, minimum and maximum of each series.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SavedTier {
    interval_s: u64,
    rows: Vec<(u64, Vec<[f32; 3]>)>,
}

/// Returns the span of one series in a saved row; zeros if the row lacks that series.
fn saved_span(row: &[[f32; 3]], series: usize) -> Span {
    let Some(span) = row.get(series) else { return Span::default() };
    let [mean, min, max] = span.map(f64::from);
    Span { mean, min, max }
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

    /// Returns all rows, including the unfinished ones, with their times converted by `to_wall`.
    #[expect(clippy::cast_possible_truncation, reason = "values are only displayed")]
    pub(super) fn save(&self, to_wall: impl Fn(u64) -> u64) -> Vec<SavedTier> {
        let mut saved = Vec::new();
        for tier in &self.tiers {
            let mut rows = Vec::new();
            for row in tier.rows.iter().chain(tier.open.as_ref().map(|open| &open.row)) {
                let spans = row.spans.map(|span| [span.mean, span.min, span.max].map(|v| v as f32));
                rows.push((to_wall(row.at_s), spans.to_vec()));
            }
            saved.push(SavedTier { interval_s: tier.interval_s, rows });
        }
        saved
    }

    /// Fills an empty recorder with saved rows. Those after `now_s` are left out, since the clock has stepped back.
    pub(super) fn restore(&mut self, saved: &[SavedTier], now_s: u64) {
        for tier in &mut self.tiers {
            let interval_s = tier.interval_s;
            let same = saved.iter().filter(|saved| saved.interval_s == interval_s);
            for (at_s, values) in same.flat_map(|saved| &saved.rows) {
                // Converting to Unix time may have moved a row by a second.
                let begins =
                    (at_s.saturating_add(tier.interval_s / 2)) / tier.interval_s * tier.interval_s;
                let is_in_order = tier.open.as_ref().is_none_or(|open| open.row.at_s < begins);
                if begins <= now_s && is_in_order {
                    tier.close();
                    let spans = std::array::from_fn(|series| saved_span(values, series));
                    let row = Row { at_s: begins, spans };
                    tier.open = Some(OpenRow { row, samples: 1 });
                }
            }
        }
    }

    /// Returns the start of the oldest finished interval.
    pub(super) fn oldest_s(&self) -> Option<u64> {
        self.tiers.iter().filter_map(|tier| tier.rows.front()).map(|row| row.at_s).min()
    }

    /// Returns the latest values and their time.
    pub(super) fn newest(&self) -> Option<(u64, [f64; N])> {
        self.newest
    }

    /// Returns the newest `limit` points of a series in `range`, from the finest tier that reaches back to its start.
    pub(super) fn find(
        &self,
        series: usize,
        now_s: u64,
        range: RangeInclusive<u64>,
        limit: usize,
    ) -> QueryResult {
        let (from, until) = range.into_inner();
        let range_s = now_s.saturating_sub(from);
        let reach = |tier: &&Tier<N>| {
            tier.interval_s * u64::try_from(tier.capacity).unwrap_or(u64::MAX) >= range_s
        };
        let tier = self.tiers.iter().find(reach).unwrap_or(&self.tiers[self.tiers.len() - 1]);
        let point = |row: &Row<N>| Some((row.at_s, *row.spans.get(series)?));
        let newest = tier
            .rows
            .iter()
            .rev()
            .skip_while(|row| row.at_s > until)
            .take_while(|row| row.at_s >= from);
        let mut points: Vec<_> = newest.take(limit).filter_map(point).collect();
        points.reverse();
        QueryResult { tier: tier.name, interval_s: tier.interval_s, points }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1_800_000_000;

    fn values(value: u32) -> [f64; SERIES] {
        [f64::from(value); SERIES]
    }

    #[test]
    fn queries_use_the_finest_covering_tier_and_report_min_and_max() {
        let mut recorder = Recorder::<SERIES>::default();
        for second in 0..7200_u32 {
            recorder.add(START + u64::from(second), values(second));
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
            let now = START + 7199;
            let found = recorder.find(0, now, now - range..=now, limit);
            let seconds: Vec<u64> = found.points.iter().map(|(at, _)| at - START).collect();
            let got = (found.tier, seconds.len(), seconds[0], seconds[count - 1]);
            assert_eq!(got, (tier, count, first, last), "{range} {limit}");
        }
        let minute = recorder.find(0, START + 7199, START - 30_000..=START + 7199, 1).points[0].1;
        assert_eq!((minute.min, minute.max), (7080.0, 7139.0));
        assert!((minute.mean - 7109.5).abs() < 1e-6, "{minute:?}");
    }

    #[test]
    fn a_restored_recorder_answers_like_one_that_never_stopped() {
        let (mut kept, mut restored) = (Recorder::<1>::default(), Recorder::<1>::default());
        for second in 0..3600_u32 {
            kept.add(START + u64::from(second), [f64::from(second / 1800)]);
        }
        let saved = kept.save(|at_s| at_s + 1);
        let now = START + 5400;
        restored.restore(&saved, now);
        for recorder in [&mut kept, &mut restored] {
            recorder.add(now, [7.0]);
        }
        for (range, points) in [(now - 3000..=now, 240), (START..=START + 599, 5), (0..=now, 2)] {
            let found = restored.find(0, now, range.clone(), 9999);
            assert_eq!(found.points.len(), points, "{range:?}");
            assert_eq!(found, kept.find(0, now, range, 9999));
        }
        // The clock is an hour behind after a restart.
        let mut behind = Recorder::<1>::default();
        behind.restore(&saved, START + 10);
        behind.add(START + 15, [7.0]);
        assert_eq!(behind.find(0, START + 15, START..=u64::MAX, 9999).points.len(), 3);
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
        assert_eq!(recorder.find(0, 5_255_990, 5_255_930..=5_255_990, 100).points.len(), 6);
        assert_eq!(recorder.find(SERIES, 5_255_990, 5_255_930..=5_255_990, 100).points, []);
    }
}
