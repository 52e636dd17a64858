//! Node drain: moves this node's groups to other nodes while the replicated state marks it as drained.
//!
//! [`crate::ownership`] transfers Raft leadership. This task keeps no state, so a restart or a leader change
//! does not affect it.

use crate::ownership::Manager;
use context::{NodeContext, clock};
use model::MoveReason;
use std::time::Duration;
use tracing::{debug, info};

/// How often the drain flag is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Delay after no other node could take a group.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Hands over this node's groups while it is drained. Runs until the store stops.
pub async fn watch(context: NodeContext, manager: Manager) {
    loop {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        if context.store.status().has_changed().is_err() {
            return;
        }
        if !context.is_drained() {
            continue;
        }
        let open: Vec<_> = context.lease.status().borrow().open.keys().copied().collect();
        for group in open {
            match manager.move_away(group, MoveReason::Drained).await {
                Ok(moved) => info!(%group, to = %moved.to, "drain: group moved"),
                Err(error) => {
                    debug!(%group, %error, "drain: no other node can take the group");
                    clock::until(Some(clock::now() + RETRY_DELAY)).await;
                }
            }
        }
    }
}
