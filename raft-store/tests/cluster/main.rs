//! Integration tests that run real stores on loopback. They form one test binary to save link time.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod members;
mod partition;
mod recovery;
mod replication;
mod restart;
mod reverted;
mod storage;
mod stored;
mod support;
