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

impl Ruleset {
    pub(crate) fn of(firewall: &Firewall, cfg: &Config, at: UnixMs) -> Self {
        let applies = |rule: &&FilterRule| {
            rule.traffic.destination.addresses != Addresses::Node
                && rule.schedule.as_ref().is_none_or(|schedule| schedule.contains(at))
        };
        let sorted = |set: &NamedSet| match set {
            NamedSet::Networks(all) => NamedSet::Networks(IpNet::aggregate(all)),
            NamedSet::Ports(_) => set.clone(),
        };
        let filters: Vec<FilterRule> = firewall.rules.iter().filter(applies).cloned().collect();
        let interfaces = filters.iter().filter_map(|rule| rule.interface.as_ref());
        let interfaces = interfaces.chain(firewall.nat.iter().map(|rule| &rule.interface));
        let other = |interface: &Interface| match interface {
            Interface::Named(name) if cfg.interfaces().all(|own| own != name) => Some(name.clone()),
            Interface::Named(_) | Interface::Access | Interface::Port(_) | Interface::Core => None,
        };
        Self {
            others: interfaces.filter_map(other).collect(),
            filters,
            nat: firewall.nat.clone(),
            sets: firewall.sets.iter().map(|(name, set)| (name.clone(), sorted(set))).collect(),
            access: cfg.access.iter().map(|port| (port.port, port.interface.clone())).collect(),
            core: cfg.core.interfaces().map(str::to_owned).collect(),
        }
    }

    /// Whether both translate every flow alike.
    pub(crate) fn has_same_nat(&self, other: &Self) -> bool {
        let is_same = |name| self.sets.get(name) == other.sets.get(name);
        let mut ends = self.nat.iter().flat_map(|r| [&r.traffic.source, &r.traffic.destination]);
        self.nat == other.nat
            && ends.all(|Endpoint { addresses, ports }| {
                !matches!(addresses, Addresses::Set(name) if !is_same(name))
                    && !matches!(ports, Ports::Set(name) if !is_same(name))
            })
    }

    /// Whether the filter rules accept a packet, by whichever interfaces of these sides it enters and leaves. Its
    /// destination is the translated one.
    pub(crate) fn accepts(&self, packet: Packet, [from, to]: [Side; 2]) -> bool {
        let accepts = |from: &str, to: &str| {
            let applies = |rule: &&FilterRule| {
                let is_on = |name| rule.interface.as_ref().is_none_or(|on| self.is_on(on, name));
                let is_passed = match rule.direction {
                    Direction::In => is_on(from),
                    Direction::Out => is_on(to),
                    Direction::Any => is_on(from) || is_on(to),
                };
                is_passed && self.matches(&rule.traffic, packet)
            };
            self.filters.iter().find(applies).is_none_or(|rule| rule.verdict == Verdict::Pass)
        };
        self.names(from).into_iter().all(|from| self.names(to).iter().all(|to| accepts(from, to)))
    }

    /// Whether the NAT rules give a packet this destination, on some interface of the side where it enters.
    pub(crate) fn gives_destination(&self, packet: Packet, from: Side, to: SocketAddr) -> bool {
        let port = packet.destination.port();
        let translate = |rule: &NatRule| match rule.translation {
            Translation::Destination(address, new) => self
                .matches(&rule.traffic, packet)
                .then(|| SocketAddr::new(address, new.filter(|_| port != 0).unwrap_or(port))),
            Translation::OneToOne { inside, outside } => {
                let (source, destination) = (SocketAddr::new(inside, port), packet.source);
                let reply = Packet { source, destination, ..packet };
                (packet.destination.ip() == outside && self.matches(&rule.traffic, reply))
                    .then_some(source)
            }
            Translation::Source(..) | Translation::Masquerade => None,
        };
        self.names(from).iter().any(|name| self.nat_on(name).find_map(translate) == Some(to))
    }

    /// Whether the NAT rules give a packet this source, on some interface of the side where it leaves.
    pub(crate) fn gives_source(&self, packet: Packet, to: Side, source: SocketAddr) -> bool {
        let gives = |rule: &NatRule| {
            let is_given = match rule.translation {
                Translation::Source(address, ports) => {
                    address == source.ip()
                        && (source.port() == 0 || ports.is_none_or(|all| has_port(&all, source)))
                }
                Translation::OneToOne { outside, .. } => outside == source.ip(),
                Translation::Masquerade => true,
                Translation::Destination(..) => return None,
            };
            self.matches(&rule.traffic, packet).then_some(is_given)
        };
        self.names(to).iter().any(|name| self.nat_on(name).find_map(gives) == Some(true))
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
        let in_set = |name| match self.sets.get(name) {
            Some(NamedSet::Networks(all)) => contains(all, end.ip()),
            Some(NamedSet::Ports(all)) => all.iter().any(|range| has_port(range, end)),
            None => false,
        };
        let has_address = match &endpoint.addresses {
            Addresses::Any | Addresses::Node => true,
            Addresses::Network(net) => net.contains(&end.ip()),
            Addresses::Set(name) => in_set(name),
        };
        has_address
            && match &endpoint.ports {
                Ports::Any => true,
                Ports::Range(range) => has_port(range, end),
                Ports::Set(name) => in_set(name),
            }
    }
}

fn contains(sorted: &[IpNet], address: IpAddr) -> bool {
    let below = &sorted[..sorted.partition_point(|net| net.network() <= address)];
    below.last().is_some_and(|net| net.contains(&address))
}
