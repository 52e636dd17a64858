//! Holds: the owner keeps its fence open without a quorum, for a time that the Raft log has granted in advance.
//!
//! The crate documentation explains why this is safe.

use super::{Event, Holder};
use model::{Epoch, GroupId, Revision, Tick};
use std::time::Duration;

/// A hold that the Raft log has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldGrant {
    /// The group.
    pub group: GroupId,
    /// The epoch at which this node owns it.
    pub epoch: Epoch,
    /// The revision of the log entry.
    pub revision: Revision,
    /// A time before the entry was proposed.
    pub proposed_at: Tick,
    /// How long the other nodes wait before they end the hold, from when they apply the entry.
    pub duration: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Hold {
    revision: Revision,
    /// When this node learned that the hold was committed.
    since: Tick,
    /// Whether a quorum has granted a renewal that was sent after `since`. The hold has no effect before that.
    confirmed: bool,
    /// Whether it rests on an operator's word instead of the Raft log.
    forced: bool,
    until: Tick,
    /// The latest fence deadline that was set because of this hold.
    pub(super) fence: Tick,
}

impl Hold {
    /// Records a quorum for the renewal sent at `sent_at`.
    pub(super) fn on_quorum(&mut self, sent_at: Option<Tick>) {
        self.confirmed |= sent_at > Some(self.since);
    }
}

impl Holder {
    /// Starts or renews a hold. Has no effect if the group is not held at that epoch, or the hold was given up.
    pub fn hold(&mut self, grant: HoldGrant, now: Tick) {
        let HoldGrant { group, epoch, revision, proposed_at, duration } = grant;
        let is_ended = self.holds_ended.get(&group).is_some_and(|ended| revision <= *ended);
        let Some(held) = self.held.get_mut(&group) else { return };
        if held.epoch != epoch || is_ended {
            return;
        }

        // The hold is shortened like a lease, so that it ends before the fastest clock has counted `duration`.
        let drift = self.timing.with_drift(duration).saturating_sub(duration);
        let until = proposed_at + duration.saturating_sub(drift + self.timing.margin);
        let fence = held.hold.map_or(Tick::ZERO, |hold| hold.fence);
        held.hold = Some(match held.hold {
            // A hold that is renewed in time stays confirmed. A forced hold confirms nothing, as the log never had it.
            Some(hold) if now < hold.until && !hold.forced => Hold { revision, until, ..hold },
            // The log may have had no hold for a while, so this one must be confirmed again.
            Some(_) | None => {
                Hold { revision, since: now, confirmed: false, forced: false, until, fence }
            }
        });
    }

    /// Keeps the fence of a held group open until `until`, and returns whether the group is held.
    ///
    /// The log has not agreed to this. It is safe only if the other nodes are down, which an operator must know.
    pub fn force_hold(&mut self, group: GroupId, until: Tick, now: Tick) -> bool {
        let Some(held) = self.held.get_mut(&group) else { return false };
        let revision = held.hold.map_or(Revision(0), |hold| hold.revision);
        let fence = held.hold.map_or(Tick::ZERO, |hold| hold.fence);
        held.hold =
            Some(Hold { revision, since: now, confirmed: true, forced: true, until, fence });
        true
    }

    /// Returns the groups with a forced hold, each with its epoch.
    pub fn forced_holds(&self) -> impl Iterator<Item = (GroupId, Epoch)> + '_ {
        let forced = self.held.iter().filter(|(_, held)| held.hold.is_some_and(|hold| hold.forced));
        forced.map(|(group, held)| (*group, held.epoch))
    }

    /// Gives up the group's holds up to `revision` and the one in use. Returns the highest revision that was given up.
    ///
    /// The caller must move the fence back to [`Holder::fence`] before the log may end the hold.
    pub fn end_hold(&mut self, group: GroupId, revision: Revision) -> Revision {
        let in_use = self.held.get_mut(&group).and_then(|held| held.hold.take());
        let ended = self.holds_ended.entry(group).or_insert(revision);
        *ended = revision.max(*ended);
        if let Some(hold) = in_use {
            *ended = hold.revision.max(*ended);
        }
        *ended
    }

    /// Returns the confirmed holds, each with its end, which may have passed.
    pub fn holds(&self) -> impl Iterator<Item = (GroupId, Tick)> + '_ {
        self.held.iter().filter_map(|(group, held)| {
            held.hold.filter(|hold| hold.confirmed).map(|hold| (*group, hold.until))
        })
    }

    /// Advances the fences of the groups that are on hold. Call it whenever [`Holder::step`] returns a renewal.
    ///
    /// A fence advances by no more than a renewal would grant, so it still closes within a lease if the process stops.
    pub fn step_holds(&mut self, now: Tick) -> Vec<Event> {
        let mut events = Vec::new();
        for (&group, held) in self.held.iter_mut().filter(|(_, held)| !held.lost) {
            let before = held.fence();
            let Some(hold) = &mut held.hold else { continue };
            if !hold.confirmed {
                continue;
            }
            let until = hold.until.min(now + self.timing.open_for());
            if until > now.max(before) {
                hold.fence = until;
                events.push(Event::Deadline { group, epoch: held.epoch, until });
            }
        }
        events
    }
}
