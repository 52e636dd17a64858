//! Packet filter rules and address translation, checked and in order: what the data plane compiles.

mod schedule;

pub use schedule::{DAYS, Schedule};

use crate::PortId;
pub use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// All that operators want of the packet filter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Firewall {
    /// Log what any rule blocks.
    pub log_blocked: bool,
    /// The most flows that connection tracking takes; `None` is as many as the memory allows.
    pub flows_max: Option<u32>,
    /// Sets that rules name.
    pub sets: BTreeMap<String, NamedSet>,
    /// The first that matches decides; what none matches passes.
    pub rules: Vec<FilterRule>,
    /// The first that matches a new flow translates it.
    pub nat: Vec<NatRule>,
}

impl Firewall {
    /// Whether it leaves every packet alone.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.nat.is_empty()
    }

    /// The countries that rules name. Their sets are for each node to fill.
    #[must_use]
    pub fn countries(&self) -> BTreeSet<Country> {
        let all = self.rules.iter().map(|r| &r.traffic).chain(self.nat.iter().map(|r| &r.traffic));
        let country = |place: &Place| match &place.addresses {
            Addresses::Set(name) => Country::read(name.strip_prefix(Country::SET)?),
            Addresses::Any | Addresses::Network(_) | Addresses::Node => None,
        };
        all.flat_map(|traffic| [&traffic.source, &traffic.destination])
            .filter_map(country)
            .collect()
    }
}

/// A country by its two letters of ISO 3166-1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Country([char; 2]);

impl Country {
    /// What the name of its set begins with; no alias has a dot.
    const SET: &str = "country.";

    /// Reads two letters, large or small.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        let letters: [u8; 2] = text.trim().as_bytes().try_into().ok()?;
        let capitals = letters.map(|letter| char::from(letter.to_ascii_uppercase()));
        letters.iter().all(u8::is_ascii_alphabetic).then_some(Self(capitals))
    }

    /// The name of the set with its networks.
    #[must_use]
    pub fn set(self) -> String {
        format!("{}{self}", Self::SET)
    }
}

impl std::fmt::Display for Country {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}", self.0[0], self.0[1])
    }
}

/// Addresses or ports under one name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedSet {
    /// Networks of either IP version; they may overlap.
    Networks(Vec<IpNet>),
    /// Ports; ranges may overlap.
    Ports(Vec<PortRange>),
}

/// Ports from first to last, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortRange {
    /// The lowest.
    pub first: u16,
    /// The highest.
    pub last: u16,
}

/// One rule of the packet filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilterRule {
    /// Its name, of letters, digits, `-` and `_`.
    pub id: String,
    /// What becomes of a packet.
    pub verdict: Verdict,
    /// On which side of the interface it is seen.
    pub direction: Direction,
    /// Which interface; `None` is any.
    pub interface: Option<Interface>,
    /// Which packets.
    pub traffic: Traffic,
    /// Log what it matches.
    pub log: bool,
    /// When it is in force; `None` is always.
    pub schedule: Option<Schedule>,
}

/// What a rule does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Let the flow pass, answers included.
    Pass,
    /// Drop the packet without a word.
    Drop,
    /// Drop it and tell the sender.
    Reject,
}

/// The way of a packet through an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// It came in there.
    In,
    /// It leaves there.
    Out,
    /// One of both.
    Any,
}

/// An interface, by what it is on every node or by what one node calls it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interface {
    /// All access ports.
    Access,
    /// One access port.
    Port(PortId),
    /// The port towards the core.
    Core,
    /// The Linux interface of that name.
    Named(String),
}

/// Which packets a rule is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// One IP version; `None` is both.
    pub family: Option<Family>,
    /// What is inside.
    pub protocol: Protocol,
    /// Where it comes from.
    pub source: Place,
    /// Where it goes.
    pub destination: Place,
}

/// An IP version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// IPv4.
    V4,
    /// IPv6.
    V6,
}

impl Family {
    /// The version of an address.
    #[must_use]
    pub fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }
}

/// What an IP packet carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Anything.
    #[default]
    Any,
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// One of both.
    TcpUdp,
    /// ICMP of IPv4.
    Icmp,
    /// ICMP of IPv6.
    Icmp6,
    /// IPsec, encrypted.
    Esp,
    /// IPsec, authenticated.
    Ah,
    /// GRE.
    Gre,
}

impl Protocol {
    /// Whether it has ports.
    #[must_use]
    pub fn has_ports(self) -> bool {
        matches!(self, Self::Tcp | Self::Udp | Self::TcpUdp)
    }
}

/// One end of a flow.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// Its address.
    pub addresses: Addresses,
    /// Its port.
    pub ports: Ports,
}

/// Addresses that a rule matches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Addresses {
    /// All of them.
    #[default]
    Any,
    /// Those of a network.
    Network(IpNet),
    /// Those of a named set.
    Set(String),
    /// Those of the node itself; only as a destination.
    Node,
}

/// Ports that a rule matches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Ports {
    /// All of them.
    #[default]
    Any,
    /// Those of a range.
    Range(PortRange),
    /// Those of a named set.
    Set(String),
}

/// One rule of address translation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NatRule {
    /// Its name, of letters, digits, `-` and `_`.
    pub id: String,
    /// Where flows enter that get another destination, or leave that get another source.
    pub interface: Interface,
    /// Which flows, as they are before.
    pub traffic: Traffic,
    /// What becomes of them.
    pub translation: Translation,
}

/// What a flow gets instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Translation {
    /// Another source address, and ports of that range if there is one.
    Source(IpAddr, Option<PortRange>),
    /// The address of the interface that it leaves by.
    Masquerade,
    /// Another destination address, and that port if there is one.
    Destination(IpAddr, Option<u16>),
    /// One address for another, whoever begins. The rule's source is the inner address.
    OneToOne {
        /// As the subscriber knows it.
        inside: IpAddr,
        /// As the core knows it.
        outside: IpAddr,
    },
}

/// What no rule may keep from the cluster itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterAccess {
    /// Addresses under which members know each other.
    pub addresses: BTreeSet<IpAddr>,
    /// TCP ports by which people reach a member: API and SSH.
    pub ports: BTreeSet<u16>,
}
