//! Checkpoints: commits the counters of running sessions to the Raft log, which bounds what is lost when all nodes lose
//! their memory.
//!
//! A session's checkpoint is due every [`INTERVAL_S`], and before each interim update. Both use the same schedule, so an
//! interim interval that is a multiple of it adds nothing to the log.
//!
//! A group's *epoch* grows with each change of its active node.

use super::sessions::{Window, is_due};
use super::{Radius, attributes};
use model::{Epoch, GroupId, Session, SessionId, UnixMs};
use raft_store::{AccountingUpdate, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Seconds between a session's checkpoints.
pub(super) const INTERVAL_S: u32 = 300;

/// The time up to which the checkpoints of each group and epoch are committed.
pub(super) type Checkpointed = BTreeMap<(GroupId, Epoch), UnixMs>;

/// Returns a group's sessions whose checkpoint is due in `window`, or whose interim update is.
pub(super) fn due(
    state: &State,
    group: GroupId,
    window: Window,
    interims: &BTreeSet<SessionId>,
) -> Vec<SessionId> {
    state
        .sessions_of(group)
        .filter(|s| is_due(s.id, s.started_at, INTERVAL_S, window) || interims.contains(&s.id))
        .map(|session| session.id)
        .collect()
}

impl Radius {
    /// Commits the checkpoints that are due at `until`, and those of `interims`. `owned` has the groups that this node
    /// forwards for. Returns whether all are applied on this node. The caller sends the interim updates only then, so
    /// that a server never sees counters that a later failure could undo.
    ///
    /// The first call in an epoch, and the first after a failure, catch up with everything that was missed.
    pub(super) async fn checkpoint(
        &self,
        owned: &BTreeMap<GroupId, Epoch>,
        interims: &[Arc<Session>],
        until: UnixMs,
        checkpointed: &mut Checkpointed,
    ) -> bool {
        checkpointed.retain(|(group, epoch), _| owned.get(group) == Some(epoch));
        // Nothing can be committed without a leader.
        if !self.context.store.has_leader() {
            return false;
        }
        for (&group, &epoch) in owned {
            // In a new epoch the window starts at time 0, since it is unknown how far the former node got.
            let after = checkpointed.get(&(group, epoch)).copied().unwrap_or_default();
            let state = self.context.store.state();
            let traffic = self.traffic.clone();
            let interims = interims.iter().map(|session| session.id).collect();
            // This visits every session of the group, so it runs on a blocking thread. Sessions without new traffic are
            // left out.
            let totals = platform::spawn_blocking(move || {
                let sessions = due(&state, group, Window { after, until }, &interims);
                traffic.advanced(group, epoch, &sessions)
            });
            // `None` means that this node does not count traffic in this epoch: not yet, or no longer.
            let Ok(Some(totals)) = totals.await else { return false };
            // The state machine limits the size of one update.
            for part in totals.chunks(AccountingUpdate::KEYS_MAX) {
                let checkpoints = part.iter().map(|(id, t)| (*id, attributes::usage(*t))).collect();
                if !self.commit(AccountingUpdate { checkpoints, ..Default::default() }).await {
                    return false;
                }
            }
            checkpointed.insert((group, epoch), until);
        }
        true
    }
}
