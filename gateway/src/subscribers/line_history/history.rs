//! What one node makes of the counters that it hears: the present rate of each session, and a day of each customer's line. No clock, no
//! network.

use super::day::Day;
use model::{GroupId, SessionId, UnixMs};
use std::collections::BTreeMap;
use std::ops::Bound;

/// Lines that have a day, of 1.3 kB each; more begin theirs when others are over.
const LINES_MAX: usize = 200_000;
/// After so long without a report of a group nobody can say when its sessions have carried what comes next.
const DEAF_MS: u64 = 30_000;
/// Two counts that are closer than this make no rate.
const APART_MS: u64 = 1000;
/// A session that nobody has told of for so long carries nothing: owners tell only what has changed, every three seconds.
const IDLE_MS: u64 = 8000;

/// What a report says of a session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Total<'a> {
    pub(super) id: SessionId,
    /// What accounting calls its customer.
    pub(super) account: &'a str,
    pub(super) started_at: UnixMs,
    /// Since then, down and up.
    pub(super) octets: [u64; 2],
}

/// The last count of a session; pairs are down and up.
#[derive(Clone, Copy, Debug)]
struct Count {
    octets: [u64; 2],
    at: UnixMs,
    bps: [u64; 2],
}

/// From when until when reports of a group have come without a break.
#[derive(Clone, Copy, Debug)]
struct Heard {
    since: UnixMs,
    last: UnixMs,
}

/// Its counts are bounded by the sessions that are not over.
#[derive(Debug, Default)]
pub(crate) struct History {
    heard: BTreeMap<GroupId, Heard>,
    counts: BTreeMap<SessionId, Count>,
    /// By what accounting calls the customer: a router that dials anew goes on in the same day.
    days: BTreeMap<String, Day>,
}

impl History {
    /// Takes in a report of a group, which may name nobody.
    pub(super) fn report<'a>(
        &mut self,
        group: GroupId,
        totals: impl Iterator<Item = Total<'a>>,
        now: UnixMs,
    ) {
        let heard = self.heard.entry(group).or_insert(Heard { since: now, last: now });
        if now.0.abs_diff(heard.last.0) > DEAF_MS {
            heard.since = now;
        }
        heard.last = now;
        let since = heard.since;
        for Total { id, account, started_at, octets } in totals {
            let first = Count { octets: [0; 2], at: started_at, bps: [0; 2] };
            let count = self.counts.entry(id).or_insert(first);
            if count.at < since || count.at > now {
                *count = Count { octets, at: now, bps: [0; 2] };
                continue;
            }
            let ms = now.0 - count.at.0;
            if ms < APART_MS {
                continue;
            }
            let more = [0, 1].map(|way| octets[way].saturating_sub(count.octets[way]));
            // A new owner may begin below what the former one has told this node.
            count.octets = [0, 1].map(|way| count.octets[way] + more[way]);
            (count.at, count.bps) = (now, more.map(|n| n.saturating_mul(8000) / ms.min(IDLE_MS)));
            if more != [0; 2] {
                self.change(account, |day| day.carried(more, now));
            }
        }
    }

    fn change(&mut self, name: &str, change: impl FnOnce(&mut Day)) {
        if let Some(day) = self.days.get_mut(name) {
            change(day);
        } else if self.days.len() < LINES_MAX {
            change(self.days.entry(name.to_owned()).or_default());
        }
    }

    pub(super) fn echoed(&mut self, name: &str, answered_ms: Option<u32>, now: UnixMs) {
        self.change(name, |day| day.echoed(answered_ms, now));
    }

    pub(super) fn merge(&mut self, name: &str, other: Day, now: UnixMs) {
        if !other.is_over(now) {
            self.change(name, |day| day.merge(other, now));
        }
    }

    /// Bits per second of a session just now, down and up.
    pub(super) fn rate(&self, id: SessionId, now: UnixMs) -> [u64; 2] {
        let count = self.counts.get(&id).filter(|count| now.0.abs_diff(count.at.0) < IDLE_MS);
        count.map_or([0; 2], |count| count.bps)
    }

    pub(super) fn day(&self, name: &str) -> Option<&Day> {
        self.days.get(name)
    }

    /// The days of all whose names come after this one.
    pub(super) fn days_after(&self, name: &str) -> impl Iterator<Item = (&String, &Day)> {
        self.days.range::<str, _>((Bound::Excluded(name), Bound::Unbounded))
    }

    /// Forgets the count of a session that has ended; its day stays.
    pub(crate) fn ended(&mut self, id: SessionId) {
        self.counts.remove(&id);
    }

    /// The same for all but those that `is_there`.
    pub(crate) fn keep_only(&mut self, is_there: impl Fn(SessionId) -> bool) {
        self.counts.retain(|id, _| is_there(*id));
    }

    /// Forgets lines on which nothing has happened for a day.
    pub(super) fn sweep(&mut self, now: UnixMs) {
        self.days.retain(|_, day| !day.is_over(now));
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
        Total { id: SessionId(id), account: "ann", started_at: at(since_s), octets: [0; 2] }
    }

    fn tell(history: &mut History, s: u64, totals: &[(&Total<'_>, u64)]) {
        let totals = totals.iter().map(|(session, down)| Total { octets: [*down, 0], ..**session });
        history.report(GroupId(1), totals, at(s));
    }

    /// Mean bits per second down within the first five minutes.
    fn mean(history: &History, session: &Total<'_>) -> Option<u64> {
        Some(history.day(session.account)?.clone().steps(at(300)).first()?.bps[0])
    }

    #[test]
    fn a_rate_is_what_came_since_the_last_report_and_ends_with_the_reports() {
        let (mut history, ann) = (History::default(), session(1, 1));
        tell(&mut history, 0, &[]);
        tell(&mut history, 3, &[(&ann, 1000)]);
        assert_eq!(history.rate(ann.id, at(3)), [4000, 0]);
        tell(&mut history, 6, &[(&ann, 4000)]);
        tell(&mut history, 6, &[(&ann, 4001)]);
        assert_eq!(history.rate(ann.id, at(7)), [8000, 0]);
        assert_eq!(history.rate(ann.id, at(20)), [0, 0]);
    }

    #[test]
    fn a_day_goes_on_through_a_takeover_and_a_new_session() {
        let (mut history, first, second) = (History::default(), session(1, 0), session(2, 10));
        tell(&mut history, 0, &[]);
        tell(&mut history, 3, &[(&first, 20_000)]);
        // The new owner had not heard the last report, and learns of it later.
        tell(&mut history, 6, &[(&first, 15_000)]);
        tell(&mut history, 9, &[(&first, 30_000)]);
        history.ended(first.id);
        tell(&mut history, 12, &[(&second, 8_400)]);
        assert_eq!(mean(&history, &second), Some(1024));
        history.sweep(at(86_400));
        assert!(history.day(first.account).is_none());
    }

    #[test]
    fn what_was_carried_while_the_node_was_away_is_not_put_into_the_present() {
        let (mut history, ann) = (History::default(), session(1, 0));
        tell(&mut history, 10, &[(&ann, 1 << 30)]);
        assert_eq!(mean(&history, &ann), None, "before the process began");
        tell(&mut history, 13, &[(&ann, (1 << 30) + 19_200)]);
        tell(&mut history, 100, &[(&ann, 1 << 40)]);
        assert_eq!(history.rate(ann.id, at(100)), [0, 0], "while it was cut off");
        tell(&mut history, 103, &[(&ann, (1 << 40) + 19_200)]);
        assert_eq!(mean(&history, &ann), Some(1024));
    }
}
