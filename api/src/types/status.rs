//! What one node does, now and over time.

use super::network::{Interface, SystemHealth};
use super::system::Version;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use utoipa::{IntoParams, ToSchema};

/// How the node is and what it carries. The names with `pf` are AiFw's; here they tell of nftables and
/// connection tracking.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeOverview {
    /// The rest of what the node says of itself.
    #[serde(flatten)]
    pub health: SystemHealth,
    /// Whether it has a packet side, and the kernel accepts the replicated state.
    pub pf_running: bool,
    /// Connections that the kernel tracks.
    pub pf_states: u64,
    /// Rules of the configured firewall.
    pub aifw_rules: usize,
    /// Those that are switched on.
    pub aifw_active_rules: usize,
    /// Rules of its address translation.
    pub nat_rules: usize,
    /// Packets received on all interfaces but loopback, since they were made.
    pub packets_in: u64,
    /// Packets sent.
    pub packets_out: u64,
    /// Octets received.
    pub bytes_in: u64,
    /// Octets sent.
    pub bytes_out: u64,
}

/// What runs on the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct About {
    /// Product and versions.
    #[serde(flatten)]
    pub version: Version,
    /// Commit of the source; absent when it was not built as a package.
    pub git_commit: Option<String>,
    /// When the source was last changed, in seconds since 1970: the same source gives the same programs.
    pub built_at: Option<u64>,
    /// Level of the replicated format.
    pub cluster_level: u32,
    /// The daemon's memory.
    pub memory: ProcessMemory,
}

/// Memory of the daemon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProcessMemory {
    /// In use now, in octets.
    pub resident_bytes: u64,
    /// The most that was in use, in octets.
    pub peak_bytes: u64,
}

/// The newest value of every series.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct MetricsSnapshot {
    /// The node that answered.
    pub node: String,
    /// When they were taken, in seconds since 1970; absent in the first second of the daemon.
    pub at: Option<u64>,
    /// By name, as in `/metrics/list`.
    pub values: BTreeMap<String, f64>,
}

/// The series that a node records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct MetricNames {
    /// Their names.
    pub names: Vec<String>,
    /// How many.
    pub count: usize,
}

/// Which points of a series.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct SeriesQuery {
    /// Its name.
    #[param(example = "traffic.bps_in")]
    pub name: String,
    /// How far back, in seconds; 1800 when absent.
    #[param(minimum = 1, maximum = 2_592_000)]
    pub range_secs: Option<u32>,
    /// Only the newest so many.
    #[param(minimum = 1, maximum = 10_080)]
    pub limit: Option<u32>,
}

impl SeriesQuery {
    /// The longest time that is recorded, in seconds.
    pub const RANGE_MAX: u32 = 2_592_000;
    /// The most points of one tier.
    pub const LIMIT_MAX: u32 = 10_080;

    /// How far back, in seconds.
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
    /// Its name.
    pub name: String,
    /// `live`, `short`, `mid` or `long`: the finest that reaches back far enough.
    pub tier: String,
    /// Seconds that one point stands for.
    pub interval_secs: u32,
    /// The points.
    pub points: Vec<Point>,
    /// How many.
    pub count: usize,
}

/// What a series was in one interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Point {
    /// The beginning of the interval, in seconds since 1970.
    pub t: u64,
    /// The mean.
    pub v: f64,
    /// The least.
    pub min: f64,
    /// The most.
    pub max: f64,
}

/// Which connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ConnectionQuery {
    /// At most so many; 100 when absent.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// How many to pass over first.
    #[param(maximum = 1_000_000)]
    pub offset: Option<u32>,
}

impl ConnectionQuery {
    /// The longest page.
    pub const LIMIT_MAX: u32 = 1000;
    /// The farthest page.
    pub const OFFSET_MAX: u32 = 1_000_000;

    /// Length of the page.
    #[must_use]
    pub fn limit(&self) -> u32 {
        self.limit.unwrap_or(100)
    }
}

/// The usual name of a protocol above IP.
#[must_use]
pub fn protocol_name(number: u8) -> String {
    let name = match number {
        1 => "icmp",
        6 => "tcp",
        17 => "udp",
        47 => "gre",
        50 => "esp",
        58 => "icmp6",
        132 => "sctp",
        other => return other.to_string(),
    };
    name.to_owned()
}

/// A connection that the kernel tracks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Connection {
    /// The kernel's number of it.
    pub id: u32,
    /// `tcp`, `udp`, `icmp`, or the protocol's number.
    pub protocol: String,
    /// Who opened it, as seen before translation.
    #[schema(value_type = String)]
    pub src_addr: IpAddr,
    /// Its port; 0 when the protocol has none.
    pub src_port: u16,
    /// Whom it asked.
    #[schema(value_type = String)]
    pub dst_addr: IpAddr,
    /// Its port; 0 when the protocol has none.
    pub dst_port: u16,
    /// The address that answers go to: another than `src_addr` when the source is translated.
    #[schema(value_type = String)]
    pub reply_addr: IpAddr,
    /// The port that answers go to.
    pub reply_port: u16,
    /// Of TCP, such as `established`; else `assured` once both sides have spoken, or `new`.
    pub state: String,
    /// Packets from the opener; absent unless the kernel counts them (`nf_conntrack_acct`).
    pub packets_in: Option<u64>,
    /// Packets to the opener.
    pub packets_out: Option<u64>,
    /// Octets from the opener.
    pub bytes_in: Option<u64>,
    /// Octets to the opener.
    pub bytes_out: Option<u64>,
    /// Seconds until the kernel forgets it, unless more packets come.
    pub expires_secs: u32,
}

/// A page of the connections of one node, in the kernel's order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConnectionList {
    /// The node that answered.
    pub node: String,
    /// The connections.
    pub connections: Vec<Connection>,
    /// How many are in this page.
    pub count: usize,
    /// How many the kernel tracks.
    pub total: u64,
}

/// How many lines of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct LogQuery {
    /// At most so many; 100 when absent.
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
}

impl LogQuery {
    /// As many as a node keeps.
    pub const LIMIT_MAX: u32 = 1000;

    /// How many.
    #[must_use]
    pub fn limit(&self) -> usize {
        usize::try_from(self.limit.unwrap_or(100)).unwrap_or(usize::MAX)
    }
}

/// A line that the daemon has logged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogLine {
    /// Counted since the daemon started.
    pub id: u64,
    /// When, in seconds since 1970.
    pub timestamp: u64,
    /// `error`, `warn` or `info`.
    pub level: String,
    /// The stable name of the event, as in docs/events.md; empty when it has none.
    #[schema(example = "TANDEM-CARRIER-LOST")]
    pub action: String,
    /// What happened, with its fields.
    pub details: String,
    /// The part of the daemon that said it.
    pub source: String,
}

/// What a node has logged, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LogList {
    /// The node that answered.
    pub node: String,
    /// The lines.
    pub logs: Vec<LogLine>,
    /// How many.
    pub count: usize,
}

/// What became of a node when it was told to compare its kernel with the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reloaded {
    /// The node.
    pub node: String,
    /// Whether the kernel holds the replicated state now.
    pub ok: bool,
    /// Why not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// What became of a reload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReloadResponse {
    /// Every data node.
    pub nodes: Vec<Reloaded>,
    /// How many.
    pub count: usize,
}

/// What a protocol does on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ServiceState {
    /// `pppoe`, `dhcp`, or `cluster`.
    pub name: String,
    /// Whether this node serves it now.
    pub running: bool,
    /// Whether it is configured.
    pub enabled: bool,
}

/// One second of a node, for the beginning of a graph.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LiveTick {
    /// In seconds since 1970.
    pub t: u64,
    /// By name, as in `/metrics/list`.
    pub values: BTreeMap<String, f64>,
}

/// What a node does now.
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
    /// What the node serves.
    pub services: Vec<ServiceState>,
    /// The newest value of every series.
    pub metrics: BTreeMap<String, f64>,
}

/// Something that changed in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ClusterEvent {
    /// A group has another owner, or the same one anew.
    RoleChanged {
        /// The group.
        group: String,
        /// The node that owns it.
        owner: Option<String>,
        /// How many ownerships there were.
        epoch: u64,
    },
    /// Another node leads, or none.
    LeaderChanged {
        /// The node.
        leader: Option<String>,
    },
    /// The node that the socket is connected to became fit or unfit to own groups.
    HealthChanged {
        /// The node.
        node: String,
        /// Whether it would own one.
        healthy: bool,
        /// Why not.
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
    /// What happened.
    pub event: ClusterEvent,
}

impl From<ClusterEvent> for LiveFrame {
    fn from(event: ClusterEvent) -> Self {
        Self::Cluster(ClusterFrame { channel: "cluster".to_owned(), event })
    }
}
