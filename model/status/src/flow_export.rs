//! The status of flow export.

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use utoipa::ToSchema;

/// Flow export on all data nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlowExportStatus {
    /// One in this many packets is sampled; null if no collector is configured.
    pub sampling: Option<u16>,
    /// The data nodes.
    pub nodes: Vec<FlowExportNode>,
}

/// Flow export on one data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlowExportNode {
    /// Node name.
    pub node: String,
    /// Its counters; null if the node does not respond.
    pub exporter: Option<FlowExporter>,
}

/// A node's counters. They restart with the daemon, and when `flow_export` changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlowExporter {
    /// When the counters started (Unix seconds).
    pub since: u64,
    /// Number of packet samples that were read.
    pub samples: u64,
    /// Number of samples that were lost because they were not read in time. All collectors lack them.
    pub samples_lost: u64,
    /// Why the node exports nothing although collectors are configured.
    pub failure: Option<String>,
    /// The collectors, sorted by name.
    pub collectors: Vec<FlowCollectorStatus>,
}

/// A node's counters for one collector. UDP does not confirm that datagrams have arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlowCollectorStatus {
    /// Its name in `flow_export.collectors`.
    pub name: String,
    /// Its address and port.
    #[schema(value_type = Option<String>, example = "192.0.2.20:4739")]
    pub address: Option<SocketAddr>,
    /// The node's source address; null while it has no socket.
    #[schema(value_type = Option<String>, example = "192.0.2.1")]
    pub source: Option<IpAddr>,
    /// Number of flow records sent.
    pub records: u64,
    /// Number of datagrams sent, including those with templates.
    pub datagrams: u64,
    /// Number of datagrams that could not be sent, or for which an ICMP error returned.
    pub errors: u64,
    /// The cause of the last error.
    pub last_error: Option<String>,
    /// The time of the last error (Unix seconds).
    pub last_error_at: Option<u64>,
}
