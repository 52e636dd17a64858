//! The programs against real packets, in network namespaces. Needs root; prints `SKIPPED:` without.

#![expect(clippy::unwrap_used, reason = "a test; the lint only exempts functions marked as tests")]

mod bonds;
mod conntrack_cleanup;
mod drift_repair;
mod firewall;
mod flow_cache;
mod forwarding;
mod frame;
mod interface_recreated;
mod interfaces;
mod ipsec;
mod ipv6;
mod lab;
mod loaded_latency;
mod nat;
mod networkd;
mod policy;
mod programming;
mod queues;
mod routed;
mod routes;
mod shaping;
mod shared_port;
mod silence;
mod size;
mod steering;
mod translation;
mod uplinks;
mod vlan_devices;
