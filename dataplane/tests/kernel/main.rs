//! The programs against real packets, in network namespaces. Needs root; prints `SKIPPED:` without.

#![expect(clippy::unwrap_used, reason = "a test; the lint only exempts functions marked as tests")]

mod bonds;
mod felt;
mod firewall;
mod former;
mod forwarding;
mod frame;
mod interface_anew;
mod interfaces;
mod ipsec;
mod ipv6;
mod known;
mod lab;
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
mod taken;
mod translation;
mod uplinks;
mod vlan_devices;
