//! Cluster coordination: group ownership, Raft membership, drain, step-down, disk health, slowness and cluster time.

pub mod disk;
pub mod drain;
pub mod ownership;
pub mod raft_membership;
pub mod slowness;
pub(crate) mod step_down;
pub mod time;
