//! Restarts a managed service on one data node after the other.

use crate::cluster::switchover;
use context::clock;
use context::peer::request;
use gateway::member::Member;
use model::{NodeId, NodeRole};
use services::Daemon;
use std::sync::Arc;
use std::time::Duration;
use tracing::warn;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node may take until the service runs and its neighbours are back.
const RETURN_TIMEOUT: Duration = Duration::from_secs(120);

async fn neighbors_up(member: &Member, node: NodeId) -> usize {
    let routing = member.context.request(node, &request::Routing, REQUEST_TIMEOUT).await;
    routing.unwrap_or_default().neighbors.iter().filter(|neighbor| neighbor.is_settled()).count()
}

async fn is_running(member: &Member, node: NodeId, daemon: &Daemon) -> bool {
    let services = member.context.request(node, &request::Services, REQUEST_TIMEOUT).await;
    services
        .unwrap_or_default()
        .iter()
        .any(|service| service.name == daemon.name && service.running)
}

/// Restarts the service on one node, and waits until it works as well as before.
async fn restart_on(member: &Member, node: NodeId, daemon: &Daemon) -> Result<(), String> {
    let was_running = is_running(member, node, daemon).await;
    let mut neighbors = 0;
    // A routing daemon's restart interrupts the node's routes, so its groups move to another node first.
    if was_running && daemon.is_routing() {
        neighbors = neighbors_up(member, node).await;
        let state = member.context.store.state();
        for group in state.groups().filter(|group| group.owner == Some(node)) {
            // Without a standby the restart goes ahead.
            drop(switchover::switch(member, group.id, None).await);
        }
    }

    let request = request::RestartService { name: daemon.name.to_owned() };
    let is_requested = member.context.request(node, &request, REQUEST_TIMEOUT).await.is_ok();
    // There is nothing to wait for if the request has failed, or if the service was not running before.
    if !is_requested || !was_running {
        return Ok(());
    }

    let deadline = clock::now() + RETURN_TIMEOUT;
    while clock::now() < deadline {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        if is_running(member, node, daemon).await && neighbors_up(member, node).await >= neighbors {
            return Ok(());
        }
    }
    Err(format!("it or its neighbours were not back within {} s", RETURN_TIMEOUT.as_secs()))
}

/// Restarts a service on the standbys, then on the active nodes. A node hands its groups over before a routing daemon
/// restarts. Stops at a node where the service does not return.
pub async fn restart_in_turn(member: Arc<Member>, daemon: &'static Daemon) {
    let state = member.context.store.state();
    let data = state.nodes().filter(|node| node.role == NodeRole::Data);
    let is_active = |id: NodeId| state.groups().any(|group| group.owner == Some(id));
    let mut nodes: Vec<_> =
        data.map(|node| (is_active(node.id), node.id, node.name.clone())).collect();
    drop(state);
    // `false` sorts first, so the standbys come before the active nodes.
    nodes.sort();
    for (_, id, node) in nodes {
        if let Err(why) = restart_on(&member, id, daemon).await {
            warn!(
                event = "TANDEM-RESTART-STOPPED",
                service = daemon.name,
                node,
                why,
                "a service did not return; the remaining nodes keep theirs"
            );
            return;
        }
    }
}
