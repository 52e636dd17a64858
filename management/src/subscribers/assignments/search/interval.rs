//! Spans of time, and how much of a lookup's period a source of assignments has seen.

use api::types::address::LookupPeriod;
use model::UnixMs;

/// The time for which something has existed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Interval {
    pub(super) from: UnixMs,
    /// `None` while it has not ended.
    pub(super) until: Option<UnixMs>,
}

impl Interval {
    pub(super) fn since(from: UnixMs) -> Self {
        Self { from, until: None }
    }

    pub(super) fn between(from: UnixMs, until: UnixMs) -> Self {
        Self { from, until: Some(until) }
    }

    /// Returns whether it includes any part of a period. A lookup without a time asks for every interval.
    pub(super) fn touches(self, period: Option<LookupPeriod>) -> bool {
        let Some(LookupPeriod { first, last }) = period else { return true };
        let has_begun = self.from.as_secs() <= last;
        has_begun && self.until.is_none_or(|until| first.saturating_mul(1000) < until.0)
    }

    /// Returns the seconds that it touches, if there are any.
    fn seconds(self) -> Option<LookupPeriod> {
        let last = match self.until {
            Some(until) => until.0.checked_sub(1)? / 1000,
            None => u64::MAX,
        };
        between(self.from.as_secs(), last)
    }
}

fn between(first: u64, last: u64) -> Option<LookupPeriod> {
    if first <= last { Some(LookupPeriod { first, last }) } else { None }
}

/// Returns what is left of `periods` without the seconds of `removed`.
pub(super) fn without(periods: &[LookupPeriod], removed: LookupPeriod) -> Vec<LookupPeriod> {
    let mut left = Vec::new();
    for period in periods {
        if period.first < removed.first {
            left.extend(between(period.first, period.last.min(removed.first - 1)));
        }
        if removed.last < period.last {
            left.extend(between(period.first.max(removed.last + 1), period.last));
        }
    }
    left
}

/// The time that a log covers.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    /// The start of its first file.
    pub(super) from: UnixMs,
    /// The time of its last mark; `None` if it has no file for the time asked for.
    pub(super) until: Option<UnixMs>,
    /// The times that its node has missed.
    pub(super) gaps: Vec<Interval>,
    /// A part that cannot be read may be about any time.
    pub(super) is_damaged: bool,
}

impl Coverage {
    /// How far the last mark may lag behind the state. The state's own history covers that time.
    pub(super) const LAG_MS_MAX: u64 = 10_000;

    /// Notes that the log does not continue after the second of its last mark, however recent that is.
    pub(super) fn end(&mut self) {
        if let Some(until) = self.until {
            self.gaps.push(Interval::since(until.plus_secs(1)));
        }
    }

    /// Returns the parts of a period for which the log has every assignment. `now` is the state's time.
    pub(super) fn parts_of(&self, period: LookupPeriod, now: UnixMs) -> Vec<LookupPeriod> {
        let Some(until) = self.until else { return Vec::new() };
        if self.is_damaged {
            return Vec::new();
        }
        let mut parts = Vec::from_iter(between(period.first.max(self.from.as_secs()), period.last));
        let is_current = now.0 <= until.0 + Self::LAG_MS_MAX;
        if !is_current {
            parts = without(&parts, LookupPeriod { first: until.as_secs(), last: u64::MAX });
        }
        for gap in self.gaps.iter().filter_map(|gap| gap.seconds()) {
            parts = without(&parts, gap);
        }
        parts
    }
}
