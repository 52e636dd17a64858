//! Integration tests that run the daemon in process, without a data plane.
//!
//! They form one test binary, because each binary links the whole daemon.
#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod cluster;
mod http_access;
mod http_contract;
mod http_dialects;
mod selftest;
mod single;
mod support;
