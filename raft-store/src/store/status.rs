//! Keeps [`RaftStatus`] up to date.

use super::{Inner, Membership, RaftStatus, Role, Store};
use crate::fatal::Remedy;
use crate::raft::{LogId, TypeConfig};
use crate::state::State;
use model::NodeId;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::{Instant as _, RaftMetrics, ServerState};
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::time::MissedTickBehavior;

/// Interval at which the leader's quorum age is refreshed when nothing else changes.
const AGE_EVERY: Duration = Duration::from_millis(50);

fn index(id: &Option<LogId>) -> Option<u64> {
    id.as_ref().map(|id| id.index)
}

/// Converts openraft's metrics. An absent index becomes 0, except where a reader must tell "none" from entry 0:
/// compaction for `snapshot` and `purged`, and the check of a member's lag for `peers`.
pub(super) fn status(metrics: &RaftMetrics<TypeConfig>) -> RaftStatus {
    let stored = &metrics.membership_config;
    let membership = stored.membership();
    // A sole voter gets no responses, so Raft records no quorum acknowledgement after its election.
    let leads_alone = metrics.state == ServerState::Leader
        && membership.voter_ids().all(|voter| voter == metrics.id);
    let acked_age = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
    let last_log = metrics.last_log_index.unwrap_or(0);
    RaftStatus {
        node: NodeId(metrics.id),
        leader: metrics.current_leader.map(NodeId),
        term: metrics.current_term,
        role: match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            // A stopped instance neither leads nor votes. The store reports the same role while it reopens its log.
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        },
        last_log,
        // This is right only in a leader's first status of a term, and `run` keeps that first value. A new leader's
        // state is current once it has applied this index (`RaftStatus::is_caught_up_leader`).
        last_log_at_election: last_log,
        applied: index(&metrics.last_applied).unwrap_or(0),
        committed: index(&metrics.local_committed).unwrap_or(0),
        snapshot: index(&metrics.snapshot),
        purged: index(&metrics.purged),
        quorum_acked_age: if leads_alone { Some(Duration::ZERO) } else { acked_age },
        membership: Membership {
            log_index: index(stored.log_id()).unwrap_or(0),
            voters: membership
                .get_joint_config()
                .iter()
                .map(|set| set.iter().copied().map(NodeId).collect())
                .collect(),
            learners: membership.non_write_voter_ids().map(NodeId).collect(),
            addresses: membership
                .nodes()
                .map(|(id, node)| (NodeId(*id), node.addr.clone()))
                .collect(),
        },
        peers: metrics
            .replication
            .iter()
            .flatten()
            .filter(|(id, _)| **id != metrics.id)
            .map(|(id, matched)| (NodeId(*id), index(matched)))
            .collect(),
    }
}

/// Number of election timeouts without contact after which the leader counts as lost.
const ELECTIONS_MAX: u32 = 10;

impl Store {
    /// Returns the current state and a recent one. Other members are likely to have a state at one of these revisions.
    #[must_use]
    pub fn comparable_states(&self) -> [Arc<State>; 2] {
        [self.state(), self.inner.published.kept.load_full()]
    }

    /// Returns whether this node knows of a leader with a quorum. The Raft status is not enough: it keeps the last
    /// leader when no successor can be elected, and a leader keeps its role after losing its quorum.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        let silence_max = self.inner.timing.election_max * ELECTIONS_MAX;
        let status = self.inner.status.borrow();
        let last_heartbeat =
            *self.inner.last_heartbeat.lock().unwrap_or_else(PoisonError::into_inner);
        if status.role == Role::Leader {
            return status.leads_within(silence_max);
        }
        status.leader.is_some() && last_heartbeat.is_some_and(|at| at.elapsed() <= silence_max)
    }
}

/// Logs the members that have lost entries which they had acknowledged to this leader.
fn report_reverted(old: &RaftStatus, new: &RaftStatus) {
    // A leader learns its members' progress again in each term, so only the indexes of one term can be compared.
    if old.term != new.term {
        return;
    }
    for (node, matched) in &new.peers {
        if let Some(acknowledged) = old.peers.get(node).copied().flatten()
            && Some(acknowledged) > *matched
        {
            tracing::error!(event = "TANDEM-LOG-REVERTED", %node, acknowledged, "a member has lost log entries that it had acknowledged; sending them again");
        }
    }
}

/// Returns why Raft has stopped, and the next step.
fn stop_reason(cause: &Fatal<TypeConfig>) -> String {
    let next_step = match cause {
        Fatal::StorageError(_) => {
            "Check the disk that holds the data directory (free space, kernel log); the node recovers by itself once \
             it can be read and written"
        }
        Fatal::Panicked | Fatal::Stopped => {
            "This is a bug; the node starts Raft again by itself. Report it with this node's log"
        }
    };
    format!("Raft has stopped: {cause}. {next_step}")
}

/// Reports that Raft has stopped as a failure, unless the whole store is shutting down.
fn report_stopped(inner: &Inner, cause: &Fatal<TypeConfig>) {
    if !inner.stop.is_cancelled() {
        inner.published.fatal.report_with(Remedy::Reopen, stop_reason(cause));
    }
}

/// Publishes the status until the store or Raft stops, and reports a failure if only Raft does.
pub(super) async fn run(inner: Arc<Inner>) {
    let mut metrics = inner.raft().metrics();
    let mut age = tokio::time::interval(AGE_EVERY);
    age.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // Clone at once, because holding the borrow blocks Raft.
        let now = metrics.borrow_and_update().clone();
        if let Err(fatal) = &now.running_state {
            report_stopped(&inner, fatal);
            return;
        }
        let mut status = status(&now);

        // A leader with a quorum records how much of the committed log each member has stored. A member that later
        // shows a shorter log has had its disk reverted, and must not decide an election. Entries after the commit
        // index do not count, because a later leader may truncate them.
        if let Some(matched) = &now.replication
            && status.leads_within(inner.timing.election_max)
        {
            let stored = matched.iter().map(|(node, id)| (*node, index(id).unwrap_or(0)));
            let committed = stored.map(|(node, last)| (node, last.min(status.committed)));
            inner.published.acknowledged.record(committed);
        }

        let members = status.membership.addresses.clone();
        // A new Raft instance, started after a failure of the log, reports no members at first. The quorum lease, which
        // lets a node forward traffic, counts its majority among these members and must keep working meanwhile.
        let would_lose_members =
            members.is_empty() && !inner.status.borrow().membership.addresses.is_empty();
        if !would_lose_members {
            inner.peers.set_members(&members);
            inner.status.send_if_modified(|old| {
                report_reverted(old, &status);
                // Only a leader's first status of a term has the end of its log at the election.
                if old.role == Role::Leader && old.term == status.term {
                    status.last_log_at_election = old.last_log_at_election;
                }
                let changed = *old != status;
                *old = status;
                changed
            });
        }

        tokio::select! {
            () = inner.stop.cancelled() => return,
            // Only a task that has panicked ends without a last status.
            changed = metrics.changed() => if changed.is_err() {
                report_stopped(&inner, &Fatal::Panicked);
                return;
            },
            // The age of the last quorum acknowledgement grows even while the metrics do not change.
            _ = age.tick() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_not_blamed_on_the_disk() {
        let reason = stop_reason(&Fatal::Panicked);
        assert!(reason.contains("bug") && !reason.contains("disk"), "{reason}");
    }
}
