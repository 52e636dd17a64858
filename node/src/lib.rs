//! The `bngd` process: data directory, certificates, API listener, cluster bootstrap and shutdown.
//!
//! It starts `management` (the operator-facing services) and `gateway` (which applies the Raft log and forwards
//! packets).

pub mod daemon;
pub mod dev;
pub mod precheck;
pub mod selftest;
pub mod tls;
