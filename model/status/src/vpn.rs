//! The state of WireGuard and IPsec tunnels.

use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use utoipa::ToSchema;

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
