//! Resumes counters from their checkpoints in the Raft log, after every node has lost the newer values in its memory.

use super::{LEDGER_CHUNK, Traffic};
use dataplane::Counters;
use model::{Epoch, GroupId, SessionId};
use raft_store::State;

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
        let has_advanced = |(id, total): &(SessionId, Counters)| {
            let more = total.above(checkpoint_of(&state, *id));
            Counters { dropped_up: 0, dropped_down: 0, ..more } != Counters::default()
        };
        Some(ids.iter().map(|id| (*id, self.known(*id))).filter(has_advanced).collect())
    }
}
