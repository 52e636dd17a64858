//! The built-in rules of the walled garden.
//!
//! The eBPF programs keep a restricted session off the fast path and mark its packets, so these rules need no list of
//! sessions. They see every packet, including those of flows that the firewall has accepted. Towards the session, eBPF
//! drops what these rules have not marked.
//!
//! A *restricted* session, such as a debtor's, stays online but reaches only DNS and the allowed hosts. Its other HTTP
//! requests are redirected to a *portal* on this node. The built-in table's chain `plain` runs before conntrack, and
//! turns it off for subscribers unless a packet is accepted there first.

use super::nft::{REPLIES_CHAIN, in_flow_table};
use crate::config::{GroupConfig, WalledGarden};
use crate::ebpf::abi::{MARK_GARDEN, MARK_RESTRICTED, MARK_SIGN, MARK_SIGN_MASK};
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::net::IpAddr;

pub(super) const DNS: &str = "meta l4proto { tcp, udp } th";
/// How many restricted subscribers' queries are redirected at a time, for each IP version.
const DNS_CLIENTS_MAX: u32 = 262_144;

/// Returns the match for packets from a restricted session.
pub(super) fn restricted() -> String {
    format!(
        "meta mark and {:#x} == {:#x}",
        MARK_SIGN_MASK | MARK_RESTRICTED,
        MARK_SIGN | MARK_RESTRICTED
    )
}

/// Returns a match on `field` for each IP version that `networks` has.
pub(super) fn matches(networks: &BTreeSet<IpNet>, field: &str) -> Vec<String> {
    let merged = IpNet::aggregate(&networks.iter().copied().collect());
    let mut expressions = Vec::new();
    for (ip, is_v4) in [("ip", true), ("ip6", false)] {
        let all: Vec<String> = merged
            .iter()
            .filter(|net| net.addr().is_ipv4() == is_v4)
            .map(IpNet::to_string)
            .collect();
        if !all.is_empty() {
            expressions.push(format!("{ip} {field} {{ {} }}", all.join(", ")));
        }
    }
    expressions
}

/// Returns the matches for packets to or from the garden's hosts. `end` is `d` or `s`.
fn garden_matches(garden: &WalledGarden, end: char) -> Vec<String> {
    let servers = matches(&garden.dns_servers, &format!("{end}addr"));
    let dns = servers.into_iter().map(|servers| format!("{servers} {DNS} {end}port 53"));
    matches(&garden.allowed, &format!("{end}addr")).into_iter().chain(dns).collect()
}

/// Returns the commands for table `t`. They must come before the table's other rules. `access` is the set of access
/// interfaces.
pub(super) fn commands<'a>(
    t: &str,
    garden: &WalledGarden,
    access: &str,
    groups: impl Iterator<Item = &'a GroupConfig> + Clone,
) -> Vec<String> {
    let restricted = restricted();
    let mut rules: Vec<String> =
        garden_matches(garden, 'd').iter().map(|to| format!("garden {to} return")).collect();
    // An ICMP error would not end an established connection.
    rules.push("garden tcp flags & syn == 0 counter reject with tcp reset".to_owned());
    rules.push("garden counter reject with icmpx admin-prohibited".to_owned());
    rules.push(format!("forward {restricted} jump garden"));
    // Mark what may reach a restricted session: packets from the garden's hosts, and ICMP errors from any router on the
    // way.
    let errors = [
        "icmp type { destination-unreachable, time-exceeded }",
        "icmpv6 type { destination-unreachable, packet-too-big, time-exceeded }",
    ];
    for from in garden_matches(garden, 's').into_iter().chain(errors.map(str::to_owned)) {
        rules.push(format!(
            "forward oifname {access} {from} meta mark set meta mark or {MARK_GARDEN:#x}"
        ));
    }
    let mut chains = vec!["garden".to_owned()];
    // The portal listens on this port. HTTP to the allowed hosts is neither tracked for it nor redirected.
    if let Some(port) = garden.redirect_port {
        chains.push(
            "portal { type nat hook prerouting priority dstnat - 10 ; policy accept ; }".to_owned(),
        );
        chains.push("track_http".to_owned());
        let http = format!("{restricted} tcp dport 80");
        let allowed = matches(&garden.allowed, "daddr");
        // The redirect needs conntrack, which the following rules of `plain` would turn off.
        for to in &allowed {
            rules.push(format!("track_http {to} return"));
            rules.push(format!("portal {to} return"));
        }
        rules.push("track_http accept".to_owned());
        rules.push(format!("plain {http} jump track_http"));
        // Every gateway address is local to this node, so the first one of each IP version serves all groups.
        let gateway = groups
            .clone()
            .flat_map(|group| &group.gateways)
            .next()
            .map(|address| IpAddr::V4(*address));
        let router =
            groups.flat_map(|group| &group.ipv6).next().map(|route| IpAddr::V6(route.router));
        for address in gateway.into_iter().chain(router) {
            let ip = if address.is_ipv4() { "ip" } else { "ip6" };
            rules.push(format!(
                "portal {http} dnat {ip} to {}",
                std::net::SocketAddr::new(address, port)
            ));
        }
        // Only redirected connections may reach the portal's port.
        rules.push(format!("input tcp dport {port} ct status dnat accept"));
        rules.push(format!("input tcp dport {port} counter drop"));
    }
    let chains = chains.into_iter().map(|chain| format!("add chain inet {t} {chain}"));
    let rules = rules.into_iter().map(|rule| format!("add rule inet {t} {rule}"));
    chains.chain(rules).chain(dns_redirect(t, garden)).collect()
}

/// Returns the commands that send queries for other DNS servers to one of the garden's, for each IP version that has one.
///
/// The replies need conntrack too. A set of the recent clients keeps it off for all other subscribers' DNS.
fn dns_redirect(t: &str, garden: &WalledGarden) -> Vec<String> {
    let query = format!("{} {DNS} dport 53", restricted());
    let direct: BTreeSet<IpNet> = garden.dns_servers.union(&garden.allowed).copied().collect();
    let mut lines = Vec::new();
    for (ip, kind, is_v4) in [("ip", "ipv4_addr", true), ("ip6", "ipv6_addr", false)] {
        let of_version = |net: &&IpNet| net.addr().is_ipv4() == is_v4;
        // The target must be a single host, not a network.
        let mut servers = garden.dns_servers.iter().filter(of_version);
        let Some(server) =
            servers.find(|net| net.prefix_len() == net.max_prefix_len()).map(IpNet::addr)
        else {
            continue;
        };
        let direct = direct.iter().filter(of_version).copied().collect();
        // A query needs no redirect if its server is allowed anyway, or is this node itself.
        let elsewhere =
            format!("{query} {} fib daddr type != local", matches(&direct, "daddr !=").concat());
        let of_pools =
            Vec::from_iter(garden.pool_servers.iter().filter(|(_, own)| own.is_ipv4() == is_v4));
        let targets =
            of_pools.iter().map(|(_, own)| *own).chain([server]).map(IpNet::from).collect();
        let from_target = matches(&targets, "saddr").concat();
        let reply = format!("{from_target} {DNS} sport 53 {ip} daddr @dns_{ip}");
        lines.extend([
            format!("add set inet {t} dns_{ip} {{ type {kind} ; size {DNS_CLIENTS_MAX} ; flags dynamic, timeout ; timeout 1m ; }}"),
            format!("add chain inet {t} redirect_dns {{ type nat hook prerouting priority dstnat - 10 ; policy accept ; }}"),
            format!("add chain inet {t} {REPLIES_CHAIN}"),
            format!("add rule inet {t} plain {elsewhere} update @dns_{ip} {{ {ip} saddr }} accept"),
            // The eBPF flow table, which has the connections that the firewall has accepted, translates their replies
            // itself. Other replies must reach conntrack, whether they are forwarded or come from this node.
            format!("add rule inet {t} plain {reply} {} notrack accept", in_flow_table()),
            format!("add rule inet {t} plain {reply} accept"),
            format!("add rule inet {t} answers {reply} accept"),
        ]);
        let redirect = format!("add rule inet {t} redirect_dns {elsewhere}");
        for (network, own) in of_pools {
            lines.push(format!("{redirect} {ip} saddr {network} dnat {ip} to {own}"));
        }
        lines.push(format!("{redirect} dnat {ip} to {server}"));
    }
    lines
}
