//! What one machine has against the uplinks of a configuration.

use api::types::FieldError;
use api::types::config::{UplinksConfig, path};
use gateway::peer::NodeContext;
use gateway::routing::uplinks::interface_of;
use gateway::settings::running;
use raft_store::State;

/// New gateways by which private addresses would leave.
pub(super) fn refused_uplinks(
    local: &NodeContext,
    state: &State,
    new: &UplinksConfig,
) -> Vec<FieldError> {
    let running = running(state);
    let changed = new
        .gateways
        .iter()
        .filter(|(id, one)| running.config.uplinks.gateways.get(*id) != Some(one));
    let refused =
        changed.filter_map(|(id, one)| Some((id, interface_of(one, local, state).err()?)));
    refused
        .map(|(id, why)| FieldError::new(path(&["uplinks", "gateways", id, "interface"]), why))
        .collect()
}
