//! Failover reasons and outage measurement.

use serde::{Deserialize, Serialize};

/// The reason a group moved to its active node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MoveReason {
    /// An operator requested the move.
    #[default]
    Operator,
    /// The group had no active node: it is new, or that node was removed from the cluster.
    NoOwner,
    /// The previous node stopped renewing its quorum lease.
    OwnerLost,
    /// The previous node could not forward, for example after it lost carrier.
    GivenUp,
    /// The previous node was drained for maintenance.
    Drained,
    /// The previous node's daemon shut down cleanly.
    Stopping,
    /// The previous node had a fault or had lost ports, and a better one was available.
    BetterFound,
    /// The new node is preferred for this group.
    Preferred,
}

impl MoveReason {
    /// Returns the stable name used in the API.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Operator => "operator",
            Self::NoOwner => "no_owner",
            Self::OwnerLost => "owner_lost",
            Self::GivenUp => "given_up",
            Self::Drained => "drained",
            Self::Stopping => "stopping",
            Self::BetterFound => "better_found",
            Self::Preferred => "preferred",
        }
    }

    /// Whether the previous node served the group until the new one was chosen.
    #[must_use]
    pub fn is_planned(self) -> bool {
        match self {
            Self::Operator
            | Self::Drained
            | Self::Stopping
            | Self::BetterFound
            | Self::Preferred => true,
            Self::NoOwner | Self::OwnerLost | Self::GivenUp => false,
        }
    }
}

/// The time for which a group had no open fence during a takeover. The new active node measures it with its own voter,
/// so no clocks are compared across nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FenceGap {
    /// Milliseconds since the previous fence closed, as set by the previous node's last renewal or release.
    pub shut_ms: u64,
    /// Milliseconds since that last renewal or release.
    pub unheard_ms: u64,
}
