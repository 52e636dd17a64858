//! Pauses the expiry of DHCP leases while their clients cannot renew, and for a while afterwards. No I/O and no clock.
//!
//! Every node follows this, since any of them may be the leader after an outage. An error only delays expiry.

use model::{GroupId, Tick, UnixMs};
use std::collections::BTreeMap;
use std::time::Duration;

/// The shortest outage that is followed by a grace period, in seconds. Clients repeat a renewal once a minute at most
/// (RFC 2131 §4.4.5), so a shorter one costs them one attempt.
const OUTAGE_S_MIN: u64 = 60;
/// How long no lease expires after an outage, in seconds. A client that has lost its lease may wait five minutes between
/// attempts.
const GRACE_S: u64 = 600;
/// How long the leases of a group without an active node are kept, in seconds.
const UNSERVED_S_MAX: u64 = 86_400;

/// This node's record of when clients could renew.
#[derive(Debug, Default)]
pub(super) struct ExpiryPause {
    /// For each group, when it was last served or first seen, and whether its leases are held because it is not
    /// served now. Local time measures the outage, since a node that has just started may not know the cluster time.
    groups: BTreeMap<GroupId, (Tick, bool)>,
    grace_until: UnixMs,
}

impl ExpiryPause {
    /// Records for every group whether it is served: it has an active node, and renewals can commit.
    pub(super) fn observe(
        &mut self,
        groups: impl Iterator<Item = (GroupId, bool)>,
        now: Tick,
        wall: UnixMs,
    ) {
        let before = std::mem::take(&mut self.groups);
        for (group, is_served) in groups {
            let served_at = before.get(&group).map_or(now, |(at, _)| *at);
            let outage = now.since(served_at);
            if is_served && outage >= Duration::from_secs(OUTAGE_S_MIN) {
                self.grace_until = wall.plus_secs(GRACE_S);
            }
            let is_held = !is_served && outage < Duration::from_secs(UNSERVED_S_MAX);
            self.groups.insert(group, (if is_served { now } else { served_at }, is_held));
        }
    }

    /// Records the oldest expiry that is due in an up-to-date state. An expiry that is long overdue shows an outage
    /// that this node has not seen, because it was down itself.
    pub(super) fn on_due(&mut self, oldest: UnixMs, now: UnixMs) {
        if oldest > self.grace_until && oldest.plus_secs(OUTAGE_S_MIN) <= now {
            self.grace_until = now.plus_secs(GRACE_S);
        }
    }

    /// Returns whether the leases of a group must not expire now.
    pub(super) fn holds(&self, group: GroupId, now: UnixMs) -> bool {
        now < self.grace_until || self.groups.get(&group).is_some_and(|(_, is_held)| *is_held)
    }

    /// Returns whether the leases of any group must not expire now.
    pub(super) fn holds_any(&self, now: UnixMs) -> bool {
        self.groups.keys().any(|group| self.holds(*group, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EAST: GroupId = GroupId(1);
    const WEST: GroupId = GroupId(2);

    fn at(s: u64) -> UnixMs {
        UnixMs(s * 1000)
    }

    #[test]
    fn expiry_pauses_during_an_outage_and_after_a_long_one() {
        // second, whether EAST is served, whether EAST and WEST are held
        let script = [
            (1_000, true, [false, false]),
            (1_001, false, [true, false]),
            (1_030, true, [false, false]), // a failover or an election
            (1_060, false, [true, false]),
            (1_100, true, [true, true]),
            (1_699, true, [true, true]),
            (1_700, true, [false, false]),
            (1_699 + UNSERVED_S_MAX, false, [true, false]),
            (1_700 + UNSERVED_S_MAX, false, [false, false]),
        ];
        let (mut pause, mut from, mut was_served) = (ExpiryPause::default(), 1_000, true);
        for (until, is_served, want) in script {
            for s in from..=until {
                let east = is_served && (was_served || s == until);
                pause.observe(
                    [(EAST, east), (WEST, true)].into_iter(),
                    Tick::from_ms(s * 1000),
                    at(s),
                );
            }
            (from, was_served) = (until + 1, is_served);
            assert_eq!([EAST, WEST].map(|group| pause.holds(group, at(until))), want, "{until} s");
            assert_eq!(pause.holds_any(at(until)), want[0], "{until} s");
        }
    }

    #[test]
    fn a_leader_that_missed_the_outage_grants_one_grace_period() {
        let mut pause = ExpiryPause::default();
        pause.on_due(at(1_000), at(1_059));
        assert!(!pause.holds(EAST, at(1_059)), "expiry is merely late");
        for s in 2_000..=2_600 {
            pause.on_due(at(1_000), at(s));
            assert_eq!(pause.holds(EAST, at(s)), s < 2_600, "{s} s");
        }
        pause.on_due(at(2_300), at(2_601));
        assert!(!pause.holds(EAST, at(2_601)), "this lease ended in the grace period");
    }
}
