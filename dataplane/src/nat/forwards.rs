//! Outside ports that operators' rules translate: no subscriber gets them, and what comes to them goes to the stack.

use crate::ebpf::abi::EndKey;
use crate::ebpf::loader::Maps;
use crate::ebpf::map::absent_is_fine;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use ipnet::Ipv4Net;
use model::firewall::{
    Addresses, Firewall, IpNet, NamedSet, NatRule, Place, PortRange, Ports, Protocol, Translation,
};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

/// What has more ports than this is left to whoever was there first, subscribers or the rule; more addresses count as any.
const EACH_MAX: usize = 256;
/// The size of the map.
const ALL_MAX: usize = 65_536;
const TCP: u8 = 6;
const UDP: u8 = 17;

/// The ends, as the programs look for them: an address of 0 is any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Forwards {
    ends: BTreeSet<EndKey>,
    /// Whether any rule translates: then packets without an entry may be for connection tracking.
    any: bool,
}

impl Forwards {
    pub(crate) fn of(firewall: &Firewall) -> Self {
        let ends = firewall.nat.iter().flat_map(|rule| ends(firewall, rule));
        Self { ends: ends.take(ALL_MAX).collect(), any: !firewall.nat.is_empty() }
    }

    /// Makes these the ones that the programs know.
    pub(crate) fn put(&self, maps: &mut Maps) -> Result<(), DataplaneError> {
        let failed = || map_error("forwards");
        let there: Vec<EndKey> = maps.forwards.keys().collect::<Result<_, _>>().map_err(failed())?;
        for end in there.iter().filter(|end| !self.ends.contains(end)) {
            absent_is_fine(maps.forwards.remove(end)).map_err(failed())?;
        }
        for end in self.ends.iter().filter(|end| !there.contains(end)) {
            maps.forwards.insert(end, 1, 0).map_err(failed())?;
        }
        maps.has_nat_rules.set(0, u32::from(self.any), 0).map_err(failed())
    }
}

/// The outside ends of a rule.
fn ends(firewall: &Firewall, rule: &NatRule) -> Vec<EndKey> {
    let (addresses, ports) = match rule.translation {
        Translation::Source(IpAddr::V4(outside), Some(range)) => (vec![outside], vec![range]),
        Translation::Destination(IpAddr::V4(_), _) => {
            let Place { addresses, ports } = &rule.traffic.destination;
            (addresses_of(firewall, addresses), ports_of(firewall, ports))
        }
        Translation::Masquerade
        | Translation::Source(..)
        | Translation::OneToOne { .. }
        | Translation::Destination(..) => return Vec::new(),
    };
    let ports: Vec<u16> = ports.iter().flat_map(|range| range.first..=range.last).collect();
    if ports.len() > EACH_MAX {
        return Vec::new();
    }
    let protocols: &[u8] = match rule.traffic.protocol {
        Protocol::Tcp => &[TCP],
        Protocol::Udp => &[UDP],
        Protocol::Any | Protocol::TcpUdp => &[TCP, UDP],
        Protocol::Icmp | Protocol::Icmp6 | Protocol::Esp | Protocol::Ah | Protocol::Gre => &[],
    };
    let end = |address: Ipv4Addr, port: u16, protocol: u8| EndKey {
        address: address.octets(),
        port: port.to_be_bytes(),
        protocol,
        pad: 0,
    };
    let with_ports = |address| {
        let with = ports.iter().flat_map(move |port| protocols.iter().map(move |p| (*port, *p)));
        with.map(move |(port, protocol)| end(address, port, protocol))
    };
    addresses.into_iter().flat_map(with_ports).collect()
}

fn addresses_of(firewall: &Firewall, addresses: &Addresses) -> Vec<Ipv4Addr> {
    let any = || vec![Ipv4Addr::UNSPECIFIED];
    let nets = match addresses {
        Addresses::Any | Addresses::Node => return any(),
        Addresses::Network(net) => vec![*net],
        Addresses::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Networks(nets)) => nets.clone(),
            Some(NamedSet::Ports(_)) | None => return Vec::new(),
        },
    };
    let v4 = nets.iter().filter_map(|net| if let IpNet::V4(net) = net { Some(net) } else { None });
    let each = |net: &Ipv4Net| u32::from(net.network())..=u32::from(net.broadcast());
    let all = v4.flat_map(|net| each(net).take(EACH_MAX + 1));
    let all: Vec<Ipv4Addr> = all.map(Ipv4Addr::from).collect();
    if all.len() > EACH_MAX { any() } else { all }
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
    fn only_ports_that_a_rule_names_are_kept_from_subscribers() {
        let inside = IpAddr::V4(Ipv4Addr::new(100, 64, 0, 9));
        let forward = Translation::Destination(inside, Some(80));
        let to = |network: Option<&str>, ports| Place {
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
                "of both protocols",
                Protocol::TcpUdp,
                to(Some("203.0.113.5/32"), range(8080, 8081)),
                forward,
                4,
            ),
            ("of a network", Protocol::Udp, to(Some("203.0.113.4/30"), range(53, 53)), forward, 4),
            ("of any address", Protocol::Tcp, to(None, set()), forward, 2),
            (
                "of a large network",
                Protocol::Tcp,
                to(Some("203.0.0.0/16"), range(25, 25)),
                forward,
                1,
            ),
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
            assert_eq!((forwards.ends.len(), forwards.any), (want, true), "{what}");
        }
        assert_eq!(Forwards::of(&Firewall::default()), Forwards::default());
    }
}
