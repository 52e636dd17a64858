//! Commands that start and end a hold, and their protobuf conversions.

use super::field::message;
use super::proto;
use crate::state::Hold;
use model::{Epoch, GroupId, NodeId, Revision};
use prost::Message as _;

/// An owner's request to keep its group for a time, even without a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldRequest {
    /// The group.
    pub group: GroupId,
    /// The proposing node, which must own the group.
    pub node: NodeId,
    /// The epoch of its ownership.
    pub epoch: Epoch,
    /// How long a node waits after applying this entry before it ends the hold.
    pub duration_s: u32,
}

impl HoldRequest {
    /// Returns the request in an encoded [`super::Entry`], without decoding any other command.
    pub(crate) fn in_entry(bytes: &[u8]) -> Option<Self> {
        proto::HoldEntry::decode(bytes).ok()?.command?.hold?.try_into().ok()
    }
}

/// The end of a group's hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HoldEnd {
    /// The group.
    pub group: GroupId,
    /// The newest revision of the hold that has expired or was given up. A hold renewed since then stays.
    pub up_to: Revision,
}

message!(HoldRequest = HoldRequest, "hold" { group, node, epoch, duration_s, });
message!(HoldEnd = HoldEnd, "end_hold" { group, up_to, });
message!(Hold = SnapshotHold, "snapshot_hold" { request, revision, at = at_ms, });
