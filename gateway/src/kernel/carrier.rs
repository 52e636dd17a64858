//! Carrier monitor: makes the node ineligible while an access or core interface has no link.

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
        let down: Vec<String> =
            dataplane.carrier().into_iter().filter(|(_, up)| !up).map(|(name, _)| name).collect();
        let description =
            (!down.is_empty()).then(|| format!("no carrier on interface {}", down.join(", ")));
        if context.eligibility.set(Fault::Carrier, description) {
            if down.is_empty() {
                tracing::info!(event = "TANDEM-CARRIER-BACK", "all interfaces have carrier");
            } else {
                tracing::warn!(event = "TANDEM-CARRIER-LOST", ?down, "an interface has no carrier");
            }
        }
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
}
