//! Pre-commit check of the VPN settings on this host.

use api::types::FieldError;
use api::types::config::VpnConfig;
use context::NodeContext;
use context::settings::{cluster_access, running};
use dataplane::wireguard;
use raft_store::State;

/// Rejects tunnels that would divert traffic for a member, or whose tools are not installed here.
pub(super) async fn vpn_errors(
    context: &NodeContext,
    state: &State,
    vpn: &VpnConfig,
) -> Vec<FieldError> {
    if context.dataplane.is_none() || *vpn == running(state).config.vpn {
        return Vec::new();
    }
    let members = cluster_access(state).addresses;
    let networks: Vec<_> = members
        .iter()
        .map(|at| api::types::config::UsedNetwork {
            network: (*at).into(),
            used_by: "a member".to_owned(),
        })
        .collect();
    let mut errors = vpn.overlap_errors(&networks);
    if vpn.address.is_some_and(|address| members.contains(&address.into())) {
        errors.push(FieldError::new("vpn.address", "is the address of a cluster member"));
    }
    if context.has_kernel()
        && vpn.enabled().next().is_some()
        && let Err(error) = wireguard::check().await
    {
        errors.push(FieldError::new("vpn", error.to_string()));
    }
    errors
}
