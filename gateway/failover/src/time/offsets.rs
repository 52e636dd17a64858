//! The history of the cluster time's error, by which the times of the assignment log are corrected.

use context::settings::document;
use model::{Collection, UnixMs};
use raft_store::{DocumentOp, Expect, State};
use serde::{Deserialize, Serialize};

/// Key in [`Collection::Config`].
const KEY: &str = "clock-offsets";
/// A smaller offset counts as none.
pub(super) const OFFSET_MIN_MS: u64 = 2_000;
/// A smaller change of the offset is not recorded.
const CHANGE_MIN_MS: u64 = 1_000;
const CHANGES_MAX: usize = 500;

/// How far the members' clocks were ahead of the cluster time, in milliseconds, from each cluster time on. Oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offsets(Vec<(UnixMs, i64)>);

fn significant(offset: i64) -> i64 {
    if offset.unsigned_abs() < OFFSET_MIN_MS { 0 } else { offset }
}

impl Offsets {
    /// Returns the stored history.
    #[must_use]
    pub fn of(state: &State) -> Self {
        state.document(Collection::Config, KEY).and_then(document::read).unwrap_or_default()
    }

    pub(super) fn op(&self) -> DocumentOp {
        document::put(Collection::Config, KEY, self, Expect::Any)
    }

    /// Returns the offset at a cluster time.
    #[must_use]
    pub fn at(&self, at: UnixMs) -> i64 {
        self.0.iter().rfind(|(from, _)| *from <= at).map_or(0, |(_, offset)| *offset)
    }

    /// Returns the offset at a time by the members' clocks. If they have shown it twice, the later occasion counts. The history
    /// ends at the cluster time `end`.
    #[must_use]
    pub fn at_wall_time(&self, wall: UnixMs, end: UnixMs) -> i64 {
        let mut until = end;
        // The clocks skip times when they are set forward. Such a time gets the newest period that began before it.
        let mut newest_begun = None;
        // The offset is 0 before the first change.
        for &(from, offset) in self.0.iter().rev().chain(&[(UnixMs(0), 0)]) {
            let at = UnixMs(wall.0.saturating_add_signed(-offset));
            if from <= at {
                if at < until {
                    return offset;
                }
                newest_begun.get_or_insert(offset);
            }
            until = from;
        }
        newest_begun.unwrap_or(0)
    }

    /// Replaces the newest offset after the members' clocks were set, since those were wrong when it was measured. Returns
    /// whether that changes the history.
    pub(super) fn revise(&mut self, offset: i64) -> bool {
        let Some((_, last)) = self.0.last_mut() else { return false };
        if *last == 0 {
            return false;
        }
        *last = significant(offset);
        true
    }

    /// Notes the offset that is measured `now`, and returns whether that changes the history.
    ///
    /// An error shows only once the clocks are set. It is dated from `verified_at`, when the time was last known to be right.
    pub(super) fn record(&mut self, offset: i64, now: UnixMs, verified_at: UnixMs) -> bool {
        let offset = significant(offset);
        let (since, last) = self.0.last().copied().unwrap_or_default();
        if last.abs_diff(offset) < CHANGE_MIN_MS {
            return false;
        }
        let began_at = if last == 0 { verified_at } else { now };
        self.0.push((since.max(began_at), offset));
        if self.0.len() > CHANGES_MAX {
            // Dropping the smallest change loses the least precision. The oldest and the newest entry always stay.
            let smallest = (1..CHANGES_MAX)
                .min_by_key(|&i| self.0[i].1.abs_diff(self.0[i - 1].1))
                .unwrap_or(0);
            self.0.remove(smallest);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_dated_from_the_last_verified_time_and_ends_with_its_correction() {
        let mut offsets = Offsets::default();
        assert!(!offsets.record(1_500, UnixMs(90_000), UnixMs(0)), "within the tolerance");
        assert!(offsets.record(-40_000, UnixMs(150_000), UnixMs(140_000)));
        assert!(!offsets.record(-39_500, UnixMs(160_000), UnixMs(140_000)));
        assert!(offsets.record(-100, UnixMs(300_000), UnixMs(140_000)));
        assert_eq!([139_999, 140_000, 300_000].map(|ms| offsets.at(UnixMs(ms))), [0, -40_000, 0]);
        let by_wall =
            [99_999, 100_000, 300_000].map(|ms| offsets.at_wall_time(UnixMs(ms), UnixMs(400_000)));
        assert_eq!(by_wall, [0, -40_000, 0]);
    }

    #[test]
    fn clocks_that_are_behind_for_a_moment_leave_earlier_times_alone() {
        let (mut offsets, now) = (Offsets::default(), UnixMs(9_010_000));
        assert!(offsets.record(-3_600_000, now, UnixMs(9_000_000)));
        let by_wall =
            [5_000_000, 5_405_000, 8_000_000].map(|ms| offsets.at_wall_time(UnixMs(ms), now));
        assert_eq!(by_wall, [0, -3_600_000, 0]);
        assert!(offsets.revise(300));
        assert_eq!((offsets.at(now), offsets.at_wall_time(UnixMs(5_405_000), now)), (0, 0));
    }

    #[test]
    fn a_long_correction_is_kept_within_the_limit_and_stays_close() {
        let mut offsets = Offsets::default();
        let offset = |step: u32| -7_200_000 + i64::from(step) * 5_000;
        let at = |step: u32| UnixMs(u64::from(step) * 5_000);
        (0..1_440).for_each(|step| assert!(offsets.record(offset(step), at(step), at(step))));
        assert_eq!(offsets.0.len(), CHANGES_MAX);
        assert!((0..1_440).all(|step| offsets.at(at(step)).abs_diff(offset(step)) <= 20_000));
    }
}
