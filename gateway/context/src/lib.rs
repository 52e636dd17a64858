//! What all tasks of a node share.
//!
//! Start at [`NodeContext`], which every task gets. [`node_config`] is the file `bngd.toml`, and [`settings`] the
//! cluster's running configuration. [`peer`] lists the requests that nodes send each other outside Raft.
//! [`verdict`] decides whether a node may take a group.

pub mod announced;
pub mod clock;
pub mod connectivity;
pub mod eligibility;
#[doc(hidden)]
pub mod fixtures;
pub mod health;
pub mod lease;
pub mod node_config;
mod node_context;
pub mod peer;
pub mod probe_results;
pub mod probe_socket;
pub mod resync;
pub mod settings;
pub mod supervisor;
pub mod verdict;

pub use node_context::NodeContext;
