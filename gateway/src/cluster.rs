//! Cluster coordination: group ownership, holds, Raft membership, paths, drain, node health and cluster time.

pub mod digest;
pub mod disk;
pub mod drain;
pub mod hold;
pub mod ownership;
pub(crate) mod paths;
pub mod raft_membership;
pub mod slowness;
pub(crate) mod step_down;
pub mod time;
pub mod timers;
mod voters;
