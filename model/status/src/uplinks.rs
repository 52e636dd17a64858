//! The health of a node's uplinks, and the flows that they carry.

use config::UplinkPolicyConfig;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use utoipa::ToSchema;

/// State of a gateway according to its probes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum GatewayState {
    /// Not probed yet, or disabled. An enabled gateway is used in this state.
    #[default]
    Unknown,
    /// Healthy.
    Up,
    /// In use, but with packet loss or high latency.
    Warning,
    /// Failed and not in use.
    Down,
}

impl GatewayState {
    /// Returns the name used in the API.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Up => "up",
            Self::Warning => "warning",
            Self::Down => "down",
        }
    }
}

/// Health of a gateway, from one node's last 20 probes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GatewayHealth {
    /// Gateway state.
    pub state: GatewayState,
    /// Average round-trip time in milliseconds.
    pub rtt_ms: Option<f64>,
    /// Jitter in milliseconds: the average difference between consecutive round-trip times.
    pub jitter_ms: Option<f64>,
    /// Probe loss in percent.
    pub loss_pct: Option<f64>,
    /// End of the last probe (Unix seconds).
    pub probed_at: Option<u64>,
    /// Error of the last probe.
    pub problem: Option<String>,
}

/// A change of a gateway's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GatewayEvent {
    /// Time of the change (Unix seconds).
    pub at: u64,
    /// Previous state.
    pub from: GatewayState,
    /// New state.
    pub to: GatewayState,
    /// Reason for the change.
    pub reason: String,
}

/// Probe statistics for one minute or one hour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GatewaySample {
    /// Start of the interval (Unix seconds).
    pub at: u64,
    /// Number of probes.
    pub samples: u32,
    /// Average round-trip time in milliseconds.
    pub rtt_avg: Option<f64>,
    /// 95th percentile of the round-trip time, in milliseconds.
    pub rtt_p95: Option<f64>,
    /// 99th percentile of the round-trip time, in milliseconds.
    pub rtt_p99: Option<f64>,
    /// Average jitter in milliseconds.
    pub jitter_avg: Option<f64>,
    /// Probe loss in percent.
    pub loss_pct: f64,
    /// Seconds for which the gateway was in use.
    pub up_seconds: u64,
}

/// History of a gateway on one node, since the node started or the gateway's address changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct GatewayHistory {
    /// The reporting node: the active node of the first redundancy group.
    pub node: String,
    /// The last 100 state changes, newest first.
    pub events: Vec<GatewayEvent>,
    /// Probe statistics, oldest first.
    pub samples: Vec<GatewaySample>,
}

/// Time range of probe statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum SlaWindow {
    /// One day at one-minute resolution.
    #[default]
    #[serde(rename = "24h")]
    Day,
    /// One week at one-hour resolution.
    #[serde(rename = "7d")]
    Week,
    /// 30 days at one-hour resolution.
    #[serde(rename = "30d")]
    Month,
}

/// Uplink status of one data node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct NodeUplinks {
    /// Node name.
    pub node: String,
    /// Health of the enabled gateways, by ID.
    pub gateways: BTreeMap<String, GatewayHealth>,
    /// Active gateways of each group.
    pub groups: BTreeMap<String, Vec<String>>,
    /// Error programming the kernel, if any.
    pub problem: Option<String>,
}

/// The route of a flow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlowWay {
    /// Configuration item that selected the route, such as `policies.video`; absent for the host's routes.
    pub by: Option<String>,
    /// IDs of the gateways among which the kernel chooses; empty for a static route or a host route.
    pub gateways: Vec<String>,
    /// Routing table number of the instance, if one is used.
    pub fib_number: Option<u32>,
}

/// An IPv4 flow of a subscriber.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UplinkFlow {
    /// `tcp`, `udp`, `icmp`, or a number.
    pub protocol: String,
    /// Address and port of the subscriber.
    #[schema(value_type = String)]
    pub src: SocketAddr,
    /// Remote address and port.
    #[schema(value_type = String)]
    pub dst: SocketAddr,
    /// Bytes in both directions, if the kernel counts them.
    pub bytes: Option<u64>,
    /// Current route.
    pub way: FlowWay,
    /// In a preview, the route under the proposed policies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub future_way: Option<FlowWay>,
}

/// Flows tracked by the data nodes: those behind CGNAT, or all flows while there are firewall rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct UplinkFlowList {
    /// Flows; at most 1,000 per node.
    pub flows: Vec<UplinkFlow>,
    /// Number of entries.
    pub count: usize,
    /// Whether flows may be missing: each node examines at most 20,000, and a node may not respond.
    pub is_partial: bool,
}

/// Proposed policies that replace all current ones in a preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PreviewRequest {
    /// Entries, sorted by ID.
    pub policies: BTreeMap<String, UplinkPolicyConfig>,
}
