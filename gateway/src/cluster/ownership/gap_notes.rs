//! Tells the log for how long nobody served the groups that this node has taken. Its record of the takeover is there already.

use crate::clock;
use crate::peer::NodeContext;
use model::{Epoch, FenceGap, GroupId};
use raft_store::{Command, GapNote};
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::debug;

/// What a takeover has to do is done by then, and this is not in its way. Also the pause before another try.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until the store stops.
pub async fn tell_gaps(local: NodeContext) {
    let mut lease = local.lease.status();
    let mut told: BTreeMap<GroupId, (Epoch, FenceGap)> = BTreeMap::new();
    while local.store.status().has_changed().is_ok() {
        let mut news = lease.borrow_and_update().gaps.clone();
        news.retain(|group, gap| told.get(group) != Some(&*gap));
        if news.is_empty() {
            if lease.changed().await.is_err() {
                return;
            }
            continue;
        }
        clock::until(Some(clock::now() + PAUSE)).await;
        for (group, (epoch, gap)) in news {
            let note = Command::NoteGap(GapNote { group, epoch, gap });
            // Below its level there is no record either.
            if local.store.state().level() >= note.level()
                && let Err(error) = local.store.propose(note).await
            {
                debug!(%group, %epoch, %error, "the length of a takeover is told later");
                continue;
            }
            told.insert(group, (epoch, gap));
        }
    }
}
