//! Index of the newest membership entry in this node's log, for the quorum lease voter.
//!
//! A voter must report a new membership to the owner before the leader can count this node's acknowledgement of that
//! entry. The index is therefore updated on append, not from the Raft status, which lags.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// Membership indexes kept in case the newest are truncated. Raft has at most two uncommitted ones.
const INDEXES_MAX: usize = 8;

/// Tracks the newest membership index. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct LoggedMembership {
    newest: Arc<AtomicU64>,
    /// Indexes in ascending order; the last equals `newest`.
    indexes: Arc<Mutex<VecDeque<u64>>>,
}

impl LoggedMembership {
    /// See [`crate::Store::logged_membership`].
    pub(crate) fn newest(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.newest)
    }

    /// Records a membership at `index`, from the log or from a snapshot.
    pub(crate) fn add(&self, index: u64) {
        self.change(|indexes| {
            let at = indexes.partition_point(|k| *k < index);
            if indexes.get(at) != Some(&index) {
                indexes.insert(at, index);
            }
            if indexes.len() > INDEXES_MAX {
                indexes.pop_front();
            }
        });
    }

    /// Drops the memberships after `last`.
    pub(crate) fn truncate(&self, last: Option<u64>) {
        self.change(|indexes| indexes.retain(|index| Some(*index) <= last));
    }

    fn change(&self, change: impl FnOnce(&mut VecDeque<u64>)) {
        let mut indexes = self.indexes.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut indexes);
        self.newest.store(indexes.back().copied().unwrap_or(0), Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncation_falls_back_to_the_previous_membership() {
        let logged = LoggedMembership::default();
        let newest = logged.newest();
        let is = |want: u64, what: &str| {
            assert_eq!(newest.load(Ordering::Acquire), want, "{what}");
        };
        is(0, "nothing is known");
        logged.add(1);
        logged.add(20);
        logged.add(25);
        is(25, "the newest");
        logged.truncate(Some(22));
        is(20, "the one before");
        logged.add(12);
        is(20, "a snapshot with an older one");
        logged.add(40);
        logged.truncate(Some(40));
        is(40, "a snapshot's membership is kept");
        logged.truncate(None);
        is(0, "an empty log");
    }

    #[test]
    fn the_number_of_stored_indexes_is_bounded() {
        let logged = LoggedMembership::default();
        for index in 0..100 {
            logged.add(index);
        }
        assert_eq!(logged.newest().load(Ordering::Acquire), 99);
        assert_eq!(logged.indexes.lock().unwrap().len(), INDEXES_MAX);
    }
}
