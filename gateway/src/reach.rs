//! Reach: which access ports of a group work on a node, and which of two nodes serves more of the group.

use crate::config::AccessConfig;
use crate::eligibility::Links;
use model::{Group, GroupId, PortId, Tick};
use raft_store::State;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A port attracts a group only once it has been up for this long. A switch that boots brings its links up one by one.
const STABLE_AFTER: Duration = Duration::from_secs(2);

/// Port numbers.
pub type Ports = BTreeSet<PortId>;

/// The access ports that a node has for a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reach {
    /// The ports that work.
    pub working: Ports,
    /// Those of them that have only just come up.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unstable: Ports,
    /// The other ports, each with its interface.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub down: BTreeMap<PortId, String>,
}

impl Reach {
    pub(crate) fn of<'a>(
        ports: impl Iterator<Item = &'a AccessConfig>,
        links: &Links,
        now: Tick,
    ) -> Self {
        let mut reach = Self::default();
        for AccessConfig { interface, port, .. } in ports {
            let (link, port) = (links.get(interface), PortId(*port));
            if link.is_some_and(|link| !link.is_up) {
                reach.down.insert(port, interface.clone());
                continue;
            }
            reach.working.insert(port);
            if link.is_some_and(|link| now < link.since + STABLE_AFTER) {
                reach.unstable.insert(port);
            }
        }
        reach
    }

    /// Returns the ports that have worked for a while.
    pub(crate) fn stable(&self) -> Ports {
        &self.working - &self.unstable
    }

    /// Returns why the node cannot serve the group at all, if that is so.
    #[must_use]
    pub fn refusal(&self) -> Option<String> {
        let none = || "no access port of the group on this node".to_owned();
        self.working.is_empty().then(|| self.carrier_loss().unwrap_or_else(none))
    }

    /// Returns what keeps the node from serving all of the group: ports that are down, or that it does not have.
    #[must_use]
    pub fn shortfall(&self, state: &State, group: &Group) -> Option<String> {
        let is_absent =
            |port: &PortId| !self.working.contains(port) && !self.down.contains_key(port);
        let absent: Ports = state.ports_in_use(group.id).filter(is_absent).collect();
        let absent = (!absent.is_empty()).then(|| {
            format!("its bngd.toml lacks access port {}, which has subscribers", list(&absent))
        });
        let all: Vec<String> = self.carrier_loss().into_iter().chain(absent).collect();
        (!all.is_empty()).then(|| all.join("; "))
    }

    pub(crate) fn carrier_loss(&self) -> Option<String> {
        let names: BTreeSet<&str> = self.down.values().map(String::as_str).collect();
        (!names.is_empty())
            .then(|| format!("no carrier on interface {}", Vec::from_iter(names).join(", ")))
    }
}

/// Formats port numbers.
pub(crate) fn list(ports: &Ports) -> String {
    ports.iter().map(|port| port.0.to_string()).collect::<Vec<_>>().join(", ")
}

/// Returns whether a node with the ports `a` serves more of a group than one with the ports `b`.
///
/// Sessions are counted only if each has a port that the other lacks. It then takes an eighth more, so that logins and
/// logouts do not move a group back and forth.
pub(crate) fn serves_more(state: &State, group: GroupId, a: &Ports, b: &Ports) -> bool {
    let sessions = |ports: &Ports| -> usize {
        ports.iter().map(|port| state.sessions_on_port(group, *port)).sum()
    };
    !a.is_subset(b) && (a.is_superset(b) || 8 * sessions(a) > 9 * sessions(b))
}
