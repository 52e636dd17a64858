//! The meaning of what is typed into `uplinks`, and what is refused there.

use super::{
    DEFAULT_INSTANCE, InstanceConfig, LeakConfig, Packets, UplinkGatewayConfig, UplinkPolicyConfig,
    UplinkProtocol, UplinksConfig,
};
use crate::types::FieldError;
use crate::types::config::node::{NO_LINK_NAME, is_link_name};
use crate::types::config::ntp::network;
use crate::types::config::path;
use crate::types::firewall::{IpVersion, port_range};
use ipnet::IpNet;
use model::firewall::PortRange;
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// Routing tables of the kernel itself, and those that `bngd` keeps.
const TAKEN_TABLES: [RangeInclusive<u32>; 2] = [253..=255, 18_400..=18_999];

/// What is wrong: the key, and why.
type Wrong = (&'static str, String);

fn addresses(key: &'static str, text: &str) -> Result<Option<IpNet>, Wrong> {
    if text == "any" {
        return Ok(None);
    }
    let net =
        network(text.trim()).ok_or((key, "is no address, no network and not `any`".into()))?;
    Ok(Some(net.trunc()))
}

/// Reads ports and ranges with commas between them; `None` stands for any port.
fn ports(
    key: &'static str,
    text: Option<&String>,
    protocol: UplinkProtocol,
) -> Result<Vec<Option<PortRange>>, Wrong> {
    let Some(text) = text.filter(|text| text.trim() != "any") else { return Ok(vec![None]) };
    let has_ports = matches!(protocol, UplinkProtocol::Tcp | UplinkProtocol::Udp);
    must(has_ports, key, "needs the protocol tcp or udp")?;
    must(text.split(',').count() <= 8, key, "has at most 8 ports or ranges")?;
    let range =
        |text: &str| port_range(&text.replace(':', "-")).map(Some).map_err(|why| (key, why));
    text.split(',').map(range).collect()
}

fn must(is_fine: bool, key: &'static str, why: &str) -> Result<(), Wrong> {
    if is_fine { Ok(()) } else { Err((key, why.to_owned())) }
}

/// The node's own packets come in by `lo`, and always take the routes of the machine.
fn way_in(key: &'static str, name: &str) -> Result<(), Wrong> {
    must(is_link_name(name), key, NO_LINK_NAME)?;
    must(name != "lo", key, "would take the node's own packets off their way")
}

impl Packets {
    /// Whether some of them are of one IP version.
    #[must_use]
    pub fn has_version(&self, is_v6: bool) -> bool {
        self.version != if is_v6 { IpVersion::Inet } else { IpVersion::Inet6 }
            && self.networks.iter().flatten().all(|net| net.addr().is_ipv6() == is_v6)
    }
}

impl UplinkGatewayConfig {
    /// The word for the core interface of each node.
    pub const CORE: &str = "core";

    /// Its `next_hop`.
    #[must_use]
    pub fn address(&self) -> Option<IpAddr> {
        let address: IpAddr = self.next_hop.trim().parse().ok()?;
        (!(address.is_unspecified() || address.is_loopback() || address.is_multicast()))
            .then_some(address)
    }

    fn check(&self, all: &UplinksConfig) -> Result<(), Wrong> {
        let address =
            self.address().ok_or(("next_hop", "is not the address of a router".into()))?;
        let is_alike = self.monitor_target.is_none_or(|to| to.is_ipv6() == address.is_ipv6());
        must(is_alike, "monitor_target", "has another IP version than next_hop")?;
        must(is_link_name(&self.interface), "interface", NO_LINK_NAME)?;
        must(all.has_instance(&self.instance_id), "instance_id", "is no instance")?;
        must(self.loss_pct_up <= self.loss_pct_down, "loss_pct_up", "is above loss_pct_down")?;
        let latency = self.latency_ms_up.zip(self.latency_ms_down);
        must(
            latency.is_none_or(|(up, down)| up <= down),
            "latency_ms_up",
            "is above latency_ms_down",
        )
    }
}

impl UplinkPolicyConfig {
    /// What it matches.
    ///
    /// # Errors
    /// The key that is wrong, and why.
    pub fn packets(&self) -> Result<Vec<Packets>, Wrong> {
        let networks =
            [addresses("src_addr", &self.src_addr)?, addresses("dst_addr", &self.dst_addr)?];
        let all = Packets {
            version: self.ip_version,
            protocol: self.protocol,
            networks,
            ports: [None; 2],
        };
        let has_any = all.has_version(false) || all.has_version(true);
        must(has_any, "ip_version", "and the addresses are not of one version")?;
        let from = ports("src_port", self.src_port.as_ref(), self.protocol)?;
        let to = ports("dst_port", self.dst_port.as_ref(), self.protocol)?;
        let pairs = from.iter().flat_map(|from| to.iter().map(|to| [*from, *to]));
        Ok(pairs.map(|ports| Packets { ports, ..all }).collect())
    }

    fn check(&self, all: &UplinksConfig) -> Result<(), Wrong> {
        const NO_TARGET: &str = "is no gateway, no group and no instance";
        self.iface_in.iter().try_for_each(|name| way_in("iface_in", name))?;
        must(all.kinds_of(&self.target_id) > 0, "target_id", NO_TARGET)?;
        let is_there = self.fallback_target_id.iter().all(|id| all.kinds_of(id) > 0);
        must(is_there, "fallback_target_id", NO_TARGET)?;
        self.packets().map(drop)
    }
}

impl LeakConfig {
    /// What it matches on the way there.
    ///
    /// # Errors
    /// The key that is wrong, and why.
    pub fn packets(&self) -> Result<Vec<Packets>, Wrong> {
        let networks = [None, addresses("prefix", &self.prefix)?];
        let all = Packets { protocol: self.protocol, networks, ..Packets::default() };
        let to = ports("ports", self.ports.as_ref(), self.protocol)?;
        Ok(to.into_iter().map(|to| Packets { ports: [None, to], ..all }).collect())
    }

    fn check(&self, all: &UplinksConfig) -> Result<(), Wrong> {
        must(all.has_instance(&self.src_instance_id), "src_instance_id", "is no instance")?;
        must(all.has_instance(&self.dst_instance_id), "dst_instance_id", "is no instance")?;
        let differ = self.src_instance_id != self.dst_instance_id;
        must(differ, "dst_instance_id", "is the same as src_instance_id")?;
        self.packets().map(drop)
    }
}

impl InstanceConfig {
    fn check(&self, all: &UplinksConfig) -> Result<(), Wrong> {
        let number = self.fib_number;
        let is_free = number > 0 && !TAKEN_TABLES.iter().any(|taken| taken.contains(&number));
        must(is_free, "fib_number", "may not be 0, 253 to 255, or 18400 to 18999")?;
        let others = || all.instances.values().filter(|other| !std::ptr::eq(*other, self));
        must(others().all(|other| other.fib_number != number), "fib_number", "is another's")?;
        self.interfaces.iter().try_for_each(|name| way_in("interfaces", name))?;
        let are_own = others().all(|other| other.interfaces.is_disjoint(&self.interfaces));
        must(are_own, "interfaces", "has one that is in another instance")
    }
}

impl UplinksConfig {
    fn has_instance(&self, id: &str) -> bool {
        id == DEFAULT_INSTANCE || self.instances.contains_key(id)
    }

    /// How many of gateway, group and instance there are with an id.
    fn kinds_of(&self, id: &str) -> usize {
        let all =
            [self.gateways.contains_key(id), self.groups.contains_key(id), self.has_instance(id)];
        all.into_iter().filter(|is_there| *is_there).count()
    }

    /// The policies in the order in which they are asked.
    #[must_use]
    pub fn ordered_policies(&self) -> Vec<(&String, &UplinkPolicyConfig)> {
        let mut all: Vec<_> = self.policies.iter().collect();
        all.sort_by_key(|(_, policy)| policy.priority);
        all
    }

    /// What is wrong, each with its path.
    #[must_use]
    pub fn errors(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut tell = |kind: &str, id: &str, checked: Result<(), Wrong>| {
            let is_target = matches!(kind, "gateways" | "groups" | "instances");
            if is_target && (self.kinds_of(id) > 1 || id == DEFAULT_INSTANCE) {
                let why = "has the id of another gateway, group or instance";
                errors.push(FieldError::new(path(&["uplinks", kind, id]), why));
            } else if let Err((key, why)) = checked {
                errors.push(FieldError::new(path(&["uplinks", kind, id, key]), why));
            }
        };
        self.gateways.iter().for_each(|(id, one)| tell("gateways", id, one.check(self)));
        self.policies.iter().for_each(|(id, one)| tell("policies", id, one.check(self)));
        self.instances.iter().for_each(|(id, one)| tell("instances", id, one.check(self)));
        self.leaks.iter().for_each(|(id, one)| tell("leaks", id, one.check(self)));
        for (id, group) in &self.groups {
            let stranger = group.members.keys().find(|id| !self.gateways.contains_key(*id));
            let wrong = stranger.map(|id| ("members", format!("has {id}, which is no gateway")));
            tell("groups", id, wrong.map_or(Ok(()), Err));
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use crate::types::Configuration;
    use serde_json::json;

    #[test]
    fn what_leads_nowhere_or_would_divert_the_node_itself_is_refused_with_its_place() {
        let good = json!({ "uplinks": {
            "gateways": { "a": { "next_hop": "10.254.0.253" } },
            "groups": { "g": { "members": { "a": {} } } },
            "instances": { "i": { "fib_number": 100 } },
            "policies": { "p": { "src_addr": "100.64.0.9/16", "target_id": "g", "fallback_target_id": "default" } },
            "leaks": { "l": { "src_instance_id": "i", "dst_instance_id": "default", "prefix": "192.0.2.7" } },
        } });
        Configuration::check(&good).unwrap();
        for (at, key, value, want) in [
            ("gateways/a", "next_hop", json!("0.0.0.0"), "gateways.a.next_hop"),
            ("gateways/a", "monitor_target", json!("2001:db8::1"), "gateways.a.monitor_target"),
            ("gateways", "g", json!({ "next_hop": "10.254.0.9" }), "gateways.g"),
            ("groups/g", "members", json!({ "b": {} }), "groups.g.members"),
            ("instances/i", "fib_number", json!(254), "instances.i.fib_number"),
            ("instances/i", "interfaces", json!(["lo"]), "instances.i.interfaces"),
            ("policies/p", "target_id", json!("x"), "policies.p.target_id"),
            ("policies/p", "dst_port", json!("443"), "policies.p.dst_port"),
            ("policies/p", "dst_addr", json!("2001:db8::/32"), "policies.p.ip_version"),
            ("leaks/l", "dst_instance_id", json!("i"), "leaks.l.dst_instance_id"),
        ] {
            let mut tree = good.clone();
            tree.pointer_mut(&format!("/uplinks/{at}")).unwrap()[key] = value;
            let errors = Configuration::check(&tree).unwrap_err();
            assert_eq!(errors[0].path, format!("uplinks.{want}"), "{errors:?}");
        }
    }
}
