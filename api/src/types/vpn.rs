//! Tunnels of WireGuard and their peers.

use super::config::{PeerConfig, TunnelConfig};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use utoipa::ToSchema;

/// A tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tunnel {
    /// The name of its device.
    #[schema(example = "wg0")]
    pub id: String,
    /// The key that its peers need.
    pub public_key: String,
    /// As it is set, without its private key and its peers.
    pub tunnel: TunnelConfig,
    /// How many peers it has.
    pub peer_count: usize,
}

/// All of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TunnelList {
    /// By device.
    pub tunnels: Vec<Tunnel>,
    /// How many there are.
    pub count: usize,
}

/// A peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Peer {
    /// Its key in `peers`.
    pub id: String,
    /// As it is set, without its secrets.
    pub peer: PeerConfig,
    /// Whether it has a preshared key.
    pub has_preshared_key: bool,
}

/// Those of one tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerList {
    /// By id.
    pub peers: Vec<Peer>,
    /// How many there are.
    pub count: usize,
}

/// The address that the next peer would get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FreeAddress {
    /// Within the tunnel.
    #[schema(value_type = String)]
    pub address: IpAddr,
}

/// Files for a peer, as `wg-quick` and the apps of WireGuard read them. They have its private key if that was made here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerFiles {
    /// All its packets go through the tunnel.
    #[schema(value_type = String)]
    pub full_tunnel: Secret,
    /// Only those for the tunnel's network and its `split_routes`.
    #[schema(value_type = String)]
    pub split_tunnel: Secret,
}

/// A peer, as the node that has the tunnel sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerState {
    /// Its key.
    pub public_key: String,
    /// Where it was heard from last.
    #[schema(value_type = Option<String>)]
    pub endpoint: Option<SocketAddr>,
    /// What it may send from, separated by commas.
    pub allowed_ips: String,
    /// Seconds since both agreed on keys; null when they never have at this node.
    pub handshake_s_ago: Option<u64>,
    /// Octets from it, at this node.
    pub bytes_in: u64,
    /// Octets to it.
    pub bytes_out: u64,
    /// Seconds between packets that keep its way open.
    pub keepalive: Option<u16>,
}

/// Where a tunnel is, and who is connected.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TunnelStatus {
    /// The node that has it; null when none has.
    pub node: Option<String>,
    /// Why the node that should have it has not.
    pub problem: Option<String>,
    /// Its peers there.
    pub peers: Vec<PeerState>,
}

/// A tunnel of IPsec, without its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpsecTunnel {
    /// Its id.
    pub id: String,
    /// What is set.
    #[serde(flatten)]
    pub config: super::config::IpsecTunnelConfig,
    /// This end: `vpn.address` of the configuration.
    #[schema(value_type = Option<String>)]
    pub local_addr: Option<std::net::Ipv4Addr>,
    /// How it is.
    pub state: IpsecState,
}

/// How a tunnel of IPsec is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpsecState {
    /// The node that is to have it.
    pub node: Option<String>,
    /// Whether both ends have keys for packets.
    pub is_up: bool,
    /// Why that node cannot set it up.
    pub problem: Option<String>,
    /// The cipher of packets.
    #[schema(example = "AES_GCM_16-256")]
    pub cipher: Option<String>,
    /// The number that packets to this end bear (SPI).
    pub spi: Option<u32>,
    /// Octets that came, under the present keys.
    pub bytes_in: u64,
    /// Octets that went.
    pub bytes_out: u64,
}

/// All tunnels of IPsec.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpsecTunnelList {
    /// By id.
    pub tunnels: Vec<IpsecTunnel>,
    /// How many.
    pub count: usize,
}

/// What the other end of a tunnel needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpsecFile {
    /// A file for strongSwan's `/etc/swanctl/conf.d`, with the key.
    #[schema(value_type = String, format = Password)]
    pub swanctl: model::Secret,
}
