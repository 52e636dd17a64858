//! Maintenance of this node: while the log says that it is drained, its groups go to others.
//!
//! The lead follows in [`crate::cluster::ownership`]. Nothing here is remembered by this process, so a restart or another leader
//! changes nothing.

use crate::clock;
use crate::cluster::ownership::Manager;
use crate::peer::NodeContext;
use model::MoveReason;
use std::time::Duration;
use tracing::{debug, info};

/// How often the node looks whether it is drained.
const LOOK: Duration = Duration::from_millis(100);
/// Pause after a group that nobody else could take.
const ASK_AGAIN: Duration = Duration::from_secs(2);

/// Hands groups over as long as the node is drained and owns some. Runs until the store stops.
pub async fn watch(local: NodeContext, manager: Manager) {
    loop {
        clock::until(Some(clock::now() + LOOK)).await;
        if local.store.status().has_changed().is_err() {
            return;
        }
        if !local.is_drained() {
            continue;
        }
        let open: Vec<_> = local.lease.status().borrow().open.keys().copied().collect();
        for group in open {
            match manager.move_away(group, MoveReason::Drained).await {
                Ok(moved) => info!(%group, to = %moved.to, "drained: the group went on"),
                Err(error) => {
                    debug!(%group, error, "drained, but nobody else takes the group");
                    clock::until(Some(clock::now() + ASK_AGAIN)).await;
                }
            }
        }
    }
}
