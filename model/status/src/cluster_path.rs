//! Network paths between cluster members.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;
use utoipa::ToSchema;

/// The addresses that a path joins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PathKind {
    /// The two members' cluster addresses, usually on the management network.
    Primary,
    /// Additional addresses, by default on the core network.
    Additional,
}

impl fmt::Display for PathKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Primary => "primary",
            Self::Additional => "additional",
        })
    }
}

/// State of one network path from a member to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PathStatus {
    /// Name of the other member.
    pub to: String,
    /// `primary` or `additional`.
    pub kind: PathKind,
    /// This member's address.
    #[schema(value_type = String, example = "192.0.2.1")]
    pub local_address: IpAddr,
    /// The other member's address.
    #[schema(value_type = String, example = "192.0.2.2")]
    pub remote_address: IpAddr,
    /// Whether the other member responds on this path. Quorum lease messages use all paths that are up.
    pub up: bool,
    /// Seconds for which the path has been down. Absent while it is up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_s: Option<u64>,
    /// Whether Raft, forwarded writes and requests to the other member use this path.
    pub carries_raft: bool,
}

impl PathStatus {
    /// Longer than a new path takes to come up, or a node to recognise that a full core port is the cause.
    pub const HOLD_DOWN_S: u64 = 5;

    /// Returns whether the path has been down for long enough to be logged and reported.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        !self.up && self.down_s.is_none_or(|down_s| down_s >= Self::HOLD_DOWN_S)
    }
}
