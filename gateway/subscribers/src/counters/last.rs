//! Final counters of ended sessions, kept until they are committed to the Raft log.

use dataplane::Counters;
use model::SessionId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// Maximum number of sessions kept. The oldest session is evicted first.
const CAPACITY: usize = 65_536;

/// This node's final counters of an ended session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FinalCount {
    /// The session's totals.
    pub total: Counters,
    /// Whether they were read from this node's kernel when the session was removed.
    pub is_read: bool,
}

/// Final counters by session, shared between their sources and the accounting task.
#[derive(Clone, Debug, Default)]
pub struct LastCounts(Arc<(Mutex<BTreeMap<SessionId, FinalCount>>, Notify)>);

impl LastCounts {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<SessionId, FinalCount>> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a session's counters, keeping the maximum of all values recorded.
    pub fn record(&self, id: SessionId, total: Counters, is_read: bool) {
        let mut all = self.lock();
        let last = all.entry(id).or_default();
        last.total = last.total.max(total);
        last.is_read |= is_read;
        if all.len() > CAPACITY {
            all.pop_first();
        }
        self.0.1.notify_one();
    }

    /// Returns a session's final counters.
    #[must_use]
    pub fn get(&self, id: SessionId) -> Option<FinalCount> {
        self.lock().get(&id).copied()
    }

    /// Keeps only the sessions for which `keep` returns true.
    pub fn retain(&self, keep: impl Fn(SessionId) -> bool) {
        self.lock().retain(|id, _| keep(*id));
    }

    /// Waits until something has been recorded since the last call.
    pub async fn changed(&self) {
        self.0.1.notified().await;
    }
}
