//! What nodes tell each other of the sources that wait to be let in.

use model::{Attachment, Epoch, GroupId, UnixMs};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// A source that waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Waiting {
    /// Its address.
    pub address: Ipv4Addr,
    /// Where it was heard last.
    pub attachment: Attachment,
    /// When it was heard first.
    pub first_seen: UnixMs,
    /// When it was heard last.
    pub last_seen: UnixMs,
}

/// The whole list of a group, from the node that owns it or did so until now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Told {
    /// The group.
    pub group: GroupId,
    /// The ownership during which they were heard.
    pub epoch: Epoch,
    /// Now, by the clock that the times of the sources are of.
    pub now: UnixMs,
    /// All of them.
    pub sources: Vec<Waiting>,
}
