//! The load of the shared limits on a node.

use super::up_then_down::UpThenDown;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The share of a limit that is not full.
pub const FULL_SHARE_PERMILLE: u16 = 1000;

/// One direction of a shared limit on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Bytes forwarded since the daemon installed the limit.
    pub bytes: u64,
    /// Packets dropped in that time.
    pub dropped: u64,
    /// The rate between the last two readings.
    pub bps: u64,
    /// The part of their rates that the limit leaves its members.
    pub share_permille: u16,
}

impl Default for Load {
    fn default() -> Self {
        Self { bytes: 0, dropped: 0, bps: 0, share_permille: FULL_SHARE_PERMILLE }
    }
}

/// Upload and download by the limit's name. Limits that have had no traffic are absent.
pub type Loads = BTreeMap<String, UpThenDown<Load>>;
