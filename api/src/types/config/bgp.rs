//! BGP: how the core learns where subscribers are.

use super::route::NO_ROUTER;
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
    /// Whether FRR runs for it, in the place of the machine's own.
    pub enabled: bool,
    /// The number of your autonomous system.
    #[schema(example = 65001)]
    pub asn: u32,
    /// Routers of the core, by ids of your choice.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub neighbors: BTreeMap<String, BgpNeighborConfig>,
    /// More IPv4 networks, such as those behind subscribers, each with the name of the group that has it.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(example = json!({"192.0.2.0/24": "south"}))]
    pub networks: BTreeMap<String, String>,
}

/// A router that every data node has a session with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BgpNeighborConfig {
    /// Its address on the core network.
    #[schema(value_type = String, format = Ipv4, example = "10.254.0.254")]
    pub address: Ipv4Addr,
    /// The number of its autonomous system.
    #[schema(minimum = 1, example = 65000)]
    pub asn: u32,
    /// The key that signs the session's segments (RFC 2385).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 80)]
    pub password: Option<Secret>,
}

impl BgpConfig {
    /// What is wrong, each with its path.
    pub(super) fn errors(&self, groups: &BTreeMap<String, super::GroupConfig>) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for (network, group) in &self.networks {
            if network.parse::<model::Ipv4Net>().is_err() || !groups.contains_key(group) {
                let why = "is no IPv4 network with host bits zero, or its value is no group";
                errors.push(FieldError::new(super::path(&["bgp", "networks", network]), why));
            }
        }
        if self.enabled && self.asn == 0 {
            errors.push(FieldError::new("bgp.asn", "is missing"));
        }
        let mut addresses = BTreeSet::new();
        for (id, BgpNeighborConfig { address, password, .. }) in &self.neighbors {
            let is_word = |key: &str| !key.is_empty() && key.bytes().all(|b| b.is_ascii_graphic());
            let wrong =
                if address.is_unspecified() || address.is_multicast() || address.is_loopback() {
                    ("address", NO_ROUTER)
                } else if !addresses.insert(address) {
                    ("address", "is another neighbour's")
                } else if !password.iter().all(|key| is_word(key.expose())) {
                    ("password", "has a space or something else than ASCII")
                } else {
                    continue;
                };
            errors.push(FieldError::new(super::path(&["bgp", "neighbors", id, wrong.0]), wrong.1));
        }
        errors
    }
}
