//! Evaluates the firewall's rules for a flow that is already open. nftables can only judge a packet, and the next one
//! from the flow's initiator may be hours away. This must agree with what `firewall.rs` renders.

use crate::config::Config;
use model::firewall::{
    Addresses, Direction, Endpoint, Family, FilterRule, Firewall, Interface, IpNet, NamedSet,
    NatRule, PortRange, Ports, Protocol, Traffic, Translation, Verdict,
};
use model::{PortId, UnixMs};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// A packet from a flow's initiator. A protocol without ports has port 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Packet {
    pub(crate) protocol: u8,
    pub(crate) source: SocketAddr,
    pub(crate) destination: SocketAddr,
}

/// Where a packet enters or leaves, as far as that is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// An access port, or any of them.
    Access(Option<PortId>),
    /// Any core port.
    Core,
    /// Any interface that is not an access port.
    Other,
}

/// The rules for forwarded traffic that are in force, and the node's interfaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ruleset {
    filters: Vec<FilterRule>,
    nat: Vec<NatRule>,
    /// Networks are sorted and do not overlap.
    sets: BTreeMap<String, NamedSet>,
    access: BTreeMap<PortId, String>,
    core: Vec<String>,
    /// The other interfaces that rules name.
    others: BTreeSet<String>,
}

fn allows(protocol: Protocol, number: u8) -> bool {
    match protocol {
        Protocol::Any => true,
        Protocol::Icmp => number == 1,
        Protocol::Tcp => number == 6,
        Protocol::Udp => number == 17,
        Protocol::TcpUdp => number == 6 || number == 17,
        Protocol::Gre => number == 47,
        Protocol::Esp => number == 50,
        Protocol::Ah => number == 51,
        Protocol::Icmp6 => number == 58,
    }
}

fn has_port(range: &PortRange, end: SocketAddr) -> bool {
    (range.first..=range.last).contains(&end.port())
}

/// Returns a set with its networks merged and sorted, as [`contains`] needs them.
fn sorted(set: &NamedSet) -> NamedSet {
    match set {
        NamedSet::Networks(all) => NamedSet::Networks(IpNet::aggregate(all)),
        NamedSet::Ports(_) => set.clone(),
    }
}

impl Ruleset {
    pub(crate) fn of(firewall: &Firewall, cfg: &Config, at: UnixMs) -> Self {
        let filters: Vec<FilterRule> = firewall
            .rules
            .iter()
            .filter(|rule| rule.traffic.destination.addresses != Addresses::Node)
            .filter(|rule| rule.schedule.as_ref().is_none_or(|schedule| schedule.contains(at)))
            .cloned()
            .collect();
        let of_filters = filters.iter().filter_map(|rule| rule.interface.as_ref());
        let of_nat = firewall.nat.iter().map(|rule| &rule.interface);
        let mut others = BTreeSet::new();
        for interface in of_filters.chain(of_nat) {
            if let Interface::Named(name) = interface
                && cfg.interfaces().all(|own| own != name)
            {
                others.insert(name.clone());
            }
        }
        Self {
            others,
            filters,
            nat: firewall.nat.clone(),
            sets: firewall.sets.iter().map(|(name, set)| (name.clone(), sorted(set))).collect(),
            access: cfg.access.iter().map(|port| (port.port, port.interface.clone())).collect(),
            core: cfg.core.interfaces().map(str::to_owned).collect(),
        }
    }

    /// Whether both translate every flow alike.
    pub(crate) fn has_same_nat(&self, other: &Self) -> bool {
        if self.nat != other.nat {
            return false;
        }
        // Equal rules still translate differently if a set that they name has changed.
        let ends = self.nat.iter().flat_map(|r| [&r.traffic.source, &r.traffic.destination]);
        for Endpoint { addresses, ports } in ends {
            if let Addresses::Set(name) = addresses
                && self.sets.get(name) != other.sets.get(name)
            {
                return false;
            }
            if let Ports::Set(name) = ports
                && self.sets.get(name) != other.sets.get(name)
            {
                return false;
            }
        }
        true
    }

    /// Whether the filter rules accept a packet, by whichever interfaces of these sides it enters and leaves. Its
    /// destination is the translated one.
    pub(crate) fn accepts(&self, packet: Packet, [from, to]: [Side; 2]) -> bool {
        let entries = self.names(from);
        let exits = self.names(to);
        entries.iter().all(|from| exits.iter().all(|to| self.accepts_between(packet, from, to)))
    }

    /// Whether the filter rules accept a packet between two interfaces. The first rule that matches decides, and a packet
    /// that matches none is accepted.
    fn accepts_between(&self, packet: Packet, from: &str, to: &str) -> bool {
        for rule in &self.filters {
            let is_on_path = match (&rule.interface, rule.direction) {
                (None, _) => true,
                (Some(on), Direction::In) => self.is_on(on, from),
                (Some(on), Direction::Out) => self.is_on(on, to),
                (Some(on), Direction::Any) => self.is_on(on, from) || self.is_on(on, to),
            };
            if is_on_path && self.matches(&rule.traffic, packet) {
                return rule.verdict == Verdict::Pass;
            }
        }
        true
    }

    /// Whether the NAT rules give a packet this destination, on some interface of the side where it enters.
    pub(crate) fn gives_destination(&self, packet: Packet, from: Side, to: SocketAddr) -> bool {
        self.names(from).iter().any(|name| {
            self.nat_on(name).find_map(|rule| self.destination_by(rule, packet)) == Some(to)
        })
    }

    /// Returns the destination that a rule gives a packet, or `None` if it is no destination NAT for that packet.
    fn destination_by(&self, rule: &NatRule, packet: Packet) -> Option<SocketAddr> {
        let port = packet.destination.port();
        match rule.translation {
            Translation::Destination(address, new_port) => {
                if !self.matches(&rule.traffic, packet) {
                    return None;
                }
                // A protocol without ports keeps port 0, whichever port the rule names.
                let port = if port == 0 { 0 } else { new_port.unwrap_or(port) };
                Some(SocketAddr::new(address, port))
            }
            Translation::OneToOne { inside, outside } => {
                // The rule describes the outbound packets, so it must match the reply.
                let translated = SocketAddr::new(inside, port);
                let reply = Packet { source: translated, destination: packet.source, ..packet };
                if packet.destination.ip() == outside && self.matches(&rule.traffic, reply) {
                    Some(translated)
                } else {
                    None
                }
            }
            Translation::Source(..) | Translation::Masquerade => None,
        }
    }

    /// Whether the NAT rules give a packet this source, on some interface of the side where it leaves.
    pub(crate) fn gives_source(&self, packet: Packet, to: Side, source: SocketAddr) -> bool {
        self.names(to).iter().any(|name| self.gives_source_on(packet, name, source))
    }

    /// Whether the first source NAT rule that matches a packet on this interface gives it this source.
    fn gives_source_on(&self, packet: Packet, interface: &str, source: SocketAddr) -> bool {
        for rule in self.nat_on(interface) {
            let is_given = match rule.translation {
                Translation::Source(address, ports) => {
                    let port_fits =
                        source.port() == 0 || ports.is_none_or(|all| has_port(&all, source));
                    address == source.ip() && port_fits
                }
                Translation::OneToOne { outside, .. } => outside == source.ip(),
                // The kernel chooses the address, so any may be right.
                Translation::Masquerade => true,
                Translation::Destination(..) => continue,
            };
            if self.matches(&rule.traffic, packet) {
                return is_given;
            }
        }
        false
    }

    fn nat_on(&self, name: &str) -> impl Iterator<Item = &NatRule> {
        self.nat.iter().filter(move |rule| self.is_on(&rule.interface, name))
    }

    fn names(&self, side: Side) -> Vec<&str> {
        let names: Vec<&String> = match side {
            Side::Access(Some(port)) => self.access.get(&port).into_iter().collect(),
            Side::Access(None) => self.access.values().collect(),
            Side::Core => self.core.iter().collect(),
            Side::Other => self.core.iter().chain(&self.others).collect(),
        };
        names.into_iter().map(String::as_str).collect()
    }

    fn is_on(&self, interface: &Interface, name: &str) -> bool {
        match interface {
            Interface::Access => self.access.values().any(|own| own == name),
            Interface::Port(port) => self.access.get(port).is_some_and(|own| own == name),
            Interface::Core => self.core.iter().any(|own| own == name),
            Interface::Named(own) => own == name,
        }
    }

    fn matches(&self, traffic: &Traffic, packet: Packet) -> bool {
        allows(traffic.protocol, packet.protocol)
            && traffic.family.is_none_or(|family| family == Family::of(packet.source.ip()))
            && self.has(&traffic.source, packet.source)
            && self.has(&traffic.destination, packet.destination)
    }

    fn has(&self, endpoint: &Endpoint, end: SocketAddr) -> bool {
        let has_address = match &endpoint.addresses {
            Addresses::Any | Addresses::Node => true,
            Addresses::Network(net) => net.contains(&end.ip()),
            Addresses::Set(name) => self.is_in_set(name, end),
        };
        if !has_address {
            return false;
        }
        match &endpoint.ports {
            Ports::Any => true,
            Ports::Range(range) => has_port(range, end),
            Ports::Set(name) => self.is_in_set(name, end),
        }
    }

    /// Whether a set of networks has the address, or a set of ports has the port.
    fn is_in_set(&self, name: &str, end: SocketAddr) -> bool {
        match self.sets.get(name) {
            Some(NamedSet::Networks(all)) => contains(all, end.ip()),
            Some(NamedSet::Ports(all)) => all.iter().any(|range| has_port(range, end)),
            None => false,
        }
    }
}

fn contains(sorted: &[IpNet], address: IpAddr) -> bool {
    let below = &sorted[..sorted.partition_point(|net| net.network() <= address)];
    below.last().is_some_and(|net| net.contains(&address))
}
