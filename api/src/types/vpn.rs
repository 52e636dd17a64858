//! Status of WireGuard tunnels and peers, and of IPsec tunnels.

use super::config::{PeerConfig, TunnelConfig};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use utoipa::ToSchema;

/// A WireGuard tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Tunnel {
    /// Device name.
    #[schema(example = "wg0")]
    pub id: String,
    /// The tunnel's public key, for its peers.
    pub public_key: String,
    /// Configuration, without the private key and the peers.
    pub tunnel: TunnelConfig,
    /// Number of peers.
    pub peer_count: usize,
}

/// All WireGuard tunnels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TunnelList {
    /// Entries, sorted by device name.
    pub tunnels: Vec<Tunnel>,
    /// Number of entries.
    pub count: usize,
}

/// A WireGuard peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Peer {
    /// Its key in `peers`.
    pub id: String,
    /// Configuration, without secrets.
    pub peer: PeerConfig,
    /// Whether it has a preshared key.
    pub has_preshared_key: bool,
}

/// The peers of one tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerList {
    /// Entries, sorted by ID.
    pub peers: Vec<Peer>,
    /// Number of entries.
    pub count: usize,
}

/// The address that the next peer would get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FreeAddress {
    /// Address inside the tunnel.
    #[schema(value_type = String)]
    pub address: IpAddr,
}

/// Configuration files for a peer, for `wg-quick` and the WireGuard apps. They include the private key if the API
/// generated it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerFiles {
    /// Configuration that routes all traffic through the tunnel.
    #[schema(value_type = String)]
    pub full_tunnel: Secret,
    /// Configuration that routes only the tunnel's network and its `split_routes`.
    #[schema(value_type = String)]
    pub split_tunnel: Secret,
}

/// State of a peer on the node that terminates the tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PeerState {
    /// Public key.
    pub public_key: String,
    /// Last known endpoint.
    #[schema(value_type = Option<String>)]
    pub endpoint: Option<SocketAddr>,
    /// Allowed IPs, separated by commas.
    pub allowed_ips: String,
    /// Seconds since the last handshake; null if there has been none on this node.
    pub handshake_s_ago: Option<u64>,
    /// Bytes received from the peer on this node.
    pub bytes_in: u64,
    /// Bytes sent to the peer on this node.
    pub bytes_out: u64,
    /// Persistent keepalive interval in seconds.
    pub keepalive: Option<u16>,
}

/// Status of a WireGuard tunnel and its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TunnelStatus {
    /// Node that terminates the tunnel; null if none does.
    pub node: Option<String>,
    /// Reason why the responsible node has not set up the tunnel.
    pub problem: Option<String>,
    /// State of the peers on that node.
    pub peers: Vec<PeerState>,
}

/// An IPsec tunnel, without its pre-shared key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpsecTunnel {
    /// Unique ID.
    pub id: String,
    /// Configured values.
    #[serde(flatten)]
    pub config: super::config::IpsecTunnelConfig,
    /// Local endpoint (`vpn.address`).
    #[schema(value_type = Option<String>)]
    pub local_addr: Option<std::net::Ipv4Addr>,
    /// Tunnel state.
    pub state: IpsecState,
}

/// State of an IPsec tunnel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpsecState {
    /// Node responsible for the tunnel.
    pub node: Option<String>,
    /// Whether the child SA is established.
    pub is_up: bool,
    /// Reason why that node cannot set up the tunnel.
    pub problem: Option<String>,
    /// ESP cipher.
    #[schema(example = "AES_GCM_16-256")]
    pub cipher: Option<String>,
    /// Inbound SPI.
    pub spi: Option<u32>,
    /// Bytes received on the current SA.
    pub bytes_in: u64,
    /// Bytes sent on the current SA.
    pub bytes_out: u64,
}

/// All IPsec tunnels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpsecTunnelList {
    /// Entries, sorted by ID.
    pub tunnels: Vec<IpsecTunnel>,
    /// Number of entries.
    pub count: usize,
}

/// Configuration for the remote end of a tunnel.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpsecFile {
    /// A file for strongSwan's `/etc/swanctl/conf.d`, including the pre-shared key.
    #[schema(value_type = String, format = Password)]
    pub swanctl: model::Secret,
}
