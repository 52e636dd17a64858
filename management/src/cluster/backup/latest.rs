//! The time of the cluster's latest backup, whether it was downloaded or stored in S3.

use crate::audit::Journal;
use crate::cluster::job::leader_turn;
use context::NodeContext;
use context::settings::document;
use model::Collection;
use raft_store::{Expect, State};
use serde::{Deserialize, Serialize};
use tracing::warn;

/// The key of the [`Record`] in [`Collection::Config`].
const KEY: &str = "backup-download";

/// The time of its document is that of the latest download or, without one, when the cluster began to keep track.
#[derive(Serialize, Deserialize)]
struct Record {
    is_downloaded: bool,
}

/// The record of the latest backup. Times are Unix seconds.
pub(crate) enum Latest {
    At(u64),
    NoneSince(u64),
    /// The cluster is new, or its leader's release keeps no track of downloads.
    Unknown,
}

impl Latest {
    pub(crate) fn of(state: &State) -> Self {
        let Some(stored) = state.document(Collection::Config, KEY) else { return Self::Unknown };
        let Some(record) = document::read::<Record>(stored) else { return Self::Unknown };
        let recorded_at = stored.at.as_secs();
        match super::status(state).stored_at {
            // Downloads from before the record are unknown, so no backup counts as older than the record.
            Some(uploaded_at) => Self::At(uploaded_at.max(recorded_at)),
            None if record.is_downloaded => Self::At(recorded_at),
            None => Self::NoneSince(recorded_at),
        }
    }
}

/// Records that a client has fetched a backup. A failure is only logged, since the backup itself is good.
pub async fn note_download(context: &NodeContext) {
    let op = document::put(Collection::Config, KEY, &Record { is_downloaded: true }, Expect::Any);
    if let Err(error) = Journal::new(context).write(vec![op]).await {
        warn!(%error, "failed to record the time of a backup");
    }
}

/// Creates the record while this node is the leader, which starts the time for the first backup.
pub(crate) async fn start_record(context: NodeContext) {
    let is_missing = |state: &State| state.document(Collection::Config, KEY).is_none();
    while leader_turn(&context, &is_missing).await.is_some() {
        let record = Record { is_downloaded: false };
        let op = document::put(Collection::Config, KEY, &record, Expect::Absent);
        // The next turn repeats a write that has failed.
        let _ = Journal::new(&context).write(vec![op]).await;
    }
}
