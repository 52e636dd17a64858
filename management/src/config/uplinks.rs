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
    let mut errors = Vec::new();
    for (id, gateway) in &new.gateways {
        let is_changed = running.config.uplinks.gateways.get(id) != Some(gateway);
        if is_changed && let Err(why) = interface_of(gateway, context, state) {
            errors.push(FieldError::new(path(&["uplinks", "gateways", id, "interface"]), why));
        }
    }
    errors
}
