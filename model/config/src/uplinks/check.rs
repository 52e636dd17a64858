//! Parsing and validation of the `uplinks` section.

use super::{
    DEFAULT_INSTANCE, InstanceConfig, LeakConfig, PacketMatch, UplinkGatewayConfig,
    UplinkGroupConfig, UplinkPolicyConfig, UplinkProtocol, UplinksConfig,
};
use crate::firewall::{IpVersion, port_range};
use crate::node::{INVALID_LINK_NAME, is_link_name};
use crate::{FieldError, Network, path};
use ipnet::IpNet;
use model::firewall::PortRange;
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// Routing tables reserved by the kernel and by `bngd`.
const RESERVED_TABLES: [RangeInclusive<u32>; 2] = [253..=255, 18_400..=18_999];

/// The invalid key and the error message.
type KeyError = (&'static str, String);

fn addresses(key: &'static str, text: &str) -> Result<Option<IpNet>, KeyError> {
    if text == "any" {
        return Ok(None);
    }
    let net =
        Network::from(text).get().ok_or((key, "is not an address, a network or `any`".into()))?;
    Ok(Some(net))
}

/// Parses a comma-separated list of ports and ranges; `None` matches any port.
fn ports(
    key: &'static str,
    text: Option<&String>,
    protocol: UplinkProtocol,
) -> Result<Vec<Option<PortRange>>, KeyError> {
    let Some(text) = text.filter(|text| text.trim() != "any") else { return Ok(vec![None]) };
    let has_ports = matches!(protocol, UplinkProtocol::Tcp | UplinkProtocol::Udp);
    ensure(has_ports, key, "needs the protocol tcp or udp")?;
    ensure(text.split(',').count() <= 8, key, "must have at most 8 ports or ranges")?;
    let mut ranges = Vec::new();
    for item in text.split(',') {
        // A range may also be written as `8000:8100`.
        let range = port_range(&item.replace(':', "-")).map_err(|why| (key, why.to_string()))?;
        ranges.push(Some(range));
    }
    Ok(ranges)
}

fn ensure(condition: bool, key: &'static str, why: &str) -> Result<(), KeyError> {
    if condition { Ok(()) } else { Err((key, why.to_owned())) }
}

/// Validates an ingress interface. `lo` is rejected because the node's own traffic must use the host's routes.
fn check_ingress(key: &'static str, name: &str) -> Result<(), KeyError> {
    ensure(is_link_name(name), key, INVALID_LINK_NAME)?;
    ensure(name != "lo", key, "would reroute the node's own traffic")
}

impl PacketMatch {
    /// Returns whether packets of the given IP version can match.
    #[must_use]
    pub fn has_version(&self, is_v6: bool) -> bool {
        let other_version = if is_v6 { IpVersion::Inet } else { IpVersion::Inet6 };
        self.version != other_version
            && self.networks.iter().flatten().all(|net| net.addr().is_ipv6() == is_v6)
    }
}

impl UplinkGatewayConfig {
    /// Alias for each node's core interface.
    pub const CORE: &str = "core";

    /// Returns `next_hop`, if a router can have that address.
    #[must_use]
    pub fn address(&self) -> Option<IpAddr> {
        let address = self.next_hop.get()?;
        if address.is_unspecified() || address.is_loopback() || address.is_multicast() {
            return None;
        }
        Some(address)
    }

    fn check(&self, all: &UplinksConfig) -> Result<(), KeyError> {
        let address = self.address().ok_or(("next_hop", "is not a valid next hop".into()))?;
        let same_version = self.monitor_target.is_none_or(|to| to.is_ipv6() == address.is_ipv6());
        ensure(same_version, "monitor_target", "must have the same IP version as next_hop")?;
        ensure(is_link_name(&self.interface), "interface", INVALID_LINK_NAME)?;
        ensure(all.has_instance(&self.instance_id), "instance_id", "is not a routing instance")?;
        ensure(self.loss_pct_up <= self.loss_pct_down, "loss_pct_up", "is above loss_pct_down")?;
        if let (Some(up), Some(down)) = (self.latency_ms_up, self.latency_ms_down) {
            ensure(up <= down, "latency_ms_up", "is above latency_ms_down")?;
        }
        Ok(())
    }
}

impl UplinkGroupConfig {
    fn check(&self, all: &UplinksConfig) -> Result<(), KeyError> {
        match self.members.keys().find(|id| !all.gateways.contains_key(*id)) {
            Some(id) => Err(("members", format!("contains {id}, which is not a gateway"))),
            None => Ok(()),
        }
    }
}

impl UplinkPolicyConfig {
    /// Returns the match criteria, one entry per combination of ports.
    ///
    /// # Errors
    /// The invalid key and the error message.
    pub fn packets(&self) -> Result<Vec<PacketMatch>, KeyError> {
        let networks =
            [addresses("src_addr", &self.src_addr)?, addresses("dst_addr", &self.dst_addr)?];
        let all = PacketMatch {
            version: self.ip_version,
            protocol: self.protocol,
            networks,
            ports: [None; 2],
        };
        let has_any = all.has_version(false) || all.has_version(true);
        ensure(has_any, "ip_version", "does not match the IP version of the addresses")?;
        let from = ports("src_port", self.src_port.as_ref(), self.protocol)?;
        let to = ports("dst_port", self.dst_port.as_ref(), self.protocol)?;
        let pairs = from.iter().flat_map(|from| to.iter().map(|to| [*from, *to]));
        Ok(pairs.map(|ports| PacketMatch { ports, ..all }).collect())
    }

    fn check(&self, all: &UplinksConfig) -> Result<(), KeyError> {
        const UNKNOWN_TARGET: &str = "is not a gateway, group or instance";
        if let Some(name) = &self.iface_in {
            check_ingress("iface_in", name)?;
        }
        ensure(all.count_targets(&self.target_id) > 0, "target_id", UNKNOWN_TARGET)?;
        if let Some(id) = &self.fallback_target_id {
            ensure(all.count_targets(id) > 0, "fallback_target_id", UNKNOWN_TARGET)?;
        }
        self.packets().map(drop)
    }
}

impl LeakConfig {
    /// Returns the match criteria of the forward direction.
    ///
    /// # Errors
    /// The invalid key and the error message.
    pub fn packets(&self) -> Result<Vec<PacketMatch>, KeyError> {
        let networks = [None, addresses("prefix", &self.prefix)?];
        let all = PacketMatch { protocol: self.protocol, networks, ..PacketMatch::default() };
        let to = ports("ports", self.ports.as_ref(), self.protocol)?;
        Ok(to.into_iter().map(|to| PacketMatch { ports: [None, to], ..all }).collect())
    }

    fn check(&self, all: &UplinksConfig) -> Result<(), KeyError> {
        ensure(
            all.has_instance(&self.src_instance_id),
            "src_instance_id",
            "is not a routing instance",
        )?;
        ensure(
            all.has_instance(&self.dst_instance_id),
            "dst_instance_id",
            "is not a routing instance",
        )?;
        let differ = self.src_instance_id != self.dst_instance_id;
        ensure(differ, "dst_instance_id", "is the same as src_instance_id")?;
        self.packets().map(drop)
    }
}

impl InstanceConfig {
    fn check(&self, all: &UplinksConfig) -> Result<(), KeyError> {
        let number = self.fib_number;
        let is_free =
            number > 0 && !RESERVED_TABLES.iter().any(|reserved| reserved.contains(&number));
        ensure(is_free, "fib_number", "may not be 0, 253 to 255, or 18400 to 18999")?;
        let others: Vec<&Self> =
            all.instances.values().filter(|other| !std::ptr::eq(*other, self)).collect();
        let is_unique = others.iter().all(|other| other.fib_number != number);
        ensure(is_unique, "fib_number", "is already used by another instance")?;
        for name in &self.interfaces {
            check_ingress("interfaces", name)?;
        }
        let are_exclusive =
            others.iter().all(|other| other.interfaces.is_disjoint(&self.interfaces));
        ensure(are_exclusive, "interfaces", "contains an interface of another instance")
    }
}

impl UplinksConfig {
    fn has_instance(&self, id: &str) -> bool {
        id == DEFAULT_INSTANCE || self.instances.contains_key(id)
    }

    /// Counts the gateways, groups and instances with this ID.
    fn count_targets(&self, id: &str) -> usize {
        let all =
            [self.gateways.contains_key(id), self.groups.contains_key(id), self.has_instance(id)];
        all.into_iter().filter(|exists| *exists).count()
    }

    /// Returns the policies in evaluation order.
    #[must_use]
    pub fn ordered_policies(&self) -> Vec<(&String, &UplinkPolicyConfig)> {
        let mut all: Vec<_> = self.policies.iter().collect();
        all.sort_by_key(|(_, policy)| policy.priority);
        all
    }

    /// Returns all validation errors, each with its path.
    #[must_use]
    pub fn errors(&self) -> Vec<FieldError> {
        let mut results: Vec<(&str, &String, Result<(), KeyError>)> = Vec::new();
        results.extend(self.gateways.iter().map(|(id, one)| ("gateways", id, one.check(self))));
        results.extend(self.policies.iter().map(|(id, one)| ("policies", id, one.check(self))));
        results.extend(self.instances.iter().map(|(id, one)| ("instances", id, one.check(self))));
        results.extend(self.leaks.iter().map(|(id, one)| ("leaks", id, one.check(self))));
        results.extend(self.groups.iter().map(|(id, one)| ("groups", id, one.check(self))));

        let mut errors = Vec::new();
        for (kind, id, result) in results {
            // A policy names its target by the ID alone, so gateways, groups and instances share one set of IDs.
            let is_target = matches!(kind, "gateways" | "groups" | "instances");
            if is_target && (self.count_targets(id) > 1 || id == DEFAULT_INSTANCE) {
                let why = "has the id of another gateway, group or instance";
                errors.push(FieldError::new(path(&["uplinks", kind, id]), why));
            } else if let Err((key, why)) = result {
                errors.push(FieldError::new(path(&["uplinks", kind, id, key]), why));
            }
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use crate::Configuration;
    use serde_json::json;

    #[test]
    fn invalid_targets_and_rerouting_of_local_traffic_are_rejected() {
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
