//! Compiles policies, instances and route leaks into ordered policy routing rules, used by both the kernel and the
//! preview.
//!
//! A policy sends matching packets to a target: a gateway, a group of gateways or an instance. An instance is a
//! separate routing table with its own gateways and interfaces; the default instance is the host's own routing. A leak
//! diverts some of an instance's packets to another instance. The kernel tries rules by ascending rank, and goes on to
//! the next rule if a table has no route. Access ports are those that face the subscribers.

use config::firewall::IpVersion;
use config::{DEFAULT_INSTANCE, LeakDirection, PacketMatch, UplinkProtocol, UplinksConfig};
use dataplane::uplinks::{HAIRPIN_TABLE, Rule, SUBSCRIBER_TABLE};
use ipnet::IpNet;
use model::firewall::PortRange;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

/// Rank of the first policy. Lower ranks are for probes and hairpinning, exempt networks, and subscribers outside the pools.
const FIRST_RANK: u32 = 3;
/// Ranks per policy: leaks, target and fallback.
const RANKS: u32 = 3;

/// A policy routing rule whose table number is not resolved yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PolicyRule {
    pub(super) rule: Rule,
    /// Where matching packets go. `None` leaves them to the host's own routing.
    pub(super) to: Option<RuleTarget>,
}

/// The destination of a [`PolicyRule`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RuleTarget {
    /// Configuration path of the policy, instance or leak that produced the rule.
    pub(super) origin: String,
    /// ID of the gateway, group or instance.
    pub(super) target: String,
}

/// Intersects two optional conditions. Returns `None` if nothing matches both.
fn intersect<T: Copy>(
    a: Option<T>,
    b: Option<T>,
    common: impl Fn(T, T) -> Option<T>,
) -> Option<Option<T>> {
    match (a, b) {
        (Some(a), Some(b)) => common(a, b).map(Some),
        // An absent condition matches everything.
        (only, None) | (None, only) => Some(only),
    }
}

/// Returns the network that lies inside the other, or `None` if they are disjoint.
fn narrower(a: IpNet, b: IpNet) -> Option<IpNet> {
    if b.contains(&a) {
        Some(a)
    } else if a.contains(&b) {
        Some(b)
    } else {
        None
    }
}

/// Returns the ports that are in both ranges.
fn overlap(a: PortRange, b: PortRange) -> Option<PortRange> {
    let first = a.first.max(b.first);
    let last = a.last.min(b.last);
    (first <= last).then_some(PortRange { first, last })
}

/// Returns the match for the packets that both `a` and `b` match, or `None` if there are none.
fn common(a: &PacketMatch, b: &PacketMatch) -> Option<PacketMatch> {
    let protocol = if a.protocol == UplinkProtocol::Any {
        b.protocol
    } else if b.protocol == UplinkProtocol::Any || b.protocol == a.protocol {
        a.protocol
    } else {
        return None;
    };
    Some(PacketMatch {
        // Leaks have no IP version.
        version: a.version,
        protocol,
        networks: [
            intersect(a.networks[0], b.networks[0], narrower)?,
            intersect(a.networks[1], b.networks[1], narrower)?,
        ],
        ports: [
            intersect(a.ports[0], b.ports[0], overlap)?,
            intersect(a.ports[1], b.ports[1], overlap)?,
        ],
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

struct Compiler<'a> {
    config: &'a UplinksConfig,
    rules: Vec<PolicyRule>,
}

impl Compiler<'_> {
    /// Adds the rules that send `packets` from the interfaces `from` to `target`, except to a disabled instance.
    fn add(
        &mut self,
        rank: u32,
        from: &[String],
        packets: &PacketMatch,
        origin: &str,
        target: &str,
    ) {
        if self.config.instances.get(target).is_some_and(|instance| !instance.enabled) {
            return;
        }
        let PacketMatch { networks, ports, .. } = *packets;
        for is_v6 in [false, true].into_iter().filter(|is_v6| packets.has_version(*is_v6)) {
            let protocol = number(packets.protocol, is_v6);
            let rule = Rule { rank, is_v6, protocol, networks, ports, ..Rule::default() };
            self.rules.extend(from.iter().map(|name| PolicyRule {
                rule: Rule { interface: Some(name.clone()), ..rule.clone() },
                to: Some(RuleTarget { origin: origin.to_owned(), target: target.to_owned() }),
            }));
        }
    }

    /// Adds the rules that leak part of `packets` out of `instance`.
    fn leaks(&mut self, rank: u32, from: &[String], packets: &PacketMatch, instance: &str) {
        let leaks = self.config.leaks.iter().filter(|(_, leak)| leak.enabled);
        let each = leaks.flat_map(|(id, leak)| {
            leak.packets().into_iter().flatten().map(move |forward| (id, leak, forward))
        });
        for (id, leak, forward) in each {
            // The reverse direction has the leak's destination as its source.
            let [_, network] = forward.networks;
            let [_, ports] = forward.ports;
            let reverse =
                PacketMatch { networks: [network, None], ports: [ports, None], ..forward };
            let (leaked, target) = if leak.src_instance_id == instance {
                (forward, &leak.dst_instance_id)
            } else if leak.dst_instance_id == instance
                && leak.direction == LeakDirection::Bidirectional
            {
                (reverse, &leak.src_instance_id)
            } else {
                continue;
            };
            if let Some(leaked) = common(packets, &leaked) {
                self.add(rank, from, &leaked, &format!("leaks.{id}"), target);
            }
        }
    }
}

/// Compiles the rules for packets from `access` ports and explicitly named interfaces. Traffic to `exempt` networks
/// bypasses them.
pub(super) fn compile(
    config: &UplinksConfig,
    access: &[String],
    exempt: &BTreeSet<IpNet>,
) -> Vec<PolicyRule> {
    let mut compiler = Compiler { config, rules: Vec::new() };
    let mut rank = FIRST_RANK;
    for (id, policy) in config.ordered_policies().into_iter().filter(|(_, policy)| policy.enabled) {
        let from = policy.iface_in.as_ref().map_or(access, std::slice::from_ref);
        let origin = format!("policies.{id}");
        // A kernel rule has one port range for each end, so there is one match for each combination of ports.
        for packets in policy.packets().unwrap_or_default() {
            // A leak is an exception to its instance, so it must rank before the rule that leads there.
            compiler.leaks(rank, from, &packets, &policy.target_id);
            // The fallback has the next rank, so the kernel uses it while the target's table is empty.
            let targets = [&policy.target_id].into_iter().chain(&policy.fallback_target_id);
            for (rank, target) in (rank + 1..).zip(targets) {
                compiler.add(rank, from, &packets, &origin, target);
            }
        }
        rank += RANKS;
    }

    // Packets that no policy has routed follow the instance of their interface.
    let all = PacketMatch { version: IpVersion::Both, ..PacketMatch::default() };
    for (id, instance) in config.instances.iter().filter(|(_, instance)| instance.enabled) {
        let from = Vec::from_iter(instance.interfaces.iter().cloned());
        compiler.leaks(rank, &from, &all, id);
        compiler.add(rank + 1, &from, &all, &format!("instances.{id}"), id);
    }
    // The remaining subscriber packets are in the default instance. That needs no rule, but its leaks do.
    compiler.leaks(rank + 2, access, &all, DEFAULT_INSTANCE);

    let mut rules = compiler.rules;
    // The exempt networks are those of the subscribers, the core, the cluster, tunnels and static routes. A target's
    // default route would send their traffic to a gateway, so they rank before all policies. They need rules only if
    // there is something to bypass.
    if !rules.is_empty() {
        for net in exempt {
            let rule = Rule {
                rank: 1,
                is_v6: net.addr().is_ipv6(),
                networks: [None, Some(*net)],
                ..Rule::default()
            };
            rules.push(PolicyRule { rule, to: None });
        }
    }
    // The preview takes the first match in this list, so the list must be in the kernel's order.
    rules.sort_by_key(|entry| entry.rule.rank);
    rules
}

/// Applies the rules whose source is exactly the L2TP endpoint to the tunnels, whose packets arrive on no interface. Wider
/// policies do not apply, because a LAC often has a link of its own.
pub(super) fn apply_to_tunnels(rules: &mut Vec<PolicyRule>, endpoint: Ipv4Addr) {
    for PolicyRule { rule, .. } in rules.iter_mut() {
        if rule.networks[0] == Some(IpNet::V4(endpoint.into())) {
            rule.interface = None;
        }
    }
    rules.dedup();
}

/// Returns the rules that keep packets for subscribers away from the gateways: from those of the policies, and from the
/// host's own, which may be dead. Fragments for the `public` CGNAT networks are routed from the `core` port back to it.
pub(super) fn for_subscribers(
    rules: &[PolicyRule],
    core: Option<&str>,
    public: &BTreeSet<IpNet>,
) -> Vec<Rule> {
    let ingress = BTreeSet::from_iter(
        rules
            .iter()
            .filter_map(|PolicyRule { rule, .. }| Some((rule.interface.as_deref()?, rule.is_v6))),
    );
    let mut all = Vec::new();
    for &(name, is_v6) in &ingress {
        all.push(Rule { rank: 2, is_v6, ..lookup(name, SUBSCRIBER_TABLE) });
    }
    if !rules.is_empty()
        && let Some(core) = core
    {
        for name in BTreeSet::from_iter(ingress.iter().map(|(name, _)| *name).chain([core])) {
            for net in public {
                all.push(Rule { networks: [None, Some(*net)], ..lookup(name, HAIRPIN_TABLE) });
            }
        }
    }
    all
}

/// Returns a rule that looks up the packets from `interface` in `table`.
fn lookup(interface: &str, table: u32) -> Rule {
    Rule { interface: Some(interface.to_owned()), table: Some(table), ..Rule::default() }
}

impl PolicyRule {
    /// Returns whether the rule matches a packet that arrives on `interface`.
    pub(super) fn matches(&self, interface: &str, protocol: u8, ends: [SocketAddr; 2]) -> bool {
        let rule = &self.rule;
        rule.is_v6 == ends[0].is_ipv6()
            && rule.interface.as_ref().is_none_or(|name| name == interface)
            && rule.protocol.is_none_or(|number| number == protocol)
            && self.matches_end(0, ends[0])
            && self.matches_end(1, ends[1])
    }

    /// Returns whether `end` matches the rule's source (`at` is 0) or destination (`at` is 1).
    fn matches_end(&self, at: usize, end: SocketAddr) -> bool {
        let has_address = self.rule.networks[at].is_none_or(|net| net.contains(&end.ip()));
        let has_port = self.rule.ports[at]
            .is_none_or(|ports| (ports.first..=ports.last).contains(&end.port()));
        has_address && has_port
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tunnels_follow_only_a_policy_for_their_endpoint() {
        let policies = json!({ "all": { "target_id": "a" }, "l2tp": { "src_addr": "192.0.2.2", "target_id": "b" } });
        let config = serde_json::from_value(json!({ "policies": policies })).unwrap();
        let mut rules = compile(&config, &["acc1", "acc2"].map(String::from), &BTreeSet::new());
        apply_to_tunnels(&mut rules, [192, 0, 2, 2].into());
        let ends = ["192.0.2.2:1701", "198.51.100.1:1701"].map(|end| end.parse().unwrap());
        rules.retain(|rule| rule.matches("lo", 17, ends));
        assert_eq!(Vec::from_iter(rules.into_iter().map(|rule| rule.to.unwrap().target)), ["b"]);
    }

    #[test]
    fn exempt_networks_and_leaks_precede_policies_in_priority_order() {
        let config = json!({
            "instances": { "blue": { "fib_number": 7, "interfaces": ["eth9"] } },
            "policies": {
                "a": { "priority": 20, "src_addr": "100.64.0.0/16", "target_id": "blue", "fallback_target_id": "slow" },
                "b": { "priority": 10, "protocol": "udp", "src_port": "any", "dst_port": "53, 5000:5100", "target_id": "fast" },
                "c": { "priority": 0, "target_id": "fast", "enabled": false },
            },
            "leaks": { "l": { "src_instance_id": "blue", "dst_instance_id": "default", "prefix": "192.0.2.0/24", "direction": "one_way" } },
        });
        let exempt = ["100.64.0.0/15".parse().unwrap()].into();
        let rules = compile(&serde_json::from_value(config).unwrap(), &["acc".to_owned()], &exempt);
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
            let matching = rules.iter().filter(|rule| rule.matches(interface, protocol, ends));
            let matching: Vec<_> =
                matching.map(|rule| rule.to.as_ref().map_or("-", |to| &to.target)).collect();
            assert_eq!(matching.join(" "), want, "{interface} {from} {to}");
        }
    }
}
