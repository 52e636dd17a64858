//! Rules that let Raft and quorum lease traffic pass between the members' additional addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The ports at which a member accepts cluster traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterPorts {
    /// TCP port of the Raft transport.
    pub raft: u16,
    /// UDP port of the quorum lease.
    pub lease: u16,
}

/// The additional addresses of all members, this node included.
pub type ClusterEndpoints = BTreeMap<IpAddr, ClusterPorts>;

/// Returns the lines that accept cluster traffic on the core interfaces, given as an nftables operand.
///
/// They name the ports, because a masquerading rule gives subscribers a member's address too. For the same reason,
/// a packet from the Raft port cannot open a connection.
pub(super) fn accept_lines(endpoints: &ClusterEndpoints, core: Option<&str>) -> Vec<String> {
    let Some(core) = core else { return Vec::new() };
    let mut lines = Vec::new();
    for (ip, is_v4) in [("ip", true), ("ip6", false)] {
        let all = || endpoints.iter().filter(move |(address, _)| address.is_ipv4() == is_v4);
        if all().count() < 2 {
            continue;
        }
        let members = set(all().map(|(address, _)| address));
        let raft = set(all().map(|(_, ports)| ports.raft));
        let lease = set(all().map(|(_, ports)| ports.lease));
        let between = format!("iifname {core} {ip} saddr {members} {ip} daddr {members}");
        lines.extend([
            format!("{between} udp dport {lease} accept"),
            format!("{between} tcp dport {raft} accept"),
            format!("{between} tcp sport {raft} tcp flags & (syn | ack) != syn accept"),
        ]);
    }
    lines
}

fn set(items: impl Iterator<Item = impl ToString>) -> String {
    let items: BTreeSet<String> = items.map(|item| item.to_string()).collect();
    format!("{{ {} }}", Vec::from_iter(items).join(", "))
}
