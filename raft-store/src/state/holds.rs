//! Holds: while a group has one, it gets no new epoch, so its owner may forward without a quorum.
//!
//! `apply` never ends a hold by time, because cluster time can be stepped. Nodes measure the duration on their own
//! monotonic clocks, and then propose the end.

use super::State;
use crate::command::{HoldEnd, HoldRequest, Refusal};
use model::{GroupId, Revision, UnixMs};

/// A committed hold. It outlives the removal of its group or node, since the node may not have learned of that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The owner's newest request.
    pub request: HoldRequest,
    /// The revision of that request.
    pub revision: Revision,
    /// Its cluster time, for display only.
    pub at: UnixMs,
}

impl State {
    pub(super) fn put_hold(
        &mut self,
        request: HoldRequest,
        revision: Revision,
    ) -> Result<(), Refusal> {
        let group = self.groups.get(&request.group).ok_or(Refusal::UnknownGroup)?;
        if group.owner != Some(request.node) || group.epoch != request.epoch {
            return Err(Refusal::StaleEpoch { current: group.epoch });
        }
        // The owner may not learn of this entry and go on using its earlier hold, so the wait must not get shorter.
        let earlier_s = self.hold(request.group).map_or(0, |hold| hold.request.duration_s);
        let request = HoldRequest { duration_s: request.duration_s.max(earlier_s), ..request };
        self.holds.insert(request.group, Hold { request, revision, at: self.time });
        Ok(())
    }

    pub(super) fn end_hold(&mut self, HoldEnd { group, up_to }: HoldEnd) -> Result<(), Refusal> {
        if self.hold(group).is_some_and(|hold| hold.revision > up_to) {
            return Err(Refusal::InUse("the active node has renewed its hold".to_owned()));
        }
        self.holds.remove(&group);
        Ok(())
    }

    pub(super) fn load_hold(&mut self, hold: Hold) {
        if !platform::Bug::HoldForgotten.is_planted() {
            self.holds.insert(hold.request.group, hold);
        }
    }

    /// Refuses a new epoch for a group that is on hold.
    pub(super) fn check_not_on_hold(&self, group: GroupId) -> Result<(), Refusal> {
        match self.hold(group) {
            Some(hold) => {
                Err(Refusal::InUse(format!("node {} has a hold on the group", hold.request.node)))
            }
            None => Ok(()),
        }
    }

    /// Returns a group's hold.
    #[must_use]
    pub fn hold(&self, group: GroupId) -> Option<&Hold> {
        self.holds.get(&group)
    }

    /// Returns all holds.
    pub fn holds(&self) -> impl Iterator<Item = &Hold> + '_ {
        self.holds.values()
    }
}
