//! The group that the VPN tunnels move with. Only its active node has them.

use super::running;
use crate::NodeContext;
use config::VpnConfig;
use model::Group;
use raft_store::State;
use std::net::IpAddr;

/// Returns the group that the tunnels belong to: the configured group, or else the first.
#[must_use]
pub fn vpn_group<'a>(vpn: &VpnConfig, state: &'a State) -> Option<&'a Group> {
    match &vpn.group {
        Some(name) => state.groups().find(|group| group.name == *name),
        None => state.groups().next(),
    }
}

/// Returns the group whose active node reaches `host` through a tunnel, or `None` if the host is behind no tunnel.
#[must_use]
pub fn tunnel_group(host: IpAddr, state: &State) -> Option<&Group> {
    let settings = running(state);
    let vpn = &settings.config.vpn;
    if vpn.reaches(host) { vpn_group(vpn, state) } else { None }
}

/// Returns whether `host` is behind a tunnel that this node does not have. That it cannot reach the host is then no fault.
#[must_use]
pub fn lacks_tunnel_to(context: &NodeContext, host: IpAddr) -> bool {
    let state = context.store.state();
    tunnel_group(host, &state).is_some_and(|group| group.owner != Some(context.me))
}
