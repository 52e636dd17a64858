//! Pre-commit check of the multi-WAN settings on this host.

use api::types::FieldError;
use api::types::config::{UplinksConfig, path};
use context::NodeContext;
use context::settings::running;
use raft_store::State;
use services::routing::uplinks::interface_of;

/// Rejects new or changed gateways through which private source addresses would leave.
pub(super) fn uplink_errors(
    context: &NodeContext,
    state: &State,
    new: &UplinksConfig,
) -> Vec<FieldError> {
    let running = running(state);
    let changed = new
        .gateways
        .iter()
        .filter(|(id, gateway)| running.config.uplinks.gateways.get(*id) != Some(gateway));
    let refused = changed
        .filter_map(|(id, gateway)| Some((id, interface_of(gateway, context, state).err()?)));
    refused
        .map(|(id, why)| FieldError::new(path(&["uplinks", "gateways", id, "interface"]), why))
        .collect()
}
