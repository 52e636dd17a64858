//! Tests of the eBPF programs with real packets in network namespaces. They need root and print `SKIPPED:` without it.

#![expect(clippy::unwrap_used, reason = "a test; the lint only exempts functions marked as tests")]

mod bonds;
mod capture;
mod cluster;
mod cluster_ports;
mod conntrack_cleanup;
mod differential;
mod drift_repair;
mod fencing;
mod firewall;
mod flow_cache;
mod flow_table;
mod forwarding;
mod frame;
mod household;
mod interface_recreated;
mod interfaces;
mod ipsec;
mod ipv6;
mod l2tp;
mod lab;
mod loaded_latency;
mod losses;
mod nat;
mod networkd;
mod nics;
mod open_flows;
mod policing;
mod policy;
mod programming;
mod queues;
mod rates;
mod return_probes;
mod routed;
mod routed_core;
mod routes;
mod scale;
mod shaping;
mod shared_address;
mod shared_port;
mod site;
mod steering;
mod translation;
mod uplinks;
mod vlan_devices;
