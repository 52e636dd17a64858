//! Which group went to which node, and why.
//!
//! The entry that gives a group to a node makes the record, so that no node can die between the two. For how long nobody served the
//! group, its new owner tells afterwards.

use super::snapshot::SnapshotError;
use super::{State, forget_oldest};
use crate::command::GapNote;
use imbl::OrdMap;
use model::{Epoch, FenceGap, GroupId, MoveReason, UnixMs};
use std::sync::Arc;

/// How a group got an owner. Names are those of that time: the nodes may be gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    /// When the log decided it.
    pub at: UnixMs,
    /// The group.
    pub group: GroupId,
    /// The epoch of the new ownership.
    pub epoch: Epoch,
    /// The group's name.
    pub group_name: String,
    /// The owner before; `None` when there was none.
    pub from: Option<String>,
    /// The owner from then on.
    pub to: String,
    /// Why; `None` when the log does not say.
    pub reason: Option<MoveReason>,
    /// For how long nobody served the group; `None` until its new owner has told, and when that one cannot know.
    pub gap: Option<FenceGap>,
}

impl Takeover {
    /// Takeovers that are kept; the oldest give way. In the log's order on every node, so changing it takes a new
    /// replicated level.
    pub const KEPT: usize = 1000;
}

/// The newest takeovers, in their order. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Takeovers(OrdMap<(UnixMs, GroupId, Epoch), Arc<Takeover>>);

impl Takeovers {
    /// Adds one; false when it was there.
    pub(super) fn add(&mut self, new: Takeover) -> bool {
        let is_new = self.0.insert((new.at, new.group, new.epoch), Arc::new(new)).is_none();
        forget_oldest(&mut self.0, Takeover::KEPT);
        is_new
    }

    /// Puts back what a snapshot kept.
    pub(super) fn load(&mut self, kept: Takeover) -> Result<(), SnapshotError> {
        let what = format!("group {} has two owners of epoch {}", kept.group, kept.epoch);
        if self.add(kept) { Ok(()) } else { Err(SnapshotError::Contradiction(what)) }
    }
}

impl State {
    /// Enters for how long nobody served a group. A takeover that is forgotten is no error.
    pub(super) fn note_gap(&mut self, note: &GapNote) {
        let GapNote { group, epoch, gap } = *note;
        let all = &mut self.takeovers.0;
        let key = all.keys().rev().find(|(_, of, at)| (*of, *at) == (group, epoch)).copied();
        if let Some(takeover) = key.and_then(|key| all.get_mut(&key)) {
            Arc::make_mut(takeover).gap = Some(gap);
        }
    }

    /// How groups got their owners, the oldest first.
    pub fn takeovers(&self) -> impl DoubleEndedIterator<Item = &Takeover> + '_ {
        self.takeovers.0.values().map(|takeover| &**takeover)
    }
}
