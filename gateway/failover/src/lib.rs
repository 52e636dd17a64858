//! Decides which node is active for each group, and keeps the others from forwarding.
//!
//! Start at [`ownership`], where the Raft leader assigns groups and a standby takes over. [`lease`] renews the quorum
//! lease that keeps the active node's fence open. [`hold`] keeps it open for a planned time without a quorum.

pub mod digest;
pub mod disk;
pub mod drain;
pub mod hold;
pub mod lease;
pub mod ownership;
pub mod paths;
pub mod raft_membership;
pub mod slowness;
pub mod step_down;
pub mod time;
pub mod timers;
mod voters;
