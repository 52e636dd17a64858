//! The quorum lease as other tasks see it: its status, its network paths and the commands that it takes.
//!
//! The thread that renews the lease is in the crate `failover`.

mod handle;
mod paths;

pub use handle::{Command, Handle, LeaseStatus, Peers};
pub use paths::{Paths, PeerPaths};

/// Converts a Raft membership to the quorum lease's type.
#[must_use]
pub fn membership(raft: &raft_store::Membership) -> quorum_lease::Membership {
    let voters = raft.voters.iter().map(|set| set.iter().copied().collect()).collect();
    quorum_lease::Membership { log_index: raft.log_index, voters }
}
