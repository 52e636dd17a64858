//! Peer messages about hosts awaiting admission.

use model::{Attachment, Epoch, GroupId, UnixMs};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// An unknown host awaiting admission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingHost {
    /// Its address.
    pub address: Ipv4Addr,
    /// Where it was last seen.
    pub attachment: Attachment,
    /// When it was first seen.
    pub first_seen: UnixMs,
    /// When it was last seen.
    pub last_seen: UnixMs,
}

/// A group's full list of pending hosts, sent by its current or outgoing owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingHostsReport {
    /// The group.
    pub group: GroupId,
    /// The epoch in which they were seen.
    pub epoch: Epoch,
    /// The sender's current time, on the same clock as the hosts' timestamps.
    pub now: UnixMs,
    /// The pending hosts.
    pub sources: Vec<PendingHost>,
}
