//! Rules that let cluster traffic pass between the members, and keep subscribers from posing as one.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// The ports at which a member accepts cluster traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterPorts {
    /// TCP port of the Raft transport.
    pub raft: u16,
    /// UDP port of the quorum lease.
    pub lease: u16,
    /// TCP port of the API.
    pub api: u16,
}

/// The role of a member's address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClusterAddressKind {
    /// Its `cluster.address`. Other hosts may reach its ports too, because a node that joins is not yet known as a
    /// member everywhere.
    Primary,
    /// An additional address. Only members may reach its Raft and lease ports.
    Additional,
}

/// An address at which a member accepts cluster traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterEndpoint {
    /// The address.
    pub address: IpAddr,
    /// Its role.
    pub kind: ClusterAddressKind,
    /// The member's ports.
    pub ports: ClusterPorts,
}

/// All addresses of all members, this node included.
pub type ClusterEndpoints = BTreeSet<ClusterEndpoint>;

/// The members' addresses of one IP version and their ports, as nftables operands.
struct Operands {
    /// `ip` or `ip6`.
    ip: &'static str,
    addresses: String,
    tcp_ports: String,
    udp_ports: String,
}

/// Returns the operands for each IP version in which one address has another to talk to.
fn operands(endpoints: &ClusterEndpoints) -> Vec<Operands> {
    let mut all = Vec::new();
    for (ip, is_v4) in [("ip", true), ("ip6", false)] {
        let mut addresses = BTreeSet::new();
        let mut tcp_ports = BTreeSet::new();
        let mut udp_ports = BTreeSet::new();
        for endpoint in endpoints.iter().filter(|endpoint| endpoint.address.is_ipv4() == is_v4) {
            addresses.insert(endpoint.address);
            tcp_ports.extend([endpoint.ports.raft, endpoint.ports.api]);
            udp_ports.insert(endpoint.ports.lease);
        }
        if addresses.len() >= 2 {
            all.push(Operands {
                ip,
                addresses: set(&addresses),
                tcp_ports: set(&tcp_ports),
                udp_ports: set(&udp_ports),
            });
        }
    }
    all
}

/// Returns the lines that accept cluster traffic on the core interfaces, given as an nftables operand.
///
/// They name the ports, because CGNAT or a masquerading rule can give subscribers a member's address too. For the same
/// reason, a packet from a cluster port cannot open a connection.
pub(super) fn accept_lines(endpoints: &ClusterEndpoints, core: Option<&str>) -> Vec<String> {
    let Some(core) = core else { return Vec::new() };
    let mut lines = Vec::new();
    for Operands { ip, addresses, tcp_ports, udp_ports } in operands(endpoints) {
        let between = format!("iifname {core} {ip} saddr {addresses} {ip} daddr {addresses}");
        lines.extend([
            format!("{between} udp dport {udp_ports} accept"),
            format!("{between} tcp dport {tcp_ports} accept"),
            format!("{between} tcp sport {tcp_ports} tcp flags & (syn | ack) != syn accept"),
        ]);
    }
    lines
}

/// Returns the commands for the built-in table `t`. They must come before all its other rules, so that none of those
/// can drop or rewrite cluster traffic. `core` and `access` are the operands for these interfaces.
pub(super) fn commands(
    t: &str,
    endpoints: &ClusterEndpoints,
    core: Option<&str>,
    access: Option<&str>,
) -> Vec<String> {
    let mut rules = Vec::new();
    // A packet for this node passes both chains.
    for line in accept_lines(endpoints, core) {
        rules.push(format!("plain {line}"));
        rules.push(format!("input {line}"));
    }
    // After translation to this node's address, another member could not tell a subscriber's packet from this node's.
    // So it is dropped where it enters. Packets for members never take the fast path (`bpf/routes.h`).
    if let Some(access) = access {
        for Operands { ip, addresses, tcp_ports, udp_ports } in operands(endpoints) {
            let to_member = format!("forward iifname {access} {ip} daddr {addresses}");
            rules.push(format!("{to_member} udp dport {udp_ports} counter drop"));
            rules.push(format!("{to_member} tcp dport {tcp_ports} counter drop"));
        }
    }
    rules.iter().map(|rule| format!("add rule inet {t} {rule}")).collect()
}

fn set<T: ToString>(items: &BTreeSet<T>) -> String {
    let items: Vec<String> = items.iter().map(ToString::to_string).collect();
    format!("{{ {} }}", items.join(", "))
}
