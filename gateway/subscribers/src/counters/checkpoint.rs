//! Resumes counters from their checkpoints in the Raft log, after every node has lost the newer values in its memory.

use super::{LEDGER_CHUNK, Traffic};
use context::peer::counters::Record;
use dataplane::Counters;
use model::{Epoch, GroupId, SessionId};
use raft_store::State;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The state in which this node became a group's owner, until its first report. Its checkpoints have none of the traffic
/// that this node has forwarded since.
#[derive(Default)]
pub(super) struct Inherited(Mutex<BTreeMap<GroupId, Arc<State>>>);

impl Inherited {
    /// Stores or removes a group's state, and returns the former one.
    pub(super) fn replace(&self, group: GroupId, state: Option<Arc<State>>) -> Option<Arc<State>> {
        let mut states = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match state {
            Some(state) => states.insert(group, state),
            None => states.remove(&group),
        }
    }
}

/// Returns a session's checkpoint. It has no drop counters.
pub(crate) fn checkpoint_of(state: &State, id: SessionId) -> Counters {
    let usage = state.checkpoint(id);
    Counters {
        bytes_up: usage.octets_up,
        packets_up: usage.packets_up,
        bytes_down: usage.octets_down,
        packets_down: usage.packets_down,
        ..Counters::default()
    }
}

/// Returns whether a counter in `total` is below the session's checkpoint.
pub(super) fn is_behind(state: &State, id: SessionId, total: Option<&Counters>) -> bool {
    checkpoint_of(state, id).above(total.copied().unwrap_or_default()) != Counters::default()
}

impl Traffic {
    /// Merges the checkpoints of earlier owners, even checkpoints that this node's own traffic has overtaken.
    pub(super) fn inherit(&self, group: GroupId) {
        let Some(state) = self.inherited.replace(group, None) else { return };
        if platform::Bug::CountersFromZero.is_planted() {
            return;
        }
        let all = state.sessions_of(group).map(|s| (s.id, checkpoint_of(&state, s.id)));
        let checkpoints: Vec<_> = all.filter(|(_, total)| *total != Counters::default()).collect();
        for part in checkpoints.chunks(LEDGER_CHUNK) {
            let mut ledger = self.ledger();
            let live = self.context.store.state();
            for &(id, checkpoint) in part {
                ledger.on_before(Record::new(id, checkpoint), live.as_ref(), &self.plane);
            }
        }
    }

    /// Raises the counters of sessions that this node counts in `epoch` to their checkpoints.
    pub(super) fn resume(&self, state: &State, group: GroupId, epoch: Epoch, ids: &[SessionId]) {
        // The checkpoints of a later owner include this node's traffic, which would be added twice.
        if state.group(group).is_none_or(|group| group.epoch != epoch)
            || platform::Bug::CountersFromZero.is_planted()
        {
            return;
        }
        for part in ids.chunks(LEDGER_CHUNK) {
            let mut ledger = self.ledger();
            // Read the state under the lock, so that a session that ends concurrently is removed afterwards.
            let live = self.context.store.state();
            for &id in part {
                ledger.resume(id, checkpoint_of(state, id), live.as_ref(), &self.plane);
            }
        }
    }

    /// Returns the counters of those sessions that have advanced beyond their checkpoints, or `None` if this node does
    /// not count in `epoch`.
    pub(crate) fn advanced(
        &self,
        group: GroupId,
        epoch: Epoch,
        ids: &[SessionId],
    ) -> Option<Vec<(SessionId, Counters)>> {
        if !self.start_counting(group, epoch) {
            return None;
        }
        let state = self.context.store.state();
        self.resume(&state, group, epoch, ids);
        let mut advanced = Vec::new();
        for &id in ids {
            let total = self.known(id);
            let growth = total.above(checkpoint_of(&state, id));
            // A checkpoint has no drop counters, so drops alone do not count as an advance.
            let growth = Counters { dropped_up: 0, dropped_down: 0, ..growth };
            if growth != Counters::default() {
                advanced.push((id, total));
            }
        }
        Some(advanced)
    }
}
