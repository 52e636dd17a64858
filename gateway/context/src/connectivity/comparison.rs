//! Which of two nodes serves more of a group. As in BGP's choice of a route, the first comparison that tells the two
//! apart decides.

use super::{Connectivity, PortState, Ports, Proof, WorkingPort, list};
use model::{GroupId, PortId};
use raft_store::State;
use std::fmt;

/// Why a node serves less of a group than another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disadvantage {
    /// It lacks ports that the other node has.
    Ports {
        /// The ports that do not work, or are not configured.
        absent: Ports,
        /// The ports that seem to work, but on which it does not hear the other node.
        unheard: Ports,
    },
    /// It has no IPv4 default route.
    Ipv4Route,
    /// The core router does not answer it.
    Router,
    /// It has this possible fault.
    PossibleFault(String),
    /// It lacks VLANs.
    Vlans,
    /// It has no IPv6 default route.
    Ipv6Route,
}

impl Disadvantage {
    /// Returns whether the node has this lack for certain. Any other keeps a group from moving to the node, but is no
    /// reason to move a group away.
    #[must_use]
    pub fn is_certain(&self) -> bool {
        match self {
            // Probes also get lost when a third node stops.
            Self::Ports { absent, .. } => !absent.is_empty(),
            Self::Ipv4Route | Self::Router | Self::Ipv6Route => true,
            Self::PossibleFault(_) | Self::Vlans => false,
        }
    }
}

impl fmt::Display for Disadvantage {
    /// Describes a standby beside the active node.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ports { absent, unheard } => {
                let mut all = Vec::new();
                if !unheard.is_empty() {
                    let ports = list(unheard);
                    all.push(format!("it does not hear the active node on access port {ports}"));
                }
                if !absent.is_empty() {
                    let ports = list(absent);
                    all.push(format!("its access port {ports} does not work or is not configured"));
                }
                f.write_str(&all.join("; "))
            }
            Self::Ipv4Route => f.write_str("it has no IPv4 default route"),
            Self::Router => f.write_str("the core router does not answer it"),
            Self::PossibleFault(fault) => f.write_str(fault),
            Self::Vlans => f.write_str("it lacks VLANs that subscribers use"),
            Self::Ipv6Route => f.write_str("it has no IPv6 default route"),
        }
    }
}

/// One node in a comparison.
struct Side<'a> {
    node: &'a Connectivity,
    /// The working ports that count beside the other node.
    ports: Ports,
    /// The group's sessions on them.
    sessions: usize,
}

/// Returns a disadvantage of the first node beside the second.
type Comparison = fn(&Side<'_>, &Side<'_>) -> Option<Disadvantage>;

/// The comparisons that always apply, the most important first.
const MAJOR: [Comparison; 4] = [any_port, ipv4_route, router, more_ports];
/// The lesser and the uncertain faults. They decide only between nodes with the same ports.
const MINOR: [Comparison; 3] = [possible_fault, vlans, ipv6_route];

/// Returns why `node` serves less of a group than `other`; `None` if it serves as much or more.
#[must_use]
pub fn disadvantage(
    node: &Connectivity,
    other: &Connectivity,
    state: &State,
    group: GroupId,
) -> Option<Disadvantage> {
    let own = Side::new(node, other, state, group);
    let others = Side::new(other, node, state, group);
    // A node without a port serves nobody, whatever its routes.
    if others.ports.is_empty() {
        return None;
    }
    let minor: &[Comparison] = if own.ports == others.ports { &MINOR } else { &[] };
    for comparison in MAJOR.iter().chain(minor) {
        if let Some(disadvantage) = comparison(&own, &others) {
            return Some(disadvantage);
        }
        if comparison(&others, &own).is_some() {
            return None;
        }
    }
    None
}

impl<'a> Side<'a> {
    fn new(node: &'a Connectivity, other: &Connectivity, state: &State, group: GroupId) -> Self {
        let mut ports = Ports::new();
        for (port, port_state) in &node.ports {
            if let PortState::Working(working) = port_state
                && !is_refuted(*port, *working, other)
            {
                ports.insert(*port);
            }
        }
        let sessions = ports.iter().map(|port| state.sessions_on_port(group, *port)).sum();
        Self { node, ports, sessions }
    }

    /// Names the ports that this node lacks beside `other`.
    fn lacking_ports(&self, other: &Self) -> Disadvantage {
        let working = self.node.working();
        Disadvantage::Ports { absent: &other.ports - &working, unheard: &working - &self.ports }
    }
}

/// Returns whether the state of a port on the `other` node suggests that it does not work on this one.
fn is_refuted(port: PortId, own: WorkingPort, other: &Connectivity) -> bool {
    match other.ports.get(&port) {
        // The probes between the nodes are lost, or fail on a port where they once worked. If only the other node hears
        // subscribers there, the fault is at this end.
        Some(PortState::Working(other)) => {
            let has_lost_probes =
                own.proof == Proof::Lost || (own.proof == Proof::Unverified && other.was_confirmed);
            has_lost_probes && other.hears_anything()
        }
        // The switch may be at fault, and a port that has never heard anything is then no better. A port that hears the
        // other node is cut off from the subscribers together with it.
        Some(PortState::Silent(_)) => matches!(own.proof, Proof::Unverified | Proof::Confirmed),
        Some(PortState::Down(_) | PortState::CoreSilent(_)) | None => false,
    }
}

fn any_port(own: &Side<'_>, other: &Side<'_>) -> Option<Disadvantage> {
    if own.ports.is_empty() { Some(own.lacking_ports(other)) } else { None }
}

/// A further port is useless without a way to the Internet.
fn ipv4_route(own: &Side<'_>, other: &Side<'_>) -> Option<Disadvantage> {
    if own.node.lacks_ipv4 && !other.node.lacks_ipv4 { Some(Disadvantage::Ipv4Route) } else { None }
}

/// A router that answers neither node, or whose state is still open on one, does not tell the nodes apart.
fn router(own: &Side<'_>, other: &Side<'_>) -> Option<Disadvantage> {
    match (own.node.has_router, other.node.has_router) {
        (Some(false), Some(true)) => Some(Disadvantage::Router),
        _ => None,
    }
}

fn more_ports(own: &Side<'_>, other: &Side<'_>) -> Option<Disadvantage> {
    let has_fewer = if own.ports.is_superset(&other.ports) {
        false
    } else if own.ports.is_subset(&other.ports) {
        true
    } else {
        // Each node has a port that the other lacks, so the sessions decide. It takes an eighth more, so that logins
        // and logouts do not move a group back and forth.
        8 * other.sessions > 9 * own.sessions
    };
    if has_fewer { Some(own.lacking_ports(other)) } else { None }
}

fn possible_fault(own: &Side<'_>, other: &Side<'_>) -> Option<Disadvantage> {
    match (&own.node.possible_fault, &other.node.possible_fault) {
        (Some(fault), None) => Some(Disadvantage::PossibleFault(fault.clone())),
        _ => None,
    }
}

fn vlans(own: &Side<'_>, other: &Side<'_>) -> Option<Disadvantage> {
    if own.node.lacks_vlans && !other.node.lacks_vlans { Some(Disadvantage::Vlans) } else { None }
}

fn ipv6_route(own: &Side<'_>, other: &Side<'_>) -> Option<Disadvantage> {
    if own.node.lacks_ipv6 && !other.node.lacks_ipv6 { Some(Disadvantage::Ipv6Route) } else { None }
}
