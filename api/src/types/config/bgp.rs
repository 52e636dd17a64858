//! BGP configuration: announces subscriber networks to the core.

use super::route::INVALID_NEXT_HOP;
use crate::types::FieldError;
use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// Every data node announces the public IPv4 networks of all groups, each with the core address of its group as next hop.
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
    /// Additional IPv4 networks to announce, such as those routed behind subscribers. The value is the name of the
    /// group that serves the network.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(example = json!({"192.0.2.0/24": "south"}))]
    pub networks: BTreeMap<String, String>,
}

/// A BGP neighbour; every data node peers with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BgpNeighborConfig {
    /// Neighbour address on the core network.
    #[schema(value_type = String, format = Ipv4, example = "10.254.0.254")]
    pub address: Ipv4Addr,
    /// Remote AS number.
    #[schema(minimum = 1, example = 65000)]
    pub asn: u32,
    /// TCP MD5 signature key (RFC 2385).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 80)]
    pub password: Option<Secret>,
}

impl BgpConfig {
    /// Returns all validation errors, each with its path.
    pub(super) fn errors(&self, groups: &BTreeMap<String, super::GroupConfig>) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for (network, group) in &self.networks {
            if network.parse::<model::Ipv4Net>().is_err() || !groups.contains_key(group) {
                let why = "must be an IPv4 network with zero host bits, and its value must be a group name";
                errors.push(FieldError::new(super::path(&["bgp", "networks", network]), why));
            }
        }
        if self.enabled && self.asn == 0 {
            errors.push(FieldError::new("bgp.asn", "is missing"));
        }
        let mut addresses = BTreeSet::new();
        for (id, BgpNeighborConfig { address, password, .. }) in &self.neighbors {
            let is_printable =
                |key: &str| !key.is_empty() && key.bytes().all(|b| b.is_ascii_graphic());
            let problem =
                if address.is_unspecified() || address.is_multicast() || address.is_loopback() {
                    ("address", INVALID_NEXT_HOP)
                } else if !addresses.insert(address) {
                    ("address", "is already used by another neighbour")
                } else if !password.iter().all(|key| is_printable(key.expose())) {
                    ("password", "must be printable ASCII without spaces")
                } else {
                    continue;
                };
            errors.push(FieldError::new(
                super::path(&["bgp", "neighbors", id, problem.0]),
                problem.1,
            ));
        }
        errors
    }
}
