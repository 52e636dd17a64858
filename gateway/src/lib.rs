//! The gateway of one node: what follows the replicated log and moves packets.
//!
//! Read in this order: `member` (what runs once a node belongs to a cluster), `ownership` and `lease` (who acts, and until when),
//! `programmer` (log to kernel), `access` (frames to log).

pub mod clock;
pub mod cluster;
pub mod config;
pub mod eligibility;
#[cfg(test)]
mod fixtures;
pub mod kernel;
pub mod lease;
pub mod member;
pub mod peer;
pub mod resync;
pub mod routing;
pub mod services;
pub mod settings;
pub mod subscribers;
pub mod supervisor;
pub mod vpn;
