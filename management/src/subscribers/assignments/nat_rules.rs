//! The NAT rules that put a subscriber behind another outside address or port than its own.

use api::types::address::NatRuleUse;
use context::settings::running;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use model::firewall::{
    Addresses, Endpoint, Firewall, Interface, NamedSet, NatRule, PortRange, Ports, Translation,
};
use raft_store::State;
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

const ALL_PORTS: PortRange = PortRange { first: 0, last: u16::MAX };
/// An alias with more entries is recorded as any address or port.
const ENTRIES_MAX: usize = 256;

/// The outside of a rule, written as `ID|NETWORKS|PORTS|INSIDE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    id: String,
    networks: Vec<IpNet>,
    ports: Vec<PortRange>,
    inside: Option<IpAddr>,
}

/// Returns the rules of the running configuration.
pub(super) fn of(state: &State) -> Vec<Rule> {
    let firewall = running(state).config.firewall.plan().unwrap_or_default();
    let core =
        |group: &model::Group| model::Ipv4Net::around(group.core_address, group.core_prefix_len);
    let cores: BTreeSet<IpNet> = state.groups().filter_map(core).map(IpNet::from).collect();
    firewall.nat.iter().filter_map(|rule| Rule::of(rule, &firewall, &cores)).collect()
}

/// Returns what the rules did with an address and port. `None` matches any port, of the rules that name their addresses.
pub(super) fn uses(rules: &[Rule], address: IpAddr, port: Option<u16>) -> Vec<NatRuleUse> {
    rules
        .iter()
        .filter(|rule| rule.covers(address, port))
        .map(|rule| NatRuleUse { rule: rule.id.clone(), inside: rule.inside })
        .collect()
}

/// Returns the outside addresses and ports that a port forward to `inside` matches.
fn destination(
    endpoint: &Endpoint,
    inside: IpAddr,
    firewall: &Firewall,
) -> (Vec<IpNet>, Vec<PortRange>) {
    let any = if inside.is_ipv4() { Ipv4Net::default().into() } else { Ipv6Net::default().into() };
    let networks = match &endpoint.addresses {
        Addresses::Network(network) => vec![*network],
        Addresses::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Networks(all)) if all.len() <= ENTRIES_MAX => all.clone(),
            Some(_) | None => vec![any],
        },
        Addresses::Any => vec![any],
        Addresses::Node => Vec::new(),
    };
    let ports = match &endpoint.ports {
        Ports::Range(range) => vec![*range],
        Ports::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Ports(all)) if all.len() <= ENTRIES_MAX => all.clone(),
            Some(_) | None => vec![ALL_PORTS],
        },
        Ports::Any => vec![ALL_PORTS],
    };
    (networks, ports)
}

impl Rule {
    /// Whether the rule puts another host behind this outside address and port.
    fn covers(&self, address: IpAddr, port: Option<u16>) -> bool {
        if self.inside == Some(address) {
            return false;
        }
        let mut networks = self.networks.iter().filter(|network| network.contains(&address));
        match port {
            Some(port) => {
                networks.next().is_some()
                    && self.ports.iter().any(|range| (range.first..=range.last).contains(&port))
            }
            // Without a port, a rule for any address would be part of every result.
            None => networks.any(|network| network.prefix_len() > 0),
        }
    }

    /// Returns the outside of a rule, if it has one. `cores` are the groups' core networks.
    fn of(rule: &NatRule, firewall: &Firewall, cores: &BTreeSet<IpNet>) -> Option<Self> {
        if matches!(rule.interface, Interface::Access | Interface::Port(_)) {
            return None;
        }
        let ((networks, ports), inside) = match rule.translation {
            // The state does not have the nodes' own addresses.
            Translation::Masquerade => ((cores.iter().copied().collect(), vec![ALL_PORTS]), None),
            Translation::Source(outside, ports) => {
                ((vec![outside.into()], vec![ports.unwrap_or(ALL_PORTS)]), None)
            }
            Translation::Destination(inside, _) => {
                (destination(&rule.traffic.destination, inside, firewall), Some(inside))
            }
            Translation::OneToOne { inside, outside } => {
                ((vec![outside.into()], vec![ALL_PORTS]), Some(inside))
            }
        };
        if networks.is_empty() || ports.is_empty() {
            return None;
        }
        Some(Self { id: rule.id.clone(), networks, ports, inside })
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let [id, networks, ports, inside] = text.split('|').collect::<Vec<_>>()[..] else {
            return None;
        };
        let range = |text: &str| {
            let (first, last) = text.split_once('-')?;
            Some(PortRange { first: first.parse().ok()?, last: last.parse().ok()? })
        };
        Some(Self {
            id: id.to_owned(),
            networks: networks.split(',').map(|text| text.parse().ok()).collect::<Option<_>>()?,
            ports: ports.split(',').map(range).collect::<Option<_>>()?,
            inside: inside.parse().ok(),
        })
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let networks: Vec<_> = self.networks.iter().map(IpNet::to_string).collect();
        let ports: Vec<_> = self.ports.iter().map(|r| format!("{}-{}", r.first, r.last)).collect();
        let inside = self.inside.map(|inside| inside.to_string()).unwrap_or_default();
        write!(f, "{}|{}|{}|{inside}", self.id, networks.join(","), ports.join(","))
    }
}
