//! What sessions had carried when they ended, until the log knows it.

use dataplane::Counters;
use model::SessionId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// Sessions that are remembered; the first to begin give way.
const REMEMBERED_MAX: usize = 65_536;

/// What this node knows of a session that has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Last {
    /// What it had carried.
    pub total: Counters,
    /// Whether this node's kernel was asked when it took the session away.
    pub is_read: bool,
}

/// The last counts of ended sessions, shared by who reads them and who puts them into the log.
#[derive(Clone, Debug, Default)]
pub struct LastCounts(Arc<(Mutex<BTreeMap<SessionId, Last>>, Notify)>);

impl LastCounts {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<SessionId, Last>> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes what is known of a session; of several words the larger counts.
    pub fn note(&self, id: SessionId, total: Counters, is_read: bool) {
        let mut all = self.lock();
        let last = all.entry(id).or_default();
        last.total = last.total.max(total);
        last.is_read |= is_read;
        if all.len() > REMEMBERED_MAX {
            all.pop_first();
        }
        self.0.1.notify_one();
    }

    /// What is known of a session.
    #[must_use]
    pub fn get(&self, id: SessionId) -> Option<Last> {
        self.lock().get(&id).copied()
    }

    /// Forgets those that `wanted` says no to.
    pub fn retain(&self, wanted: impl Fn(SessionId) -> bool) {
        self.lock().retain(|id, _| wanted(*id));
    }

    /// Waits until something was noted since the last call.
    pub async fn noted(&self) {
        self.0.1.notified().await;
    }
}
