//! From policies, instances and leaks to rules in the kernel's order. The kernel gets them, and a preview asks the same ones.

use api::types::config::{DEFAULT_INSTANCE, LeakDirection, Packets, UplinkProtocol, UplinksConfig};
use api::types::firewall::IpVersion;
use dataplane::uplinks::Rule;
use ipnet::IpNet;
use model::firewall::PortRange;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// Ranks before those of policies: for probes, and for our own networks.
const FIRST_RANK: u32 = 2;
/// Ranks of one policy: leaks, its target, and its fallback.
const RANKS: u32 = 3;

/// A rule whose table is still to be named.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Way {
    pub(super) rule: Rule,
    /// What it comes from, and the gateway, group or instance that it leads to; `None` leaves packets to the machine.
    pub(super) to: Option<(String, String)>,
}

/// What two conditions have in common; `None` when nothing fits both.
fn both<T: Copy>(
    a: Option<T>,
    b: Option<T>,
    common: impl Fn(T, T) -> Option<T>,
) -> Option<Option<T>> {
    a.zip(b).map_or(Some(a.or(b)), |(a, b)| common(a, b).map(Some))
}

fn common(a: &Packets, b: &Packets) -> Option<Packets> {
    let narrower = |a: IpNet, b: IpNet| {
        [(a, b), (b, a)].into_iter().find(|(x, y)| y.contains(x)).map(|(x, _)| x)
    };
    let overlap = |a: PortRange, b: PortRange| {
        Some(PortRange { first: a.first.max(b.first), last: a.last.min(b.last) })
            .filter(|r| r.first <= r.last)
    };
    let named =
        |of: &Packets| Some(of.protocol).filter(|protocol| *protocol != UplinkProtocol::Any);
    let network = |at: usize| both(a.networks[at], b.networks[at], narrower);
    let ports = |at: usize| both(a.ports[at], b.ports[at], overlap);
    Some(Packets {
        // A leak names none.
        version: a.version,
        protocol: both(named(a), named(b), |a, b| (a == b).then_some(a))?.unwrap_or_default(),
        networks: [network(0)?, network(1)?],
        ports: [ports(0)?, ports(1)?],
    })
}

fn number(protocol: UplinkProtocol, is_v6: bool) -> Option<u8> {
    match protocol {
        UplinkProtocol::Any => None,
        UplinkProtocol::Tcp => Some(6),
        UplinkProtocol::Udp => Some(17),
        UplinkProtocol::Icmp => Some(if is_v6 { 58 } else { 1 }),
    }
}

struct Maker<'a> {
    config: &'a UplinksConfig,
    ways: Vec<Way>,
}

impl Maker<'_> {
    fn add(&mut self, rank: u32, from: &[String], packets: &Packets, (by, target): (&str, &str)) {
        if self.config.instances.get(target).is_some_and(|instance| !instance.enabled) {
            return;
        }
        let Packets { networks, ports, .. } = *packets;
        for is_v6 in [false, true].into_iter().filter(|is_v6| packets.has_version(*is_v6)) {
            let protocol = number(packets.protocol, is_v6);
            let rule = Rule { rank, is_v6, protocol, networks, ports, ..Rule::default() };
            self.ways.extend(from.iter().map(|name| Way {
                rule: Rule { interface: Some(name.clone()), ..rule.clone() },
                to: Some((by.to_owned(), target.to_owned())),
            }));
        }
    }

    /// What leaks take away from the packets that are about to ask an instance.
    fn leaks(&mut self, rank: u32, from: &[String], packets: &Packets, instance: &str) {
        let leaks = self.config.leaks.iter().filter(|(_, leak)| leak.enabled);
        let each = leaks.flat_map(|(id, leak)| {
            leak.packets().into_iter().flatten().map(move |there| (id, leak, there))
        });
        for (id, leak, there) in each {
            let ([_, network], [_, ports]) = (there.networks, there.ports);
            let back = Packets { networks: [network, None], ports: [ports, None], ..there };
            let (leaked, target) = if leak.src_instance_id == instance {
                (there, &leak.dst_instance_id)
            } else if leak.dst_instance_id == instance
                && leak.direction == LeakDirection::Bidirectional
            {
                (back, &leak.src_instance_id)
            } else {
                continue;
            };
            if let Some(leaked) = common(packets, &leaked) {
                self.add(rank, from, &leaked, (&format!("leaks.{id}"), target));
            }
        }
    }
}

/// The ways of packets from `access` ports and from interfaces that are named. What is for our `own` networks takes none of them.
pub(super) fn ways(config: &UplinksConfig, access: &[String], own: &BTreeSet<IpNet>) -> Vec<Way> {
    let (mut maker, mut rank) = (Maker { config, ways: Vec::new() }, FIRST_RANK);
    for (id, policy) in config.ordered_policies().into_iter().filter(|(_, policy)| policy.enabled) {
        let from = policy.iface_in.as_ref().map_or(access, std::slice::from_ref);
        let by = format!("policies.{id}");
        for packets in policy.packets().unwrap_or_default() {
            maker.leaks(rank, from, &packets, &policy.target_id);
            let targets = [&policy.target_id].into_iter().chain(&policy.fallback_target_id);
            for (rank, target) in (rank + 1..).zip(targets) {
                maker.add(rank, from, &packets, (&by, target));
            }
        }
        rank += RANKS;
    }
    let all = Packets { version: IpVersion::Both, ..Packets::default() };
    for (id, instance) in config.instances.iter().filter(|(_, instance)| instance.enabled) {
        let from = Vec::from_iter(instance.interfaces.iter().cloned());
        maker.leaks(rank, &from, &all, id);
        maker.add(rank + 1, &from, &all, (&format!("instances.{id}"), id));
    }
    maker.leaks(rank + 2, access, &all, DEFAULT_INSTANCE);
    let stays = |net: &IpNet| {
        let rule = Rule {
            rank: 1,
            is_v6: net.addr().is_ipv6(),
            networks: [None, Some(*net)],
            ..Rule::default()
        };
        Way { rule, to: None }
    };
    let mut ways = maker.ways;
    if !ways.is_empty() {
        ways.extend(own.iter().map(stays));
    }
    ways.sort_by_key(|way| way.rule.rank);
    ways
}

impl Way {
    /// Whether a packet that comes in by an interface is asked about.
    pub(super) fn matches(&self, interface: &str, protocol: u8, ends: [SocketAddr; 2]) -> bool {
        let rule = &self.rule;
        let fits = |at: usize| {
            rule.networks[at].is_none_or(|net| net.contains(&ends[at].ip()))
                && rule.ports[at]
                    .is_none_or(|ports| (ports.first..=ports.last).contains(&ends[at].port()))
        };
        rule.is_v6 == ends[0].is_ipv6()
            && rule.interface.as_ref().is_none_or(|name| name == interface)
            && rule.protocol.is_none_or(|number| number == protocol)
            && fits(0)
            && fits(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_packet_is_asked_about_by_priority_after_our_own_networks_and_the_leaks_of_its_instance() {
        let config = json!({
            "instances": { "blue": { "fib_number": 7, "interfaces": ["eth9"] } },
            "policies": {
                "a": { "priority": 20, "src_addr": "100.64.0.0/16", "target_id": "blue", "fallback_target_id": "slow" },
                "b": { "priority": 10, "protocol": "udp", "src_port": "any", "dst_port": "53, 5000:5100", "target_id": "fast" },
                "c": { "priority": 0, "target_id": "fast", "enabled": false },
            },
            "leaks": { "l": { "src_instance_id": "blue", "dst_instance_id": "default", "prefix": "192.0.2.0/24", "direction": "one_way" } },
        });
        let own = ["100.64.0.0/15".parse().unwrap()].into();
        let ways = ways(&serde_json::from_value(config).unwrap(), &["acc".to_owned()], &own);
        for (interface, protocol, from, to, want) in [
            ("acc", 17, "100.64.0.9:1", "198.51.100.1:5100", "fast blue slow"),
            ("acc", 6, "100.64.0.9:1", "198.51.100.1:5100", "blue slow"),
            ("acc", 6, "100.64.0.9:1", "192.0.2.1:1", "default blue slow"),
            ("acc", 6, "100.65.0.9:1", "192.0.2.1:1", ""),
            ("acc", 6, "100.64.0.9:1", "100.65.0.9:1", "- blue slow"),
            ("eth9", 6, "10.0.0.1:1", "192.0.2.1:1", "default blue"),
            ("lo", 17, "100.64.0.1:1", "198.51.100.1:5100", ""),
            ("acc", 17, "[2001:db8::1]:1", "[2001:db8::2]:5000", "fast"),
        ] {
            let ends = [from, to].map(|end| end.parse().unwrap());
            let asked = ways.iter().filter(|way| way.matches(interface, protocol, ends));
            let asked: Vec<_> =
                asked.map(|way| way.to.as_ref().map_or("-", |(_, target)| target)).collect();
            assert_eq!(asked.join(" "), want, "{interface} {from} {to}");
        }
    }
}
