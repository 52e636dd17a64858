//! Compiles the rules for the classifier in `bpf/classifier.h`, which tells whether any of them could match a packet.
//!
//! It errs only on the safe side: it ignores schedules and single ports or interfaces, and takes a large set for any
//! address. That costs a flow's first packet the fast path, and nothing else.

use crate::ebpf::abi::{FieldKey, RULE_WORDS, RuleBits};
use crate::ebpf::loader::Maps;
use crate::ebpf::map::{ignore_missing, map_error};
use crate::error::DataplaneError;
use aya::maps::lpm_trie::Key;
use ipnet::Ipv4Subnets;
use model::DownAndUp;
use model::firewall::{
    Addresses, Direction, Endpoint, Family, FilterRule, Firewall, Interface, IpNet, NamedSet,
    NatRule, PortRange, Ports, Protocol, Traffic, Translation,
};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

const MAP: &str = "rule_fields";
/// `CLASSIFIER_MAX`. With more prefixes, every packet may match.
const PREFIXES_MAX: usize = 65_536;
/// A set with more members is taken for any value.
const SET_MAX: usize = 256;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// The fields of a packet, numbered as in `bpf/classifier.h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Field {
    /// Protocol, side of arrival and IP version.
    Kind,
    Source,
    Destination,
    SourcePort,
    DestinationPort,
}

/// A left-aligned value and the number of its bits that count. Prefixes sort before those that they cover.
type Prefix = (u128, u8);
const ANY: Prefix = (0, 0);

/// Whether a rule applies to packets from the core to a subscriber, and to those in the other direction.
type Sides = DownAndUp<bool>;
const DOWN: Sides = DownAndUp { down: true, up: false };
const UP: Sides = DownAndUp { down: false, up: true };
const BOTH: Sides = DownAndUp { down: true, up: true };

/// For each value of each field, the rules that allow it. The default lets every packet match.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Classifier(BTreeMap<(Field, Prefix), RuleBits>);

/// Encodes a value of [`Field::Kind`].
fn kind(protocol: u8, is_up: bool, family: Family) -> Prefix {
    let flags = u8::from(is_up) << 1 | u8::from(family == Family::V6);
    (u128::from(u16::from_be_bytes([protocol, flags])) << 112, 16)
}

/// Returns every combination of the arguments of [`kind`].
fn kinds() -> impl Iterator<Item = (u8, bool, Family)> {
    let with_families = |(protocol, is_up)| [Family::V4, Family::V6].map(|f| (protocol, is_up, f));
    [(TCP, false), (TCP, true), (UDP, false), (UDP, true)].into_iter().flat_map(with_families)
}

fn network(net: &IpNet) -> Prefix {
    match net {
        IpNet::V4(net) => (net.network().to_ipv6_mapped().into(), 96 + net.prefix_len()),
        IpNet::V6(net) => (net.network().into(), net.prefix_len()),
    }
}

/// Splits a port range into prefixes.
fn port_prefixes(range: &PortRange) -> impl Iterator<Item = Prefix> + use<> {
    // `ipnet` splits ranges of addresses, so the ports pass through it as the low 16 bits of IPv4 addresses.
    let first = Ipv4Addr::from(u32::from(range.first));
    let last = Ipv4Addr::from(u32::from(range.last));
    Ipv4Subnets::new(first, last, 0)
        .map(|net| (u128::from(u32::from(net.network())) << 112, net.prefix_len() - 16))
}

fn addresses(firewall: &Firewall, addresses: &Addresses) -> Vec<Prefix> {
    match addresses {
        Addresses::Any | Addresses::Node => vec![ANY],
        Addresses::Network(net) => vec![network(net)],
        Addresses::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Networks(all)) if all.len() > SET_MAX => vec![ANY],
            Some(NamedSet::Networks(all)) => all.iter().map(network).collect(),
            Some(NamedSet::Ports(_)) | None => Vec::new(),
        },
    }
}

fn ports(firewall: &Firewall, ports: &Ports) -> Vec<Prefix> {
    match ports {
        Ports::Any => vec![ANY],
        Ports::Range(range) => port_prefixes(range).collect(),
        Ports::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Ports(all)) if all.len() > SET_MAX => vec![ANY],
            Some(NamedSet::Ports(all)) => all.iter().flat_map(port_prefixes).collect(),
            Some(NamedSet::Networks(_)) | None => Vec::new(),
        },
    }
}

/// Returns the sides of packets that arrive on an interface, or leave by it.
fn sides(interface: &Interface, arrives: bool) -> Sides {
    match (interface, arrives) {
        (Interface::Named(_), _) => BOTH,
        (Interface::Access | Interface::Port(_), true) | (Interface::Core, false) => UP,
        (Interface::Access | Interface::Port(_), false) | (Interface::Core, true) => DOWN,
    }
}

fn of_filter(rule: &FilterRule) -> (Sides, Traffic) {
    let sides = match (&rule.interface, rule.direction) {
        (None, _) | (_, Direction::Any) => BOTH,
        (Some(interface), direction) => sides(interface, direction == Direction::In),
    };
    (sides, rule.traffic.clone())
}

/// Returns what a NAT rule matches, and the replies that conntrack translates for flows that are not in the flow table.
fn of_nat(rule: &NatRule) -> Vec<(Sides, Traffic)> {
    match rule.translation {
        Translation::Destination(address, port) => {
            let ports = match port {
                Some(port) => Ports::Range(PortRange { first: port, last: port }),
                None => rule.traffic.destination.ports.clone(),
            };
            let matched = (sides(&rule.interface, true), rule.traffic.clone());
            vec![matched, (BOTH, from_host(rule, address, ports))]
        }
        Translation::Source(address, _) => {
            let matched = (sides(&rule.interface, false), rule.traffic.clone());
            vec![matched, (BOTH, to_host(rule, address))]
        }
        Translation::Masquerade => vec![(sides(&rule.interface, false), rule.traffic.clone())],
        Translation::OneToOne { inside, outside } => {
            vec![(BOTH, from_host(rule, inside, Ports::Any)), (BOTH, to_host(rule, outside))]
        }
    }
}

/// Returns the traffic of a rule's protocol and IP version from these ports of a host to anywhere.
fn from_host(rule: &NatRule, address: IpAddr, ports: Ports) -> Traffic {
    let source = Endpoint { addresses: Addresses::Network(address.into()), ports };
    Traffic { source, destination: Endpoint::default(), ..rule.traffic.clone() }
}

/// Returns the traffic of a rule's protocol and IP version from anywhere to a host.
fn to_host(rule: &NatRule, address: IpAddr) -> Traffic {
    let destination = Endpoint { addresses: Addresses::Network(address.into()), ports: Ports::Any };
    Traffic { source: Endpoint::default(), destination, ..rule.traffic.clone() }
}

fn covers((value, len): Prefix, (other, other_len): Prefix) -> bool {
    len <= other_len && (value ^ other).leading_zeros() >= u32::from(len)
}

impl Classifier {
    /// Compiles the rules that apply to forwarded packets.
    pub(crate) fn of(firewall: &Firewall) -> Self {
        // Every lookup must find an entry, so each value starts with one that no rule allows.
        let mut this = Self::default();
        for (protocol, is_up, family) in kinds() {
            this.0.insert((Field::Kind, kind(protocol, is_up, family)), [0; RULE_WORDS]);
        }
        for field in [Field::Source, Field::Destination, Field::SourcePort, Field::DestinationPort]
        {
            this.0.insert((field, ANY), [0; RULE_WORDS]);
        }

        let filters = firewall
            .rules
            .iter()
            .filter(|rule| rule.traffic.destination.addresses != Addresses::Node)
            .map(of_filter);
        let translations = firewall.nat.iter().flat_map(of_nat);
        for (number, (sides, traffic)) in filters.chain(translations).enumerate() {
            this.add(firewall, number, sides, &traffic);
            if this.0.len() > PREFIXES_MAX {
                return Self::default();
            }
        }
        this.inherit();
        this
    }

    /// Sets the bit of rule `number` for each value that the rule allows.
    fn add(&mut self, firewall: &Firewall, number: usize, sides: Sides, traffic: &Traffic) {
        let Traffic { family, protocol, source, destination } = traffic;
        let mut allowed_kinds = Vec::new();
        for (ip_protocol, is_up, version) in kinds() {
            let named = if ip_protocol == TCP { Protocol::Tcp } else { Protocol::Udp };
            let has_protocol = [Protocol::Any, Protocol::TcpUdp, named].contains(protocol);
            let has_version = family.is_none_or(|family| family == version);
            let has_side = if is_up { sides.up } else { sides.down };
            if has_protocol && has_version && has_side {
                allowed_kinds.push(kind(ip_protocol, is_up, version));
            }
        }
        let values = [
            (Field::Kind, allowed_kinds),
            (Field::Source, addresses(firewall, &source.addresses)),
            (Field::Destination, addresses(firewall, &destination.addresses)),
            (Field::SourcePort, ports(firewall, &source.ports)),
            (Field::DestinationPort, ports(firewall, &destination.ports)),
        ];
        for (field, prefixes) in values {
            for prefix in prefixes {
                let bits = self.0.entry((field, prefix)).or_insert([0; RULE_WORDS]);
                // Rules that share a bit match more than either does.
                bits[number / 64 % RULE_WORDS] |= 1 << (number % 64);
            }
        }
    }

    /// Gives each prefix the rules of those that cover it, since a lookup finds only the longest.
    fn inherit(&mut self) {
        let mut covering: Vec<(Field, Prefix, RuleBits)> = Vec::new();
        for (&(field, prefix), bits) in &mut self.0 {
            covering.retain(|(of, shorter, _)| *of == field && covers(*shorter, prefix));
            if let Some((_, _, inherited)) = covering.last() {
                for (word, more) in bits.iter_mut().zip(inherited) {
                    *word |= more;
                }
            }
            covering.push((field, prefix, *bits));
        }
    }

    fn key(&(field, (value, len)): &(Field, Prefix)) -> Key<FieldKey> {
        Key::new(32 + u32::from(len), FieldKey { field: field as u32, value: value.to_be_bytes() })
    }

    /// Makes every packet match until the next [`Self::install`]. `self` is what the kernel has.
    pub(crate) fn suspend(&mut self, maps: &mut Maps) -> Result<(), DataplaneError> {
        self.remove(maps, |(field, _)| *field == Field::Kind)
    }

    /// Changes the kernel's classifier from `self` to `wanted`.
    pub(crate) fn install(&mut self, wanted: &Self, maps: &mut Maps) -> Result<(), DataplaneError> {
        if self == wanted {
            return Ok(());
        }
        self.remove(maps, |key| key.0 == Field::Kind || !wanted.0.contains_key(key))?;
        // The kinds come last, because they put the other fields to use.
        for (key, bits) in wanted.0.iter().rev() {
            if self.0.get(key) != Some(bits) {
                maps.rule_fields.insert(&Self::key(key), bits, 0).map_err(map_error(MAP))?;
                self.0.insert(*key, *bits);
            }
        }
        Ok(())
    }

    fn remove(
        &mut self,
        maps: &mut Maps,
        is_stale: impl Fn(&(Field, Prefix)) -> bool,
    ) -> Result<(), DataplaneError> {
        for key in self.0.keys().copied().filter(is_stale).collect::<Vec<_>>() {
            ignore_missing(maps.rule_fields.remove(&Self::key(&key))).map_err(map_error(MAP))?;
            self.0.remove(&key);
        }
        Ok(())
    }
}
