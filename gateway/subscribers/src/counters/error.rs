//! Errors of counter replication.

use context::peer::RequestError;
use context::peer::counters::RECORDS_MAX;
use model::{Epoch, GroupId, NodeId, Revision};
use tokio::sync::watch::error::RecvError;

/// A failure to replicate or read sessions' counters.
#[derive(Debug, thiserror::Error)]
pub enum CounterError {
    /// The frame is too large.
    #[error("{0} records, at most {RECORDS_MAX}")]
    TooManyRecords(usize),
    /// The ledger has no owner for the frame's group.
    #[error("group {0} has no owner")]
    FrameWithoutOwner(GroupId),
    /// This node lags behind the frame.
    #[error("revision {0} is not applied here yet")]
    RevisionNotApplied(Revision),
    /// There is no owner to read from.
    #[error("the group has no owner")]
    NoOwner,
    /// The session no longer exists.
    #[error("the session has ended")]
    SessionEnded,
    /// The group's fence is closed on this node.
    #[error("this node does not own the group")]
    NotOwner,
    /// The ledger lags behind the quorum lease.
    #[error("the change of owner is not applied here yet")]
    OwnerNotApplied,
    /// A peer had higher counters at every attempt.
    #[error("peers keep reporting higher counters")]
    PeersAhead,
    /// Too many peers failed.
    #[error("no quorum confirmed the counters")]
    NoQuorum,
    /// Too few peers responded in time.
    #[error("no quorum in time")]
    QuorumTimeout,
    /// A peer rejected the frame's epoch.
    #[error("node {node} knows of epoch {epoch}")]
    StaleEpoch {
        /// The peer.
        node: NodeId,
        /// Its current epoch.
        epoch: Epoch,
    },
    /// The node is stopping.
    #[error(transparent)]
    Stopping(#[from] RecvError),
    /// The request to the owner failed.
    #[error(transparent)]
    Request(#[from] RequestError),
}
