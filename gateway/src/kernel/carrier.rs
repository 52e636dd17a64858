//! Carrier monitor: records the access interfaces that have no link. The node is ineligible while that is all of them, or
//! while no core interface has one.

use context::eligibility::Fault;
use context::{NodeContext, clock};
use std::collections::BTreeSet;
use std::time::Duration;
use tracing::{info, warn};

/// Each poll costs one system call per interface.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Polls the carrier of all interfaces for the life of the daemon.
pub(crate) async fn watch(context: NodeContext) {
    let Some(dataplane) = context.dataplane.clone() else { return };
    let access: BTreeSet<&str> = context.access_ports().map(|port| &*port.interface).collect();
    let mut before = Vec::new();
    loop {
        let down = dataplane.without_carrier();
        if down != before {
            let (access_down, core_down): (BTreeSet<&str>, _) =
                down.iter().map(String::as_str).partition(|name| access.contains(name));
            // A node that has lost only some access ports stays eligible, and the leader compares the nodes' ports.
            let lacks_all_access = !down.is_empty() && access_down == access;
            if !core_down.is_empty() || lacks_all_access {
                let why = format!("no carrier on interface {}", down.join(", "));
                context.eligibility.explain(Fault::Carrier, why);
            } else {
                context.eligibility.set(Fault::Carrier, None);
            }

            context.eligibility.set_down(&access_down);
            if down.iter().any(|name| !before.contains(name)) {
                warn!(event = "TANDEM-CARRIER-LOST", ?down, "an interface has no carrier");
            } else {
                info!(event = "TANDEM-CARRIER-BACK", ?down, "an interface has carrier again");
            }
            before = down;
        }
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
    }
}
