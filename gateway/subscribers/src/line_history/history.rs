//! Derives each session's current rate and each customer's 24-hour history from counter reports. No I/O and no clock.
//!
//! A group's *owner*, its active node, reports the totals of the sessions whose counters have changed.

use context::peer::line_history::Day;
use model::{DownAndUp, GroupId, SessionId, UnixMs};
use status::quality::PlaceQuality;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Maximum number of histories, 1.9 kB each. At the limit, a new line gets a history only when another expires.
const LINES_MAX: usize = 200_000;
/// After a reporting gap this long, the next increment cannot be attributed to a time.
const GAP_MS: u64 = 30_000;
/// Minimum time between two samples for computing a rate.
const SAMPLE_SPACING_MS: u64 = 1000;
/// A session without a report for this long is idle, since owners report changes every three seconds.
const IDLE_MS: u64 = 8000;

/// Returns the name under which a place's history is kept. No accounting name has a control character.
#[must_use]
pub fn place_key(place: &str) -> String {
    // A shared limit keeps its history when it gets another parent.
    let own_name = place.rsplit('/').next().unwrap_or(place);
    format!("\u{1}{own_name}")
}

/// One session's entry in a report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Total<'a> {
    pub(super) id: SessionId,
    /// The customer's accounting name.
    pub(super) account: &'a str,
    pub(super) started_at: UnixMs,
    /// Bytes downloaded and uploaded since the session started.
    pub(super) bytes: DownAndUp<u64>,
}

/// A session's last sample.
#[derive(Clone, Copy, Debug)]
struct Count {
    group: GroupId,
    bytes: DownAndUp<u64>,
    at: UnixMs,
    bps: DownAndUp<u64>,
}

/// The period in which a group's reports have arrived without a gap.
#[derive(Clone, Copy, Debug)]
struct Coverage {
    since: UnixMs,
    last: UnixMs,
}

/// Rates of the live sessions and histories of the customers.
#[derive(Debug, Default)]
pub(crate) struct History {
    coverage: BTreeMap<GroupId, Coverage>,
    counts: BTreeMap<SessionId, Count>,
    /// Keyed by accounting name, so that the history continues across reconnects, or by [`place_key`].
    days: BTreeMap<String, Day>,
}

impl History {
    /// Records a group's report. Even an empty report matters: it shows that the group's sessions were idle, and not
    /// that reports were lost.
    pub(super) fn report<'a>(
        &mut self,
        group: GroupId,
        totals: impl Iterator<Item = Total<'a>>,
        now: UnixMs,
    ) {
        let coverage = self.coverage.entry(group).or_insert(Coverage { since: now, last: now });
        if now.0.abs_diff(coverage.last.0) > GAP_MS {
            coverage.since = now;
        }
        coverage.last = now;
        let since = coverage.since;
        for Total { id, account, started_at, bytes } in totals {
            // A session's first sample is zero bytes at its start, so that its first report already gives a rate.
            let first =
                Count { group, bytes: DownAndUp::both(0), at: started_at, bps: DownAndUp::both(0) };
            let count = self.counts.entry(id).or_insert(first);
            // After a reporting gap, or if the clock went back, the increment cannot be attributed to a time.
            if count.at < since || count.at > now {
                *count = Count { group, bytes, at: now, bps: DownAndUp::both(0) };
                continue;
            }
            let ms = now.0 - count.at.0;
            // So short an interval gives no usable rate. The sample stays, so the next report includes these bytes.
            if ms < SAMPLE_SPACING_MS {
                continue;
            }
            let delta = DownAndUp::from_fn(|direction| {
                bytes[direction].saturating_sub(count.bytes[direction])
            });
            // A new owner may start below the previous owner's last report. The sample never decreases, or those bytes
            // would be added to the history twice.
            count.bytes = DownAndUp::from_fn(|direction| count.bytes[direction] + delta[direction]);
            count.at = now;
            // Only changes are reported, so after an idle period the increment is recent, and is not spread over the
            // whole period. The factor 8000 converts bytes per millisecond to bit/s.
            count.bps = delta.map(|bytes| bytes.saturating_mul(8000) / ms.min(IDLE_MS));
            if delta != DownAndUp::both(0) {
                self.change(account, |day| day.add_traffic(delta, now));
            }
        }
    }

    /// Changes a customer's history. A missing history is created, unless there are [`LINES_MAX`] already.
    pub(super) fn change(&mut self, name: &str, change: impl FnOnce(&mut Day)) {
        if let Some(day) = self.days.get_mut(name) {
            change(day);
        } else if self.days.len() < LINES_MAX {
            change(self.days.entry(name.to_owned()).or_default());
        }
    }

    /// Adds a survey's figures of a place, which stand for the last `seconds`.
    pub(super) fn add_survey(&mut self, place: &PlaceQuality, seconds: u64, now: UnixMs) {
        let bps = DownAndUp { down: place.bps_out, up: place.bps_in };
        // The loss of a place leaves out its silent lines, so an outage would look sound.
        let lost = if place.outage_since.is_some() { 1000 } else { place.loss_permille };
        let rtt_ms = place.rtt_ms.unwrap_or(0);
        self.change(&place_key(&place.name), |day| {
            day.add_traffic(bps.map(|bps| bps / 8 * seconds), now);
            day.add_echoes((1000 - lost).into(), rtt_ms.into(), lost.into(), now);
        });
    }

    pub(super) fn merge(&mut self, name: &str, other: Day, now: UnixMs) {
        if !other.is_expired(now) {
            self.change(name, |day| day.merge(other, now));
        }
    }

    /// Returns a session's current download and upload rates in bit/s.
    pub(super) fn rate(&self, id: SessionId, now: UnixMs) -> DownAndUp<u64> {
        let count = self.counts.get(&id).filter(|count| now.0.abs_diff(count.at.0) < IDLE_MS);
        count.map_or(DownAndUp::both(0), |count| count.bps)
    }

    /// Returns the sums of the current rates, for the groups that have sessions with traffic.
    pub(super) fn group_rates(&self, now: UnixMs) -> BTreeMap<GroupId, DownAndUp<u64>> {
        let mut sums = BTreeMap::<GroupId, DownAndUp<u64>>::new();
        for count in self.counts.values().filter(|count| now.0.abs_diff(count.at.0) < IDLE_MS) {
            let sum = sums.entry(count.group).or_default();
            *sum = sum.saturating_add(count.bps);
        }
        sums
    }

    pub(super) fn day(&self, name: &str) -> Option<&Day> {
        self.days.get(name)
    }

    /// Returns the histories whose names sort after `name`.
    pub(super) fn days_after(&self, name: &str) -> impl Iterator<Item = (&String, &Day)> {
        self.days.range::<str, _>((Bound::Excluded(name), Bound::Unbounded))
    }

    /// Removes the sample of an ended session. The customer's history remains.
    pub(crate) fn ended(&mut self, id: SessionId) {
        self.counts.remove(&id);
    }

    /// Removes the samples of all sessions for which `exists` returns false.
    pub(crate) fn retain(&mut self, exists: impl Fn(SessionId) -> bool) {
        self.counts.retain(|id, _| exists(*id));
    }

    /// Removes histories without activity for a day.
    pub(super) fn sweep(&mut self, now: UnixMs) {
        self.days.retain(|_, day| !day.is_expired(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIDNIGHT_S: u64 = 20_000 * 86_400;

    fn at(s: u64) -> UnixMs {
        UnixMs((MIDNIGHT_S + s) * 1000)
    }

    fn session(id: u64, since_s: u64) -> Total<'static> {
        Total {
            id: SessionId(id),
            account: "ann",
            started_at: at(since_s),
            bytes: DownAndUp::both(0),
        }
    }

    fn report(history: &mut History, s: u64, totals: &[(&Total<'_>, u64)]) {
        let totals = totals
            .iter()
            .map(|(session, down)| Total { bytes: DownAndUp { down: *down, up: 0 }, ..**session });
        history.report(GroupId(1), totals, at(s));
    }

    /// Returns the mean download rate of the first five minutes, in bit/s.
    fn mean(history: &History, session: &Total<'_>) -> Option<u64> {
        Some(history.day(session.account)?.clone().steps(at(300)).first()?.bps.down)
    }

    #[test]
    fn rate_is_the_delta_between_reports_and_decays_to_zero() {
        let (mut history, ann) = (History::default(), session(1, 1));
        report(&mut history, 0, &[]);
        report(&mut history, 3, &[(&ann, 1000)]);
        assert_eq!(history.rate(ann.id, at(3)), DownAndUp { down: 4000, up: 0 });
        report(&mut history, 6, &[(&ann, 4000)]);
        report(&mut history, 6, &[(&ann, 4001)]);
        assert_eq!(history.rate(ann.id, at(7)), DownAndUp { down: 8000, up: 0 });
        assert_eq!(history.rate(ann.id, at(20)), DownAndUp::both(0));
    }

    #[test]
    fn history_continues_across_failover_and_reconnect() {
        let (mut history, first, second) = (History::default(), session(1, 0), session(2, 10));
        report(&mut history, 0, &[]);
        report(&mut history, 3, &[(&first, 20_000)]);
        // The new owner missed the last report and merges it later.
        report(&mut history, 6, &[(&first, 15_000)]);
        report(&mut history, 9, &[(&first, 30_000)]);
        history.ended(first.id);
        report(&mut history, 12, &[(&second, 8_400)]);
        assert_eq!(mean(&history, &second), Some(1024));
        history.sweep(at(86_400));
        assert!(history.day(first.account).is_none());
    }

    #[test]
    fn a_place_has_the_mean_of_its_surveys_and_an_outage_counts_as_loss() {
        let mut history = History::default();
        let sound = PlaceQuality {
            name: "ann".to_owned(),
            rtt_ms: Some(16),
            bps_out: 2048,
            ..PlaceQuality::default()
        };
        history.add_survey(&sound, 150, at(0));
        history.add_survey(
            &PlaceQuality { outage_since: Some(1), bps_out: 0, ..sound },
            150,
            at(150),
        );
        let step = history.day(&place_key("ann")).unwrap().clone().steps(at(300))[0];
        assert_eq!((step.bps.down, step.echo_ms, step.lost_percent), (1024, Some(16), Some(50)));
        assert!(history.day("ann").is_none(), "a customer of the same name has its own history");
    }

    #[test]
    fn traffic_during_a_reporting_gap_is_not_attributed_to_now() {
        let (mut history, ann) = (History::default(), session(1, 0));
        report(&mut history, 10, &[(&ann, 1 << 30)]);
        assert_eq!(mean(&history, &ann), None, "before the process began");
        report(&mut history, 13, &[(&ann, (1 << 30) + 19_200)]);
        report(&mut history, 100, &[(&ann, 1 << 40)]);
        assert_eq!(history.rate(ann.id, at(100)), DownAndUp::both(0), "while it was cut off");
        report(&mut history, 103, &[(&ann, (1 << 40) + 19_200)]);
        assert_eq!(mean(&history, &ann), Some(1024));
    }
}
