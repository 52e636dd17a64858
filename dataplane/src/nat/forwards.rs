//! Public ports reserved by the operator's NAT rules, such as port forwards. CGNAT does not assign them, and their
//! packets go to the stack.

use crate::ebpf::abi::EndpointKey;
use crate::ebpf::loader::Maps;
use crate::ebpf::map::ignore_missing;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use model::firewall::{
    Addresses, Endpoint, Firewall, Interface, IpNet, NamedSet, NatRule, PortRange, Ports, Protocol,
    Translation,
};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

/// The ports or addresses that one NAT rule can reserve. With more ports nothing is reserved; more addresses are treated
/// as any address.
pub const RESERVED_PER_RULE_MAX: usize = 256;
/// The size of the map.
const ALL_MAX: usize = 65_536;
/// As in `bpf/nat_maps.h`.
const RULES_DIVERT: u32 = 2;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// The reserved endpoints, as map keys. Address 0 matches any address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Forwards {
    endpoints: BTreeSet<EndpointKey>,
    /// Whether any NAT rule exists. If so, packets without a mapping may belong to conntrack.
    any: bool,
    /// Whether a rule may change the destination of a subscriber's packet, so that XDP cannot tell where it will leave.
    /// Source NAT does so for replies.
    diverts: bool,
}

impl Forwards {
    pub(crate) fn of(firewall: &Firewall) -> Self {
        let endpoints = firewall.nat.iter().flat_map(|rule| endpoints(firewall, rule));
        Self {
            endpoints: endpoints.take(ALL_MAX).collect(),
            any: !firewall.nat.is_empty(),
            diverts: firewall.nat.iter().any(|rule| rule.interface != Interface::Core),
        }
    }

    /// Whether the kernel has NAT rules, perhaps from a former process.
    pub(crate) fn are_installed(maps: &Maps) -> bool {
        maps.has_nat_rules.get(&0, 0).is_ok_and(|any| any != 0)
    }

    /// Whether the outside endpoint of a mapping is reserved.
    pub(super) fn contain(&self, outside: EndpointKey) -> bool {
        let on_own_address = EndpointKey { pad: 0, ..outside };
        let on_any_address = EndpointKey { address: [0; 4], ..on_own_address };
        self.endpoints.contains(&on_own_address) || self.endpoints.contains(&on_any_address)
    }

    pub(super) fn has_more_than(&self, other: &Self) -> bool {
        !self.endpoints.is_subset(&other.endpoints)
    }

    /// Replaces the contents of the `forwards` map.
    pub(crate) fn put(&self, maps: &mut Maps) -> Result<(), DataplaneError> {
        let failed = || map_error("forwards");
        let existing: Vec<EndpointKey> =
            maps.forwards.keys().collect::<Result<_, _>>().map_err(failed())?;
        for endpoint in existing.iter().filter(|endpoint| !self.endpoints.contains(endpoint)) {
            ignore_missing(maps.forwards.remove(endpoint)).map_err(failed())?;
        }
        for endpoint in self.endpoints.iter().filter(|endpoint| !existing.contains(endpoint)) {
            maps.forwards.insert(endpoint, &1, 0).map_err(failed())?;
        }
        let flags = u32::from(self.any) | if self.diverts { RULES_DIVERT } else { 0 };
        maps.has_nat_rules.set(0, &flags, 0).map_err(failed())
    }
}

/// Returns the public endpoints that a rule reserves. CGNAT has only IPv4, and only a rule that names ports has any to
/// reserve: source NAT to a port range, or destination NAT for certain ports.
fn endpoints(firewall: &Firewall, rule: &NatRule) -> Vec<EndpointKey> {
    let (addresses, ports) = match rule.translation {
        Translation::Source(IpAddr::V4(outside), Some(range)) => (vec![outside], vec![range]),
        Translation::Destination(IpAddr::V4(_), _) => {
            let Endpoint { addresses, ports } = &rule.traffic.destination;
            (addresses_of(firewall, addresses), ports_of(firewall, ports))
        }
        Translation::Masquerade
        | Translation::Source(..)
        | Translation::OneToOne { .. }
        | Translation::Destination(..) => return Vec::new(),
    };
    let ports: Vec<u16> = ports.iter().flat_map(|range| range.first..=range.last).collect();
    // Each address, port and protocol takes an entry of the map. A commit refuses a new, larger rule on a CGNAT
    // address.
    if ports.len() > RESERVED_PER_RULE_MAX {
        return Vec::new();
    }
    let protocols: &[u8] = match rule.traffic.protocol {
        Protocol::Tcp => &[TCP],
        Protocol::Udp => &[UDP],
        Protocol::Any | Protocol::TcpUdp => &[TCP, UDP],
        Protocol::Icmp | Protocol::Icmp6 | Protocol::Esp | Protocol::Ah | Protocol::Gre => &[],
    };
    let mut reserved = Vec::new();
    for address in addresses {
        for port in &ports {
            for &protocol in protocols {
                reserved.push(EndpointKey {
                    address: address.octets(),
                    port: port.to_be_bytes(),
                    protocol,
                    pad: 0,
                });
            }
        }
    }
    reserved
}

/// Lists the IPv4 addresses that a rule names. The unspecified address stands for any.
fn addresses_of(firewall: &Firewall, addresses: &Addresses) -> Vec<Ipv4Addr> {
    let nets = match addresses {
        Addresses::Any | Addresses::Node => return vec![Ipv4Addr::UNSPECIFIED],
        Addresses::Network(net) => vec![*net],
        Addresses::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Networks(nets)) => nets.clone(),
            Some(NamedSet::Ports(_)) | None => return Vec::new(),
        },
    };
    let mut all: Vec<Ipv4Addr> = Vec::new();
    for net in nets {
        let IpNet::V4(net) = net else { continue };
        let range = u32::from(net.network())..=u32::from(net.broadcast());
        // One address over the limit is enough to tell that a network is too large.
        all.extend(range.take(RESERVED_PER_RULE_MAX + 1).map(Ipv4Addr::from));
    }
    if all.len() > RESERVED_PER_RULE_MAX { vec![Ipv4Addr::UNSPECIFIED] } else { all }
}

fn ports_of(firewall: &Firewall, ports: &Ports) -> Vec<PortRange> {
    match ports {
        Ports::Any => Vec::new(),
        Ports::Range(range) => vec![*range],
        Ports::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Ports(ranges)) => ranges.clone(),
            Some(NamedSet::Networks(_)) | None => Vec::new(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::firewall::{Interface, Traffic};
    use std::collections::BTreeMap;

    #[test]
    fn only_ports_named_in_a_rule_are_reserved() {
        let inside = IpAddr::V4(Ipv4Addr::new(100, 64, 0, 9));
        let forward = Translation::Destination(inside, Some(80));
        let to = |network: Option<&str>, ports| Endpoint {
            addresses: network
                .map_or(Addresses::Any, |net| Addresses::Network(net.parse().unwrap())),
            ports,
        };
        let range = |first, last| Ports::Range(PortRange { first, last });
        let set = || Ports::Set("web".into());
        // what, protocol, destination, translation, ends
        let rows = [
            ("a port", Protocol::Tcp, to(Some("203.0.113.5/32"), range(8080, 8080)), forward, 1),
            (
                "both protocols",
                Protocol::TcpUdp,
                to(Some("203.0.113.5/32"), range(8080, 8081)),
                forward,
                4,
            ),
            ("a network", Protocol::Udp, to(Some("203.0.113.4/30"), range(53, 53)), forward, 4),
            ("any address", Protocol::Tcp, to(None, set()), forward, 2),
            ("a large network", Protocol::Tcp, to(Some("203.0.0.0/16"), range(25, 25)), forward, 1),
            ("all ports", Protocol::Tcp, to(Some("203.0.113.5/32"), Ports::Any), forward, 0),
            ("most ports", Protocol::Tcp, to(None, range(1, 60_000)), forward, 0),
            (
                "another source",
                Protocol::Any,
                to(None, Ports::Any),
                Translation::Source(inside, None),
                0,
            ),
            ("a masquerade", Protocol::Any, to(None, Ports::Any), Translation::Masquerade, 0),
        ];
        let web = [80, 443].map(|port| PortRange { first: port, last: port });
        for (what, protocol, destination, translation, want) in rows {
            let traffic = Traffic { protocol, destination, ..Traffic::default() };
            let rule = NatRule { id: "r".into(), interface: Interface::Core, traffic, translation };
            let firewall = Firewall {
                sets: BTreeMap::from([("web".into(), NamedSet::Ports(web.to_vec()))]),
                nat: vec![rule],
                ..Firewall::default()
            };
            let forwards = Forwards::of(&firewall);
            assert_eq!((forwards.endpoints.len(), forwards.any), (want, true), "{what}");
        }
        assert_eq!(Forwards::of(&Firewall::default()), Forwards::default());
    }
}
