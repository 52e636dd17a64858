//! Empties the session queues of a group as soon as this node stops forwarding for it.

use context::lease::LeaseStatus;
use dataplane::Dataplane;
use std::sync::Arc;
use tokio::sync::watch;
use tracing::warn;

/// Runs for the life of the daemon. It begins with the queues that the previous process has left.
pub(crate) async fn run(plane: Arc<Dataplane>, mut lease: watch::Receiver<LeaseStatus>) {
    loop {
        let mut open = lease.borrow_and_update().open.clone();
        if let Err(error) = plane.empty_fenced_queues().await {
            warn!(%error, "cannot empty the queues of a group that this node has given up");
        }

        // Wait until a fence closes. `open` follows the status, so that a fence that opens meanwhile counts too.
        let closed = lease.wait_for(|status| {
            let has_closed = open.keys().any(|group| !status.open.contains_key(group));
            open.clone_from(&status.open);
            has_closed
        });
        if closed.await.is_err() {
            return;
        }
    }
}
