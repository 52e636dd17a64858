//! What one machine has against the tunnels of a configuration.

use api::types::FieldError;
use api::types::config::VpnConfig;
use dataplane::wireguard;
use gateway::peer::NodeContext;
use gateway::settings::{cluster_access, running};
use raft_store::State;

/// Tunnels that would take the way to a member, or that lack their tools here.
pub(super) async fn refused_tunnels(
    local: &NodeContext,
    state: &State,
    vpn: &VpnConfig,
) -> Vec<FieldError> {
    if local.dataplane.is_none() || *vpn == running(state).config.vpn {
        return Vec::new();
    }
    let members = cluster_access(state).addresses;
    let networks: Vec<_> = members.iter().map(|at| ((*at).into(), "a member".to_owned())).collect();
    let mut errors = vpn.diverts(&networks);
    if vpn.address.is_some_and(|address| members.contains(&address.into())) {
        errors.push(FieldError::new("vpn.address", "is a member's own"));
    }
    if local.has_kernel()
        && vpn.enabled().next().is_some()
        && let Err(error) = wireguard::check().await
    {
        errors.push(FieldError::new("vpn", error.to_string()));
    }
    errors
}
