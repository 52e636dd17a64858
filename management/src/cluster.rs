//! Joining, planned failovers, restarts, backups, and jobs that one node does for all.

pub mod backup;
pub(crate) mod job;
pub mod join;
pub mod restart;
pub mod switchover;
pub mod version;
