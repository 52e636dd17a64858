//! Status of WireGuard tunnels and peers, and of IPsec tunnels.

use super::config::{PeerConfig, TunnelConfig};
use model::Secret;
use serde::{Deserialize, Serialize};
pub use status::vpn::{IpsecState, PeerState, TunnelStatus};
use std::net::IpAddr;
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
