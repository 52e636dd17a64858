//! Site-to-site IPsec configuration: IKEv2 with a pre-shared key, ESP in tunnel mode.

use crate::problems::Problems;
use crate::{FieldError, Network};
use ipnet::{IpNet, Ipv4Net};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// Minimum length of a pre-shared key: a captured handshake allows offline guessing.
const KEY_CHARS_MIN: usize = 16;

/// Site-to-site IPsec, implemented by strongSwan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IpsecConfig {
    /// `false` disables all IPsec tunnels.
    pub enabled: bool,
    /// Use strongSwan's user-space ESP, for a kernel without ESP support.
    #[serde(skip_serializing_if = "super::is_default")]
    pub userspace: bool,
    /// Tunnels, by an ID made of letters, digits, `-` and `_`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tunnels: BTreeMap<String, IpsecTunnelConfig>,
}

impl Default for IpsecConfig {
    fn default() -> Self {
        Self { enabled: true, userspace: false, tunnels: BTreeMap::new() }
    }
}

/// A tunnel between `vpn.address` and the gateway of another site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IpsecTunnelConfig {
    /// Free-text description.
    #[schema(max_length = 255)]
    pub name: String,
    /// Address of the remote gateway; also its IKE identity.
    #[schema(value_type = String, format = Ipv4, example = "198.51.100.7")]
    pub remote_addr: Ipv4Addr,
    /// Pre-shared key of at least 16 characters. The API generates one for a tunnel created without it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 255)]
    pub preshared_key: Option<Secret>,
    /// Local IPv4 networks; only `vpn.address` if empty.
    #[schema(value_type = Vec<String>, format = "network", max_items = 16, example = json!(["100.64.0.0/16"]))]
    pub local_networks: Vec<Network>,
    /// Remote IPv4 networks; only `remote_addr` if empty.
    #[schema(value_type = Vec<String>, format = "network", max_items = 16, example = json!(["192.168.7.0/24"]))]
    pub remote_networks: Vec<Network>,
    /// Whether the tunnel is enabled.
    pub enabled: bool,
}

impl Default for IpsecTunnelConfig {
    fn default() -> Self {
        Self {
            name: String::new(),
            remote_addr: Ipv4Addr::UNSPECIFIED,
            preshared_key: None,
            local_networks: Vec::new(),
            remote_networks: Vec::new(),
            enabled: true,
        }
    }
}

fn ipv4_network(network: &Network) -> Option<Ipv4Net> {
    if let IpNet::V4(net) = network.get()? { Some(net) } else { None }
}

fn are_ipv4_networks(networks: &[Network]) -> bool {
    networks.iter().all(|network| ipv4_network(network).is_some())
}

/// Returns the traffic selectors of one end of a tunnel: its networks, or else only its own address.
fn traffic_selectors(networks: &[Network], endpoint: Ipv4Addr) -> Vec<Ipv4Net> {
    if networks.is_empty() {
        return vec![Ipv4Net::from(endpoint)];
    }
    networks.iter().filter_map(ipv4_network).collect()
}

impl IpsecTunnelConfig {
    /// Returns the local and remote traffic selectors, given the local endpoint address.
    #[must_use]
    pub fn networks(&self, local: Ipv4Addr) -> [Vec<Ipv4Net>; 2] {
        [
            traffic_selectors(&self.local_networks, local),
            traffic_selectors(&self.remote_networks, self.remote_addr),
        ]
    }

    fn error(&self, id: &str) -> Option<(&'static str, &'static str)> {
        const INVALID_NETWORKS: &str = "must contain only IPv4 addresses and networks";
        let is_valid_id = (1..=63).contains(&id.len())
            && id.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'));
        let address = self.remote_addr;
        if !is_valid_id {
            Some(("name", "the tunnel ID must be 1 to 63 letters, digits, '-' or '_'"))
        } else if address.is_unspecified() || address.is_multicast() || address.is_loopback() {
            Some(("remote_addr", "is not a valid gateway address"))
        } else if self.preshared_key.as_ref().is_none_or(|key| key.expose().len() < KEY_CHARS_MIN) {
            Some(("preshared_key", "is missing, or has fewer than 16 characters"))
        } else if !are_ipv4_networks(&self.local_networks) {
            Some(("local_networks", INVALID_NETWORKS))
        } else if !are_ipv4_networks(&self.remote_networks) {
            Some(("remote_networks", INVALID_NETWORKS))
        } else {
            None
        }
    }
}

impl IpsecConfig {
    /// Returns the enabled tunnels.
    pub fn enabled_tunnels(&self) -> impl Iterator<Item = (&String, &IpsecTunnelConfig)> {
        self.tunnels.iter().filter(|(_, tunnel)| self.enabled && tunnel.enabled)
    }

    /// Returns all validation errors, each with its path.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("vpn");
        let mut gateways = BTreeSet::new();
        for (id, tunnel) in &self.tunnels {
            // The remote address is also the IKE identity, so it must select one tunnel.
            let is_new_gateway = gateways.insert(tunnel.remote_addr);
            if let Some((key, why)) = tunnel.error(id) {
                problems.reject(&["ipsec", "tunnels", id, key], why);
            } else if !is_new_gateway {
                let why = "is already used by another tunnel";
                problems.reject(&["ipsec", "tunnels", id, "remote_addr"], why);
            }
        }
        problems.into_errors()
    }
}
