//! Health check and version responses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Health status of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HealthStatus {
    /// Everything works.
    Ok,
    /// The node responds, but lacks a quorum, a leader or a port.
    Degraded,
    /// The node belongs to no cluster yet.
    Uninitialised,
}

/// Health of this node. The endpoint is unauthenticated, so it names no other nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// Health status.
    pub status: HealthStatus,
    /// Node name.
    pub node: String,
    /// Whether it belongs to a cluster.
    pub initialised: bool,
    /// Whether it is a member that neither serves nor votes until it rejoins.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub out_of_service: bool,
    /// Whether it knows the Raft leader.
    pub has_leader: bool,
    /// Seconds since the daemon started.
    pub uptime_s: u64,
    /// Number of sessions in the replicated state.
    pub sessions: u64,
    /// Login banner (`system.banner`).
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub banner: String,
    /// Current step during startup or shutdown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "starting: 1200 of 3269 entries applied")]
    pub step: Option<String>,
    /// Problems that do not interrupt established sessions, such as a failed store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Software versions of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Version {
    /// Always `Tandem`.
    pub product: String,
    /// Version of the daemon.
    pub version: String,
    /// Version of the API.
    #[schema(example = "v1")]
    pub api: String,
    /// Name of the responding node.
    pub node: String,
    /// Version of the running kernel.
    pub kernel: String,
}
