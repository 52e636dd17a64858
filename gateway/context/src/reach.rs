//! Reach: which access ports of a group work on a node, and which of two nodes serves more of the group.
//!
//! A group is the set of subscribers that fails over together, and one data node is active for it. The Raft leader
//! compares the nodes' reaches to choose that node. The nodes probe each other and the hosts on every port, and
//! `ProbeResults` holds the results. A planted `Bug` is a deliberate fault with which the simulation tests its own checks;
//! `bngd` never has one.

use crate::eligibility::Links;
use crate::node_config::AccessConfig;
use crate::probe_results::ProbeResults;
use model::{Group, GroupId, PortId, Tick};
use platform::Bug;
use port_probe::Evidence;
use raft_store::State;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Not;
use std::time::Duration;

/// A port attracts a group only once it has been up for this long. A switch that boots brings its links up one by one.
const STABLE_AFTER: Duration = Duration::from_secs(2);

/// Port numbers.
pub type Ports = BTreeSet<PortId>;

/// The access ports that a node has for a group, and its way to the core.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reach {
    /// The ports that work, as far as the node knows.
    pub working: Ports,
    /// Those of them that have only just come up.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unstable: Ports,
    /// Those of them on which the other data nodes have stopped replying. Either end may be at fault.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub lost: Ports,
    /// Those of them on which nothing has been heard.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unverified: Ports,
    /// Those of them on which the other data nodes reply; for a standby, the active one.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub confirmed: Ports,
    /// Those of them on which another data node has ever replied, so that the switch does not isolate the nodes.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub once_confirmed: Ports,
    /// The ports without carrier, each with its interface.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub down: BTreeMap<PortId, String>,
    /// The ports with carrier whose subscribers get no service, each with the access or core interface that is silent.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub silent: BTreeMap<PortId, String>,
    /// Whether the silent interface is the core interface.
    #[serde(skip_serializing_if = "Not::not")]
    pub is_core_silent: bool,
    /// Whether the node has no IPv4 default route.
    #[serde(skip_serializing_if = "Not::not")]
    pub lacks_ipv4: bool,
    /// Whether it has no IPv6 default route, although a pool needs one.
    #[serde(skip_serializing_if = "Not::not")]
    pub lacks_ipv6: bool,
    /// Whether a port lacks a VLAN with sessions. A subscriber could fake that, so it is no reason to start a move.
    #[serde(skip_serializing_if = "Not::not")]
    pub lacks_vlans: bool,
    /// Another cause for which it may not serve, such as a host firewall or RADIUS. That is not certain, so it starts no move either.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspected_fault: Option<String>,
    /// Whether the core router has answered for a while, or has not for a while. `None` in between.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_router: Option<bool>,
}

impl Reach {
    /// Combines the carrier of a group's ports with the results of their probes.
    pub fn of<'a>(
        ports: impl Iterator<Item = &'a AccessConfig>,
        links: &Links,
        results: &ProbeResults,
        now: Tick,
    ) -> Self {
        // Comparisons ask only whether there is a suspected fault, so one description is enough.
        let mut suspected_fault = results.forwarding_fault.clone();
        if suspected_fault.is_none() && results.lacks_radius {
            suspected_fault = Some("no RADIUS server answers it".to_owned());
        }
        let mut reach = Self {
            lacks_ipv4: results.routes.lacks_ipv4,
            lacks_ipv6: results.routes.lacks_ipv6,
            has_router: results.has_router,
            is_core_silent: results.silent_core.is_some(),
            suspected_fault,
            ..Self::default()
        };

        for AccessConfig { interface, port, .. } in ports {
            // `links` has only the interfaces that have been down since the daemon started. Any other has been up all
            // along, and so is stable too.
            let link = links.get(interface);
            let port = PortId(*port);
            // A port that is not probed has no evidence, and is judged by its carrier.
            let evidence = results.ports.get(&port).copied();

            if link.is_some_and(|link| !link.is_up) {
                reach.down.insert(port, interface.clone());
                continue;
            }
            // Without the core, the subscribers of every access port have no service.
            if let Some(core) = &results.silent_core {
                reach.silent.insert(port, core.clone());
                continue;
            }
            if evidence == Some(Evidence::Silent) && !Bug::SilentPortIgnored.is_planted() {
                reach.silent.insert(port, interface.clone());
                continue;
            }

            reach.working.insert(port);
            reach.lacks_vlans |= results.lacking_vlans.contains(&port);
            if link.is_some_and(|link| now < link.since + STABLE_AFTER) {
                reach.unstable.insert(port);
            }
            if results.once_confirmed.contains(&port) {
                reach.once_confirmed.insert(port);
            }
            if evidence == Some(Evidence::Confirmed) {
                reach.confirmed.insert(port);
            } else if evidence == Some(Evidence::Lost) {
                reach.lost.insert(port);
            } else if evidence == Some(Evidence::Unverified) {
                reach.unverified.insert(port);
            }
        }
        reach
    }

    /// Returns this reach without the ports that have only just come up.
    pub fn stable(&self) -> Self {
        Self { working: &self.working - &self.unstable, ..self.clone() }
    }

    /// Returns a reach with these ports, which is otherwise like `other`.
    pub fn with_routes_of(&self, other: &Self) -> Self {
        Self {
            lacks_ipv4: other.lacks_ipv4,
            lacks_ipv6: other.lacks_ipv6,
            lacks_vlans: other.lacks_vlans,
            suspected_fault: other.suspected_fault.clone(),
            ..self.clone()
        }
    }

    /// Returns the working ports that count in a comparison with `other`.
    fn ports_beside(&self, other: &Self) -> Ports {
        self.working.iter().copied().filter(|port| !self.is_doubtful(*port, other)).collect()
    }

    /// Returns whether the state of a port on the `other` node suggests that it does not work on this node.
    fn is_doubtful(&self, port: PortId, other: &Self) -> bool {
        // The probes between the nodes are lost, or fail on a port where they once worked. If only the other node hears
        // subscribers there, the fault is at this end.
        let is_unverified = self.unverified.contains(&port);
        let is_unheard =
            self.lost.contains(&port) || (is_unverified && other.once_confirmed.contains(&port));
        let works_on_other = other.working.contains(&port)
            && !other.lost.contains(&port)
            && !other.unverified.contains(&port);
        if is_unheard && works_on_other {
            return true;
        }

        // If the other node's access port is silent, the switch may be at fault. A port that has never heard anything
        // is then no better. A port that hears the other node is cut off from the subscribers together with it.
        let is_silent_on_other = other.silent.contains_key(&port) && !other.is_core_silent;
        is_silent_on_other && (is_unverified || self.confirmed.contains(&port))
    }

    /// Returns whether this node serves more of a group than `other`. The IPv4 route and its router count first, then the
    /// ports, a suspected fault, the VLANs and the IPv6 route.
    pub fn serves_more(&self, other: &Self, state: &State, group: GroupId) -> bool {
        let own = self.ports_beside(other);
        let others = other.ports_beside(self);
        // A node without a port serves nobody, whatever its routes.
        if own.is_empty() || others.is_empty() {
            return !own.is_empty();
        }

        // A further port is useless without a way to the Internet.
        if self.lacks_ipv4 != other.lacks_ipv4 {
            return other.lacks_ipv4;
        }
        // A router that answers neither node, or whose state is still open on one, does not tell the nodes apart.
        if self.has_lost_router(other) || other.has_lost_router(self) {
            return other.has_lost_router(self);
        }

        // The lesser and the uncertain faults decide only between nodes with the same ports.
        if own == others {
            if self.suspected_fault.is_some() != other.suspected_fault.is_some() {
                return other.suspected_fault.is_some();
            }
            if self.lacks_vlans != other.lacks_vlans {
                return other.lacks_vlans;
            }
            return other.lacks_ipv6 && !self.lacks_ipv6;
        }

        if own.is_subset(&others) {
            return false;
        }
        if own.is_superset(&others) {
            return true;
        }
        // Each node has a port that the other lacks, so the sessions decide. It takes an eighth more, so that logins
        // and logouts do not move a group back and forth.
        8 * sessions_on(&own, state, group) > 9 * sessions_on(&others, state, group)
    }

    /// Returns whether no node could serve more of the group's subscribers.
    pub fn is_complete(&self, state: &State, group: GroupId) -> bool {
        let lacks = self.lacks_ipv4 || self.lacks_ipv6 || self.lacks_vlans;
        let is_suspect = self.suspected_fault.is_some() || self.has_router == Some(false);
        let has_doubts = !self.lost.is_empty() || !self.unverified.is_empty();
        let has_ports = self.down.is_empty()
            && self.silent.is_empty()
            && state.ports_in_use(group).all(|port| self.working.contains(&port));
        has_ports && !lacks && !is_suspect && !has_doubts
    }

    /// Returns whether the core router answers only `other`.
    fn has_lost_router(&self, other: &Self) -> bool {
        self.has_router == Some(false) && other.has_router == Some(true)
    }

    /// Describes what this node lacks and `other` has.
    #[must_use]
    pub fn deficit(&self, other: &Self) -> String {
        // `other` is the active node. The text tells the operator why the group does not move here, so it leaves out
        // the faults that both nodes have. `unheard` has the ports that seem to work, but that `is_doubtful` discounts.
        let unheard = &self.working - &self.ports_beside(other);
        let absent = &other.working - &self.working;

        let mut all = Vec::new();
        if self.lacks_ipv4 && !other.lacks_ipv4 {
            all.push("it has no IPv4 default route".to_owned());
        }
        if self.has_lost_router(other) {
            all.push("the core router does not answer it".to_owned());
        }
        if let Some(fault) = &self.suspected_fault
            && other.suspected_fault.is_none()
        {
            all.push(fault.clone());
        }
        if self.lacks_vlans && !other.lacks_vlans {
            all.push("it lacks VLANs that subscribers use".to_owned());
        }
        if !unheard.is_empty() {
            all.push(format!("it does not hear the active node on access port {}", list(&unheard)));
        }
        if !absent.is_empty() {
            all.push(format!(
                "its access port {} does not work or is not configured",
                list(&absent)
            ));
        }
        if self.lacks_ipv6 && !other.lacks_ipv6 {
            all.push("it has no IPv6 default route".to_owned());
        }
        all.join("; ")
    }

    /// Returns whether this node would serve none of the subscribers that the `active` one serves.
    #[must_use]
    pub fn cannot_replace(&self, active: &Self) -> bool {
        let lacks_ports =
            !active.working.is_empty() && self.ports_beside(active).is_disjoint(&active.working);
        lacks_ports || self.has_lost_router(active) || (self.lacks_ipv4 && !active.lacks_ipv4)
    }

    /// Returns why the node cannot serve the group at all, if that is so.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        if !self.working.is_empty() {
            return None;
        }
        let why = self.silence().or_else(|| self.carrier_loss());
        Some(why.unwrap_or_else(|| "no access port of the group on this node".to_owned()))
    }

    /// Returns what keeps the node from serving all of the group: ports that are down, or that it does not have.
    #[must_use]
    pub fn shortfall(&self, state: &State, group: &Group) -> Option<String> {
        let mut absent: Ports = state.ports_in_use(group.id).collect();
        absent.retain(|port| {
            !self.working.contains(port)
                && !self.down.contains_key(port)
                && !self.silent.contains_key(port)
        });

        let mut all = Vec::new();
        if let Some(why) = self.carrier_loss() {
            all.push(why);
        }
        if !absent.is_empty() {
            all.push(format!(
                "its bngd.toml lacks access port {}, which has subscribers",
                list(&absent)
            ));
        }
        if all.is_empty() { None } else { Some(all.join("; ")) }
    }

    pub(crate) fn carrier_loss(&self) -> Option<String> {
        Some(format!("no carrier on interface {}", interfaces(&self.down)?))
    }

    /// Describes the ports on which nothing answers a probe, if there are any.
    pub fn silence(&self) -> Option<String> {
        Some(format!("nothing answers on interface {}", interfaces(&self.silent)?))
    }
}

/// Returns the number of a group's sessions on `ports`.
fn sessions_on(ports: &Ports, state: &State, group: GroupId) -> usize {
    ports.iter().map(|port| state.sessions_on_port(group, *port)).sum()
}

fn interfaces(ports: &BTreeMap<PortId, String>) -> Option<String> {
    let names: BTreeSet<&str> = ports.values().map(String::as_str).collect();
    if names.is_empty() { None } else { Some(Vec::from_iter(names).join(", ")) }
}

fn list(ports: &Ports) -> String {
    ports.iter().map(|port| port.0.to_string()).collect::<Vec<_>>().join(", ")
}
