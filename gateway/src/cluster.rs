//! Cluster coordination: group ownership, holds, Raft membership, paths, drain, step-down, disk health and time.

pub mod disk;
pub mod drain;
pub mod hold;
pub mod ownership;
pub(crate) mod paths;
pub mod raft_membership;
pub(crate) mod step_down;
pub mod time;
