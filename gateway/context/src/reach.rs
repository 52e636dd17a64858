//! Reach: which access ports of a group work on a node, and which of two nodes serves more of the group.

use crate::eligibility::Links;
use crate::findings::Findings;
use crate::node_config::AccessConfig;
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
    /// Whether it is the core interface.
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
        findings: &Findings,
        now: Tick,
    ) -> Self {
        let (lacks_ipv4, lacks_ipv6) = (findings.routes.lacks_ipv4, findings.routes.lacks_ipv6);
        let no_radius = || findings.lacks_radius.then(|| "no RADIUS server answers it".to_owned());
        let mut reach = Self {
            lacks_ipv4,
            lacks_ipv6,
            has_router: findings.has_router,
            is_core_silent: findings.silent_core.is_some(),
            suspected_fault: findings.forwarding_fault.clone().or_else(no_radius),
            ..Self::default()
        };
        for AccessConfig { interface, port, .. } in ports {
            let (link, port) = (links.get(interface), PortId(*port));
            let evidence = findings.ports.get(&port).copied();
            let silent = (evidence == Some(Evidence::Silent)
                && !Bug::SilentPortIgnored.is_planted())
            .then_some(interface);
            if link.is_some_and(|link| !link.is_up) {
                reach.down.insert(port, interface.clone());
            } else if let Some(silent) = findings.silent_core.as_ref().or(silent) {
                reach.silent.insert(port, silent.clone());
            } else {
                reach.working.insert(port);
                reach.lacks_vlans |= findings.lacking_vlans.contains(&port);
                let is_new = link.is_some_and(|link| now < link.since + STABLE_AFTER);
                reach.unstable.extend(is_new.then_some(port));
                reach.confirmed.extend((evidence == Some(Evidence::Confirmed)).then_some(port));
                reach.once_confirmed.extend(findings.once_confirmed.get(&port));
                reach.lost.extend((evidence == Some(Evidence::Lost)).then_some(port));
                reach.unverified.extend((evidence == Some(Evidence::Unverified)).then_some(port));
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
        let (lacks_ipv4, lacks_ipv6, lacks_vlans) =
            (other.lacks_ipv4, other.lacks_ipv6, other.lacks_vlans);
        let suspected_fault = other.suspected_fault.clone();
        Self { lacks_ipv4, lacks_ipv6, lacks_vlans, suspected_fault, ..self.clone() }
    }

    /// Returns the working ports that count in a comparison with `other`.
    ///
    /// If the probes are lost, or fail where they once worked, and only the other node hears subscribers, the fault is at this
    /// end. If the other node's access port is silent, the switch may be at fault, so a port that has never heard anything is
    /// no better. Nor is one that hears that node.
    fn ports_beside(&self, other: &Self) -> Ports {
        let is_proven = |port| {
            other.working.contains(port)
                && !other.lost.contains(port)
                && !other.unverified.contains(port)
        };
        let is_doubtful = |port| {
            let is_unheard = self.lost.contains(port)
                || (self.unverified.contains(port) && other.once_confirmed.contains(port));
            (is_unheard && is_proven(port))
                || (other.silent.contains_key(port)
                    && !other.is_core_silent
                    && (self.unverified.contains(port) || self.confirmed.contains(port)))
        };
        self.working.iter().filter(|port| !is_doubtful(port)).copied().collect()
    }

    /// Returns whether this node serves more of a group than `other`. The IPv4 route and its router count first, then the
    /// ports, a suspected fault, the VLANs and the IPv6 route.
    ///
    /// Sessions are counted only if each has a port that the other lacks. It then takes an eighth more, so that logins and
    /// logouts do not move a group back and forth.
    pub fn serves_more(&self, other: &Self, state: &State, group: GroupId) -> bool {
        let (own, others) = (self.ports_beside(other), other.ports_beside(self));
        let sessions = |ports: &Ports| -> usize {
            ports.iter().map(|port| state.sessions_on_port(group, *port)).sum()
        };
        if own.is_empty() || others.is_empty() {
            !own.is_empty()
        } else if self.lacks_ipv4 != other.lacks_ipv4 {
            other.lacks_ipv4
        } else if self.has_lost_router(other) || other.has_lost_router(self) {
            other.has_lost_router(self)
        } else if own == others && self.suspected_fault.is_some() != other.suspected_fault.is_some()
        {
            other.suspected_fault.is_some()
        } else if own == others && self.lacks_vlans != other.lacks_vlans {
            other.lacks_vlans
        } else if own == others {
            other.lacks_ipv6 && !self.lacks_ipv6
        } else {
            !own.is_subset(&others)
                && (own.is_superset(&others) || 8 * sessions(&own) > 9 * sessions(&others))
        }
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
        (self.has_router, other.has_router) == (Some(false), Some(true))
    }

    /// Describes what this node lacks and `other` has.
    #[must_use]
    pub fn deficit(&self, other: &Self) -> String {
        let deaf = &self.working - &self.ports_beside(other);
        let absent = &other.working - &self.working;
        let all = [
            (self.lacks_ipv4 && !other.lacks_ipv4)
                .then(|| "it has no IPv4 default route".to_owned()),
            self.has_lost_router(other).then(|| "the core router does not answer it".to_owned()),
            self.suspected_fault.clone().filter(|_| other.suspected_fault.is_none()),
            (self.lacks_vlans && !other.lacks_vlans)
                .then(|| "it lacks VLANs that subscribers use".to_owned()),
            (!deaf.is_empty()).then(|| {
                format!("it does not hear the active node on access port {}", list(&deaf))
            }),
            (!absent.is_empty()).then(|| {
                format!("its access port {} does not work or is not configured", list(&absent))
            }),
            (self.lacks_ipv6 && !other.lacks_ipv6)
                .then(|| "it has no IPv6 default route".to_owned()),
        ];
        all.into_iter().flatten().collect::<Vec<_>>().join("; ")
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
        let none = || "no access port of the group on this node".to_owned();
        self.working
            .is_empty()
            .then(|| self.silence().or_else(|| self.carrier_loss()).unwrap_or_else(none))
    }

    /// Returns what keeps the node from serving all of the group: ports that are down, or that it does not have.
    #[must_use]
    pub fn shortfall(&self, state: &State, group: &Group) -> Option<String> {
        let is_absent = |port: &PortId| {
            !self.working.contains(port)
                && !self.down.contains_key(port)
                && !self.silent.contains_key(port)
        };
        let absent: Ports = state.ports_in_use(group.id).filter(is_absent).collect();
        let absent = (!absent.is_empty()).then(|| {
            format!("its bngd.toml lacks access port {}, which has subscribers", list(&absent))
        });
        let all: Vec<String> = self.carrier_loss().into_iter().chain(absent).collect();
        (!all.is_empty()).then(|| all.join("; "))
    }

    pub(crate) fn carrier_loss(&self) -> Option<String> {
        Some(format!("no carrier on interface {}", interfaces(&self.down)?))
    }

    /// Describes the ports on which nothing answers a probe, if there are any.
    pub fn silence(&self) -> Option<String> {
        Some(format!("nothing answers on interface {}", interfaces(&self.silent)?))
    }
}

fn interfaces(ports: &BTreeMap<PortId, String>) -> Option<String> {
    let names: BTreeSet<&str> = ports.values().map(String::as_str).collect();
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

fn list(ports: &Ports) -> String {
    ports.iter().map(|port| port.0.to_string()).collect::<Vec<_>>().join(", ")
}
