//! Cluster time and the clock offsets of the nodes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The cluster time and each node's offset from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClockInfo {
    /// Replicated cluster time (Unix seconds). Leases, tokens and all record timestamps use it.
    pub time: u64,
    /// Seconds by which the majority of node clocks are ahead of the cluster time; absent if they disagree or too few
    /// respond.
    pub offset_s: Option<i64>,
    /// Whether the cluster time is being corrected.
    pub is_being_set: bool,
    /// Seconds added to DHCP leases that were granted before the time stepped forward.
    pub leases_longer_s: u64,
    /// Whether the responding node's kernel reports its clock as synchronised, for example by NTP.
    pub synchronised: bool,
    /// Clock of each node.
    pub nodes: Vec<NodeClock>,
}

/// The clock of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeClock {
    /// Name.
    pub name: String,
    /// Seconds by which the clock is ahead of the cluster time; absent if the node does not respond.
    pub offset_s: Option<i64>,
}
