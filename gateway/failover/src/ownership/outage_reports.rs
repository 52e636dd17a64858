//! Records the outage duration of each takeover in the Raft log, completing the existing takeover record.

use context::{NodeContext, clock};
use model::{Epoch, FenceGap, GroupId};
use raft_store::{Command, GapNote};
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::debug;

/// Delay before reporting, to stay out of the takeover's way. Also the retry delay.
const REPORT_DELAY: Duration = Duration::from_secs(1);

/// Runs until the store stops.
pub async fn report_gaps(context: NodeContext) {
    let mut lease = context.lease.status();
    let mut reported: BTreeMap<GroupId, (Epoch, FenceGap)> = BTreeMap::new();
    while context.store.status().has_changed().is_ok() {
        let mut unreported = lease.borrow_and_update().gaps.clone();
        unreported.retain(|group, gap| reported.get(group) != Some(&*gap));
        if unreported.is_empty() {
            if lease.changed().await.is_err() {
                return;
            }
            continue;
        }
        clock::until(Some(clock::now() + REPORT_DELAY)).await;
        for (group, (epoch, gap)) in unreported {
            let note = Command::NoteGap(GapNote { group, epoch, gap });
            if let Err(error) = context.store.propose(note).await {
                debug!(%group, %epoch, %error, "cannot record the takeover duration; retrying");
                continue;
            }
            reported.insert(group, (epoch, gap));
        }
    }
}
