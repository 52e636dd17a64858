//! The owner tells the other data nodes who waits: every few seconds, and once more when it has given the group up. An unplanned
//! takeover loses what was heard since then, which will be heard again.

use super::WaitingList;
use crate::clock;
use crate::peer::waiting::Told;
use crate::peer::{NodeContext, Request};
use futures::future::join_all;
use model::{Epoch, GroupId, NodeRole};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::debug;

/// Time between two lists.
const INTERVAL: Duration = Duration::from_secs(5);
/// How long a node may take to accept one.
const WITHIN: Duration = Duration::from_secs(1);

/// Tells of the groups that this node owns, for the life of the daemon.
pub async fn run(local: NodeContext, waiting: Arc<WaitingList>) {
    let mut lease = local.lease.status();
    let mut open: BTreeMap<GroupId, Epoch> = BTreeMap::new();
    let mut due = clock::now() + INTERVAL;
    loop {
        tokio::select! {
            changed = lease.changed() => if changed.is_err() { return },
            () = clock::until(Some(due)) => {}
        }
        let now = lease.borrow_and_update().open.clone();
        // What was given up since then, for the last time.
        open.retain(|group, _| !now.contains_key(group));
        if clock::now() >= due {
            due = clock::now() + INTERVAL;
            open.extend(now.clone());
        }
        join_all(open.iter().map(|(group, epoch)| tell(&local, &waiting, *group, *epoch))).await;
        open = now;
    }
}

/// Tells the other data nodes the list of one group.
pub async fn tell(local: &NodeContext, waiting: &WaitingList, group: GroupId, epoch: Epoch) {
    let sources = waiting.list(group, clock::now());
    let told = Request::WaitingTold(Told { group, epoch, now: clock::wall(), sources });
    let state = local.store.state();
    let others = state.nodes().filter(|node| node.id != local.me && node.role == NodeRole::Data);
    let told = &told;
    let asked = others.map(|node| async move {
        if let Err(error) = local.ask::<()>(node.id, told, WITHIN).await {
            debug!(to = %node.id, %group, error, "not told who waits");
        }
    });
    join_all(asked).await;
}

/// Answers [`Request::WaitingTold`].
pub fn on_told(local: &NodeContext, waiting: &WaitingList, told: &Told) {
    let state = local.store.state();
    let Some(group) = state.group(told.group) else { return };
    if group.owner != Some(local.me) {
        if told.epoch < group.epoch {
            return; // Another node tells by now.
        }
        waiting.clear(told.group);
    }
    waiting.take_in(told.group, &told.sources, told.now, clock::now());
}
