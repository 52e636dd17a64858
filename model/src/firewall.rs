//! Validated, ordered firewall and NAT rules: the input that the data plane compiles.

mod schedule;

pub use schedule::{DAYS, Schedule};

use crate::PortId;
pub use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The complete firewall configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Firewall {
    /// Log every blocked packet.
    pub log_blocked: bool,
    /// Size of the flow table and of the conntrack table; `None` sizes them from the available memory.
    pub flows_max: Option<u32>,
    /// Whether other subscribers reach CGNAT subscribers only by their public addresses.
    pub isolate_nat: bool,
    /// The remote networks that see and reach CGNAT subscribers by their private addresses.
    pub nat_exempt: Vec<ipnet::Ipv4Net>,
    /// Address and port sets referenced by rules.
    pub sets: BTreeMap<String, NamedSet>,
    /// Filter rules. The first match wins; unmatched packets are accepted.
    pub rules: Vec<FilterRule>,
    /// NAT rules. The first match translates a new flow.
    pub nat: Vec<NatRule>,
}

impl Firewall {
    /// Whether there are no filter or NAT rules.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.nat.is_empty()
    }

    /// Returns the countries that rules reference. Each node fills their GeoIP sets itself.
    #[must_use]
    pub fn countries(&self) -> BTreeSet<Country> {
        let all = self.rules.iter().map(|r| &r.traffic).chain(self.nat.iter().map(|r| &r.traffic));
        let country = |endpoint: &Endpoint| match &endpoint.addresses {
            Addresses::Set(name) => Country::of_set(name),
            Addresses::Any | Addresses::Network(_) | Addresses::Node => None,
        };
        all.flat_map(|traffic| [&traffic.source, &traffic.destination])
            .filter_map(country)
            .collect()
    }
}

/// An ISO 3166-1 alpha-2 country code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Country([char; 2]);

impl Country {
    /// Prefix of GeoIP set names. It cannot collide with an alias, since aliases contain no dot.
    const SET: &str = "country.";

    /// Parses a two-letter code, case-insensitively.
    #[must_use]
    pub fn read(text: &str) -> Option<Self> {
        let letters: [u8; 2] = text.trim().as_bytes().try_into().ok()?;
        if !letters.iter().all(u8::is_ascii_alphabetic) {
            return None;
        }
        Some(Self(letters.map(|letter| char::from(letter.to_ascii_uppercase()))))
    }

    /// Returns the country whose GeoIP set has this name, or `None` for an alias.
    #[must_use]
    pub fn of_set(name: &str) -> Option<Self> {
        Self::read(name.strip_prefix(Self::SET)?)
    }

    /// Returns the name of the country's GeoIP set.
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

/// A named set of networks or ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedSet {
    /// Networks of either IP version; they may overlap.
    Networks(Vec<IpNet>),
    /// Ports; ranges may overlap.
    Ports(Vec<PortRange>),
}

/// An inclusive port range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortRange {
    /// First port.
    pub first: u16,
    /// Last port.
    pub last: u16,
}

/// A filter rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilterRule {
    /// Rule ID: letters, digits, `-` and `_`.
    pub id: String,
    /// Action for matching packets.
    pub verdict: Verdict,
    /// Direction relative to the interface.
    pub direction: Direction,
    /// Interface to match; `None` matches any.
    pub interface: Option<Interface>,
    /// Match criteria.
    pub traffic: Traffic,
    /// Log matching packets.
    pub log: bool,
    /// Times at which the rule is active; `None` means always.
    pub schedule: Option<Schedule>,
}

/// The action of a filter rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Accept the flow, including replies.
    Pass,
    /// Drop the packet silently.
    Drop,
    /// Drop the packet and send an error to its source.
    Reject,
}

/// The direction of a packet on an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ingress.
    In,
    /// Egress.
    Out,
    /// Either direction.
    Any,
}

/// An interface, selected by its cluster-wide role or by its Linux name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interface {
    /// All access ports.
    Access,
    /// One access port.
    Port(PortId),
    /// The core port.
    Core,
    /// A Linux interface, by name.
    Named(String),
}

/// The match criteria of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// IP version; `None` matches both.
    pub family: Option<Family>,
    /// IP protocol.
    pub protocol: Protocol,
    /// Source addresses and ports.
    pub source: Endpoint,
    /// Destination addresses and ports.
    pub destination: Endpoint,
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
    /// Returns the IP version of an address.
    #[must_use]
    pub fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::V4 } else { Self::V6 }
    }
}

/// An IP protocol to match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Any protocol.
    #[default]
    Any,
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// TCP or UDP.
    TcpUdp,
    /// ICMPv4.
    Icmp,
    /// ICMPv6.
    Icmp6,
    /// IPsec ESP.
    Esp,
    /// IPsec AH.
    Ah,
    /// GRE.
    Gre,
}

impl Protocol {
    /// Whether the protocol has ports.
    #[must_use]
    pub fn has_ports(self) -> bool {
        matches!(self, Self::Tcp | Self::Udp | Self::TcpUdp)
    }
}

/// The source or destination that a rule matches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// Addresses to match.
    pub addresses: Addresses,
    /// Ports to match.
    pub ports: Ports,
}

/// Addresses that a rule matches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Addresses {
    /// Any address.
    #[default]
    Any,
    /// One network.
    Network(IpNet),
    /// A named set of networks.
    Set(String),
    /// The node's own addresses; valid only as a destination.
    Node,
}

/// Ports that a rule matches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Ports {
    /// Any port.
    #[default]
    Any,
    /// A port range.
    Range(PortRange),
    /// A named set of ports.
    Set(String),
}

/// A NAT rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NatRule {
    /// Rule ID: letters, digits, `-` and `_`.
    pub id: String,
    /// Ingress interface for DNAT, egress interface for SNAT.
    pub interface: Interface,
    /// Match criteria, applied before translation.
    pub traffic: Traffic,
    /// The translation to apply.
    pub translation: Translation,
}

/// The action of a NAT rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Translation {
    /// SNAT to an address and an optional port range.
    Source(IpAddr, Option<PortRange>),
    /// SNAT to the address of the egress interface.
    Masquerade,
    /// DNAT to an address and an optional port.
    Destination(IpAddr, Option<u16>),
    /// Bidirectional 1:1 NAT. The rule's source is the inside address.
    OneToOne {
        /// Address on the subscriber side.
        inside: IpAddr,
        /// Address on the core side.
        outside: IpAddr,
    },
}

/// Anti-lockout: cluster and management traffic that no rule may block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterAccess {
    /// Addresses that members use to reach each other.
    pub addresses: BTreeSet<IpAddr>,
    /// Management TCP ports: API and SSH.
    pub ports: BTreeSet<u16>,
}
