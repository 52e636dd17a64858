//! The gateway of one node: applies the replicated state and serves subscribers.
//!
//! Suggested reading order: `member` (the tasks of a cluster member), `cluster::ownership` and `lease` (active node
//! selection and fencing), `kernel::programmer` (Raft log to kernel), `subscribers::access` (control frames to Raft
//! log).

mod announced;
pub mod clock;
pub mod cluster;
pub mod config;
pub mod context;
pub mod eligibility;
pub mod findings;
#[cfg(test)]
mod fixtures;
pub mod health;
pub mod kernel;
pub mod lease;
pub mod member;
pub mod peer;
pub mod probe_socket;
pub mod probes;
pub mod reach;
pub mod resync;
pub mod routing;
pub mod services;
pub mod settings;
pub mod subscribers;
pub mod supervisor;
pub mod vpn;
