//! The node's built-in nftables table, and access to nftables through `nft`.
//!
//! *Access* ports face the subscribers, and *core* ports the rest of the network. A *group* is a set of subscribers
//! that fails over as a unit, with address pools and the *gateway* addresses that its subscribers use as their router.
//! Its *fence* lets a node forward only while that node is active for it. The eBPF *flow table* keeps the firewall's
//! verdicts for open connections.

use crate::config::{
    Config, GroupConfig, Management, NasAddress, ProxyEndpoint, RemoteSubscribers, Services,
    VpnEndpoint,
};
use crate::ebpf::abi::{
    MARK_ACCEPTED, MARK_CONNTRACK, MARK_FIREWALL_PROBE, MARK_FRAGMENT, MARK_HAIRPIN, MARK_REJECT,
    MARK_SIGN, MARK_SIGN_FLOW, MARK_SIGN_MASK, VPN_INDEX,
};
use crate::error::DataplaneError;
use crate::interfaces::wireguard::{GROUP as LINK_GROUP, MARK};
use crate::netfilter::cluster::{self, ClusterEndpoints};
use crate::netfilter::inside::Inside;
use crate::sys::tool::NFT;
use model::{GroupId, NatPool};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::Ipv4Addr;

/// MSS that fits a 1500-byte MTU with UDP-encapsulated ESP and any cipher.
const IPSEC_MSS_BYTES: u16 = 1360;

/// Matches for packets that are neither replies nor for a DNAT rule. Untracked packets have no direction or status.
const UNSOLICITED: [&str; 2] =
    ["ct state { invalid, untracked }", "ct direction original ct status ! dnat"];

/// The chain that decides whether conntrack sees the replies of the node's services.
pub(super) const REPLIES_CHAIN: &str =
    "answers { type filter hook output priority raw ; policy accept ; }";

/// The script that loads the firewall table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Script {
    pub(crate) text: String,
    /// Whether the table has rules. If not, the script only deletes it.
    pub(crate) has_rules: bool,
}

/// A table listing keyed by chain and set, so that comparisons ignore creation order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listed(BTreeMap<String, String>);

impl Listed {
    /// Parses the output of `nft list`. Lines outside any chain or set go under the empty name.
    fn read(text: &str) -> Self {
        let mut parts = BTreeMap::<String, String>::new();
        let mut part = String::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            // The lines that open and close a chain or set are indented by exactly one tab.
            let inner = line.strip_prefix('\t').filter(|inner| !inner.starts_with('\t'));
            match inner.and_then(|inner| inner.strip_suffix(" {")) {
                Some(name) => name.clone_into(&mut part),
                None if inner == Some("}") => part.clear(),
                None => {
                    let text = parts.entry(part.clone()).or_default();
                    text.push_str(line);
                    text.push('\n');
                }
            }
        }
        Self(parts)
    }

    /// Replaces the listings of these chains.
    pub(crate) fn update(&mut self, chains: Self) {
        self.0.extend(chains.0.into_iter().filter(|(name, _)| !name.is_empty()));
    }

    /// Removes the listings of deleted chains.
    pub(crate) fn forget(&mut self, chains: &[String]) {
        for chain in chains {
            self.0.remove(&format!("chain {chain}"));
        }
    }
}

/// Inputs of the built-in rules other than ports and groups.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RuleContext<'a> {
    pub(crate) remote: &'a RemoteSubscribers,
    pub(crate) services: &'a Services,
    /// Whether the VPN endpoint's group is programmed.
    pub(crate) has_vpn_group: bool,
    pub(crate) endpoints: &'a ClusterEndpoints,
    /// If subscribers are kept from private CGNAT addresses, the sources that are exempt from that.
    pub(crate) isolation: Option<&'a [ipnet::Ipv4Net]>,
    pub(crate) inside: &'a Inside,
}

/// The daemon's built-in nftables table: protects the node and the inside networks from subscribers, and private
/// addresses from the core, clamps the MSS, and disables conntrack unless firewall rules need it. NAT happens in eBPF (`bpf/nat.h`), so rules see
/// inside addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Nft {
    table: String,
}

impl Nft {
    /// Names the table after the daemon's pin directory, which is unique on the machine.
    pub(crate) fn new(cfg: &Config) -> Self {
        let name = cfg.pin_dir.file_name().map(|n| n.to_string_lossy().into_owned());
        let name: String = name
            .unwrap_or_default()
            .chars()
            .map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' })
            .collect();
        Self { table: format!("tandem_{name}") }
    }

    /// Recreates the built-in table. If a firewall script is given, it runs in the same transaction.
    pub(crate) async fn open(
        &self,
        cfg: &Config,
        groups: &BTreeMap<GroupId, GroupConfig>,
        context: RuleContext<'_>,
        firewall: Option<&Script>,
    ) -> Result<(), DataplaneError> {
        let tracked = firewall.is_some_and(|f| f.has_rules);
        let mut script = self.rules(cfg, groups, context, tracked);
        script += firewall.map_or("", |f| &f.text);
        self.run(&script).await
    }

    /// Runs a script as one transaction.
    pub(crate) async fn run(&self, script: &str) -> Result<(), DataplaneError> {
        NFT.run(&["-f", "-"], script).await.map(drop)
    }

    /// Returns the name of the firewall table.
    pub(crate) fn firewall_table(&self) -> String {
        format!("{}_firewall", self.table)
    }

    /// Validates a script in the kernel without applying it.
    pub(crate) async fn check(&self, script: &str) -> Result<(), DataplaneError> {
        NFT.run(&["-c", "-f", "-"], script).await.map(drop)
    }

    /// Lists the firewall table without counters.
    pub(crate) async fn firewall(&self) -> Result<Listed, DataplaneError> {
        let listed = NFT.run(&["-s", "list", "table", "inet", &self.firewall_table()], "").await;
        listed.map(|text| Listed::read(&text))
    }

    /// Lists the firewall table with counters.
    pub(crate) async fn counted_firewall(&self) -> Result<String, DataplaneError> {
        NFT.run(&["-t", "list", "table", "inet", &self.firewall_table()], "").await
    }

    /// Lists one chain of the firewall table.
    pub(crate) async fn firewall_chain(&self, chain: &str) -> Result<Listed, DataplaneError> {
        let table = self.firewall_table();
        let listed = NFT.run(&["-s", "list", "chain", "inet", &table, chain], "").await;
        listed.map(|text| Listed::read(&text))
    }

    /// Returns the names of both tables.
    pub(crate) fn tables(&self) -> Vec<String> {
        vec![self.table.clone(), self.firewall_table()]
    }

    /// Lists the built-in table without counters.
    pub(crate) async fn own_rules(&self) -> Result<String, DataplaneError> {
        NFT.run(&["-s", "-t", "list", "table", "inet", &self.table], "").await
    }

    /// Renders the built-in table. `tracked` keeps conntrack enabled for subscribers, as firewall rules require. The
    /// chain `plain` runs before conntrack, and decides which packets it sees.
    pub(crate) fn rules(
        &self,
        cfg: &Config,
        groups: &BTreeMap<GroupId, GroupConfig>,
        context: RuleContext<'_>,
        tracked: bool,
    ) -> String {
        let RuleContext { remote, services, has_vpn_group, endpoints, isolation, inside } = context;
        let t = &self.table;
        let core = interface_set(cfg.core.interfaces());
        let core = core.as_deref();
        // Adding the table first lets the deletion succeed even if it does not exist. `core` is `None` on a node
        // without a core port, which gets none of the rules about the core.
        let mut s = format!(
            "add table inet {t}\n\
             delete table inet {t}\n\
             add table inet {t}\n\
             add chain inet {t} input {{ type filter hook input priority filter ; policy accept ; }}\n\
             add chain inet {t} plain {{ type filter hook prerouting priority raw ; policy accept ; }}\n\
             add chain inet {t} forward {{ type filter hook forward priority mangle ; policy accept ; }}\n"
        );
        exempt_probes(&mut s, t);
        // Traffic between the cluster's members is accepted next, so that no later rule can drop it.
        for line in cluster::commands(t, endpoints, core, access_set(cfg).as_deref()) {
            let _ = writeln!(s, "{line}");
        }
        first_rules(&mut s, t, cfg, groups, services);
        if let Some((core, access)) = core.zip(access_set(cfg)) {
            protect_by_route(&mut s, t, (core, &access), services);
        }
        for line in ebpf_lines(tracked) {
            let _ = writeln!(s, "add rule inet {t} {line}");
        }
        from_access(&mut s, t, cfg, &service_rules(groups, &services.ports));
        if !tracked {
            untrack_replies(&mut s, t, &services.ports);
        }
        if let Some(endpoint) = &services.tunnels {
            // The VPN's packets can be checked against its group's fence only once that group is programmed.
            let vpn_core = if has_vpn_group { core } else { None };
            tunnels(&mut s, t, endpoint, vpn_core);
            from_tunnels(&mut s, t, endpoint, &services.ports);
        }
        protect_node(&mut s, t, core, groups, remote);
        // The core opens no connections into the management network, unless the operator has allowed that.
        if let Some((core, Management { interface, is_isolated: true })) =
            core.zip(cfg.management.as_ref())
        {
            drop_unsolicited(&mut s, t, core, &format!("oifname \"{interface}\""));
        }
        for pool in groups.values().flat_map(|g| &g.pools) {
            // A CGNAT pool has private addresses, which must not be reachable unasked. A public pool is open to the
            // core.
            if let (Some(core), Some(nat)) = (core, &pool.nat) {
                let net = format!("{}/{}", pool.network, pool.prefix_len);
                guard_private(&mut s, t, core, &net, nat, isolation);
            }
        }
        // Subscribers are known by their routes, because not all of their addresses are in the pools.
        if let Some(access) = access_set(cfg) {
            for line in inside.commands(t, &access) {
                let _ = writeln!(s, "{line}");
            }
            if !tracked {
                untrack_subscribers(&mut s, t, &access, inside);
            } else if let Some(core) = core {
                second_pass(&mut s, t, core, &access);
            }
        }
        let routes6 = groups.values().flat_map(|g| &g.ipv6);
        // Unlike a private IPv4 gateway, this address is reachable from the core.
        for router in routes6.map(|route| route.router).collect::<BTreeSet<_>>() {
            let _ = writeln!(
                s,
                "add rule inet {t} input ip6 daddr {router} meta l4proto != icmpv6 counter drop"
            );
        }
        s
    }
}

/// Lets the firewall probes pass, so that only another program's rules can drop them.
fn exempt_probes(s: &mut String, t: &str) {
    let accept = super::probe::exemption();
    // A probe for the NAS address arrives in the form that translation gives the real packets.
    let _ = writeln!(
        s,
        "add rule inet {t} plain meta mark {MARK_FIREWALL_PROBE:#x} ip daddr {} notrack accept\n\
         add rule inet {t} input {accept}\n\
         add rule inet {t} forward {accept}",
        NasAddress::LOCAL
    );
}

/// Adds the rules that must precede the exemptions from conntrack: the NAS address, L2TP, the walled garden, MSS
/// clamping, SNMP, the reverse proxy and the intrusion detection.
fn first_rules(
    s: &mut String,
    t: &str,
    cfg: &Config,
    groups: &BTreeMap<GroupId, GroupConfig>,
    services: &Services,
) {
    let access = access_set(cfg);
    let mut lines: Vec<String> = Vec::new();
    // The NAS address is the cluster's address for RADIUS, and the LNS is its L2TP endpoint. Both are reached through
    // the core.
    if let Some(core) = interface_set(cfg.core.interfaces()) {
        if let Some(nas) = &services.nas {
            lines.extend(super::nas_address::commands(t, nas, &core, groups.values()));
        }
        // The endpoint's group may not be programmed on this node.
        if let Some(lns) = &services.lns
            && let Some(group) = groups.get(&lns.group)
        {
            lines.extend(super::lns::commands(t, lns, &core, group));
        }
    }
    if let Some(access) = &access {
        // The walled garden limits restricted subscribers, such as debtors, to a few destinations.
        let garden = &services.walled_garden;
        lines.extend(super::walled_garden::commands(t, garden, access, groups.values()));
        // Clamp the MSS to the route's MTU, which is the pool's or that of a subscriber's host route.
        for side in ["iifname", "oifname"] {
            lines.push(format!("add rule inet {t} forward tcp flags syn {side} {access} tcp option maxseg size set rt mtu"));
        }
    }
    if let Some(snmp) = &services.snmp {
        lines.extend(super::snmp::commands(t, snmp, access.as_deref()));
    }
    if let Some(proxy) = &services.proxy {
        lines.extend(proxy_rules(t, proxy));
    }
    lines.extend(inspection(t, services));
    for line in lines {
        let _ = writeln!(s, "{line}");
    }
}

/// Opens the reverse proxy's ports to everybody, and closes the others on its address.
fn proxy_rules(t: &str, proxy: &ProxyEndpoint) -> Vec<String> {
    let rule = format!("add rule inet {t} input ip daddr {}", proxy.address);
    let mut lines = Vec::new();
    for (protocol, ports) in [("tcp", &proxy.tcp_ports), ("udp", &proxy.udp_ports)] {
        if !ports.is_empty() {
            lines.push(format!("{rule} {protocol} dport {} accept", port_set(ports)));
        }
    }
    lines.push(format!("{rule} meta l4proto != icmp counter drop"));
    lines
}

/// Copies the inspected networks' packets to an NFLOG group, once each and before any rule can drop them. The kernel
/// discards a copy that nobody reads, so the reader cannot hold up traffic.
fn inspection(t: &str, services: &Services) -> Vec<String> {
    if services.inspected.is_empty() {
        return Vec::new();
    }
    let ends = ["saddr", "daddr"]
        .into_iter()
        .flat_map(|end| super::walled_garden::matches(&services.inspected, end));
    let rules = ends.map(|end| {
        format!("add rule inet {t} inspect {end} log group {} accept", Services::INSPECTION_GROUP)
    });
    let chain = format!(
        "add chain inet {t} inspect {{ type filter hook forward priority mangle - 10 ; policy accept ; }}"
    );
    let probes = format!("add rule inet {t} inspect {}", super::probe::exemption());
    [chain, probes].into_iter().chain(rules).collect()
}

/// Returns the operand that matches these interfaces, if there are any. The functions here take `core` in this form.
pub(super) fn interface_set<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let names: Vec<String> = names.map(|name| format!("\"{name}\"")).collect();
    match &names[..] {
        [] => None,
        [only] => Some(only.clone()),
        several => Some(format!("{{ {} }}", several.join(", "))),
    }
}

/// Returns the access interfaces as a set, if there are any.
fn access_set(cfg: &Config) -> Option<String> {
    let access: Vec<String> = cfg.access.iter().map(|p| format!("\"{}\"", p.interface)).collect();
    if access.is_empty() { None } else { Some(format!("{{ {} }}", access.join(", "))) }
}

/// Returns the match for packets whose flow is in the flow table.
pub(crate) fn in_flow_table() -> String {
    let mask = MARK_SIGN_MASK | MARK_ACCEPTED;
    let up = MARK_SIGN | MARK_ACCEPTED;
    let down = MARK_SIGN_FLOW | MARK_ACCEPTED;
    format!("meta mark and {mask:#x} {{ {up:#x}, {down:#x} }}")
}

/// Returns the rules, with their chains, that act on the marks of the eBPF programs or set them.
fn ebpf_lines(tracked: bool) -> Vec<String> {
    let rejected = format!("meta mark {MARK_REJECT:#x}");
    let mut lines = vec![
        format!("plain {rejected} notrack accept"),
        // RFC 6888 REQ-11 names the code for a full port block.
        format!(
            "forward {rejected} meta l4proto {{ tcp, udp, icmp }} reject with icmp host-unreachable"
        ),
        format!("forward {rejected} reject with icmp admin-prohibited"),
    ];
    if tracked {
        lines.push(format!("plain {} notrack accept", in_flow_table()));
        // No rule has judged these packets. Their flows use source NAT, or belong to a former session.
        lines.push(format!(
            "forward ct state established meta mark set meta mark or {MARK_CONNTRACK:#x}"
        ));
    }
    lines
}

/// Returns the match for services on the gateway addresses, one per IP version in use.
fn service_rules(groups: &BTreeMap<GroupId, GroupConfig>, services: &BTreeSet<u16>) -> Vec<String> {
    if services.is_empty() {
        return Vec::new();
    }
    let gateways: BTreeSet<String> =
        groups.values().flat_map(|g| &g.gateways).map(ToString::to_string).collect();
    let routers: BTreeSet<String> =
        groups.values().flat_map(|g| &g.ipv6).map(|route| route.router.to_string()).collect();
    let ports = port_set(services);
    let mut rules = Vec::new();
    for (ip, addresses) in [("ip", gateways), ("ip6", routers)] {
        if addresses.is_empty() {
            continue;
        }
        let addresses = Vec::from_iter(addresses).join(", ");
        rules.push(format!(
            "{ip} daddr {{ {addresses} }} meta l4proto {{ tcp, udp }} th dport {ports}"
        ));
    }
    rules
}

fn port_set(ports: &BTreeSet<u16>) -> String {
    let all: Vec<String> = ports.iter().map(ToString::to_string).collect();
    format!("{{ {} }}", all.join(", "))
}

/// Opens only the tunnel ports on the VPN endpoint address.
///
/// WireGuard packets are sent from that address, because peers roam to the source they see and would stick to a node
/// that has lost the group. They are also fenced like subscriber packets: handshakes from a node whose daemon died
/// would keep peers from connecting to the new active node.
fn tunnels(s: &mut String, t: &str, endpoint: &VpnEndpoint, core: Option<&str>) {
    let VpnEndpoint { address, ports, .. } = endpoint;
    let input = format!("add rule inet {t} input ip daddr {address}");
    let ports = port_set(ports);
    if !endpoint.protected.is_empty() {
        let _ = writeln!(s, "{input} meta l4proto esp accept");
        // The node's own requests to a site, such as RADIUS, have this address as their source.
        let _ = writeln!(s, "{input} ct state established,related accept");
        protect_ipsec(s, t, endpoint, core);
    }
    let _ = writeln!(
        s,
        "{input} udp dport {ports} accept\n\
         {input} meta l4proto != icmp counter drop\n\
         add chain inet {t} tunnels {{ type filter hook output priority raw ; policy accept ; }}\n\
         add rule inet {t} tunnels meta mark {MARK:#x} meta l4proto udp ip saddr set {address}"
    );
    let Some(core) = core else { return };
    // Runs after the operator's NAT rules, which would treat a packet with this mark as a subscriber's.
    let fenced = MARK_SIGN | VPN_INDEX;
    let _ = writeln!(
        s,
        "add chain inet {t} fenced {{ type filter hook postrouting priority srcnat + 20 ; policy accept ; }}\n\
         add rule inet {t} fenced meta mark {MARK:#x} oifname {core} meta mark set {fenced:#x}"
    );
}

/// Limits tunnel peers to ping, replies, `services` and the endpoint's open ports on this node.
fn from_tunnels(s: &mut String, t: &str, endpoint: &VpnEndpoint, services: &BTreeSet<u16>) {
    let ports: BTreeSet<u16> = services.union(&endpoint.open_ports).copied().collect();
    let mut origins = Vec::new();
    if !endpoint.protected.is_empty() {
        origins.push("meta ipsec exists".to_owned());
    }
    origins.push(format!("iifgroup {LINK_GROUP}"));
    for from in origins {
        let rule = format!("add rule inet {t} input {from}");
        let _ = writeln!(s, "{rule} meta l4proto {{ icmp, icmpv6 }} accept");
        let _ = writeln!(s, "{rule} ct state established,related accept");
        if !ports.is_empty() {
            let _ = writeln!(
                s,
                "{rule} meta l4proto {{ tcp, udp }} th dport {} accept",
                port_set(&ports)
            );
        }
        let _ = writeln!(s, "{rule} counter drop");
    }
}

/// Accepts decrypted IPsec traffic, which arrives on the core interface and would hit the later rules that protect
/// private addresses. Drops cleartext, so nothing leaks while there are no keys, as just after a takeover.
fn protect_ipsec(s: &mut String, t: &str, endpoint: &VpnEndpoint, core: Option<&str>) {
    let Some(core) = core else { return };
    let rule = format!("add rule inet {t} forward");
    for net in &endpoint.protected {
        let from = format!("ip saddr {net}");
        let to = format!("ip daddr {net}");
        for field in [&from, &to] {
            let _ = writeln!(
                s,
                "{rule} {field} tcp flags syn tcp option maxseg size set {IPSEC_MSS_BYTES}"
            );
        }
        let _ = writeln!(
            s,
            "{rule} iifname {core} {from} meta ipsec exists accept\n\
             {rule} iifname {core} {from} counter drop\n\
             {rule} oifname {core} {to} rt ipsec missing counter drop"
        );
    }
}

/// Disables conntrack for service replies. The requests are untracked, so replies would look like new flows.
fn untrack_replies(s: &mut String, t: &str, services: &BTreeSet<u16>) {
    if services.is_empty() {
        return;
    }
    let _ = writeln!(s, "add chain inet {t} {REPLIES_CHAIN}");
    let ports = port_set(services);
    let _ = writeln!(
        s,
        "add rule inet {t} answers meta l4proto {{ tcp, udp }} th sport {ports} notrack"
    );
}

/// Limits subscribers to ping and `services` on this node, and blocks them from the management network. DHCP is
/// unaffected because it uses a packet socket.
fn from_access(s: &mut String, t: &str, cfg: &Config, services: &[String]) {
    let Some(access) = access_set(cfg) else { return };
    let from = format!("iifname {access}");
    let _ = writeln!(s, "add rule inet {t} input {from} meta l4proto icmp accept");
    let _ = writeln!(s, "add rule inet {t} input {from} icmpv6 type echo-request accept");
    for service in services {
        let _ = writeln!(s, "add rule inet {t} input {from} {service} accept");
    }
    let _ = writeln!(s, "add rule inet {t} input {from} counter drop");
    if let Some(Management { interface, .. }) = &cfg.management {
        let _ =
            writeln!(s, "add rule inet {t} forward {from} oifname \"{interface}\" counter drop");
    }
}

/// Drops everything but ICMP that is sent to gateway addresses, or that reaches the node from subscribers through the
/// core.
fn protect_node(
    s: &mut String,
    t: &str,
    core: Option<&str>,
    groups: &BTreeMap<GroupId, GroupConfig>,
    remote_subscribers: &RemoteSubscribers,
) {
    // Gateway addresses are local, so the node's own daemons would answer on them. The services that subscribers may
    // use there were accepted by earlier rules.
    let gateways: BTreeSet<Ipv4Addr> = groups.values().flat_map(|g| &g.gateways).copied().collect();
    for gateway in gateways {
        let _ = writeln!(
            s,
            "add rule inet {t} input iifname != \"lo\" ip daddr {gateway} meta l4proto != icmp counter drop"
        );
    }
    let Some(core) = core else { return };
    // Subscribers could reach another node through the core, with or without NAT, and so avoid the rules for its access
    // ports. `remote_subscribers` are those of the groups that have no port on this node.
    let mut sources: BTreeSet<String> = BTreeSet::new();
    for pool in groups.values().flat_map(|g| &g.pools) {
        sources.insert(format!("{}/{}", pool.network, pool.prefix_len));
        if let Some(nat) = &pool.nat {
            sources.insert(nat.public.to_string());
        }
    }
    sources.extend(remote_subscribers.networks.iter().map(ToString::to_string));
    sources.extend(remote_subscribers.public.iter().map(ToString::to_string));
    for source in sources {
        let _ = writeln!(
            s,
            "add rule inet {t} input iifname {core} ip saddr {source} meta l4proto != icmp counter drop"
        );
    }
    let networks6 = groups.values().flat_map(|g| &g.ipv6).map(|route| route.network);
    for network in
        networks6.chain(remote_subscribers.networks6.iter().copied()).collect::<BTreeSet<_>>()
    {
        let _ = writeln!(
            s,
            "add rule inet {t} input iifname {core} ip6 saddr {network} meta l4proto != icmpv6 counter drop"
        );
    }
    // Drop packets that would return to the core: traffic for unassigned addresses would loop until its TTL expires.
    // Untracked packets have no status and need their own rule. Fragments take this path once, for reassembly.
    for state in ["ct state { invalid, untracked }", "ct status ! dnat"] {
        let _ = writeln!(
            s,
            "add rule inet {t} forward iifname {core} oifname {core} meta mark != {MARK_FRAGMENT:#x} {state} counter drop"
        );
    }
}

/// Like [`protect_node`], for subscribers' addresses outside the pools, which are known only by their routes to an access port.
/// Linux 6.1 allows that lookup only before routing.
fn protect_by_route(s: &mut String, t: &str, (core, access): (&str, &str), services: &Services) {
    let proxy = services.proxy.iter().map(|proxy| proxy.address);
    let public = proxy.chain(services.tunnels.iter().map(|tunnels| tunnels.address));
    let exempt: Vec<_> = public.map(|address| format!("ip daddr != {address} ")).collect();
    let ipv4 = exempt.concat() + "meta nfproto ipv4 meta l4proto != icmp";
    for traffic in [&*ipv4, "ip6 saddr != fe80::/10 meta l4proto != icmpv6"] {
        let _ = writeln!(
            s,
            "add rule inet {t} plain iifname {core} {traffic} fib daddr type local fib saddr oifname {access} counter drop"
        );
    }
}

/// Makes conntrack take a subscriber's packet for a new flow when it returns from the core, to a port forward. One that
/// goes on to another group keeps its entry, because a second one would have the same replies.
fn second_pass(s: &mut String, t: &str, core: &str, access: &str) {
    let _ = writeln!(
        s,
        "add rule inet {t} plain iifname {core} meta mark != {MARK_HAIRPIN:#x} fib saddr oifname {access} ct original zone set 1"
    );
}

/// Keeps subscribers' packets out of conntrack, which only firewall rules and the inside networks need.
fn untrack_subscribers(s: &mut String, t: &str, access: &str, inside: &Inside) {
    for line in inside.tracking_commands(t, access) {
        let _ = writeln!(s, "{line}");
    }
    let _ = writeln!(
        s,
        "add rule inet {t} plain iifname {access} notrack\n\
         add rule inet {t} plain fib daddr oifname {access} notrack"
    );
}

/// Blocks unsolicited traffic to a private network from the core and, under isolation, from subscribers.
fn guard_private(
    s: &mut String,
    t: &str,
    core: &str,
    net: &str,
    nat: &NatPool,
    isolation: Option<&[ipnet::Ipv4Net]>,
) {
    // Packets with a mapping have been translated by now. The rest would loop through the core router until their TTL
    // expires.
    let first = nat.public.first;
    let last = nat.public.last;
    let _ = writeln!(
        s,
        "add rule inet {t} forward iifname {core} ip daddr {first}-{last} meta mark != {MARK_FRAGMENT:#x} counter drop"
    );
    drop_unsolicited(s, t, core, &format!("ip daddr {net}"));
    let Some(exempt) = isolation else { return };
    let others: String = exempt.iter().map(|network| format!(" ip saddr != {network}")).collect();
    let mask = MARK_SIGN_MASK | MARK_ACCEPTED;
    for state in UNSOLICITED {
        let _ = writeln!(
            s,
            "add rule inet {t} forward ip daddr {net}{others} meta mark and {mask:#x} == {MARK_SIGN:#x} {state} counter drop"
        );
    }
}

/// Drops the packets from the core that match `to`, except replies, and those of a NAT mapping, of an exempt network or
/// of an operator's DNAT rule.
fn drop_unsolicited(s: &mut String, t: &str, core: &str, to: &str) {
    for state in UNSOLICITED {
        let _ = writeln!(
            s,
            "add rule inet {t} forward iifname {core} {to} meta mark and {MARK_SIGN_MASK:#x} != {MARK_SIGN_FLOW:#x} {state} counter drop"
        );
    }
}

#[cfg(test)]
mod tests;
