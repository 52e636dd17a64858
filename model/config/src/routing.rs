//! OSPF and BFD configuration, and the checks that the routing protocols share.

use super::bgp::password_error;
use super::{Configuration, GroupConfig, is_default, path};
use crate::problems::too_many;
use crate::{FieldError, Section};
use ipnet::IpNet;
use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section {
        level: 9,
        is_host_specific: true,
        errors: |config, _| {
            let mut errors = config.ospf_errors();
            errors.extend(too_many("ospf.networks", &config.ospf.networks, 256));
            errors
        },
        ..Section::new("ospf")
    },
    Section { level: 9, is_host_specific: true, ..Section::new("bfd") },
];

/// The words that a custom line may start with, also after `no`. The others could leave FRR's configuration mode, run a
/// program or write a file.
const CUSTOM_COMMANDS: &str = "address-family aggregate-address area bgp call default-information description distance \
    exit-address-family graceful-restart interface ip ipv6 log-adjacency-changes match max-metric maximum-paths \
    neighbor network on-match ospf ospf6 redistribute route-map router set summary-address timers";
const CUSTOM_LINE_BYTES_MAX: usize = 500;

/// An IP version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum IpFamily {
    /// IPv4.
    Ipv4,
    /// IPv6.
    Ipv6,
}

impl IpFamily {
    /// Both versions.
    pub const ALL: [Self; 2] = [Self::Ipv4, Self::Ipv6];

    /// Returns the version of an address.
    #[must_use]
    pub fn of(address: IpAddr) -> Self {
        if address.is_ipv4() { Self::Ipv4 } else { Self::Ipv6 }
    }
}

/// OSPF on all interfaces of a routed core. The groups' networks are announced as external routes of type 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct OspfConfig {
    /// Run FRR for OSPF, replacing the host's own FRR service.
    pub enabled: bool,
    /// `ipv4` runs OSPFv2, and `ipv6` OSPFv3.
    #[schema(min_items = 1, max_items = 2)]
    pub families: Vec<IpFamily>,
    /// Area ID.
    #[schema(value_type = String, format = Ipv4)]
    pub area: Ipv4Addr,
    /// Network type: point-to-point, or else broadcast.
    pub point_to_point: bool,
    /// Interface cost. Keep it high: a node forwards nothing between two routers.
    #[schema(minimum = 1)]
    pub cost: u16,
    /// Hello interval in seconds.
    #[schema(minimum = 1)]
    pub hello_s: u16,
    /// Dead interval in seconds.
    #[schema(minimum = 2)]
    pub dead_s: u16,
    /// MD5 key for OSPFv2, with key ID 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 16)]
    pub password: Option<Secret>,
    /// Additional networks to announce, as in `bgp.networks`.
    #[serde(skip_serializing_if = "is_default")]
    pub networks: BTreeMap<String, String>,
    /// Lines of FRR configuration that follow the generated ones for OSPFv2.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(max_items = 1000)]
    pub custom: Vec<String>,
    /// The same for OSPFv3.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(max_items = 1000)]
    pub custom6: Vec<String>,
}

impl Default for OspfConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            families: vec![IpFamily::Ipv4],
            area: Ipv4Addr::UNSPECIFIED,
            point_to_point: true,
            cost: 10_000,
            hello_s: 10,
            dead_s: 40,
            password: None,
            networks: BTreeMap::new(),
            custom: Vec::new(),
            custom6: Vec::new(),
        }
    }
}

impl OspfConfig {
    /// Returns whether OSPF runs for a family.
    #[must_use]
    pub fn runs(&self, family: IpFamily) -> bool {
        self.enabled && self.families.contains(&family)
    }
}

/// BFD (RFC 5880) for all BGP and OSPF neighbours.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BfdConfig {
    /// Run BFD.
    pub enabled: bool,
    /// Interval between packets in each direction, in milliseconds.
    #[schema(minimum = 10, maximum = 60_000)]
    pub interval_ms: u16,
    /// Number of missed packets after which a neighbour is down.
    #[schema(minimum = 2)]
    pub multiplier: u8,
}

impl Default for BfdConfig {
    fn default() -> Self {
        Self { enabled: false, interval_ms: 100, multiplier: 3 }
    }
}

/// Validates the `networks` of a section.
pub(super) fn network_errors(
    section: &str,
    networks: &BTreeMap<String, String>,
    groups: &BTreeMap<String, GroupConfig>,
) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (network, group) in networks {
        let is_network = network.parse().is_ok_and(|net: IpNet| net == net.trunc());
        if !is_network || !groups.contains_key(group) {
            let why = "must be a network with zero host bits, and its value must be a group name";
            errors.push(FieldError::new(path(&[section, "networks", network]), why));
        }
    }
    errors
}

/// Validates custom lines, apart from their syntax.
pub(super) fn custom_errors(at: &str, lines: &[String]) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (i, line) in lines.iter().enumerate() {
        if let Some(why) = custom_line_error(line) {
            errors.push(FieldError::new(format!("{at}[{i}]"), why));
        }
    }
    errors
}

/// Returns why a custom line may not be passed to FRR.
fn custom_line_error(line: &str) -> Option<String> {
    // A line break would start a second command, whose first word is not checked.
    let is_printable = line.bytes().all(|b| b == b' ' || b.is_ascii_graphic());
    if line.len() > CUSTOM_LINE_BYTES_MAX || !is_printable {
        return Some(format!(
            "must be one line of at most {CUSTOM_LINE_BYTES_MAX} ASCII characters"
        ));
    }
    let mut words = line.split_whitespace();
    let mut command = words.next()?;
    if command == "no" {
        command = words.next()?;
    }
    if !CUSTOM_COMMANDS.split(' ').any(|known| known == command) {
        return Some(format!("must start with one of these words: {CUSTOM_COMMANDS}"));
    }
    None
}

impl Configuration {
    /// Returns whether FRR runs a routing protocol.
    #[must_use]
    pub fn has_routing(&self) -> bool {
        self.bgp.enabled || self.ospf.enabled
    }

    /// Returns the additional networks to announce, each with the name of its group.
    pub fn announced_networks(&self) -> impl Iterator<Item = (IpNet, &str)> {
        let all = self.bgp.networks.iter().chain(&self.ospf.networks);
        all.filter_map(|(network, group)| Some((network.parse().ok()?, group.as_str())))
    }

    /// Validates the section `ospf`.
    pub(super) fn ospf_errors(&self) -> Vec<FieldError> {
        let ospf = &self.ospf;
        let mut errors = network_errors("ospf", &ospf.networks, &self.groups);
        errors.extend(custom_errors("ospf.custom", &ospf.custom));
        errors.extend(custom_errors("ospf.custom6", &ospf.custom6));
        if let Some(why) = ospf.password.as_ref().and_then(password_error) {
            errors.push(FieldError::new("ospf.password", why));
        }
        if ospf.dead_s <= ospf.hello_s {
            errors.push(FieldError::new("ospf.dead_s", "must be greater than hello_s"));
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn refused(tree: &Value) -> Vec<String> {
        Configuration::check(tree).err().into_iter().flatten().map(|error| error.path).collect()
    }

    #[test]
    fn a_neighbour_that_frr_would_refuse_is_rejected() {
        let rows = [
            (
                json!({ "address": "192.0.2.1", "communities": ["65001:1", "4200000000:1:2", "no-export"] }),
                None,
            ),
            (
                json!({ "address": "fe80::1", "interface": "eth2", "families": ["ipv4", "ipv6"] }),
                None,
            ),
            (json!({ "interface": "eth2", "password": "fe80::1" }), None),
            (json!({}), Some("address")),
            (json!({ "address": "224.0.0.5" }), Some("address")),
            (json!({ "address": "fe80::1" }), Some("interface")),
            (json!({ "address": "192.0.2.1", "interface": "eth2" }), Some("interface")),
            (json!({ "interface": "eth2\nend" }), Some("interface")),
            (json!({ "address": "192.0.2.1", "source": "192.0.2.9" }), Some("source")),
            (json!({ "address": "192.0.2.1", "families": ["ipv6"] }), Some("families")),
            (json!({ "address": "192.0.2.1", "communities": ["65536:1"] }), Some("communities")),
            (json!({ "address": "192.0.2.1", "password": "DEAD::BEEF" }), Some("password")),
            (json!({ "interface": "eth2", "multihop": 2 }), Some("multihop")),
        ];
        for (mut neighbor, field) in rows {
            neighbor["asn"] = json!(65000);
            let want = Vec::from_iter(field.map(|field| format!("bgp.neighbors.a.{field}")));
            assert_eq!(
                refused(&json!({ "bgp": { "neighbors": { "a": neighbor } } })),
                want,
                "{neighbor}"
            );
        }
    }

    #[test]
    fn different_nodes_may_have_the_same_neighbour() {
        let on = |node: Option<&str>| json!({ "address": "192.0.2.1", "asn": 1, "node": node });
        let pair = |a, b| refused(&json!({ "bgp": { "neighbors": { "a": on(a), "b": on(b) } } }));
        assert_eq!(pair(Some("n1"), Some("n2")), [""; 0]);
        assert_eq!(pair(None, Some("n2")), ["bgp.neighbors.b.address"]);
    }

    #[test]
    fn custom_lines_stay_in_configuration_mode() {
        let with = |line: &str| refused(&json!({ "bgp": { "asn": 65001, "custom": [line] } }));
        for line in ["", "router bgp 65001", " no bgp hard-administrative-reset"] {
            assert_eq!(with(line), [""; 0], "{line}");
        }
        for line in ["end", "do start-shell", "log file /x", "no log stdout", "set tag 1\nend"] {
            assert_eq!(with(line), ["bgp.custom[0]"], "{line}");
        }
        assert_eq!(with("router bgp 65002"), ["bgp.custom"]);
    }
}
