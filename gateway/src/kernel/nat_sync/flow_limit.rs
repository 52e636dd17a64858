//! Logs the subscribers that have used up their share of the flow table.
//!
//! The flow table holds the firewall's verdict for each open connection. All subscribers use the same table, and each
//! may fill only a share of it.

use super::exhaustion::{LOGGED_MAX, new_drops};
use context::{NodeContext, clock};
use std::collections::BTreeMap;
use std::time::Duration;
use tracing::{debug, warn};

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Polls for dropped flows for the life of the daemon.
pub async fn watch(context: NodeContext) {
    // A node without a data plane forwards nothing.
    let Some(plane) = context.dataplane.clone() else { return };
    // The dropped packets of each session at the previous poll. The data plane's counts are totals.
    let mut logged = BTreeMap::new();
    loop {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let now = match plane.refused_flows() {
            Ok(now) => now,
            Err(error) => {
                debug!(%error, "cannot read which subscribers are at their share of the flow table");
                continue;
            }
        };
        // The sessions with new drops, most drops first. Only the first few are named, so that the log is not flooded.
        let drops = new_drops(&logged, &now);
        let state = context.store.state();
        for (id, packets) in drops.iter().take(LOGGED_MAX) {
            // The session may have ended since its packets were dropped.
            let Some(session) = state.session(*id) else { continue };
            warn!(
                event = "TANDEM-FLOW-LIMIT", session = %id, address = %session.address, packets,
                "the subscriber has used up its share of the flow table; new connections fail"
            );
        }
        if drops.len() > LOGGED_MAX {
            warn!(
                event = "TANDEM-FLOW-LIMIT",
                more = drops.len() - LOGGED_MAX,
                "more subscribers have used up their share of the flow table"
            );
        }
        logged = now.into_iter().collect();
    }
}
