//! Takeover history: each change of a group's owner, with its reason and outage.
//!
//! The record is created by the entry that changes the owner, so a node failure cannot separate the two. The new owner
//! reports the outage duration afterwards.

use super::snapshot::SnapshotError;
use super::{State, evict_oldest};
use crate::command::GapNote;
use imbl::OrdMap;
use model::{Epoch, FenceGap, GroupId, MoveReason, UnixMs};
use std::sync::Arc;

/// A change of a group's owner. Names are stored as they were, since the nodes may have been removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    /// Cluster time of the entry.
    pub at: UnixMs,
    /// The group.
    pub group: GroupId,
    /// The epoch of the new ownership.
    pub epoch: Epoch,
    /// The group's name.
    pub group_name: String,
    /// The previous owner, if any.
    pub from: Option<String>,
    /// The new owner.
    pub to: String,
    /// The reason, if the entry has one.
    pub reason: Option<MoveReason>,
    /// The outage duration. `None` until the new owner reports it, or if it cannot be measured.
    pub gap: Option<FenceGap>,
}

impl Takeover {
    /// Number of takeovers kept; the oldest are evicted. Every node must evict the same records, so changing this needs
    /// a new cluster level.
    pub const KEPT: usize = 1000;
}

/// The most recent takeovers, in order. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Takeovers(OrdMap<(UnixMs, GroupId, Epoch), Arc<Takeover>>);

impl Takeovers {
    /// Adds a takeover and returns whether it is new.
    pub(super) fn add(&mut self, new: Takeover) -> bool {
        let is_new = self.0.insert((new.at, new.group, new.epoch), Arc::new(new)).is_none();
        evict_oldest(&mut self.0, Takeover::KEPT);
        is_new
    }

    /// Restores a takeover from a snapshot.
    pub(super) fn load(&mut self, kept: Takeover) -> Result<(), SnapshotError> {
        let what = format!("group {} has two owners of epoch {}", kept.group, kept.epoch);
        if self.add(kept) { Ok(()) } else { Err(SnapshotError::Contradiction(what)) }
    }
}

impl State {
    /// Stores the outage duration of a takeover. An evicted takeover is ignored.
    pub(super) fn note_gap(&mut self, note: &GapNote) {
        let GapNote { group, epoch, gap } = *note;
        let all = &mut self.takeovers.0;
        let key = all.keys().rev().find(|(_, of, at)| (*of, *at) == (group, epoch)).copied();
        if let Some(takeover) = key.and_then(|key| all.get_mut(&key)) {
            Arc::make_mut(takeover).gap = Some(gap);
        }
    }

    /// Returns the takeovers, oldest first.
    pub fn takeovers(&self) -> impl DoubleEndedIterator<Item = &Takeover> + '_ {
        self.takeovers.0.values().map(|takeover| &**takeover)
    }
}
