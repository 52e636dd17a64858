//! The health problems that follow from the probes.
//!
//! Data nodes send each other probes on their access and core ports. These are independent of the *cluster paths*, the
//! connections that carry Raft and the quorum lease. A node counts as *running* if it responds on a cluster path.

use super::port::Port;
use super::{questions, running_peers};
use context::NodeContext;
use model::NodeId;
use port_probe::Evidence;
use raft_store::State;
use status::problem::{Affected, CheckResult, HealthCheck, Problem};
use std::time::Duration;

/// Covers a restart of the other daemon, and the time that the nodes need to agree on which end is at fault.
const HOLD_DOWN: Duration = Duration::from_secs(4);
/// A port counts as congested for 8 s after its last loss, so a burst of less than 7 s raises no warning.
const CONGESTION_HOLD_DOWN: Duration = Duration::from_secs(15);
/// From this many subscribers on, the silence of all is an outage. Fewer may share a building and its power.
const OUTAGE_SUBSCRIBERS: usize = 20;
const CHECK_SWITCH: &str = "Check the cable, and the VLANs and state of the switch port.";

/// Records the most serious problem of each port, its congestion, and the nodes that are heard only by probes.
pub(super) fn record(context: &NodeContext, state: &State, ports: &[Port]) {
    let running = running_peers(context, state);
    let has_peer = !running.is_empty();
    let name = &context.config.name;
    let mut results = Vec::new();
    let mut congestion = Vec::new();
    // A lost carrier is reported elsewhere.
    for port in ports.iter().filter(|port| port.has_carrier) {
        if let Some(result) = judge(name, state, port, has_peer) {
            results.push(result);
        }
        if port.is_congested() {
            congestion.push(CheckResult::Bad(congested(name, port)));
        }
    }
    results.extend(cut_off_peers(context, state, &running).into_iter().map(CheckResult::Bad));
    context.health.record("probes", HOLD_DOWN, results);
    context.health.record("congestion", CONGESTION_HOLD_DOWN, congestion);
}

/// Returns the most serious problem of a port, or what is not known about it. `has_peer` says that another data node runs.
fn judge(name: &str, state: &State, port: &Port, has_peer: bool) -> Option<CheckResult> {
    let evidence = port.evidence()?;
    let is_silent = evidence == Evidence::Silent;
    // The core router must always answer, but subscribers may be switched off. So an access port is known to be at fault
    // only if a running node has stopped replying too.
    let must_be_answered = port.is_core() || (has_peer && port.was_confirmed());
    if is_silent && must_be_answered {
        return Some(CheckResult::Bad(silent(name, port)));
    }

    // Missing replies are no problem of the port while no other data node runs.
    let unconfirmed = if has_peer { unconfirmed(name, state, port) } else { None };
    let problem = unconfirmed
        .or_else(|| missing_vlans(name, port))
        .or_else(|| lost_subscribers(name, state, port))
        .or_else(|| router(name, port));
    if let Some(problem) = problem {
        return Some(CheckResult::Bad(problem));
    }
    if is_silent {
        return Some(CheckResult::Unknown(format!(
            "{name} cannot test {}: no other data node is heard there, and the subscribers may be switched off",
            describe(port)
        )));
    }
    None
}

/// Reports the nodes that say in their replies that they are active, but that no cluster path reaches. They would look
/// dead although they may be forwarding.
fn cut_off_peers(context: &NodeContext, state: &State, running: &[NodeId]) -> Vec<Problem> {
    let heard = context.eligibility.probe_results().borrow().active_peers.clone();
    let mut problems = Vec::new();
    for id in heard.iter().filter(|node| !running.contains(node)) {
        // A node that is no longer a member has no paths to repair.
        let Some(node) = state.node(*id) else { continue };
        let cause = format!(
            "{} hears {} only on its ports: that node runs, and may be forwarding",
            context.config.name, node.name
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

/// Returns the subscribers whom a fault of the port leaves without service: those of `vlans`, or all if it is empty.
fn affected(port: &Port, vlans: Vec<u16>) -> Affected {
    if !port.is_active {
        return Affected::Nobody;
    }
    match &port.access {
        Some(access) => Affected::Port { group: access.group.clone(), port: access.port.0, vlans },
        None => Affected::Everybody,
    }
}

/// Returns whether this is an access port on which its group has at least `count` sessions.
fn has_sessions(state: &State, port: &Port, count: usize) -> bool {
    let (Some(group), Some(access)) = (port.group(state), &port.access) else { return false };
    questions::count_sessions(state, group.id, access.port, count) == count
}

fn silent(name: &str, port: &Port) -> Problem {
    let cause = format!("Nothing answers {name} on {}, although the link is up", describe(port));
    HealthCheck::Ports
        .warning(cause, CHECK_SWITCH)
        .critical_if(port.is_active)
        .affecting(affected(port, Vec::new()))
}

fn congested(name: &str, port: &Port) -> Problem {
    let cause =
        format!("On {name}, {} is full: traffic arrives, but frames are lost", describe(port));
    let next_step = "A failover would only move the load. Find the subscriber or the attack that causes it, or add capacity. \
        If the load is low, look for errors on the data nodes' cables and switch ports.";
    HealthCheck::Ports.warning(cause, next_step)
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

    let misses_replies = match port.evidence()? {
        Evidence::Lost => true,
        // Without sessions, it is not known which VLANs the switch should pass. An active node that has never heard
        // another node leaves the report to the standby, because its own subscribers may just be switched off.
        Evidence::Unverified if port.is_active && !port.was_confirmed() => false,
        Evidence::Unverified => has_sessions(state, port, 1),
        Evidence::Confirmed | Evidence::Heard | Evidence::Silent => false,
    };
    if !misses_replies || port.is_congested() || port.is_peer_impaired() {
        return None;
    }
    let cause = format!("{name} hears no other data node on {}", describe(port));
    let isolated = " If the switch isolates the nodes from each other, set probes = false for the port in bngd.toml.";
    let isolated = if port.is_core() { "" } else { isolated };
    Some(HealthCheck::Ports.warning(cause, format!("{CHECK_SWITCH}{isolated}")))
}

fn missing_vlans(name: &str, port: &Port) -> Option<Problem> {
    let access = port.access.as_ref()?;
    let missing: Vec<String> = access
        .liveness
        .lacking_vlans()
        .map(|vlan| if vlan == 0 { "untagged".to_owned() } else { vlan.to_string() })
        .collect();
    if missing.is_empty() {
        return None;
    }
    let missing = missing.join(", ");
    let cause = format!("{name} lacks VLANs that subscribers use on {}", describe(port));
    // The group does not move by itself, because a subscriber could fake this fault.
    let next_step = if access.is_vlan_fault_local {
        format!(
            "Move the group with `bngctl group failover {}`. Then allow these on the switch port of {name}: {missing}.",
            access.group
        )
    } else {
        format!("Allow these on its switch port: {missing}.")
    };
    let problem = HealthCheck::Ports.warning(cause, next_step);
    let vlans = access.liveness.lacking_vlans().collect();
    Some(problem.critical_if(port.is_active).affecting(affected(port, vlans)))
}

fn lost_subscribers(name: &str, state: &State, port: &Port) -> Option<Problem> {
    if !port.access.as_ref()?.liveness.has_lost_subscribers() {
        return None;
    }
    let cause = format!("No subscriber answers {name} on {}", describe(port));
    let next_step = if port.evidence() == Some(Evidence::Confirmed) {
        "The nodes hear each other there. Unless the subscribers are switched off, check the access network behind the nodes' switch."
    } else {
        "Unless the subscribers are switched off, check the switch port and the access network behind it."
    };
    let is_outage = has_sessions(state, port, OUTAGE_SUBSCRIBERS);
    let problem = HealthCheck::Ports.warning(cause, next_step);
    Some(problem.critical_if(is_outage).affecting(affected(port, Vec::new())))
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
