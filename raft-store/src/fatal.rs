//! Store failures: errors that stop this node's Raft replica.

use model::NodeId;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// The remedy for a store failure, ordered from least to most disruptive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Remedy {
    /// The store reopens its log by itself as soon as the disk accepts writes.
    #[default]
    Reopen,
    /// An operator must act, because this build would fail again at the same entry.
    Operator,
    /// This node and the leader have different data. An operator compares them, and then lets the node rejoin.
    Compare,
    /// The node must go out of service until it rejoins: it was removed, or it has lost entries.
    Rejoin,
    /// The process must end: the store failed verification, or one of its tasks is gone.
    Exit,
}

/// A failure of the store. While it lasts, the node acknowledges no entry and its state does not change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The cause and the next step, for an operator.
    pub reason: String,
    /// The remedy that ends the failure.
    pub remedy: Remedy,
}

/// Handle for reporting a failure. Clones share the same slot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fatal {
    reason: watch::Sender<Option<String>>,
    /// Accessed only under the lock of `reason`.
    remedy: Arc<Mutex<Remedy>>,
}

impl Fatal {
    /// Reports a failure that needs an operator.
    pub(crate) fn report(&self, reason: String) {
        self.report_with(Remedy::Operator, reason);
    }

    /// Reports that this node was removed from its cluster, according to the member `by`.
    pub(crate) fn report_removal(&self, by: NodeId) {
        let reason = format!(
            "this node was removed from its cluster, according to node {by}. It serves no subscribers until you run \
             `bngctl node rejoin`"
        );
        self.report_with(Remedy::Rejoin, reason);
    }

    /// Reports a failure. It replaces the current one only if it needs a greater remedy, since most later errors are
    /// consequences of the first.
    pub(crate) fn report_with(&self, remedy: Remedy, reason: String) {
        self.reason.send_if_modified(|current| {
            let mut current_remedy = self.remedy();
            let replaces = current.is_none() || remedy > *current_remedy;
            if replaces {
                tracing::error!(event = "TANDEM-STORE-FAILED", %reason, "the store failed; this node has stopped replicating");
                *current = Some(reason);
                *current_remedy = remedy;
            }
            replaces
        });
    }

    /// Ends the failure if reopening was its remedy. Returns whether it did.
    pub(crate) fn reopened(&self) -> bool {
        self.reason.send_if_modified(|current| {
            let is_resolved = current.is_some() && *self.remedy() == Remedy::Reopen;
            if is_resolved {
                *current = None;
            }
            is_resolved
        })
    }

    pub(crate) fn failure(&self) -> Option<Failure> {
        let reason = self.reason.borrow();
        Some(Failure { reason: reason.clone()?, remedy: *self.remedy() })
    }

    pub(crate) fn reason(&self) -> Option<String> {
        self.reason.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<String>> {
        self.reason.subscribe()
    }

    fn remedy(&self) -> MutexGuard<'_, Remedy> {
        self.remedy.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_greater_remedy_replaces_a_failure_and_reopening_ends_only_the_least() {
        let fatal = Fatal::default();
        fatal.report_with(Remedy::Reopen, "disk".into());
        fatal.report_with(Remedy::Reopen, "a consequence".into());
        assert_eq!(fatal.reason().as_deref(), Some("disk"));
        assert!(fatal.reopened());
        assert_eq!(fatal.failure(), None);

        fatal.report_with(Remedy::Reopen, "disk".into());
        fatal.report("entry".into());
        fatal.report_with(Remedy::Reopen, "a consequence".into());
        assert!(!fatal.reopened());
        let entry = Failure { reason: "entry".into(), remedy: Remedy::Operator };
        assert_eq!(fatal.failure(), Some(entry));
    }
}
