//! Node status, metrics, conntrack entries, logs and live updates.

use super::network::{Interface, SystemHealth};
use super::system::Version;
use serde::{Deserialize, Serialize};
pub use status::firewall::protocol_name;
use std::collections::BTreeMap;
use std::net::IpAddr;
use utoipa::{IntoParams, ToSchema};

/// Status and traffic totals of a node. The `pf` field names come from AiFw; here they refer to nftables and conntrack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeOverview {
    /// Node health.
    #[serde(flatten)]
    pub health: SystemHealth,
    /// Whether the node has a data plane and its kernel accepts the replicated state.
    pub pf_running: bool,
    /// Number of conntrack entries.
    pub pf_states: u64,
    /// Number of configured filter rules.
    pub aifw_rules: usize,
    /// Number of enabled filter rules.
    pub aifw_active_rules: usize,
    /// Number of NAT rules.
    pub nat_rules: usize,
    /// Packets received on all interfaces except loopback since they were created.
    pub packets_in: u64,
    /// Packets sent.
    pub packets_out: u64,
    /// Bytes received.
    pub bytes_in: u64,
    /// Bytes sent.
    pub bytes_out: u64,
}

/// Software version and build information.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct About {
    /// Product and versions.
    #[serde(flatten)]
    pub version: Version,
    /// Source commit; absent if the build could not determine it.
    pub git_commit: Option<String>,
    /// Time of the last source change (Unix seconds). Builds are reproducible, so this stands in for the build time.
    pub built_at: Option<u64>,
    /// Feature level of the replicated state format.
    pub cluster_level: u32,
    /// The daemon's memory.
    pub memory: ProcessMemory,
}

/// Memory of the daemon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessMemory {
    /// Current resident size in bytes.
    pub resident_bytes: u64,
    /// Peak resident size in bytes.
    pub peak_bytes: u64,
}

/// The newest value of every series.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricsSnapshot {
    /// Name of the responding node.
    pub node: String,
    /// Sample time (Unix seconds); absent during the daemon's first second.
    pub at: Option<u64>,
    /// By name, as in `/metrics/list`.
    pub values: BTreeMap<String, f64>,
}

/// The series that a node records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MetricNames {
    /// Series names.
    pub names: Vec<String>,
    /// Number of entries.
    pub count: usize,
    /// How many seconds the series reach back.
    #[serde(default)]
    pub recorded_s: u64,
}

/// Time series query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SeriesQuery {
    /// Series name.
    #[param(example = "traffic.bps_in")]
    pub name: String,
    /// Time range in seconds; default 1800.
    #[param(minimum = 1, maximum = 2_592_000)]
    pub range_secs: Option<u32>,
    /// End of the range (Unix seconds); default now.
    pub until: Option<u64>,
    /// Return only this many of the newest points.
    #[param(minimum = 1, maximum = 10_080)]
    pub limit: Option<u32>,
}

impl SeriesQuery {
    /// Retention of the longest tier, in seconds.
    pub const RANGE_MAX: u32 = 2_592_000;
    /// Maximum number of points in one tier.
    pub const LIMIT_MAX: u32 = 10_080;

    /// Returns the time range in seconds.
    #[must_use]
    pub fn range_secs(&self) -> u32 {
        self.range_secs.unwrap_or(1800)
    }
}

/// A series, oldest point first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Series {
    /// The node that recorded it.
    pub node: String,
    /// Name.
    pub name: String,
    /// `live`, `short`, `mid` or `long`: the finest tier that covers the range.
    pub tier: String,
    /// Seconds per point.
    pub interval_secs: u32,
    /// The points.
    pub points: Vec<Point>,
    /// Number of entries.
    pub count: usize,
}

/// One interval of a time series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Point {
    /// Start of the interval (Unix seconds).
    pub t: u64,
    /// Average.
    pub v: f64,
    /// Minimum.
    pub min: f64,
    /// Maximum.
    pub max: f64,
}

/// Pagination of the connection list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ConnectionQuery {
    /// Maximum number of entries; default 100.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Number of entries to skip.
    #[param(maximum = 1_000_000)]
    pub offset: Option<u32>,
}

impl ConnectionQuery {
    /// Maximum page size.
    pub const LIMIT_MAX: u32 = 1000;
    /// Maximum offset.
    pub const OFFSET_MAX: u32 = 1_000_000;

    /// Returns the page size.
    #[must_use]
    pub fn limit(&self) -> u32 {
        self.limit.unwrap_or(100)
    }
}

/// A conntrack entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Connection {
    /// Conntrack ID.
    pub id: u32,
    /// `tcp`, `udp`, `icmp`, or the protocol's number.
    pub protocol: String,
    /// Address of the initiator, before NAT.
    #[schema(value_type = String)]
    pub src_addr: IpAddr,
    /// Source port; 0 if the protocol has no ports.
    pub src_port: u16,
    /// Destination address.
    #[schema(value_type = String)]
    pub dst_addr: IpAddr,
    /// Destination port; 0 if the protocol has no ports.
    pub dst_port: u16,
    /// Address that replies are sent to; differs from `src_addr` under source NAT.
    #[schema(value_type = String)]
    pub reply_addr: IpAddr,
    /// Port that replies are sent to.
    pub reply_port: u16,
    /// TCP state, such as `established`. For other protocols, `assured` after traffic in both directions, otherwise
    /// `new`.
    pub state: String,
    /// Packets from the initiator; absent unless `nf_conntrack_acct` is enabled.
    pub packets_in: Option<u64>,
    /// Packets to the initiator.
    pub packets_out: Option<u64>,
    /// Bytes from the initiator.
    pub bytes_in: Option<u64>,
    /// Bytes to the initiator.
    pub bytes_out: Option<u64>,
    /// Seconds until the entry expires without further traffic.
    pub expires_secs: u32,
}

/// A page of the connections of one node, in the kernel's order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConnectionList {
    /// Name of the responding node.
    pub node: String,
    /// The connections.
    pub connections: Vec<Connection>,
    /// Number of entries on this page.
    pub count: usize,
    /// Total number of conntrack entries.
    pub total: u64,
}

/// Daemon log query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct LogQuery {
    /// Maximum number of lines; default 100.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
}

impl LogQuery {
    /// Maximum limit: the number of lines that a node retains.
    pub const LIMIT_MAX: u32 = 1000;

    /// Returns the requested limit or the default.
    #[must_use]
    pub fn limit(&self) -> usize {
        usize::try_from(self.limit.unwrap_or(100)).unwrap_or(usize::MAX)
    }
}

/// A line of the daemon log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLine {
    /// Sequence number since the daemon started.
    pub id: u64,
    /// Time (Unix seconds).
    pub timestamp: u64,
    /// `error`, `warn` or `info`.
    pub level: String,
    /// Stable event ID, as in docs/reference/events.md; empty if there is none.
    #[schema(example = "TANDEM-CARRIER-LOST")]
    pub action: String,
    /// Message with its fields.
    pub details: String,
    /// Daemon module that logged the line.
    pub source: String,
}

/// The daemon log of a node, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogList {
    /// Name of the responding node.
    pub node: String,
    /// The lines.
    pub logs: Vec<LogLine>,
    /// Number of entries.
    pub count: usize,
}

/// Result of resynchronising a node's kernel with the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reloaded {
    /// Node name.
    pub node: String,
    /// Whether the kernel now matches the replicated state.
    pub ok: bool,
    /// Error, if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Result of a reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReloadResponse {
    /// Every data node.
    pub nodes: Vec<Reloaded>,
    /// Number of entries.
    pub count: usize,
}

/// State of a service on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceState {
    /// `pppoe`, `dhcp`, or `cluster`.
    pub name: String,
    /// Whether this node serves it now.
    pub running: bool,
    /// Whether it is configured.
    pub enabled: bool,
}

/// One second of a node's metrics, to prefill graphs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LiveTick {
    /// Sample time (Unix seconds).
    pub t: u64,
    /// By name, as in `/metrics/list`.
    pub values: BTreeMap<String, f64>,
}

/// Current status of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StatusUpdate {
    /// As in `GET /api/v1/status`.
    pub status: NodeOverview,
    /// As in `GET /api/v1/system/info`.
    pub system: super::machine::MachineInfo,
    /// The first 50 connections, as in `GET /api/v1/connections`.
    pub connections: Vec<Connection>,
    /// As in `GET /api/v1/interfaces`.
    pub interfaces: Vec<Interface>,
    /// Services of the node.
    pub services: Vec<ServiceState>,
    /// The newest value of every series.
    pub metrics: BTreeMap<String, f64>,
}

/// A change in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ClusterEvent {
    /// A group has a new active node, or the same one in a new epoch.
    RoleChanged {
        /// Group name.
        group: String,
        /// The active node.
        owner: Option<String>,
        /// Ownership epoch.
        epoch: u64,
    },
    /// The Raft leader changed or was lost.
    LeaderChanged {
        /// The new leader, if any.
        leader: Option<String>,
    },
    /// The connected node became eligible or ineligible to be active.
    HealthChanged {
        /// Node name.
        node: String,
        /// Whether the node is eligible.
        healthy: bool,
        /// Reason why it is not.
        reason: Option<String>,
    },
}

/// A frame of `GET /api/v1/ws`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum LiveFrame {
    /// About the node.
    Node(NodeFrame),
    /// About the cluster.
    Cluster(ClusterFrame),
}

/// A frame about the node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum NodeFrame {
    /// The first frame: at most the last 600 seconds.
    History {
        /// Oldest first.
        data: Vec<LiveTick>,
    },
    /// Once a second.
    StatusUpdate(Box<StatusUpdate>),
}

/// A frame about the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClusterFrame {
    /// Always `cluster`.
    #[schema(example = "cluster")]
    pub channel: String,
    /// The event.
    pub event: ClusterEvent,
}

impl From<ClusterEvent> for LiveFrame {
    fn from(event: ClusterEvent) -> Self {
        Self::Cluster(ClusterFrame { channel: "cluster".to_owned(), event })
    }
}
