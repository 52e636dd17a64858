//! L2TP tunnels, and the calls of their sessions.

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr};
use utoipa::ToSchema;

/// The state of a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum L2tpTunnelState {
    /// The LAC has yet to complete the control connection.
    Connecting,
    /// It accepts calls.
    Established,
    /// It refuses new calls, and closes after the last one.
    Draining,
    /// One end has closed it. It remains briefly, for retransmissions.
    Closing,
}

impl L2tpTunnelState {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Connecting, Self::Established, Self::Draining, Self::Closing];

    /// Returns the name in the API and in metrics.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::Established => "established",
            Self::Draining => "draining",
            Self::Closing => "closing",
        }
    }
}

/// A tunnel from an L2TP access concentrator (LAC).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct L2tpTunnel {
    /// Local tunnel ID.
    pub id: u16,
    /// The LAC's ID for the tunnel.
    pub peer_id: u16,
    /// The LAC's name in `l2tp.lacs`; null if it has been removed there.
    pub lac: Option<String>,
    /// The LAC's address.
    #[schema(value_type = String, example = "198.51.100.7")]
    pub peer_address: IpAddr,
    /// The LAC's UDP port.
    pub peer_port: u16,
    /// The Host Name that the LAC has sent.
    pub host_name: String,
    /// Local endpoint address.
    #[schema(value_type = String, format = Ipv4)]
    pub local_address: Ipv4Addr,
    /// Redundancy group.
    pub group: String,
    /// State.
    pub state: L2tpTunnelState,
    /// Number of subscribers that are online.
    pub sessions: u64,
    /// Number of calls, including those that have yet to log in.
    pub calls: u64,
    /// When the LAC opened it (Unix seconds).
    pub since: u64,
}

/// All L2TP tunnels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct L2tpTunnelList {
    /// The configured endpoint address; null if L2TP is disabled.
    #[schema(value_type = Option<String>, format = Ipv4)]
    pub address: Option<Ipv4Addr>,
    /// The tunnels, sorted by group and ID.
    pub tunnels: Vec<L2tpTunnel>,
    /// Number of entries.
    pub count: usize,
}

/// The tunnel and call of an L2TP session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct L2tpCall {
    /// Local tunnel ID.
    pub tunnel_id: u16,
    /// Local session ID in the tunnel.
    pub session_id: u16,
    /// The LAC's ID for the tunnel.
    pub peer_tunnel_id: u16,
    /// The LAC's ID for the session.
    pub peer_session_id: u16,
    /// The LAC's name in `l2tp.lacs`; null if it has been removed there.
    pub lac: Option<String>,
    /// The LAC's address.
    #[schema(value_type = String, example = "198.51.100.7")]
    pub peer_address: IpAddr,
    /// The Host Name that the LAC has sent.
    pub host_name: String,
    /// Call Serial Number, which identifies the call in the LAC's log.
    pub serial_number: u32,
    /// Calling Number, if the LAC has sent one.
    pub calling_number: Option<String>,
    /// Called Number, if the LAC has sent one.
    pub called_number: Option<String>,
    /// Connect speed towards the subscriber in bits per second, if the LAC has sent one.
    pub speed_down_bps: Option<u64>,
    /// Connect speed from the subscriber in bits per second, if the LAC has sent one.
    pub speed_up_bps: Option<u64>,
}
