//! Kernel programming: keeps the data plane in sync with the replicated state.

pub(crate) mod carrier;
pub(crate) mod fenced_queues;
pub mod firewall_log;
pub mod geoip;
pub mod host_record;
pub mod intergroup_routes;
pub mod links;
pub mod nat_sync;
pub(crate) mod nic_monitor;
mod own_addresses;
pub mod programmer;
pub mod redirect;
pub mod repair;
pub(crate) mod routed_core;
pub mod shared_addresses;
pub mod vrid_conflicts;
