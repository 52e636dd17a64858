//! The built-in rules for the endpoint of L2TP tunnels.

use crate::config::{GroupConfig, LnsEndpoint};
use crate::ebpf::abi::MARK_L2TP;
use model::l2tp::PORT;

/// Packets a second from unknown senders that reach the daemon, which counts them and names the sender.
const UNKNOWN_PER_S: u32 = 100;

/// Returns the commands for table `t`. They must come before the table's other rules.
pub(super) fn commands(t: &str, lns: &LnsEndpoint, core: &str, group: &GroupConfig) -> Vec<String> {
    let address = lns.address;
    let vmac = group.vmac;
    let l2tp = format!("ip daddr {address} udp dport {PORT}");
    let known =
        lns.lacs.iter().map(|lac| format!("input iifname {core} ip saddr {lac} {l2tp} accept"));
    let others = [
        format!("input iifname {core} {l2tp} limit rate {UNKNOWN_PER_S}/second accept"),
        format!("input {l2tp} counter drop"),
        // Only frames for the virtual MAC: by mistake, the address may be a node's own.
        format!("input ether daddr {vmac} ip daddr {address} meta l4proto != icmp counter drop"),
        format!("plain iifname {core} {l2tp} meta mark set {MARK_L2TP:#x} notrack accept"),
    ];
    known.chain(others).map(|rule| format!("add rule inet {t} {rule}")).collect()
}
