//! Connectivity: which access ports of a group work on a node, its way to the core, and how two nodes compare in that.
//!
//! A group is the set of subscribers that fails over together. The nodes probe each other and the hosts on every port,
//! and `ProbeResults` holds what they find. A planted `Bug` is a deliberate fault with which the simulation tests its
//! own checks; `bngd` never has one.

pub mod comparison;
mod wire;

use crate::eligibility::Links;
use crate::node_config::AccessConfig;
use crate::probe_results::ProbeResults;
use model::{GroupId, PortId, Tick};
use platform::Bug;
use port_probe::Evidence;
use raft_store::State;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A port attracts a group only once it has been up for this long. A switch that boots brings its links up one by one.
const STABLE_AFTER: Duration = Duration::from_secs(2);

/// Port numbers.
pub type Ports = BTreeSet<PortId>;

/// The state of an access port on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PortState {
    /// This interface, the port's, has no carrier.
    Down(String),
    /// This interface, the port's, has carrier, but nothing answers on it.
    Silent(String),
    /// Nothing answers on this core interface, so the port's subscribers get no service.
    CoreSilent(String),
    /// The port works, as far as the node knows.
    Working(WorkingPort),
}

/// The details of a port that seems to work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkingPort {
    /// The evidence from its probes.
    pub proof: Proof,
    /// Whether it has only just come up.
    pub is_new: bool,
    /// Whether another data node has ever replied on it, so that the switch does not isolate the nodes.
    pub was_confirmed: bool,
}

/// The probes' evidence for a port that seems to work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Proof {
    /// The other data nodes reply; for a standby, the active one.
    Confirmed,
    /// Subscribers are heard, or the port is not probed.
    #[default]
    Heard,
    /// The other data nodes have stopped replying. Either end may be at fault.
    Lost,
    /// Nothing has been heard.
    Unverified,
}

impl PortState {
    fn of(port: &AccessConfig, links: &Links, results: &ProbeResults, now: Tick) -> Self {
        // `links` has only the interfaces that have been down since the daemon started. Any other has been up all
        // along, and so is stable too.
        let link = links.get(&port.interface);
        let id = PortId(port.port);
        if link.is_some_and(|link| !link.is_up) {
            return Self::Down(port.interface.clone());
        }
        if let Some(core) = &results.silent_core {
            return Self::CoreSilent(core.clone());
        }
        let proof = match results.ports.get(&id) {
            Some(Evidence::Silent) if Bug::SilentPortIgnored.is_planted() => Proof::Heard,
            Some(Evidence::Silent) => return Self::Silent(port.interface.clone()),
            Some(Evidence::Confirmed) => Proof::Confirmed,
            Some(Evidence::Lost) => Proof::Lost,
            Some(Evidence::Unverified) => Proof::Unverified,
            // A port that is not probed is judged by its carrier.
            Some(Evidence::Heard) | None => Proof::Heard,
        };
        Self::Working(WorkingPort {
            proof,
            is_new: link.is_some_and(|link| now < link.since + STABLE_AFTER),
            was_confirmed: results.once_confirmed.contains(&id),
        })
    }
}

/// The access ports that a node has for a group, and its way to the core.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "wire::Connectivity", into = "wire::Connectivity")]
pub struct Connectivity {
    /// The ports that its `bngd.toml` lists for the group.
    pub ports: BTreeMap<PortId, PortState>,
    /// Whether it has no IPv4 default route.
    pub lacks_ipv4: bool,
    /// Whether it has no IPv6 default route, although a pool needs one.
    pub lacks_ipv6: bool,
    /// Whether a port lacks a VLAN with sessions. A subscriber could fake that, so it is no reason to start a move.
    pub lacks_vlans: bool,
    /// Another cause for which it may not serve, such as a host firewall or RADIUS. That is not certain, so it starts
    /// no move either.
    pub possible_fault: Option<String>,
    /// Whether the core router has answered for a while, or has not for a while. `None` in between.
    pub has_router: Option<bool>,
}

impl Connectivity {
    /// Combines the carrier of a group's ports with the results of their probes.
    pub fn of<'a>(
        ports: impl Iterator<Item = &'a AccessConfig>,
        links: &Links,
        results: &ProbeResults,
        now: Tick,
    ) -> Self {
        // Comparisons ask only whether there is a possible fault, so one description is enough.
        let mut possible_fault = results.forwarding_fault.clone();
        if possible_fault.is_none() && results.lacks_radius {
            possible_fault = Some("no RADIUS server answers it".to_owned());
        }
        let ports = ports.map(|port| (PortId(port.port), PortState::of(port, links, results, now)));
        let mut connectivity = Self {
            ports: ports.collect(),
            lacks_ipv4: results.routes.lacks_ipv4,
            lacks_ipv6: results.routes.lacks_ipv6,
            lacks_vlans: false,
            possible_fault,
            has_router: results.has_router,
        };
        connectivity.lacks_vlans = !connectivity.working().is_disjoint(&results.lacking_vlans);
        connectivity
    }

    /// Returns a port's details if it works.
    #[must_use]
    pub fn working_port(&self, port: PortId) -> Option<WorkingPort> {
        match self.ports.get(&port)? {
            PortState::Working(working) => Some(*working),
            PortState::Down(_) | PortState::Silent(_) | PortState::CoreSilent(_) => None,
        }
    }

    /// Returns the ports that work.
    #[must_use]
    pub fn working(&self) -> Ports {
        self.ports.keys().copied().filter(|port| self.working_port(*port).is_some()).collect()
    }

    /// Returns the interfaces without carrier.
    #[must_use]
    pub fn down_interfaces(&self) -> BTreeSet<&str> {
        let down = self.ports.values().filter_map(|port| match port {
            PortState::Down(interface) => Some(interface.as_str()),
            PortState::Silent(_) | PortState::CoreSilent(_) | PortState::Working(_) => None,
        });
        down.collect()
    }

    /// Describes the interfaces without carrier, if there are any.
    #[must_use]
    pub fn carrier_loss(&self) -> Option<String> {
        Some(format!("no carrier on interface {}", join(self.down_interfaces())?))
    }

    /// Describes the interfaces on which nothing answers a probe, if there are any.
    #[must_use]
    pub fn silence(&self) -> Option<String> {
        let silent = self.ports.values().filter_map(|port| match port {
            PortState::Silent(interface) | PortState::CoreSilent(interface) => {
                Some(interface.as_str())
            }
            PortState::Down(_) | PortState::Working(_) => None,
        });
        Some(format!("nothing answers on interface {}", join(silent.collect())?))
    }

    /// Describes the ports that are down, and those with sessions that the node does not have.
    #[must_use]
    pub fn missing_ports(&self, state: &State, group: GroupId) -> Option<String> {
        let mut absent: Ports = state.ports_in_use(group).collect();
        absent.retain(|port| !self.ports.contains_key(port));

        let mut all = Vec::from_iter(self.carrier_loss());
        if !absent.is_empty() {
            let absent = list(&absent);
            all.push(format!("its bngd.toml lacks access port {absent}, which has subscribers"));
        }
        if all.is_empty() { None } else { Some(all.join("; ")) }
    }

    /// Returns whether a default route is missing, or its router does not answer.
    #[must_use]
    pub fn lacks_route(&self) -> bool {
        self.lacks_ipv4 || self.lacks_ipv6 || self.has_router == Some(false)
    }

    /// Returns whether every port works, hears something and has all VLANs.
    #[must_use]
    pub fn has_sound_ports(&self) -> bool {
        let mut ports = self.ports.keys().map(|port| self.working_port(*port));
        !self.lacks_vlans && ports.all(|port| port.is_some_and(WorkingPort::hears_anything))
    }

    /// Returns whether no node could serve more of the group's subscribers.
    #[must_use]
    pub fn is_complete(&self, state: &State, group: GroupId) -> bool {
        if self.lacks_route() || self.possible_fault.is_some() || !self.has_sound_ports() {
            return false;
        }
        state.ports_in_use(group).all(|port| self.ports.contains_key(&port))
    }

    /// Returns this connectivity without the ports that have only just come up.
    pub(crate) fn without_new_ports(&self) -> Self {
        let mut stable = self.clone();
        stable.ports.retain(|port, _| !self.working_port(*port).is_some_and(|port| port.is_new));
        stable
    }

    /// Returns the connectivity of a node that may have all of `ports`, and is like this one otherwise.
    pub(crate) fn with_assumed_ports(&self, ports: impl Iterator<Item = PortId>) -> Self {
        let assumed = WorkingPort { proof: Proof::Unverified, ..WorkingPort::default() };
        let ports = ports.map(|port| (port, PortState::Working(assumed)));
        Self { ports: ports.collect(), ..self.clone() }
    }
}

impl WorkingPort {
    /// Returns whether another node or a subscriber is heard, or the port is not probed.
    fn hears_anything(self) -> bool {
        matches!(self.proof, Proof::Confirmed | Proof::Heard)
    }
}

fn join(interfaces: BTreeSet<&str>) -> Option<String> {
    if interfaces.is_empty() { None } else { Some(Vec::from_iter(interfaces).join(", ")) }
}

fn list(ports: &Ports) -> String {
    ports.iter().map(|port| port.0.to_string()).collect::<Vec<_>>().join(", ")
}
