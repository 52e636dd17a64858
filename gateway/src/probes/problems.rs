//! The health problems that follow from the probes.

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

pub(super) fn of(context: &NodeContext, state: &State, ports: &[Port]) -> Vec<Problem> {
    let running = running_peers(context, state);
    let has_peer = !running.is_empty();
    let name = &context.config.name;
    let of_port = |port| {
        let unconfirmed = unconfirmed(name, state, port).filter(|_| has_peer);
        silent(name, port)
            .or(unconfirmed)
            .or_else(|| missing_vlans(name, port))
            .or_else(|| lost_subscribers(name, port))
            .or_else(|| router(name, port))
    };
    let heard = context.eligibility.findings().borrow().active_peers.clone();
    let cut_off =
        heard.iter().filter(|node| !running.contains(node)).filter_map(|node| state.node(*node));
    let cut_off = cut_off.map(|node| {
        let cause = format!(
            "{name} hears {} only on its ports: that node runs, and may be forwarding",
            node.name
        );
        HealthCheck::Redundancy
            .warning(cause, "Repair the cluster paths; see `bngctl cluster paths`.")
    });
    ports.iter().filter(|port| port.has_carrier).filter_map(of_port).chain(cut_off).collect()
}

fn describe(port: &Port) -> String {
    match &port.access {
        Some(access) => format!("{} (port {} of {})", port.interface, access.port.0, access.group),
        None => format!("its core interface {}", port.interface),
    }
}

fn silent(name: &str, port: &Port) -> Option<Problem> {
    let cause = || format!("Nothing answers {name} on {}, although the link is up", describe(port));
    (port.evidence()? == Evidence::Silent)
        .then(|| HealthCheck::Ports.warning(cause(), CHECK_SWITCH).critical_if(port.is_active))
}

fn unconfirmed(name: &str, state: &State, port: &Port) -> Option<Problem> {
    if let Some(other) = port.miswired_to() {
        let node = &state.node(other.node)?.name;
        let there =
            other.access.map_or("the core port".to_owned(), |(_, port)| format!("port {}", port.0));
        let cause = format!("On {name}, {} leads to {there} of {node}", describe(port));
        let next_step = "Check the cables, and give each access network the same port number and group in every bngd.toml.";
        return Some(HealthCheck::Ports.warning(cause, next_step));
    }
    let has_sessions = || {
        let on = port.group(state).zip(port.access.as_ref());
        on.is_some_and(|(group, access)| state.ports_in_use(group.id).any(|p| p == access.port))
    };
    // Without sessions, it is not known which VLANs the switch should pass.
    let is_doubtful = match port.evidence()? {
        Evidence::Lost => true,
        Evidence::Unverified => has_sessions(),
        Evidence::Confirmed | Evidence::Heard | Evidence::Silent => false,
    };
    (is_doubtful && clock::now() >= port.changed_at + REPORT_AFTER).then(|| {
        let cause = format!("{name} hears no other data node on {}", describe(port));
        let isolated = " If the switch isolates the nodes from each other, set probes = false for the port in bngd.toml.";
        let isolated = if port.is_core() { "" } else { isolated };
        HealthCheck::Ports.warning(cause, format!("{CHECK_SWITCH}{isolated}"))
    })
}

fn missing_vlans(name: &str, port: &Port) -> Option<Problem> {
    let missing = port.access.as_ref()?.doubts.lacking_vlans();
    let text = |vlan: u16| if vlan == 0 { "untagged".to_owned() } else { vlan.to_string() };
    let missing: Vec<String> = missing.map(text).collect();
    (!missing.is_empty()).then(|| {
        let cause = format!("{name} lacks VLANs that subscribers use on {}", describe(port));
        HealthCheck::Ports
            .warning(cause, format!("Allow these on its switch port: {}.", missing.join(", ")))
            .critical_if(port.is_active)
    })
}

fn lost_subscribers(name: &str, port: &Port) -> Option<Problem> {
    port.access.as_ref()?.doubts.has_lost_subscribers().then(|| {
        let cause = format!("No subscriber answers {name} on {}", describe(port));
        let next_step =
            "The nodes hear each other there. Check the access network behind their switch.";
        HealthCheck::Ports.warning(cause, next_step).critical_if(true)
    })
}

fn router(name: &str, port: &Port) -> Option<Problem> {
    let router = port.router?;
    (!port.has_router()?).then(|| {
        let cause = format!("The core router {} does not answer {name}", router.address);
        let next_step = "It is the next hop of the default route. Check the router, its switch port and the route.";
        HealthCheck::Routing.warning(cause, next_step).critical_if(port.is_active)
    })
}
