//! Carrier monitor: makes the node ineligible while an access interface has no link, or no core interface has one.

use crate::clock;
use crate::context::NodeContext;
use crate::eligibility::Fault;
use std::time::Duration;

/// Polls the carrier of all interfaces for the life of the daemon.
pub(crate) async fn watch(context: NodeContext) {
    /// Each poll costs one system call per interface.
    const POLL_INTERVAL: Duration = Duration::from_millis(10);
    let Some(dataplane) = context.dataplane.clone() else { return };
    loop {
        let down = dataplane.without_carrier();
        let description =
            (!down.is_empty()).then(|| format!("no carrier on interface {}", down.join(", ")));
        if context.eligibility.set(Fault::Carrier, description) {
            if down.is_empty() {
                tracing::info!(event = "TANDEM-CARRIER-BACK", "the interfaces have carrier again");
            } else {
                tracing::warn!(event = "TANDEM-CARRIER-LOST", ?down, "an interface has no carrier");
            }
        }
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
}
