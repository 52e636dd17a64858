//! Cluster coordination: group ownership, holds, Raft membership, drain, step-down, disk health and cluster time.

pub mod disk;
pub mod drain;
pub mod hold;
pub mod ownership;
pub mod raft_membership;
pub(crate) mod step_down;
pub mod time;
