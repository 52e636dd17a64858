//! The gateway of one node: starts its tasks, and keeps its kernel in step with the replicated state.
//!
//! Start at [`member`], which starts the crates `failover`, `subscribers` and `services`. [`kernel::programmer`] writes
//! each change of the Raft log to the data plane. [`probes`] tests whether the node's ports and routes work.

pub mod kernel;
pub mod member;
pub mod probes;
