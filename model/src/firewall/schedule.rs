//! Weekly schedules for firewall rules.

use crate::UnixMs;

/// Day names, starting with Monday.
pub const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];

const MINUTE_MS: u64 = 60_000;
const DAY_MINUTES: u64 = 24 * 60;
/// 1 January 1970 was a Thursday.
const FIRST_DAY: u64 = 3;

/// A weekly schedule in UTC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// Days on which a range may start, indexed like [`DAYS`].
    pub days: [bool; 7],
    /// Start and exclusive end, in minutes since midnight. A range that wraps past midnight belongs to the day on which
    /// it starts.
    pub ranges: Vec<(u16, u16)>,
}

impl Schedule {
    /// Whether the schedule is active at `at`.
    #[must_use]
    pub fn contains(&self, at: UnixMs) -> bool {
        let minutes = at.0 / MINUTE_MS;
        let day = minutes / DAY_MINUTES;
        let minute = minutes % DAY_MINUTES;
        self.ranges.iter().any(|&(begin, end)| {
            let begin = u64::from(begin);
            let end = u64::from(end);
            if begin < end {
                return (begin..end).contains(&minute) && self.begins_on(day);
            }
            // The range wraps past midnight. Day 0 (1 January 1970) has no previous day.
            let began_today = minute >= begin && self.begins_on(day);
            let began_yesterday = minute < end && day > 0 && self.begins_on(day - 1);
            began_today || began_yesterday
        })
    }

    /// Whether a range may start on this day, counted from 1 January 1970.
    fn begins_on(&self, day: u64) -> bool {
        let index = usize::try_from((day + FIRST_DAY) % 7).unwrap_or_default();
        self.days.get(index).copied().unwrap_or_default()
    }

    /// Returns the next time after `at` when [`Self::contains`] may change.
    #[must_use]
    pub fn next_change(&self, at: UnixMs) -> Option<UnixMs> {
        let minutes = at.0 / MINUTE_MS;
        let minute = minutes % DAY_MINUTES;
        let midnight = minutes - minute;
        let edges = self.ranges.iter().flat_map(|&(begin, end)| [begin, end]);
        let next = edges.map(|edge| {
            let edge = u64::from(edge) % DAY_MINUTES;
            let day = if edge > minute { midnight } else { midnight + DAY_MINUTES };
            UnixMs((day + edge) * MINUTE_MS)
        });
        next.min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Monday, 5 January 1970, 00:00.
    const MONDAY: u64 = 4 * DAY_MINUTES;

    fn at(day: u64, hour: u64, minute: u64) -> UnixMs {
        UnixMs((MONDAY + day * DAY_MINUTES + hour * 60 + minute) * MINUTE_MS)
    }

    fn schedule(days: &[usize], ranges: &[(u16, u16)]) -> Schedule {
        let mut all = [false; 7];
        days.iter().for_each(|day| all[*day] = true);
        Schedule { days: all, ranges: ranges.to_vec() }
    }

    #[test]
    fn end_is_exclusive_and_overnight_range_belongs_to_its_start_day() {
        let office = schedule(&[0, 1], &[(8 * 60, 17 * 60)]);
        let night = schedule(&[4], &[(22 * 60, 6 * 60)]);
        let whole = schedule(&[6], &[(0, 24 * 60)]);
        let rows = [
            (&office, at(0, 7, 59), false),
            (&office, at(0, 8, 0), true),
            (&office, at(1, 16, 59), true),
            (&office, at(1, 17, 0), false),
            (&office, at(2, 12, 0), false),
            (&night, at(4, 21, 59), false),
            (&night, at(4, 22, 0), true),
            (&night, at(5, 5, 59), true),
            (&night, at(5, 6, 0), false),
            (&night, at(5, 23, 0), false),
            (&night, at(4, 3, 0), false),
            (&whole, at(6, 0, 0), true),
            (&whole, at(6, 23, 59), true),
            (&whole, at(7, 0, 0), false),
        ];
        for (schedule, at, want) in rows {
            assert_eq!(schedule.contains(at), want, "{schedule:?} at {at:?}");
        }
    }

    #[test]
    fn state_is_constant_until_next_change() {
        let schedules = [
            schedule(&[0, 1, 4], &[(8 * 60, 12 * 60), (13 * 60, 17 * 60)]),
            schedule(&[6], &[(22 * 60, 6 * 60), (0, 24 * 60)]),
        ];
        for schedule in schedules {
            let mut now = at(0, 0, 0);
            while now < at(14, 0, 0) {
                let next = schedule.next_change(now).unwrap();
                assert!(
                    next > now && next.0 - now.0 <= DAY_MINUTES * MINUTE_MS,
                    "{now:?} {next:?}"
                );
                let before = schedule.contains(now);
                for minute in now.0 / MINUTE_MS..next.0 / MINUTE_MS {
                    let between = UnixMs(minute * MINUTE_MS + 59_999);
                    assert_eq!(schedule.contains(between), before, "{between:?}");
                }
                now = next;
            }
        }
        assert_eq!(schedule(&[0], &[]).next_change(at(0, 0, 0)), None);
    }
}
