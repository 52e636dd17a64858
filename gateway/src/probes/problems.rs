//! The health problems that follow from the probes.
//!
//! Data nodes send each other probes on their access and core ports. These are independent of the *cluster paths*, the
//! connections that carry Raft and the quorum lease. A node counts as *running* if it responds on a cluster path.

use super::port::Port;
use super::running_peers;
use context::{NodeContext, clock};
use port_probe::Evidence;
use raft_store::State;
use status::problem::{HealthCheck, Problem};
use std::time::Duration;

/// Missing replies are reported after this long, which covers a restart of the other daemon.
const REPORT_AFTER: Duration = Duration::from_secs(4);
const CHECK_SWITCH: &str = "Check the cable, and the VLANs and state of the switch port.";

/// Returns the most serious problem of each port, and the nodes that are heard only by probes.
pub(super) fn of(context: &NodeContext, state: &State, ports: &[Port]) -> Vec<Problem> {
    let running = running_peers(context, state);
    let has_peer = !running.is_empty();
    let name = &context.config.name;
    let mut problems = Vec::new();
    // A lost carrier is reported elsewhere.
    for port in ports.iter().filter(|port| port.has_carrier) {
        // Missing replies are no problem of the port while no other data node runs.
        let unconfirmed = if has_peer { unconfirmed(name, state, port) } else { None };
        let problem = silent(name, port)
            .or(unconfirmed)
            .or_else(|| missing_vlans(name, port))
            .or_else(|| lost_subscribers(name, port))
            .or_else(|| router(name, port));
        if let Some(problem) = problem {
            problems.push(problem);
        }
    }

    // `active_peers` are the nodes that said in their replies that they are active. If no cluster path reaches such a
    // node, it would look dead although it may be forwarding.
    let heard = context.eligibility.probe_results().borrow().active_peers.clone();
    for id in heard.iter().filter(|node| !running.contains(node)) {
        // A node that is no longer a member has no paths to repair.
        let Some(node) = state.node(*id) else { continue };
        let cause = format!(
            "{name} hears {} only on its ports: that node runs, and may be forwarding",
            node.name
        );
        let next_step = "Repair the cluster paths; see `bngctl cluster paths`.";
        problems.push(HealthCheck::Redundancy.warning(cause, next_step));
    }
    problems
}

fn describe(port: &Port) -> String {
    match &port.access {
        Some(access) => format!("{} (port {} of {})", port.interface, access.port.0, access.group),
        None => format!("its core interface {}", port.interface),
    }
}

fn silent(name: &str, port: &Port) -> Option<Problem> {
    if port.evidence()? != Evidence::Silent {
        return None;
    }
    let cause = format!("Nothing answers {name} on {}, although the link is up", describe(port));
    Some(HealthCheck::Ports.warning(cause, CHECK_SWITCH).critical_if(port.is_active))
}

/// Returns whether this is an access port on which its group has sessions.
fn has_sessions(state: &State, port: &Port) -> bool {
    let (Some(group), Some(access)) = (port.group(state), &port.access) else { return false };
    state.ports_in_use(group.id).any(|used| used == access.port)
}

/// Reports a port that leads to the wrong port of another node, or on which no other node replies.
fn unconfirmed(name: &str, state: &State, port: &Port) -> Option<Problem> {
    if let Some(other) = port.miswired_to() {
        let node = &state.node(other.node)?.name;
        let there =
            other.access.map_or("the core port".to_owned(), |(_, port)| format!("port {}", port.0));
        let cause = format!("On {name}, {} leads to {there} of {node}", describe(port));
        let next_step = "Check the cables, and give each access network the same port number and group in every bngd.toml.";
        return Some(HealthCheck::Ports.warning(cause, next_step));
    }

    // Without sessions, it is not known which VLANs the switch should pass.
    let is_doubtful = match port.evidence()? {
        Evidence::Lost => true,
        Evidence::Unverified => has_sessions(state, port),
        Evidence::Confirmed | Evidence::Heard | Evidence::Silent => false,
    };
    if !is_doubtful || clock::now() < port.changed_at + REPORT_AFTER {
        return None;
    }
    let cause = format!("{name} hears no other data node on {}", describe(port));
    let isolated = " If the switch isolates the nodes from each other, set probes = false for the port in bngd.toml.";
    let isolated = if port.is_core() { "" } else { isolated };
    Some(HealthCheck::Ports.warning(cause, format!("{CHECK_SWITCH}{isolated}")))
}

fn missing_vlans(name: &str, port: &Port) -> Option<Problem> {
    let missing = port.access.as_ref()?.liveness.lacking_vlans();
    let missing: Vec<String> = missing
        .map(|vlan| if vlan == 0 { "untagged".to_owned() } else { vlan.to_string() })
        .collect();
    if missing.is_empty() {
        return None;
    }
    let cause = format!("{name} lacks VLANs that subscribers use on {}", describe(port));
    let next_step = format!("Allow these on its switch port: {}.", missing.join(", "));
    Some(HealthCheck::Ports.warning(cause, next_step).critical_if(port.is_active))
}

fn lost_subscribers(name: &str, port: &Port) -> Option<Problem> {
    if !port.access.as_ref()?.liveness.has_lost_subscribers() {
        return None;
    }
    let cause = format!("No subscriber answers {name} on {}", describe(port));
    let next_step =
        "The nodes hear each other there. Check the access network behind their switch.";
    Some(HealthCheck::Ports.warning(cause, next_step).critical_if(true))
}

fn router(name: &str, port: &Port) -> Option<Problem> {
    let router = port.router?;
    if port.has_router()? {
        return None;
    }
    let cause = format!("The core router {} does not answer {name}", router.address);
    let next_step =
        "It is the next hop of the default route. Check the router, its switch port and the route.";
    Some(HealthCheck::Routing.warning(cause, next_step).critical_if(port.is_active))
}
