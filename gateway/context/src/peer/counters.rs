//! Peer messages that replicate session counters.

use dataplane::Counters;
use model::{Epoch, GroupId, Revision, SessionId};
use serde::{Deserialize, Serialize};

/// Maximum records per frame, each about 50 bytes of JSON.
pub const RECORDS_MAX: usize = 1000;

/// A session's totals: session ID, bytes up, packets up, bytes down, packets down, dropped up, dropped down. An array
/// keeps frames of a thousand records small.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Record([u64; 7]);

impl Record {
    /// Creates the record of a session.
    #[must_use]
    pub fn new(id: SessionId, total: Counters) -> Self {
        let Counters { bytes_up, packets_up, bytes_down, packets_down, dropped_up, dropped_down } =
            total;
        Self([id.0, bytes_up, packets_up, bytes_down, packets_down, dropped_up, dropped_down])
    }

    /// Returns the session and its counters.
    #[must_use]
    pub fn read(self) -> (SessionId, Counters) {
        let [id, bytes_up, packets_up, bytes_down, packets_down, dropped_up, dropped_down] = self.0;
        let total =
            Counters { bytes_up, packets_up, bytes_down, packets_down, dropped_up, dropped_down };
        (SessionId(id), total)
    }
}

/// Session counters of one group, sent by its current or outgoing owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame {
    /// The group.
    pub group: GroupId,
    /// The epoch in which they were counted.
    pub epoch: Epoch,
    /// The revision that a receiver must have applied to know this epoch and all these sessions. Always the revision of
    /// a change, which every node reaches.
    pub revision: Revision,
    /// The sender has closed its fence, and these are the final counters of its epoch.
    pub last: bool,
    /// At most [`RECORDS_MAX`].
    pub records: Vec<Record>,
}

/// Response to a [`Frame`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum Ack {
    /// The receiver has stored at least these counters.
    Kept {
        /// Changes when the receiver restarts and loses its stored counters.
        incarnation: u64,
        /// The receiver's counters for these sessions at the start of the sender's epoch, where the sender may lack
        /// them.
        before: Vec<Record>,
        /// The receiver's counters that exceed the sender's and whose epoch is unknown. They may include what the
        /// sender sent to an earlier process of the receiver.
        above: Vec<Record>,
    },
    /// The group has another owner.
    Stale {
        /// The current epoch.
        epoch: Epoch,
    },
}

/// An LCP echo of a session, with its round-trip time in ms if it was answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Echo(pub SessionId, pub Option<u32>);
