//! BGP configuration: announces subscriber networks to the core.
//!
//! The routing daemon FRR runs on every *data node*, that is, on every node that forwards traffic. Its configuration is
//! generated from these settings.

use super::node::{INVALID_LINK_NAME, is_link_name};
use super::routing::{IpFamily, custom_errors, network_errors};
use super::{Configuration, is_default, path};
use crate::problems::too_many;
use crate::{FieldError, Section};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 8,
    is_host_specific: true,
    errors: |config, _| {
        let mut errors = config.bgp_errors();
        errors.extend(too_many("bgp.neighbors", &config.bgp.neighbors, 32));
        errors.extend(too_many("bgp.networks", &config.bgp.networks, 256));
        errors
    },
    ..Section::new("bgp")
}];

/// Every data node announces the public networks of the groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BgpConfig {
    /// Run FRR for BGP, replacing the host's own FRR service.
    pub enabled: bool,
    /// Local AS number.
    #[schema(example = 65001)]
    pub asn: u32,
    /// BGP neighbours in the core, by an ID of your choice.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub neighbors: BTreeMap<String, BgpNeighborConfig>,
    /// Additional networks to announce, such as those routed behind subscribers. The value is the name of the group
    /// that serves the network.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(example = json!({"192.0.2.0/24": "south"}))]
    pub networks: BTreeMap<String, String>,
    /// Lines of FRR configuration that follow the generated ones for bgpd. FRR checks their syntax before a commit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 1000, example = json!(["router bgp 65001", " bgp graceful-shutdown"]))]
    pub custom: Vec<String>,
}

/// A BGP neighbour. The session is iBGP if its AS number is the local one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BgpNeighborConfig {
    /// IPv4 or IPv6 address. Without it, the neighbour is found by router advertisements on `interface` (BGP
    /// unnumbered).
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>, example = "10.254.0.254")]
    pub address: Option<IpAddr>,
    /// The interface of a link-local or unnumbered neighbour.
    #[serde(default, skip_serializing_if = "is_default")]
    pub interface: Option<String>,
    /// Remote AS number.
    #[schema(minimum = 1, example = 65000)]
    pub asn: u32,
    /// TCP MD5 signature key (RFC 2385).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 80)]
    pub password: Option<Secret>,
    /// The only node that peers with it. Default: every data node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node: Option<String>,
    /// Address families to exchange. Default: that of `address`, or both for an unnumbered neighbour.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(max_items = 2)]
    pub families: Vec<IpFamily>,
    /// Source address of the session, such as a loopback address. Needs `node`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(value_type = Option<String>)]
    pub source: Option<IpAddr>,
    /// Maximum number of hops to an eBGP neighbour that is not directly connected.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(minimum = 2, maximum = 254)]
    pub multihop: Option<u8>,
    /// Communities for the announced routes, such as `65001:100`, `65001:1:100` (large) or `no-export`.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(max_items = 16)]
    pub communities: Vec<String>,
    /// Local preference of the routes received from it; the highest wins. Default: 100.
    #[serde(default, skip_serializing_if = "is_default")]
    pub local_preference: Option<u32>,
    /// Maximum number of routes accepted from it in each family. With more, the session is closed for a minute.
    /// Default: 2,000,000.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(minimum = 1)]
    pub max_prefixes: Option<u32>,
    /// Hold time in seconds; keepalives are sent three times as often. Default: 30.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schema(minimum = 3, maximum = 3600)]
    pub hold_s: Option<u16>,
    /// Set to false if the neighbour has no BFD although `bfd.enabled` is set.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bfd: Option<bool>,
}

fn is_link_local(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(address) if address.is_unicast_link_local())
}

/// Whether this is a well-known community, a standard one (RFC 1997) or a large one (RFC 8092).
fn is_community(text: &str) -> bool {
    let parts: Vec<&str> = text.split(':').collect();
    let max = match parts.len() {
        1 => return ["no-export", "no-advertise", "local-AS", "no-peer"].contains(&text),
        2 => u32::from(u16::MAX),
        3 => u32::MAX,
        _ => return false,
    };
    // The comparison with the text refuses a plus sign and leading zeros, which `parse` accepts.
    parts.iter().all(|part| part.parse().is_ok_and(|n: u32| n <= max && n.to_string() == *part))
}

/// Whether a custom line starts with `router bgp` and continues with anything but the local AS number.
fn is_other_instance(line: &str, local_asn: u32) -> bool {
    let words: Vec<&str> = line.split_whitespace().collect();
    words.starts_with(&["router", "bgp"]) && words[2..] != [local_asn.to_string()]
}

/// Returns why FRR cannot take a password.
pub(super) fn password_error(key: &Secret) -> Option<&'static str> {
    let key = key.expose();
    let address = key.split('/').next().and_then(|text| text.parse::<Ipv6Addr>().ok());
    if key.is_empty() || !key.bytes().all(|b| b.is_ascii_graphic()) {
        Some("must be printable ASCII without spaces")
    } else if address.is_some_and(|address| address.to_string() != key) {
        Some("looks like an IPv6 address, which FRR would rewrite: choose another")
    } else {
        None
    }
}

impl BgpNeighborConfig {
    /// Returns its name in FRR: the address, or else the interface.
    #[must_use]
    pub fn peer(&self) -> String {
        match self.address {
            Some(address) => address.to_string(),
            None => self.interface.clone().unwrap_or_default(),
        }
    }

    /// Returns whether the session carries a family's routes.
    #[must_use]
    pub fn carries(&self, family: IpFamily) -> bool {
        if self.families.is_empty() {
            return self.address.is_none_or(|address| IpFamily::of(address) == family);
        }
        self.families.contains(&family)
    }

    /// Returns whether a node peers with it.
    #[must_use]
    pub fn is_for(&self, node: &str) -> bool {
        self.node.as_ref().is_none_or(|only| only == node)
    }

    /// Returns the first invalid key and its problem.
    fn error(&self, local_asn: u32) -> Option<(&'static str, &'static str)> {
        if let Some(address) = self.address
            && (address.is_unspecified() || address.is_multicast() || address.is_loopback())
        {
            return Some(("address", "is not a unicast address"));
        }
        if self.interface.as_ref().is_some_and(|name| !is_link_name(name)) {
            return Some(("interface", INVALID_LINK_NAME));
        }
        if self.address.is_none() && self.interface.is_none() {
            return Some(("address", "is missing"));
        }

        // A link-local or unnumbered neighbour can be found only by its interface.
        let is_on_link = self.address.is_none_or(is_link_local);
        if is_on_link != self.interface.is_some() {
            let why = "must be set for a link-local or unnumbered neighbour, and only then";
            return Some(("interface", why));
        }
        if let Some(source) = self.source {
            let is_same_family = self.address.map(IpFamily::of) == Some(IpFamily::of(source));
            // A source address belongs to one node, so the other nodes cannot use this entry.
            if is_on_link || self.node.is_none() || !is_same_family {
                let why =
                    "needs `node`, and an `address` of the same family that is not link-local";
                return Some(("source", why));
            }
        }
        let is_ibgp = self.asn == local_asn;
        // A neighbour on the link is one hop away, and an iBGP session has no one-hop limit to raise.
        if self.multihop.is_some() && (is_on_link || is_ibgp) {
            return Some(("multihop", "applies only to an eBGP neighbour that is not link-local"));
        }

        if self.carries(IpFamily::Ipv6) && self.address.is_some_and(|a| a.is_ipv4()) {
            let why = "IPv6 routes need a session over IPv6: add a second neighbour";
            return Some(("families", why));
        }
        if !self.communities.iter().all(|text| is_community(text)) {
            return Some(("communities", "must be such as 65001:100, 65001:1:100 or no-export"));
        }
        // Each `?` means that there is no error: the neighbour has no password, or a valid one.
        let why = password_error(self.password.as_ref()?)?;
        Some(("password", why))
    }
}

impl Configuration {
    /// Validates the section `bgp`.
    pub(super) fn bgp_errors(&self) -> Vec<FieldError> {
        let bgp = &self.bgp;
        let mut errors = network_errors("bgp", &bgp.networks, &self.groups);
        errors.extend(custom_errors("bgp.custom", &bgp.custom));
        // 0 is the default, and means that no AS number has been set.
        if bgp.enabled && bgp.asn == 0 {
            errors.push(FieldError::new("bgp.asn", "is missing"));
        }
        if bgp.custom.iter().any(|line| is_other_instance(line, bgp.asn)) {
            errors.push(FieldError::new(
                "bgp.custom",
                format!("may configure only `router bgp {}`", bgp.asn),
            ));
        }

        let mut seen: BTreeSet<(String, Option<&str>)> = BTreeSet::new();
        for (id, neighbor) in &bgp.neighbors {
            let peer = neighbor.peer();
            let node = neighbor.node.as_deref();
            // FRR identifies a neighbour by `peer`, so one node cannot have two entries for it. Different nodes may
            // have the same neighbour. An entry without `node` applies to every node.
            let is_duplicate = seen.iter().any(|(other_peer, other_node)| {
                let shares_node = *other_node == node || other_node.is_none() || node.is_none();
                *other_peer == peer && shares_node
            });
            seen.insert((peer, node));
            if let Some((field, why)) = neighbor.error(bgp.asn) {
                errors.push(FieldError::new(path(&["bgp", "neighbors", id, field]), why));
            } else if is_duplicate {
                let why = "is already used by another neighbour";
                errors.push(FieldError::new(path(&["bgp", "neighbors", id, "address"]), why));
            }
        }
        errors
    }
}
