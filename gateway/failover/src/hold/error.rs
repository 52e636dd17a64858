//! Errors of holds.

use context::peer::RequestError;
use raft_store::{ProposeError, Refusal};
use tokio::time::error::Elapsed;

/// A failure to start, extend or end a hold.
#[derive(Debug, thiserror::Error)]
pub enum HoldError {
    /// The command was not committed in time.
    #[error(transparent)]
    Timeout(#[from] Elapsed),
    /// The Raft proposal failed.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The state machine refused the command.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The request to the active node failed.
    #[error(
        "the active node has a hold and did not give it up ({0}); if it is down, run `bngctl group hold end`"
    )]
    NotReleased(RequestError),
    /// The quorum lease has shut down.
    #[error("the node is stopping")]
    Stopping,
    /// An extension is only possible without a quorum.
    #[error("the cluster has a quorum, so the active node renews its hold itself")]
    HasQuorum,
    /// The group does not exist.
    #[error("no such group")]
    UnknownGroup,
    /// The named active node is still running.
    #[error(
        "{0} answers port probes, so it is only cut off and may be forwarding. Run this there, or stop bngd there first"
    )]
    OwnerAlive(String),
    /// This node is not eligible, for the given reason.
    #[error("the node cannot serve the group: {0}")]
    NotEligible(String),
    /// Another node has the quorum lease.
    #[error("another node is running and renews its lease for the group")]
    LeaseHeld,
}
