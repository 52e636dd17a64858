//! Detects members whose disk was reverted, for example to a hypervisor's snapshot.
//!
//! Raft is safe only while no member forgets an entry that it has acknowledged. So every member keeps the index up to
//! which each of the others has stored the committed log. A member whose log is shorter must not decide an election
//! until a leader has sent it the lost entries.

use super::machine::Published;
use super::{LogId, TypeConfig};
use crate::fatal::Remedy;
use model::NodeId;
use openraft::raft::AppendEntriesRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// How far each member has stored the committed log, as far as this node knows.
#[derive(Debug, Default)]
pub(crate) struct Acknowledged(Mutex<Logs>);

#[derive(Debug, Default)]
struct Logs {
    /// For each member, the last committed entry that it has stored.
    indexes: BTreeMap<u64, u64>,
    /// The members that have shown a shorter log since this node last had a leader.
    reverted: BTreeSet<NodeId>,
    /// The last entry that this node has applied.
    applied: Option<LogId>,
}

impl Acknowledged {
    fn logs(&self) -> MutexGuard<'_, Logs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn indexes(&self) -> BTreeMap<u64, u64> {
        self.logs().indexes.clone()
    }

    /// Records a leader's view. From now on that leader repairs the reverted members.
    pub(crate) fn record(&self, indexes: impl IntoIterator<Item = (u64, u64)>) {
        let mut logs = self.logs();
        logs.reverted.clear();
        for (node, index) in indexes {
            let highest = logs.indexes.entry(node).or_default();
            *highest = index.max(*highest);
        }
    }

    /// Returns whether `node`, whose log ends at `last`, has lost entries.
    pub(crate) fn is_reverted(&self, node: NodeId, last: Option<LogId>) -> bool {
        let mut logs = self.logs();
        let last = last.map_or(0, |id| id.index);
        let is_reverted = logs.indexes.get(&node.0).is_some_and(|index| last < *index);
        if is_reverted {
            logs.reverted.insert(node);
        }
        is_reverted
    }

    pub(crate) fn reverted(&self) -> BTreeSet<NodeId> {
        self.logs().reverted.clone()
    }

    pub(super) fn set_applied(&self, id: Option<LogId>) {
        self.logs().applied = id;
    }
}

/// Returns whether two entries can be in one log, in which the terms never decrease.
fn are_compatible(a: LogId, b: LogId) -> bool {
    let term_order = a.leader_id.term.cmp(&b.leader_id.term);
    let index_order = a.index.cmp(&b.index);
    term_order.is_eq() || term_order == index_order
}

impl Published {
    /// Returns whether to count the vote of `voter`, whose log ends at `last`. A reverted member's vote counts only if
    /// all other members are reverted too, so that no member has more entries than this node.
    pub(crate) fn counts_vote(&self, voter: NodeId, last: Option<LogId>) -> bool {
        if !self.acknowledged.is_reverted(voter, last) {
            return true;
        }
        let reverted = self.acknowledged.reverted();
        self.state.load().nodes().all(|node| node.id == self.node || reverted.contains(&node.id))
    }

    /// Checks that the leader has committed the entries that this node has applied.
    ///
    /// # Errors
    /// The leader has committed other entries, because reverted members elected it. The store then fails and keeps
    /// its data.
    pub(super) fn check_history(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), String> {
        let applied = self.acknowledged.logs().applied;
        let Some(applied) = applied else { return Ok(()) };
        let Some(commit) = request.leader_commit else { return Ok(()) };
        let sent = request.entries.iter().map(|entry| entry.log_id).chain(request.prev_log_id);
        let mut committed = sent.filter(|id| id.index <= commit.index).chain([commit]);
        if committed.all(|id| are_compatible(id, applied)) {
            return Ok(());
        }

        let reason = "this node has changes that the cluster has lost, probably because another member's disk was \
                      reverted to a snapshot. See TANDEM-STATE-DIFFERS in the runbook";
        // Every further request of this leader fails the same check, and is not logged again.
        if let Some(failure) = self.fatal.failure()
            && failure.remedy >= Remedy::Compare
        {
            return Err(reason.to_owned());
        }
        tracing::error!(
            event = "TANDEM-STATE-DIFFERS",
            leader = request.vote.leader_id.voted_for,
            revision = applied.index,
            "the leader has committed other entries than this node"
        );
        self.fatal.report_with(Remedy::Compare, reason.to_owned());
        Err(reason.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::wire::log_id;

    #[test]
    fn two_entries_are_compatible_if_some_log_has_both() {
        // The terms of every log of four entries from three terms.
        let terms = || 0..3;
        let logs = terms().flat_map(|a| {
            (a..3).flat_map(move |b| (b..3).flat_map(move |c| (c..3).map(move |d| [a, b, c, d])))
        });
        let logs: Vec<[u64; 4]> = logs.collect();
        let ids = || terms().flat_map(|term| (0..4).map(move |index| log_id(term, index)));
        let has = |log: &[u64; 4], id: LogId| {
            log[usize::try_from(id.index).unwrap()] == id.leader_id.term
        };
        for (a, b) in ids().flat_map(|a| ids().map(move |b| (a, b))) {
            let exists = logs.iter().any(|log| has(log, a) && has(log, b));
            assert_eq!(are_compatible(a, b), exists, "{a} {b}");
        }
    }
}
