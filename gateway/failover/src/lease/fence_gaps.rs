//! Measures the outage between the previous owner's fence closing and this node's fence opening.
//!
//! This node's voter received the previous owner's last renewal or its release, so one clock is enough.

use model::{Epoch, FenceGap, GroupId, Tick};
use quorum_lease::{Promise, Timing, Voter};
use std::collections::{BTreeMap, BTreeSet};

/// Outage measurements, based on what this node's voter saw of previous owners.
pub(super) struct FenceGaps {
    timing: Timing,
    /// The last promise to the previous owner of each group that this node is acquiring.
    previous: BTreeMap<GroupId, Promise>,
    /// The last released epoch of each group.
    pub(super) released: BTreeMap<GroupId, Epoch>,
    /// The measured outage of each group, with the epoch at which this node's fence opened.
    pub(super) measured: BTreeMap<GroupId, (Epoch, FenceGap)>,
}

impl FenceGaps {
    pub(super) fn new(timing: Timing) -> Self {
        Self {
            timing,
            previous: BTreeMap::new(),
            released: BTreeMap::new(),
            measured: BTreeMap::new(),
        }
    }

    /// Drops the data of all groups not in `groups`.
    pub(super) fn retain(&mut self, groups: &BTreeSet<GroupId>) {
        self.previous.retain(|group, _| groups.contains(group));
        self.released.retain(|group, _| groups.contains(group));
        self.measured.retain(|group, _| groups.contains(group));
    }

    /// Saves the voter's promises to previous owners before this node's renewal replaces them.
    pub(super) fn before_renewal(&mut self, voter: &Voter, grants: &[(GroupId, Epoch)]) {
        for (group, epoch) in grants {
            if let Some(promise) = voter.promise(*group).filter(|promise| promise.epoch < *epoch) {
                self.previous.insert(*group, promise);
            }
        }
    }

    /// Records a release if it has just ended the voter's promise.
    pub(super) fn after_release(&mut self, voter: &Voter, group: GroupId, now: Tick) {
        if let Some(promise) = voter.promise(group).filter(|promise| promise.expires_at == now) {
            self.released.insert(group, promise.epoch);
        }
    }

    /// Records the outage when this node's fence opens at a new epoch.
    pub(super) fn opened(&mut self, group: GroupId, epoch: Epoch, now: Tick) {
        let Some(Promise { epoch: before, expires_at, .. }) = self.previous.remove(&group) else {
            return;
        };
        // A release ends the promise when it arrives. Otherwise the previous owner's fence closed a margin before the
        // promise expired, and its last renewal arrived a lease before.
        let (shut, heard) = if self.released.get(&group) == Some(&before) {
            (expires_at, expires_at)
        } else {
            (expires_at - self.timing.margin, expires_at - self.timing.lease)
        };
        let ms = |since| u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX);
        self.measured.insert(group, (epoch, FenceGap { shut_ms: ms(shut), unheard_ms: ms(heard) }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::NodeId;
    use quorum_lease::Message;

    const GROUP: GroupId = GroupId(1);

    /// Sends a renewal, using its time as the sequence number.
    fn renew(voter: &mut Voter, node: u64, epoch: u64, ms: u64) {
        let grants = vec![(GROUP, Epoch(epoch))];
        voter.on_message(NodeId(node), &Message::Renew { seq: ms, grants }, Tick::from_ms(ms));
    }

    /// Returns the gap when node 1 last renewed at 1,000 ms and the local node 2 requests at `request_ms` and opens at
    /// `open_ms`.
    fn gap(release_ms: Option<u64>, request_ms: u64, open_ms: u64) -> Option<FenceGap> {
        let (mut voter, mut gaps) =
            (Voter::new(Tick::ZERO, Timing::DEFAULT), FenceGaps::new(Timing::DEFAULT));
        renew(&mut voter, 1, 1, 1000);
        if let Some(ms) = release_ms {
            let release = Message::Release { seq: ms, group: GROUP, epoch: Epoch(1) };
            voter.on_message(NodeId(1), &release, Tick::from_ms(ms));
            gaps.after_release(&voter, GROUP, Tick::from_ms(ms));
        }
        for ms in [request_ms, request_ms + 3] {
            gaps.before_renewal(&voter, &[(GROUP, Epoch(2))]);
            renew(&mut voter, 2, 2, ms);
        }
        gaps.opened(GROUP, Epoch(2), Tick::from_ms(open_ms));
        // The fence may close and reopen.
        gaps.opened(GROUP, Epoch(2), Tick::from_ms(open_ms + 5000));
        gaps.measured.get(&GROUP).map(|(_, gap)| *gap)
    }

    #[test]
    fn gap_starts_when_previous_fence_closed() {
        let want = |shut_ms, unheard_ms| Some(FenceGap { shut_ms, unheard_ms });
        // The lease lasts 200 ms, and the fence closes 10 ms before it expires.
        assert_eq!(gap(None, 1210, 1215), want(25, 215), "owner crashed");
        assert_eq!(gap(Some(1020), 1022, 1026), want(6, 6), "owner released");
        assert_eq!(gap(None, 1010, 1016), want(0, 16), "other voters saw the release first");
    }

    #[test]
    fn no_gap_is_recorded_for_an_unseen_owner() {
        let mut gaps = FenceGaps::new(Timing::DEFAULT);
        gaps.before_renewal(&Voter::new(Tick::ZERO, Timing::DEFAULT), &[(GROUP, Epoch(2))]);
        gaps.opened(GROUP, Epoch(2), Tick::from_ms(9));
        assert_eq!(gaps.measured, BTreeMap::new());
    }
}
