//! The check for source NAT rules that hide subscribers. Unlike CGNAT, they leave no record of who had a port.

use api::types::Configuration;
use api::types::problem::{HealthCheck, Problem};
use ipnet::IpNet;
use model::firewall::{Addresses, Firewall, Interface, NamedSet, NatRule, Translation};
use model::{Ipv4Range, Pool};

/// Returns the networks that a rule's addresses match, or `None` if they may be any.
fn networks(addresses: &Addresses, firewall: &Firewall) -> Option<Vec<IpNet>> {
    match addresses {
        Addresses::Network(network) => Some(vec![*network]),
        Addresses::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Networks(all)) if !all.is_empty() => Some(all.clone()),
            // RADIUS may put sessions into an alias that has no entries of its own.
            Some(_) | None => None,
        },
        Addresses::Any => None,
        Addresses::Node => Some(Vec::new()),
    }
}

fn is_private(network: &IpNet) -> bool {
    match network {
        IpNet::V4(v4) => model::private_block(v4.addr()).is_some_and(|block| block.contains(v4)),
        IpNet::V6(v6) => v6.addr().is_unique_local(),
    }
}

/// Returns whether a network has addresses of a pool.
fn has_subscribers(network: &IpNet, pool: &Pool) -> bool {
    let IpNet::V4(network) = network else {
        return pool.ip_networks().any(|own| own.contains(network) || network.contains(&own));
    };
    let range = Ipv4Range::around(network.addr(), network.prefix_len());
    pool.ranges().any(|own| own.overlaps(range))
}

/// Returns whether a rule puts several subscribers behind one address on their way to the Internet.
fn hides_subscribers(rule: &NatRule, firewall: &Firewall, pools: &[&Pool]) -> bool {
    let is_source_nat =
        matches!(rule.translation, Translation::Masquerade | Translation::Source(..));
    if !is_source_nat || matches!(rule.interface, Interface::Access | Interface::Port(_)) {
        return false;
    }
    // Complaints come from the Internet.
    let destinations = networks(&rule.traffic.destination.addresses, firewall);
    if destinations.is_some_and(|all| all.iter().all(is_private)) {
        return false;
    }
    match networks(&rule.traffic.source.addresses, firewall).as_deref() {
        None => !pools.is_empty(),
        // The rule itself says who that is.
        Some([only]) if only.prefix_len() == only.max_prefix_len() => false,
        Some(sources) => {
            sources.iter().any(|source| pools.iter().any(|pool| has_subscribers(source, pool)))
        }
    }
}

pub(super) fn problem(config: &Configuration, pools: &[&Pool]) -> Option<Problem> {
    // A site that keeps no log has chosen to answer no complaints.
    if config.assignment_log.days == 0 || config.firewall.nat.is_empty() {
        return None;
    }
    let firewall = config.firewall.plan().ok()?;
    let rules = firewall.nat.iter().filter(|rule| hides_subscribers(rule, &firewall, pools));
    let ids = Vec::from_iter(rules.map(|rule| rule.id.as_str()));
    if ids.is_empty() {
        return None;
    }
    let next_step = format!(
        "These rules under `firewall.nat` leave no record of who had a port: {}. Give their pools CGNAT (`nat`) instead.",
        ids.join(", ")
    );
    let cause = "Complaints about subscribers behind source NAT cannot be answered";
    Some(HealthCheck::AssignmentLog.warning(cause, next_step))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_rule_that_hides_several_subscribers_from_the_internet_is_a_problem() {
        let masquerade = |source: &str| json!({ "nat_type": "masquerade", "src_addr": source });
        let rows = [
            (masquerade("any"), true),
            (masquerade("100.64.0.0/10"), true),
            (
                json!({ "nat_type": "snat", "src_addr": "100.64.0.0/24", "redirect_addr": "203.0.113.2" }),
                true,
            ),
            (masquerade("100.64.0.7"), false),
            (masquerade("192.168.88.0/24"), false),
            (json!({ "nat_type": "masquerade", "dst_addr": "10.9.0.0/24" }), false),
            (json!({ "nat_type": "masquerade", "enabled": false }), false),
        ];
        for (rule, is_problem) in rows {
            let config = Configuration::check(&json!({
                "groups": { "g": { "vrid": 1, "core_address": "10.0.0.1/24", "ac_name": "a", "services": ["pppoe"] } },
                "pools": { "p": {
                    "group": "g", "service": "pppoe", "range": "100.64.0.2-100.64.0.9", "prefix_len": 24, "gateway": "100.64.0.1",
                }},
                "firewall": { "nat": { "out": rule } },
            }))
            .unwrap();
            let (_, pools) = config.plan().unwrap();
            assert_eq!(problem(&config, &[&pools[0]]).is_some(), is_problem, "{rule}");
        }
    }
}
