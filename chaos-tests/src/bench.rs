//! Benchmarks, each measured against a baseline in the same run.

pub mod api;
pub mod console;
mod etcd;
mod failover;
pub mod forward;
mod hosts;
mod kea;
pub mod limits;
pub mod lns;
mod new_flows;
mod perfdhcp;
pub mod restart;
pub mod routed;
pub mod setup;

pub use failover::{BenchFault, FailoverArgs, failover};
