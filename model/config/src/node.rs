//! Per-node configuration: interfaces, addresses and VLAN devices.

use super::Configuration;
use super::route::{INVALID_NEXT_HOP, router};
use crate::{Address, FieldError, InterfaceAddress, Section};
use ipnet::IpNet;
use model::{LinkSettings, Pool, StaticRoute, VlanLink};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    is_host_specific: true,
    errors: |config, pools| config.node_errors(pools),
    ..Section::new("nodes")
}];

/// Maximum number of interfaces per node.
const INTERFACES_MAX: usize = 1024;
/// Maximum length of an interface name in bytes: `IFNAMSIZ` minus the terminating NUL.
const LINK_NAME_BYTES_MAX: usize = 15;
/// Error message for a name that [`is_link_name`] rejects.
pub(super) const INVALID_LINK_NAME: &str =
    "is not a valid interface name: use 1 to 15 letters, digits, '.', '_' or '-'";

/// Settings of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NodeConfig {
    /// Interfaces, by Linux name. Interfaces that are not listed are left unchanged.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub interfaces: BTreeMap<String, InterfaceConfig>,
    /// Router ID for BGP and OSPF. Default: the node's cluster address.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Ipv4)]
    pub router_id: Option<Ipv4Addr>,
}

/// An interface of one node. Absent keys leave the host's setting unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct InterfaceConfig {
    /// IPv4 and IPv6 addresses with prefix length, in addition to those that the host configures.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 64, example = json!(["192.0.2.5/24", "2001:db8::5/64"]))]
    pub addresses: Vec<InterfaceAddress>,
    /// IPv4 next hop of the node's default route.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "192.0.2.1")]
    pub gateway: Option<Address>,
    /// MTU in bytes; IPv6 requires at least 1280 (RFC 8200 §5).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1280, maximum = 65_535)]
    pub mtu: Option<u32>,
    /// Administrative state. VLAN devices are up by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Free-text description.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// Informational role, for an interface that has none in `bngd.toml`.
    #[serde(skip_serializing_if = "super::is_default")]
    pub role: InterfaceLabel,
    /// Create the interface as a VLAN device. It is deleted when it is removed from the configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vlan: Option<VlanConfig>,
}

/// Informational role of an interface; it has no effect on forwarding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum InterfaceLabel {
    /// No specific role.
    #[default]
    Other,
    /// Management access.
    Management,
    /// Traffic between cluster nodes.
    Cluster,
    /// Uplink to other networks.
    Upstream,
}

impl InterfaceLabel {
    /// Returns the name used in the configuration.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Other => "other",
            Self::Management => "management",
            Self::Cluster => "cluster",
            Self::Upstream => "upstream",
        }
    }
}

/// A VLAN device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VlanConfig {
    /// Parent interface.
    #[schema(example = "eth2")]
    pub parent: String,
    /// VLAN ID.
    #[schema(minimum = 1, maximum = 4094)]
    pub id: u16,
}

/// Returns whether no node has any settings.
pub(super) fn all_default(nodes: &BTreeMap<String, NodeConfig>) -> bool {
    nodes.values().all(super::is_default)
}

/// Returns whether `name` is a valid interface name that is also safe in scripts.
pub(super) fn is_link_name(name: &str) -> bool {
    (1..=LINK_NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
        && !name.starts_with('.')
}

impl InterfaceConfig {
    /// Returns the link settings to program into the kernel.
    #[must_use]
    pub fn settings(&self, name: &str) -> LinkSettings {
        let vlan = self.vlan.as_ref();
        let up = match self.enabled {
            Some(enabled) => Some(enabled),
            // A VLAN device is up by default. Other interfaces keep the host's setting.
            None if vlan.is_some() => Some(true),
            None => None,
        };
        LinkSettings {
            name: name.to_owned(),
            vlan: vlan.map(|vlan| VlanLink { parent: vlan.parent.clone(), id: vlan.id }),
            // The running configuration has been validated.
            addresses: self.addresses.iter().filter_map(InterfaceAddress::get).collect(),
            mtu: self.mtu,
            up,
        }
    }
}

impl Configuration {
    /// Returns the link settings of a node, sorted by interface name.
    #[must_use]
    pub fn links_of(&self, node: &str) -> Vec<LinkSettings> {
        let interfaces = self.nodes.get(node).into_iter().flat_map(|node| &node.interfaces);
        interfaces.map(|(name, config)| config.settings(name)).collect()
    }

    /// Returns the node's own default route, if it has one.
    #[must_use]
    pub fn default_route_of(&self, node: &str) -> Option<StaticRoute> {
        let mut interfaces = self.nodes.get(node)?.interfaces.iter();
        let (name, gateway) = interfaces
            .find_map(|(name, config)| Some((name, router(config.gateway.as_ref()?)?)))?;
        Some(StaticRoute {
            destination: IpNet::default(),
            gateway: gateway.into(),
            metric: 0,
            interface: Some(name.clone()),
            table: StaticRoute::MAIN,
        })
    }

    /// Validates the router IDs and the interfaces of all nodes. `pools` is empty if the pools have errors themselves.
    pub(super) fn node_errors(&self, pools: &[Pool]) -> Vec<FieldError> {
        let mut errors = Vec::new();
        // 0.0.0.0 counts as taken, so that one test refuses both it and duplicates.
        let mut router_ids = BTreeSet::from([Ipv4Addr::UNSPECIFIED]);
        for (node, config) in &self.nodes {
            if let Some(id) = config.router_id
                && !router_ids.insert(id)
            {
                let at = super::path(&["nodes", node, "router_id"]);
                errors.push(FieldError::new(at, "must be unique, and not 0.0.0.0"));
            }
            if config.interfaces.len() > INTERFACES_MAX {
                let prefix = super::path(&["nodes", node, "interfaces"]);
                errors.push(FieldError::new(
                    prefix,
                    format!("must have at most {INTERFACES_MAX} entries"),
                ));
            }

            // Addresses, VLAN IDs and the default gateway must be unique only within a node. The checks below also
            // record each value in `used`.
            let mut used = UsedValues::default();
            for (name, interface) in &config.interfaces {
                let prefix = super::path(&["nodes", node, "interfaces", name]);
                if !is_link_name(name) {
                    errors.push(FieldError::new(&prefix, INVALID_LINK_NAME));
                }
                for (i, address) in interface.addresses.iter().enumerate() {
                    let address = self.host_address(address, pools);
                    if let Err(message) = address.and_then(|address| used.claim_address(address)) {
                        errors.push(FieldError::new(format!("{prefix}.addresses[{i}]"), message));
                    }
                }
                if let Some(message) = self.claim_gateway(interface, &mut used) {
                    errors.push(FieldError::new(format!("{prefix}.gateway"), message));
                }
                if let Some((field, message)) = claim_vlan(name, interface, config, &mut used) {
                    errors.push(FieldError::new(format!("{prefix}{field}"), message));
                }
                if name == "lo" && interface.enabled == Some(false) {
                    let message = "cannot be false: lo holds the subscribers' gateway addresses";
                    errors.push(FieldError::new(format!("{prefix}.enabled"), message));
                }
            }
        }
        errors
    }

    /// Checks that a host can have the address, and that no group or pool uses it.
    fn host_address(&self, address: &InterfaceAddress, pools: &[Pool]) -> Result<IpNet, String> {
        let net = address.get().ok_or_else(|| {
            "is not an address with prefix length, such as 192.0.2.5/24 or 2001:db8::5/64"
                .to_owned()
        })?;
        let address = net.addr();
        let is_special =
            address.is_unspecified() || address.is_loopback() || address.is_multicast();
        // In a network of one or two addresses, such as a /31 (RFC 3021), every address is a host's.
        let has_reserved_addresses = net.max_prefix_len() - net.prefix_len() > 1;
        let is_broadcast = address.is_ipv4() && address == net.broadcast();
        let is_reserved = has_reserved_addresses && (address == net.network() || is_broadcast);
        if is_special || is_reserved {
            return Err("is not a host address in its network".to_owned());
        }

        let group = self
            .groups
            .iter()
            .find(|(_, group)| group.core_address.get().is_some_and(|core| core.addr() == address));
        if let Some((group, _)) = group {
            return Err(format!(
                "is the virtual address of group {group:?} and cannot be assigned to a node"
            ));
        }
        match pools.iter().find(|pool| belongs_to_pool(pool, address)) {
            Some(pool) => Err(format!("belongs to the subscribers of pool {:?}", pool.name)),
            None => Ok(net),
        }
    }

    /// Records the interface's default gateway in `used`, if it has one. Returns the error, if any.
    fn claim_gateway(&self, interface: &InterfaceConfig, used: &mut UsedValues) -> Option<String> {
        if router(interface.gateway.as_ref()?).is_none() {
            return Some(INVALID_NEXT_HOP.to_owned());
        }
        if used.gateway {
            return Some("is a second default gateway; a node can have only one".to_owned());
        }
        used.gateway = true;
        // The node's own default route has metric 0, so it conflicts only with a static route of that metric.
        let common = self.routes.get("0.0.0.0/0").filter(|r| r.enabled && r.metric == 0)?;
        let gateway = &common.gateway;
        Some(format!(
            "all nodes already have a default route via {gateway} in routes.\"0.0.0.0/0\""
        ))
    }
}

/// Values already used by a node's interfaces, to detect duplicates.
#[derive(Default)]
struct UsedValues {
    addresses: BTreeSet<IpAddr>,
    tags: BTreeSet<(String, u16)>,
    gateway: bool,
}

impl UsedValues {
    fn claim_address(&mut self, address: IpNet) -> Result<(), String> {
        let is_new = self.addresses.insert(address.addr());
        if is_new { Ok(()) } else { Err("is assigned twice on this node".to_owned()) }
    }
}

fn belongs_to_pool(pool: &Pool, address: IpAddr) -> bool {
    let is_cgnat_address = match (&pool.nat, address) {
        (Some(nat), IpAddr::V4(address)) => nat.public.contains(address),
        _ => false,
    };
    pool.leads_to(address) || is_cgnat_address
}

/// Records the parent and ID of a VLAN device in `used`. Returns the invalid field and its error, if any.
fn claim_vlan(
    name: &str,
    interface: &InterfaceConfig,
    node: &NodeConfig,
    used: &mut UsedValues,
) -> Option<(&'static str, String)> {
    let VlanConfig { parent, id } = interface.vlan.as_ref()?;
    if !is_link_name(parent) {
        return Some((".vlan.parent", INVALID_LINK_NAME.to_owned()));
    }
    if parent == name || name == "lo" || parent == "lo" {
        return Some((".vlan.parent", "cannot be the parent of this interface".to_owned()));
    }
    if node.interfaces.get(parent).is_some_and(|parent| parent.vlan.is_some()) {
        return Some((".vlan.parent", "is a VLAN device itself".to_owned()));
    }
    if !used.tags.insert((parent.clone(), *id)) {
        return Some((".vlan.id", format!("{parent} already has a device with this VLAN ID")));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn tree(interfaces: &Value) -> Value {
        json!({
            "groups": {"south": {
                "vrid": 51, "core_address": "10.0.0.1/24", "ac_name": "ac", "services": ["pppoe"]
            }},
            "pools": {"home": {
                "group": "south", "service": "pppoe", "range": "100.64.0.2-100.64.0.250",
                "prefix_len": 24, "gateway": "100.64.0.1",
                "nat": {"public": "203.0.113.0-203.0.113.7", "ports_per_block": 1024},
                "ipv6": {"links": "2001:db8::/40"}
            }},
            "nodes": {"bng1": {"interfaces": interfaces}},
        })
    }

    fn errors(interfaces: &Value) -> Vec<(String, String)> {
        let errors = Configuration::check(&tree(interfaces)).expect_err("must be refused");
        errors.into_iter().map(|e| (e.path, e.message)).collect()
    }

    #[test]
    fn a_node_gets_its_own_interface_settings() {
        let tree = tree(&json!({
            "eth2": {"role": "upstream"},
            "eth2.7": {
                "vlan": {"parent": "eth2", "id": 7}, "addresses": ["192.0.2.5/24", "2001:db9::5/64"],
                "gateway": "192.0.2.1", "mtu": 1400
            },
        }));
        let config = Configuration::check(&tree).expect("valid");
        let links = config.links_of("bng1");
        assert_eq!(links[0], LinkSettings { name: "eth2".into(), ..LinkSettings::default() });
        let vlan = Some(VlanLink { parent: "eth2".into(), id: 7 });
        assert_eq!((&links[1].vlan, links[1].mtu, links[1].up), (&vlan, Some(1400), Some(true)));
        assert_eq!(links[1].addresses.len(), 2);
        let route = config.default_route_of("bng1").expect("has a gateway");
        assert_eq!(route.interface.as_deref(), Some("eth2.7"));
        assert_eq!((config.links_of("bng2"), config.default_route_of("bng2")), (vec![], None));
        assert_eq!(serde_json::to_value(&config).expect("serialisable")["nodes"], tree["nodes"]);
    }

    #[test]
    fn pool_and_group_addresses_are_rejected_on_interfaces() {
        for (address, why) in [
            ("100.64.0.9/32", "pool \"home\""),
            ("203.0.113.7/24", "pool \"home\""),
            ("2001:db8::5/64", "pool \"home\""),
            ("10.0.0.1/24", "group \"south\""),
            ("192.0.2.0/24", "not a host address"),
            ("192.0.2.255/24", "not a host address"),
            ("127.0.0.2/8", "not a host address"),
            ("192.0.2.5", "not an address with prefix length"),
        ] {
            let found = errors(&json!({"eth2": {"addresses": [address]}}));
            assert_eq!(found[0].0, "nodes.bng1.interfaces.eth2.addresses[0]", "{address}");
            assert!(found[0].1.contains(why) && found.len() == 1, "{address}: {found:?}");
        }
    }

    #[test]
    fn all_interface_errors_are_reported_together() {
        let found = errors(&json!({
            "a b": {},
            "eth1": {"addresses": ["192.0.2.5/24"], "gateway": "192.0.2.1"},
            "eth2": {"addresses": ["192.0.2.5/25"], "gateway": "192.0.2.2"},
            "eth2.7": {"vlan": {"parent": "eth2", "id": 7}},
            "eth2.8": {"vlan": {"parent": "eth2", "id": 7}},
            "eth2.9": {"vlan": {"parent": "eth2.7", "id": 9}},
            "lo": {"enabled": false},
        }));
        let paths: Vec<_> = found.iter().map(|(path, _)| path.as_str()).collect();
        let want = [
            "nodes.bng1.interfaces.\"a b\"",
            "nodes.bng1.interfaces.eth2.addresses[0]",
            "nodes.bng1.interfaces.eth2.gateway",
            "nodes.bng1.interfaces.\"eth2.8\".vlan.id",
            "nodes.bng1.interfaces.\"eth2.9\".vlan.parent",
            "nodes.bng1.interfaces.lo.enabled",
        ];
        assert_eq!(paths, want);
        let found = errors(&json!({"eth1": {"mtu": 1279, "vlan": {"parent": "eth2", "id": 4095}}}));
        assert_eq!(found.len(), 2, "{found:?}");
    }
}
