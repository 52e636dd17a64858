//! The gateway of one node: what follows the replicated log and moves packets.
//!
//! Read in this order: `member` (what runs once a node belongs to a cluster), `ownership` and `lease` (who acts, and until when),
//! `programmer` (log to kernel), `access` (frames to log).

pub mod access;
pub mod announce;
pub mod clock;
pub mod companions;
pub mod config;
pub mod counters;
pub mod countries;
pub mod disk;
pub mod drain;
pub mod fitness;
#[cfg(test)]
mod fixtures;
pub mod foreign_groups;
mod give_up;
mod ipsec;
pub mod lease;
pub mod lines;
pub mod links;
pub mod logged;
pub mod mappings;
pub mod member;
pub mod mend;
pub mod network;
pub mod ownership;
pub mod peer;
pub mod programmer;
pub mod proposer;
pub mod radius;
pub mod raft_membership;
pub mod recheck;
pub mod serving;
pub mod settings;
pub mod strangers;
pub mod supervisor;
pub mod timekeeper;
pub mod tunnels;
pub mod uplinks;
pub mod waiting;
