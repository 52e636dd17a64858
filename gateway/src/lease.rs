//! This node's side of the quorum lease: transport, voter, holder and sealers, in one task on a dedicated thread.
//!
//! Nothing here waits for Raft, the disk or the API, so a busy daemon does not miss a renewal.

mod actor;
pub(crate) mod duration_file;
mod fence_gaps;
mod handle;
mod net;
mod paths;
mod watchdog;

pub use handle::{Handle, LeaseStatus, Settings, spawn};
pub use net::Peers;
pub use paths::Paths;
pub use watchdog::watchdog;

/// Converts a Raft membership to the quorum lease's type.
#[must_use]
pub fn membership(raft: &raft_store::Membership) -> quorum_lease::Membership {
    let voters = raft.voters.iter().map(|set| set.iter().copied().collect()).collect();
    quorum_lease::Membership { log_index: raft.log_index, voters }
}

/// Returns whether voters report their timers.
pub(crate) fn reports_terms(state: &raft_store::State) -> bool {
    state.level() >= raft_store::LEVEL_LEASE_TERMS
}
