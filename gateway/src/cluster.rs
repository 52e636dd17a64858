//! Cluster coordination: group ownership, Raft membership, paths, drain, step-down, disk health and cluster time.

pub mod disk;
pub mod drain;
pub mod ownership;
pub(crate) mod paths;
pub mod raft_membership;
pub(crate) mod step_down;
pub mod time;
