//! VPN configuration: the shared endpoint address and WireGuard tunnels.

use super::{Configuration, IpsecConfig};
use crate::problems::{Problems, too_many};
use crate::{FieldError, InterfaceAddress, Network, Section};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ipnet::IpNet;
use model::{Pool, Secret};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 8,
    errors: |config, pools| {
        let mut errors = config.vpn_errors(pools);
        errors.extend(too_many("vpn.ipsec.tunnels", &config.vpn.ipsec.tunnels, 64));
        errors
    },
    ..Section::new("vpn")
}];

const TUNNELS_MAX: usize = 16;
const PEERS_MAX: usize = 1000;
const INVALID_KEY: &str = "is not a WireGuard key: 44 Base64 characters, as printed by `wg genkey`";
const INVALID_NETWORKS: &str = "must contain only addresses and networks";

/// VPN tunnels. They terminate on the active node of one redundancy group and fail over with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct VpnConfig {
    /// Endpoint address that peers connect to. The core must route it to the group's core address, as it does the
    /// pools. Do not assign it to an interface.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Ipv4, example = "203.0.113.250")]
    pub address: Option<Ipv4Addr>,
    /// Redundancy group that the tunnels follow; default: the first group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// WireGuard tunnels, by device name: `wg0`, `wg1` and so on.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub wireguard: BTreeMap<String, TunnelConfig>,
    /// Site-to-site IPsec.
    #[serde(skip_serializing_if = "super::is_default")]
    pub ipsec: IpsecConfig,
    /// TCP and UDP ports of the node that tunnel peers may reach, such as 8443 for the API. Ping, DNS and NTP are always
    /// allowed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 32)]
    pub open_ports: Vec<u16>,
}

/// A WireGuard tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TunnelConfig {
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub name: String,
    /// UDP listen port.
    #[schema(minimum = 1, example = 51820)]
    pub listen_port: u16,
    /// The gateway's address inside the tunnel, with prefix length.
    #[schema(value_type = String, max_length = 63, example = "10.10.0.1/24")]
    pub address: InterfaceAddress,
    /// The gateway's private key. The API generates one for a tunnel created without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 64)]
    pub private_key: Option<Secret>,
    /// DNS servers for the peers' configuration files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, max_items = 4)]
    pub dns: Vec<IpAddr>,
    /// MTU in bytes; default 1420.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1280, maximum = 9000)]
    pub mtu: Option<u16>,
    /// Networks that split-tunnel peers route through the tunnel, in addition to the tunnel's own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 64)]
    pub split_routes: Vec<Network>,
    /// Whether the tunnel is enabled.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// Peers, by an ID of your choice.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub peers: BTreeMap<String, PeerConfig>,
}

fn yes() -> bool {
    true
}

/// A WireGuard peer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PeerConfig {
    /// Free-text description.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub name: String,
    /// The peer's public key. The API generates a key pair for a peer created without it.
    #[schema(max_length = 64)]
    pub public_key: String,
    /// The private key of a generated pair, kept for the peer's configuration file.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 64)]
    pub private_key: Option<Secret>,
    /// Optional pre-shared key.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 64)]
    pub preshared_key: Option<Secret>,
    /// Address and port of the peer; absent if the peer initiates the connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "198.51.100.7:51820")]
    pub endpoint: Option<SocketAddr>,
    /// The peer's tunnel address, followed by the networks behind it. The API assigns the next free address to a peer
    /// created without one.
    #[schema(value_type = Vec<String>, format = "network", max_items = 64, example = json!(["10.10.0.2/32"]))]
    pub allowed_ips: Vec<Network>,
    /// Persistent keepalive interval in seconds, to keep NAT mappings open; off if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub keepalive: Option<u16>,
}

/// A network that tunnels must not overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsedNetwork {
    /// The network.
    pub network: IpNet,
    /// Its user, for error messages, such as `pool home`.
    pub used_by: String,
}

/// Decodes a Base64 WireGuard key.
#[must_use]
pub fn wireguard_key(text: &str) -> Option<[u8; 32]> {
    STANDARD.decode(text.trim()).ok()?.try_into().ok()
}

fn is_key(secret: &Secret) -> bool {
    wireguard_key(secret.expose()).is_some()
}

/// Whether this is `wg` followed by a number of at most five digits.
fn is_device_name(name: &str) -> bool {
    let Some(number) = name.strip_prefix("wg") else { return false };
    number.len() <= 5 && number.bytes().all(|b| b.is_ascii_digit()) && number.parse::<u16>().is_ok()
}

fn overlap(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

impl PeerConfig {
    /// Parses `allowed_ips`.
    pub fn networks(&self) -> impl Iterator<Item = IpNet> + '_ {
        self.allowed_ips.iter().filter_map(Network::get)
    }

    fn error(&self) -> Option<(&'static str, &'static str)> {
        if wireguard_key(&self.public_key).is_none() {
            Some(("public_key", INVALID_KEY))
        } else if self.private_key.as_ref().is_some_and(|key| !is_key(key)) {
            Some(("private_key", INVALID_KEY))
        } else if self.preshared_key.as_ref().is_some_and(|key| !is_key(key)) {
            Some(("preshared_key", INVALID_KEY))
        } else if self.allowed_ips.is_empty() || self.networks().count() < self.allowed_ips.len() {
            Some(("allowed_ips", "must be a non-empty list of addresses and networks"))
        } else {
            None
        }
    }
}

impl TunnelConfig {
    /// Creates a tunnel without a key or peers.
    #[must_use]
    pub fn new(address: InterfaceAddress, listen_port: u16) -> Self {
        Self {
            name: String::new(),
            listen_port,
            address,
            private_key: None,
            dns: Vec::new(),
            mtu: None,
            split_routes: Vec::new(),
            enabled: true,
            peers: BTreeMap::new(),
        }
    }

    /// Returns the gateway's address and prefix length inside the tunnel.
    #[must_use]
    pub fn interface_address(&self) -> Option<IpNet> {
        self.address.get()
    }

    /// Returns the networks behind peers that are outside the tunnel's own network.
    #[must_use]
    pub fn routes(&self) -> BTreeSet<IpNet> {
        let own = self.interface_address();
        let all = self.peers.values().flat_map(PeerConfig::networks);
        all.filter(|net| own.is_none_or(|own| !own.contains(net))).collect()
    }

    /// Returns the first unused address of the tunnel's network.
    #[must_use]
    pub fn free_address(&self) -> Option<IpAddr> {
        let own = self.interface_address()?;
        let used: BTreeSet<_> = self.peers.values().flat_map(PeerConfig::networks).collect();
        // The search is bounded, because an IPv6 network has too many hosts to try.
        own.hosts().take(4 * PEERS_MAX).find(|address| {
            let is_reserved = [own.addr(), own.network()].contains(address);
            !is_reserved && !used.iter().any(|net| net.contains(address))
        })
    }

    fn error(&self, device: &str) -> Option<(&'static str, &'static str)> {
        if !is_device_name(device) {
            Some(("name", "the device name must be wg0, wg1 and so on"))
        } else if self.interface_address().is_none() {
            Some(("address", "is not an address with a prefix length, such as 10.10.0.1/24"))
        } else if !self.private_key.as_ref().is_some_and(is_key) {
            Some(("private_key", INVALID_KEY))
        } else if self.split_routes.iter().any(|route| route.get().is_none()) {
            Some(("split_routes", INVALID_NETWORKS))
        } else if self.peers.len() > PEERS_MAX {
            Some(("peers", "must have at most 1000 entries"))
        } else {
            None
        }
    }

    /// Checks the peers. Only the first error of each peer is reported.
    fn check_peers(&self, device: &str, problems: &mut Problems) {
        // WireGuard identifies a peer by its public key, and routes each network to only one peer.
        let mut keys = BTreeSet::new();
        let mut networks = BTreeSet::new();
        for (id, peer) in &self.peers {
            let has_new_key = keys.insert(wireguard_key(&peer.public_key));
            let has_new_networks = peer.networks().all(|net| networks.insert(net));
            let (key, why) = if let Some(error) = peer.error() {
                error
            } else if !has_new_key {
                ("public_key", "is already used by another peer")
            } else if !has_new_networks {
                ("allowed_ips", "contains a network of another peer")
            } else {
                continue;
            };
            problems.reject(&["wireguard", device, "peers", id, key], why);
        }
    }
}

impl VpnConfig {
    /// Returns the enabled WireGuard tunnels.
    pub fn enabled(&self) -> impl Iterator<Item = (&String, &TunnelConfig)> {
        self.wireguard.iter().filter(|(_, tunnel)| tunnel.enabled)
    }

    /// Returns whether packets to `address` go into an enabled tunnel.
    #[must_use]
    pub fn reaches(&self, address: IpAddr) -> bool {
        for (_, tunnel) in self.enabled() {
            let behind_peers = tunnel.peers.values().flat_map(PeerConfig::networks);
            let mut networks = tunnel.interface_address().into_iter().chain(behind_peers);
            if networks.any(|network| network.contains(&address)) {
                return true;
            }
        }
        self.ipsec.enabled_tunnels().any(|(_, tunnel)| {
            let [_, remote] = tunnel.networks(Ipv4Addr::UNSPECIFIED);
            remote.into_iter().any(|network| IpNet::V4(network).contains(&address))
        })
    }

    /// Reports tunnels whose networks overlap each other or one of `others`. A tunnel's networks are routed into it, so
    /// an overlap would divert the other user's traffic. Disabled tunnels are checked too.
    #[must_use]
    pub fn overlap_errors(&self, others: &[UsedNetwork]) -> Vec<FieldError> {
        // The path, the ID and the networks of each tunnel.
        let mut tunnels: Vec<(String, &String, Vec<IpNet>)> = Vec::new();
        for (device, tunnel) in &self.wireguard {
            let mut own = Vec::new();
            if let Some(address) = tunnel.interface_address() {
                own.push(address.trunc());
            }
            own.extend(tunnel.routes());
            tunnels.push((super::path(&["vpn", "wireguard", device]), device, own));
        }
        for (id, tunnel) in &self.ipsec.tunnels {
            // Only the remote networks are routed into the tunnel, so the local address does not matter.
            let [_, remote] = tunnel.networks(Ipv4Addr::UNSPECIFIED);
            let own = remote.into_iter().map(IpNet::V4).collect();
            tunnels.push((super::path(&["vpn", "ipsec", "tunnels", id]), id, own));
        }

        let mut used = others.to_vec();
        let mut errors = Vec::new();
        for (at, id, own) in tunnels {
            for net in &own {
                let conflict = used.iter().find(|other| overlap(net, &other.network));
                if let Some(UsedNetwork { network, used_by }) = conflict {
                    let why = format!("its network {net} overlaps {network} of {used_by}");
                    errors.push(FieldError::new(&at, why));
                }
            }
            // The networks of one tunnel may overlap each other, so they are added only now.
            used.extend(
                own.into_iter()
                    .map(|network| UsedNetwork { network, used_by: format!("tunnel {id}") }),
            );
        }
        errors
    }
}

impl Configuration {
    /// Returns the networks of pools and groups.
    #[must_use]
    pub fn used_networks<'a>(&self, pools: impl IntoIterator<Item = &'a Pool>) -> Vec<UsedNetwork> {
        let mut all = Vec::new();
        for pool in pools {
            let public = pool
                .nat
                .iter()
                .map(|nat| ipnet::Ipv4Subnets::new(nat.public.first, nat.public.last, 0));
            let nets = pool.ip_networks().chain(public.flatten().map(IpNet::from));
            all.extend(
                nets.map(|network| UsedNetwork { network, used_by: format!("pool {}", pool.name) }),
            );
        }
        for (name, group) in &self.groups {
            if let Some(core) = group.core_address.get() {
                let used_by = format!("the core of group {name}");
                all.push(UsedNetwork { network: core.trunc(), used_by });
            }
        }
        all
    }

    /// Validates the VPN section. `pools` is empty if the pools have errors themselves.
    ///
    /// A *pool* holds subscriber addresses. A *group* is the unit of failover, and its *core address* is its virtual
    /// address on the network towards the core routers.
    pub(super) fn vpn_errors(&self, pools: &[Pool]) -> Vec<FieldError> {
        let vpn = &self.vpn;
        if *vpn == VpnConfig::default() {
            return Vec::new();
        }
        let mut problems = Problems::new("vpn");

        // Tunnels must not overlap the pools, the core networks, or the endpoint addresses of the VPN and of L2TP.
        // Traffic for those addresses would otherwise be routed into a tunnel.
        let mut used = self.used_networks(pools);
        if let Some(address) = vpn.address.map(IpAddr::from) {
            if let Some(other) = used.iter().find(|other| other.network.contains(&address)) {
                problems.reject(&["address"], &format!("belongs to {}", other.used_by));
            }
            used.push(UsedNetwork { network: address.into(), used_by: "vpn.address".to_owned() });
        } else if vpn.enabled().next().is_some() || vpn.ipsec.enabled_tunnels().next().is_some() {
            let why = "is missing: peers connect to it, and the core routes it to the group's core address";
            problems.reject(&["address"], why);
        }
        if let Some(address) = self.l2tp.address.map(IpAddr::from) {
            used.push(UsedNetwork { network: address.into(), used_by: "l2tp.address".to_owned() });
        }
        if vpn.group.as_ref().is_some_and(|name| !self.groups.contains_key(name)) {
            problems.reject(&["group"], "is not a redundancy group");
        }

        if vpn.wireguard.len() > TUNNELS_MAX {
            problems.reject(&["wireguard"], &format!("must have at most {TUNNELS_MAX} entries"));
        }
        let mut ports = BTreeSet::new();
        for (device, tunnel) in &vpn.wireguard {
            let is_new_port = ports.insert(tunnel.listen_port);
            if let Some((key, why)) = tunnel.error(device) {
                problems.reject(&["wireguard", device, key], why);
            } else if !is_new_port {
                let why = "is already used by another tunnel";
                problems.reject(&["wireguard", device, "listen_port"], why);
            }
            tunnel.check_peers(device, &mut problems);
        }

        let mut errors = problems.into_errors();
        errors.extend(vpn.ipsec.errors());
        errors.extend(vpn.overlap_errors(&used));
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn key(n: u8) -> String {
        STANDARD.encode([n; 32])
    }

    fn good() -> Value {
        let peer = json!({ "public_key": key(2), "allowed_ips": ["10.10.0.2", " 192.168.7.0/24"] });
        let tunnel = json!({
            "listen_port": 51820, "address": "10.10.0.1/24", "private_key": key(1), "peers": { "a": peer },
        });
        json!({
            "groups": { "south": { "vrid": 1, "core_address": "10.254.0.1/24", "ac_name": "a", "services": ["dhcp"] } },
            "vpn": { "address": "203.0.113.250", "wireguard": { "wg0": tunnel } },
        })
    }

    #[test]
    fn a_new_peer_gets_the_first_free_address_and_peer_networks_are_routed() {
        let config = Configuration::check(&good()).unwrap();
        let tunnel = &config.vpn.wireguard["wg0"];
        assert_eq!(tunnel.free_address(), "10.10.0.3".parse().ok());
        assert_eq!(tunnel.routes(), ["192.168.7.0/24".parse().unwrap()].into());
    }

    #[test]
    fn the_networks_of_enabled_tunnels_are_reached_through_the_vpn() {
        let mut tree = good();
        let site = json!({ "remote_addr": "198.51.100.7", "preshared_key": key(3), "remote_networks": ["192.0.2.0/24"] });
        tree["vpn"]["ipsec"] = json!({ "tunnels": { "b": site } });
        let mut vpn = Configuration::check(&tree).unwrap().vpn;
        let hosts = ["10.10.0.9", "192.168.7.1", "192.0.2.10", "198.51.100.7"];
        let hosts = hosts.map(|host| host.parse::<IpAddr>().unwrap());
        assert_eq!(hosts.map(|host| vpn.reaches(host)), [true, true, true, false]);

        vpn.ipsec.enabled = false;
        vpn.wireguard.get_mut("wg0").unwrap().enabled = false;
        assert_eq!(hosts.map(|host| vpn.reaches(host)), [false; 4]);
    }

    #[test]
    fn overlapping_networks_and_injected_arguments_are_rejected() {
        let (tunnel, peer) = ("/vpn/wireguard/wg0", "/vpn/wireguard/wg0/peers/a");
        let twin = good().pointer(peer).cloned().unwrap();
        let site = |net: &str, key: &str| {
            let b = json!({ "remote_addr": "198.51.100.7", "preshared_key": key, "remote_networks": [net] });
            json!({ "tunnels": { "b": b } })
        };
        for (at, name, value, want) in [
            (peer, "allowed_ips", json!(["0.0.0.0/0"]), "vpn.wireguard.wg0"),
            (tunnel, "address", json!("10.254.0.9/24"), "vpn.wireguard.wg0"),
            (
                peer,
                "public_key",
                json!(key(2) + "\n[Peer]"),
                "vpn.wireguard.wg0.peers.a.public_key",
            ),
            (
                peer,
                "allowed_ips",
                json!(["10.10.0.2 dev lo"]),
                "vpn.wireguard.wg0.peers.a.allowed_ips",
            ),
            ("/vpn/wireguard/wg0/peers", "b", twin, "vpn.wireguard.wg0.peers.b.public_key"),
            ("/vpn", "address", json!("10.254.0.9"), "vpn.address"),
            ("/vpn", "address", Value::Null, "vpn.address"),
            ("/vpn", "group", json!("north"), "vpn.group"),
            ("/vpn", "ipsec", site("10.10.0.0/16", &key(3)), "vpn.ipsec.tunnels.b"),
            ("/vpn", "ipsec", site("192.0.2.0/24", "short"), "vpn.ipsec.tunnels.b.preshared_key"),
            ("/vpn", "ipsec", site("a,b", &key(3)), "vpn.ipsec.tunnels.b.remote_networks"),
        ] {
            let mut tree = good();
            tree.pointer_mut(at).unwrap()[name] = value;
            assert_eq!(Configuration::check(&tree).unwrap_err()[0].path, want, "{tree}");
        }
    }
}
