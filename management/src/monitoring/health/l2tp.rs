//! The checks of the L2TP network server.

use crate::subscribers::tunnels::open_tunnels;
use api::types::problem::{HealthCheck, Problem};
use context::NodeContext;
use context::settings::running;
use dataplane::host;
use model::l2tp::{OVERHEAD_BYTES, PORT};
use raft_store::State;
use std::collections::BTreeSet;

/// Describes the LACs that have no tunnel. Many LACs open one only for a call, so that is no evidence of a fault.
pub(super) fn lacs_without_tunnel(state: &State) -> Vec<String> {
    let config = &running(state).config.l2tp;
    let Some(address) = config.address else { return Vec::new() };
    let peers = BTreeSet::from_iter(open_tunnels(state).map(|tunnel| tunnel.saved.head.peer.ip()));
    let connected =
        BTreeSet::from_iter(peers.into_iter().filter_map(|peer| Some(config.lac(peer)?.0)));
    let idle = config.lacs.keys().filter(|name| !connected.contains(name));
    idle.map(|name| {
        format!(
            "the LAC {name} has no L2TP tunnel, perhaps for lack of calls; if it has any, check that it reaches {address} on UDP port {PORT} and that no subscriber's pool or route covers it, and look for TANDEM-L2TP-REFUSED in the active node's log"
        )
    })
    .collect()
}

fn mtu_problem(node: &str, port: &str, port_mtu: u32, session_mtu: u16) -> Option<Problem> {
    let needed = u32::from(session_mtu) + u32::from(OVERHEAD_BYTES);
    if port_mtu >= needed {
        return None;
    }
    let cause = format!("The MTU of the core port {port} of {node} is too small for L2TP");
    let next_step = format!(
        "It is {port_mtu}, so new sessions get a smaller MTU. Raise it to {needed} on the whole path to the LACs, or lower l2tp.mtu by {}.",
        needed - port_mtu
    );
    Some(HealthCheck::L2tp.warning(cause, next_step))
}

/// Checks that this node's core ports can carry the tunnels.
pub(super) async fn core_problems(context: &NodeContext) -> Vec<Problem> {
    let settings = running(&context.store.state());
    let config = &settings.config.l2tp;
    let name = &context.config.name;
    let Some(address) = config.address else { return Vec::new() };
    if !context.has_kernel() {
        return Vec::new();
    }
    let Some(plane) = &context.config.dataplane else { return Vec::new() };
    // An interface that cannot be read is a fault already.
    let links = host::links().await.unwrap_or_default();
    let ports = links.iter().filter(|link| plane.core.has(&link.name));
    let mut all = Vec::from_iter(
        ports.filter_map(|port| mtu_problem(name, &port.name, port.mtu, config.mtu)),
    );
    if context.has_core_address(address) {
        let cause = format!("l2tp.address is an address of the core port of {name}");
        all.push(
            HealthCheck::L2tp
                .warning(cause, "It cannot follow a failover. Choose one that no interface has."),
        );
    }
    if plane.core.interfaces().next().is_none() {
        let cause = format!("{name} has no core port for L2TP tunnels");
        all.push(
            HealthCheck::L2tp
                .warning(cause, "Set dataplane.core or dataplane.routed_core in its bngd.toml."),
        );
    } else if !plane.fast && !plane.core.is_routed() {
        let cause =
            format!("The fast path of {name} is off, so its daemon forwards all L2TP uploads");
        all.push(
            HealthCheck::L2tp
                .warning(cause, "That is slow. Remove dataplane.fast_path from its bngd.toml."),
        );
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_port_needs_room_for_the_tunnel_headers() {
        assert_eq!(mtu_problem("bng1", "eth0", 1500, 1462), None);
        let problem = mtu_problem("bng1", "eth0", 1500, 1463).unwrap();
        assert!(problem.next_step.contains("Raise it to 1501"), "{problem:?}");
    }
}
