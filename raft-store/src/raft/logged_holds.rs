//! Epochs of the holds in this node's log, for the quorum lease voter.
//!
//! A voter must reject a group's former owners before the leader can count this node's acknowledgement of a hold, and
//! again after a restart. So holds are recorded when they are appended, not when they are applied. A hold that is later
//! truncated stays recorded: its proposer had applied that epoch, so the older ones have ended anyway.

use super::log_store::LogStore;
use super::{LogEntry, LogPayload};
use crate::command::HoldRequest;
use arc_swap::ArcSwap;
use model::{Epoch, GroupId};
use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorage as _;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

/// Entries that are read at once at startup.
const SCAN_BATCH: u64 = 1024;

/// The highest epoch of each group that has had a hold in this node's log or snapshot. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct LoggedHolds(Arc<ArcSwap<BTreeMap<GroupId, Epoch>>>);

impl LoggedHolds {
    /// Returns the epochs. Never blocks.
    #[must_use]
    pub fn epochs(&self) -> Arc<BTreeMap<GroupId, Epoch>> {
        self.0.load_full()
    }

    pub(crate) fn add(&self, hold: &HoldRequest) {
        self.0.rcu(|epochs| {
            let mut epochs = BTreeMap::clone(epochs);
            let highest = epochs.entry(hold.group).or_default();
            *highest = hold.epoch.max(*highest);
            epochs
        });
    }

    /// Records the hold in `entry`, if it has one.
    pub(crate) fn observe(&self, entry: &LogEntry) {
        if let LogPayload::Normal(payload) = &entry.payload
            && let Some(hold) = HoldRequest::in_entry(&payload.0)
        {
            self.add(&hold);
        }
    }

    /// Records the holds in the entries from index `from` to the end of the log.
    pub(crate) async fn scan(&self, log: &mut LogStore, from: u64) -> io::Result<()> {
        let end = log.get_log_state().await?.last_log_id.map_or(0, |id| id.index + 1);
        let mut from = from;
        while from < end {
            let entries = log.try_get_log_entries(from..end.min(from + SCAN_BATCH)).await?;
            for entry in &entries {
                self.observe(entry);
            }
            from += SCAN_BATCH;
        }
        Ok(())
    }
}
