//! The `bngd` process: data directory, certificates, API listener, cluster bootstrap and shutdown.
//!
//! It starts `management` (the operator-facing services) and `gateway` (which serves subscribers and programs
//! the kernel).

pub mod daemon;
pub mod dev;
pub mod other_gateway;
pub mod precheck;
pub mod selftest;
pub mod tls;
