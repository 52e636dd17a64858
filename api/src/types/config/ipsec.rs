//! Tunnels of IPsec to other sites: IKEv2 with a key that both have, and ESP in tunnel mode.

use super::network;
use crate::types::FieldError;
use ipnet::{IpNet, Ipv4Net};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// Fewest characters of a key: whoever hears a handshake can try keys at leisure.
const KEY_CHARS_MIN: usize = 16;

/// IPsec, by strongSwan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IpsecConfig {
    /// `false` switches all its tunnels off.
    pub enabled: bool,
    /// Whether strongSwan itself encrypts, for a kernel without ESP. It needs `/dev/net/tun`, which the package's unit does not give.
    #[serde(skip_serializing_if = "super::is_default")]
    pub userspace: bool,
    /// By ids of letters, digits, `-` and `_`.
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
    /// Words about it.
    #[schema(max_length = 255)]
    pub name: String,
    /// The address of that gateway, by which it also names itself.
    #[schema(value_type = String, format = Ipv4, example = "198.51.100.7")]
    pub remote_addr: Ipv4Addr,
    /// The key that both have, of at least 16 characters. The API makes one for a tunnel that comes without.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 255)]
    pub preshared_key: Option<Secret>,
    /// IPv4 networks on this side; `vpn.address` alone when empty.
    #[schema(max_items = 16, example = json!(["100.64.0.0/16"]))]
    pub local_networks: Vec<String>,
    /// Those on the other side; `remote_addr` alone when empty.
    #[schema(max_items = 16, example = json!(["192.168.7.0/24"]))]
    pub remote_networks: Vec<String>,
    /// Whether it is there.
    pub enabled: bool,
}

impl Default for IpsecTunnelConfig {
    fn default() -> Self {
        let (name, preshared_key, local_networks, remote_networks) = Default::default();
        let remote_addr = Ipv4Addr::UNSPECIFIED;
        Self { name, remote_addr, preshared_key, local_networks, remote_networks, enabled: true }
    }
}

fn ipv4_network(text: &str) -> Option<Ipv4Net> {
    if let IpNet::V4(net) = network(text.trim())? { Some(net.trunc()) } else { None }
}

impl IpsecTunnelConfig {
    /// The networks on this side and on the other one, when peers dial that address.
    #[must_use]
    pub fn networks(&self, own: Ipv4Addr) -> [Vec<Ipv4Net>; 2] {
        [(&self.local_networks, own), (&self.remote_networks, self.remote_addr)].map(
            |(all, end)| {
                let end = all.is_empty().then(|| Ipv4Net::from(end));
                all.iter().filter_map(|text| ipv4_network(text)).chain(end).collect()
            },
        )
    }

    fn error(&self, id: &str) -> Option<(&'static str, &'static str)> {
        const NO_NETWORK: &str = "has something that is no IPv4 address and no network";
        let are_networks = |all: &[String]| all.iter().all(|text| ipv4_network(text).is_some());
        let is_id = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_');
        let address = self.remote_addr;
        if id.is_empty() || id.len() > 63 || !id.bytes().all(is_id) {
            Some(("name", "belongs to an id that is not 1 to 63 of letters, digits, '-' and '_'"))
        } else if address.is_unspecified() || address.is_multicast() || address.is_loopback() {
            Some(("remote_addr", "is not the address of a gateway"))
        } else if self.preshared_key.as_ref().is_none_or(|key| key.expose().len() < KEY_CHARS_MIN) {
            Some(("preshared_key", "is missing, or has fewer than 16 characters"))
        } else if !are_networks(&self.local_networks) {
            Some(("local_networks", NO_NETWORK))
        } else if !are_networks(&self.remote_networks) {
            Some(("remote_networks", NO_NETWORK))
        } else {
            None
        }
    }
}

impl IpsecConfig {
    /// The tunnels that are to be there.
    pub fn in_force(&self) -> impl Iterator<Item = (&String, &IpsecTunnelConfig)> {
        self.tunnels.iter().filter(|(_, tunnel)| self.enabled && tunnel.enabled)
    }

    /// What is wrong, each with its path.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut gateways = BTreeSet::new();
        let wrong = |(id, tunnel): (&String, &IpsecTunnelConfig)| {
            let twice = !gateways.insert(tunnel.remote_addr);
            let twice = twice.then_some(("remote_addr", "is another tunnel's"));
            let (key, why) = tunnel.error(id).or(twice)?;
            Some(FieldError::new(super::path(&["vpn", "ipsec", "tunnels", id, key]), why))
        };
        self.tunnels.iter().filter_map(wrong).collect()
    }
}
