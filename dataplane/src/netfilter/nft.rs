use crate::config::{Config, Door, GroupConfig, Ipv6Route, Services, Strangers};
use crate::ebpf::abi::{MARK_PIECES, MARK_SIGN, MARK_SIGN_FLOW, MARK_SIGN_MASK, MARK_SLOT_SHIFT};
use crate::error::DataplaneError;
use crate::interfaces::wireguard::MARK;
use crate::sys::tool::NFT;
use model::{GroupId, NatPool};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::Ipv4Addr;

/// Octets of IPv6 and TCP headers without options, between MTU and MSS. RFC 9293 §3.7.1.
const TCP6_HEADERS_OCTETS: u16 = 60;
/// What fits into 1500 octets with ESP in UDP, whatever the cipher.
const IPSEC_MSS_OCTETS: u16 = 1360;
/// Pools with this MTU or more need no clamping.
const ETHERNET_MTU_OCTETS: u16 = 1500;

/// The table of the operators' rules as it is to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Script {
    pub(crate) text: String,
    /// Whether the table has any: else the script only removes it.
    pub(crate) has_rules: bool,
}

/// A table as nftables lists it, by chains and sets: they stand in the order in which they were made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listed(BTreeMap<String, String>);

impl Listed {
    /// Reads the output of `nft list`. What stands outside of chains and sets has the empty name.
    fn read(text: &str) -> Self {
        let mut parts = BTreeMap::<String, String>::new();
        let mut part = String::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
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

    /// Takes the place of chains that were listed before.
    pub(crate) fn update(&mut self, chains: Self) {
        self.0.extend(chains.0.into_iter().filter(|(name, _)| !name.is_empty()));
    }

    /// Leaves out chains that are gone.
    pub(crate) fn forget(&mut self, chains: &[String]) {
        for chain in chains {
            self.0.remove(&format!("chain {chain}"));
        }
    }
}

/// What the rules depend on besides ports and groups; the last is the slot of the group that has the tunnels.
pub(crate) type Around<'a> = (&'a Strangers, &'a Services, Option<u8>);

/// The nftables table of one daemon: what subscribers may send to the node itself, who may reach them, MSS clamping, and no connection
/// tracking unless operators' rules need it. Addresses are translated by the programs (`bpf/nat.h`): rules see those inside.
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

    /// Makes the table and its rules anew. The table of the operators' rules changes in the same transaction when its script is
    /// given.
    pub(crate) async fn open(
        &self,
        cfg: &Config,
        groups: &BTreeMap<GroupId, GroupConfig>,
        around: Around<'_>,
        firewall: Option<&Script>,
    ) -> Result<(), DataplaneError> {
        let tracked = firewall.is_some_and(|f| f.has_rules);
        let mut script = self.rules(cfg, groups, around, tracked);
        script += firewall.map_or("", |f| &f.text);
        self.run(&script).await
    }

    /// Changes what is there, in one transaction.
    pub(crate) async fn run(&self, script: &str) -> Result<(), DataplaneError> {
        NFT.run(&["-f", "-"], script).await.map(drop)
    }

    /// The table of the operators' rules.
    pub(crate) fn firewall_table(&self) -> String {
        format!("{}_firewall", self.table)
    }

    /// Asks the kernel whether it would take a script, and changes nothing.
    pub(crate) async fn check(&self, script: &str) -> Result<(), DataplaneError> {
        NFT.run(&["-c", "-f", "-"], script).await.map(drop)
    }

    /// Reads the table of the operators' rules without its counters.
    pub(crate) async fn firewall(&self) -> Result<Listed, DataplaneError> {
        let listed = NFT.run(&["-s", "list", "table", "inet", &self.firewall_table()], "").await;
        listed.map(|text| Listed::read(&text))
    }

    /// Reads its rules with their counters.
    pub(crate) async fn counted_firewall(&self) -> Result<String, DataplaneError> {
        NFT.run(&["-t", "list", "table", "inet", &self.firewall_table()], "").await
    }

    /// Reads one chain of it.
    pub(crate) async fn firewall_chain(&self, chain: &str) -> Result<Listed, DataplaneError> {
        let table = self.firewall_table();
        let listed = NFT.run(&["-s", "list", "chain", "inet", &table, chain], "").await;
        listed.map(|text| Listed::read(&text))
    }

    /// Both tables.
    pub(crate) fn tables(&self) -> Vec<String> {
        vec![self.table.clone(), self.firewall_table()]
    }

    /// Reads this node's own table without counters.
    pub(crate) async fn own_rules(&self) -> Result<String, DataplaneError> {
        NFT.run(&["-s", "-t", "list", "table", "inet", &self.table], "").await
    }

    /// The rules of this table; `tracked` says that operators' rules need
    /// to know the flows of all pools.
    pub(crate) fn rules(
        &self,
        cfg: &Config,
        groups: &BTreeMap<GroupId, GroupConfig>,
        around: Around<'_>,
        tracked: bool,
    ) -> String {
        let (t, (strangers, services, slot)) = (&self.table, around);
        let mut s = format!(
            "add table inet {t}\n\
             delete table inet {t}\n\
             add table inet {t}\n\
             add chain inet {t} input {{ type filter hook input priority filter ; policy accept ; }}\n\
             add chain inet {t} plain {{ type filter hook prerouting priority raw ; policy accept ; }}\n\
             add chain inet {t} forward {{ type filter hook forward priority mangle ; policy accept ; }}\n"
        );
        from_access(&mut s, t, cfg, &service_rules(groups, &services.ports));
        if !tracked {
            answers(&mut s, t, &services.ports);
        }
        if let Some(door) = &services.tunnels {
            tunnels(&mut s, t, door, cfg.core.as_deref().zip(slot));
        }
        subscribers_stay_out(&mut s, t, cfg.core.as_deref(), groups, strangers);
        let pools = || groups.values().flat_map(|g| &g.pools);
        for pool in pools() {
            let net = format!("{}/{}", pool.network, pool.prefix_len);
            if let (Some(core), Some(nat)) = (&cfg.core, &pool.nat) {
                guard_private(&mut s, t, core, &net, nat);
            }
            for way in ["saddr", "daddr"] {
                if !tracked {
                    let _ = writeln!(s, "add rule inet {t} plain ip {way} {net} notrack");
                }
                if pool.mtu < ETHERNET_MTU_OCTETS {
                    // A subscriber may have a route of its own with another MTU.
                    let _ = writeln!(
                        s,
                        "add rule inet {t} forward ip {way} {net} tcp flags syn tcp option maxseg size set rt mtu"
                    );
                }
            }
        }
        let routes6 = || groups.values().flat_map(|g| &g.ipv6);
        // It is reached from the core too, unlike a private gateway.
        for router in routes6().map(|route| route.router).collect::<BTreeSet<_>>() {
            let _ = writeln!(
                s,
                "add rule inet {t} input ip6 daddr {router} meta l4proto != ipv6-icmp counter drop"
            );
        }
        for route in routes6() {
            rules6(&mut s, t, route, tracked);
        }
        s
    }

    /// Removes both tables.
    pub(crate) async fn purge(&self) -> Result<(), DataplaneError> {
        let gone = |t: &str| format!("add table inet {t}\ndelete table inet {t}\n");
        self.run(&(gone(&self.table) + &gone(&self.firewall_table()))).await
    }
}

/// What packets for services at the gateways have in common, for each IP version that has some.
fn service_rules(groups: &BTreeMap<GroupId, GroupConfig>, services: &BTreeSet<u16>) -> Vec<String> {
    if services.is_empty() {
        return Vec::new();
    }
    let all = |addresses: BTreeSet<String>| addresses.into_iter().collect::<Vec<_>>().join(", ");
    let gateways = groups.values().flat_map(|g| &g.gateways).map(ToString::to_string).collect();
    let routers = groups.values().flat_map(|g| &g.ipv6).map(|route| route.router.to_string());
    let places = [("ip", all(gateways)), ("ip6", all(routers.collect()))];
    let ports = port_set(services);
    let there = places.iter().filter(|(_, addresses)| !addresses.is_empty());
    let rule = |(ip, addresses): &(&str, String)| {
        format!("{ip} daddr {{ {addresses} }} meta l4proto {{ tcp, udp }} th dport {ports}")
    };
    there.map(rule).collect()
}

fn port_set(ports: &BTreeSet<u16>) -> String {
    let all: Vec<String> = ports.iter().map(ToString::to_string).collect();
    format!("{{ {} }}", all.join(", "))
}

/// Peers reach the ports of tunnels and nothing else. What they get comes from the address that they dial: they answer to where packets come from,
/// and would stay with a node that has lost the group. It also passes the group's fence as a subscriber's packet does: handshakes of a device whose
/// daemon has died would keep peers from making their own with the new owner.
fn tunnels(s: &mut String, t: &str, door: &Door, core: Option<(&str, u8)>) {
    let Door { address, ports, .. } = door;
    let (there, ports) = (format!("add rule inet {t} input ip daddr {address}"), port_set(ports));
    if !door.protected.is_empty() {
        let _ = writeln!(s, "{there} meta l4proto esp accept");
        protect(s, t, door, core.map(|(core, _)| core));
    }
    let _ = writeln!(
        s,
        "{there} udp dport {ports} accept\n\
         {there} meta l4proto != icmp counter drop\n\
         add chain inet {t} tunnels {{ type filter hook output priority raw ; policy accept ; }}\n\
         add rule inet {t} tunnels meta mark {MARK:#x} meta l4proto udp ip saddr set {address}"
    );
    let Some((core, slot)) = core else { return };
    // After operators' translations, which are for subscribers.
    let fenced = MARK_SIGN | u32::from(slot) << MARK_SLOT_SHIFT;
    let _ = writeln!(
        s,
        "add chain inet {t} fenced {{ type filter hook postrouting priority srcnat + 20 ; policy accept ; }}\n\
         add rule inet {t} fenced meta mark {MARK:#x} oifname \"{core}\" meta mark set {fenced:#x}"
    );
}

/// What comes out of IPsec has the core as its interface, and is none of the strangers that later rules keep from private addresses. Without keys,
/// as just after a takeover, nothing passes in the clear.
fn protect(s: &mut String, t: &str, door: &Door, core: Option<&str>) {
    let Some(core) = core else { return };
    let rule = format!("add rule inet {t} forward");
    for net in &door.protected {
        let (from, to) = (format!("ip saddr {net}"), format!("ip daddr {net}"));
        for way in [&from, &to] {
            let _ = writeln!(
                s,
                "{rule} {way} tcp flags syn tcp option maxseg size set {IPSEC_MSS_OCTETS}"
            );
        }
        let _ = writeln!(
            s,
            "{rule} iifname \"{core}\" {from} meta ipsec exists accept\n\
             {rule} iifname \"{core}\" {from} counter drop\n\
             {rule} oifname \"{core}\" {to} rt ipsec missing counter drop"
        );
    }
}

/// Questions come untracked, so answers must not be taken for new flows.
fn answers(s: &mut String, t: &str, services: &BTreeSet<u16>) {
    if services.is_empty() {
        return;
    }
    let _ = writeln!(
        s,
        "add chain inet {t} answers {{ type filter hook output priority raw ; policy accept ; }}"
    );
    let ports = port_set(services);
    let _ = writeln!(
        s,
        "add rule inet {t} answers meta l4proto {{ tcp, udp }} th sport {ports} notrack"
    );
}

/// A subscriber reaches its gateway by ping and for `services`, nothing else of this node, and nothing behind its management interface; DHCP is
/// answered from a packet socket, ahead of this.
fn from_access(s: &mut String, t: &str, cfg: &Config, services: &[String]) {
    let access: Vec<String> = cfg.access.iter().map(|p| format!("\"{}\"", p.interface)).collect();
    if access.is_empty() {
        return;
    }
    let from = format!("iifname {{ {} }}", access.join(", "));
    let _ = writeln!(s, "add rule inet {t} input {from} meta l4proto icmp accept");
    let _ = writeln!(s, "add rule inet {t} input {from} icmpv6 type echo-request accept");
    for service in services {
        let _ = writeln!(s, "add rule inet {t} input {from} {service} accept");
    }
    let _ = writeln!(s, "add rule inet {t} input {from} counter drop");
    if let Some(management) = &cfg.management {
        let _ =
            writeln!(s, "add rule inet {t} forward {from} oifname \"{management}\" counter drop");
    }
}

/// What the node itself serves is not for subscribers, nor is what the core sends to their gateways: pings are answered.
fn subscribers_stay_out(
    s: &mut String,
    t: &str,
    core: Option<&str>,
    groups: &BTreeMap<GroupId, GroupConfig>,
    strangers: &Strangers,
) {
    let gateways: BTreeSet<Ipv4Addr> = groups.values().flat_map(|g| &g.gateways).copied().collect();
    for gateway in gateways {
        let _ = writeln!(
            s,
            "add rule inet {t} input iifname != \"lo\" ip daddr {gateway} meta l4proto != icmp counter drop"
        );
    }
    let Some(core) = core else { return };
    // By way of the core they could reach another node, translated or not.
    let pools = || groups.values().flat_map(|g| &g.pools);
    let own = pools().map(|pool| format!("{}/{}", pool.network, pool.prefix_len));
    let public = pools().filter_map(|pool| pool.nat.as_ref()).map(|nat| nat.public);
    let networks = own.chain(strangers.networks.iter().map(ToString::to_string));
    let public = public.chain(strangers.public.iter().copied()).map(|range| range.to_string());
    for source in networks.chain(public).collect::<BTreeSet<_>>() {
        let _ = writeln!(
            s,
            "add rule inet {t} input iifname \"{core}\" ip saddr {source} meta l4proto != icmp counter drop"
        );
    }
    let networks6 = groups.values().flat_map(|g| &g.ipv6).map(|route| route.network);
    for network in networks6.chain(strangers.networks6.iter().copied()).collect::<BTreeSet<_>>() {
        let _ = writeln!(
            s,
            "add rule inet {t} input iifname \"{core}\" ip6 saddr {network} meta l4proto != ipv6-icmp counter drop"
        );
    }
    // Back to where it came from: addresses that the core sends here and that nobody has would go round until their TTL ends.
    // What is not tracked has no status to compare. Fragments go round once, to be put into order.
    for why in ["ct state { invalid, untracked }", "ct status ! dnat"] {
        let _ = writeln!(
            s,
            "add rule inet {t} forward iifname \"{core}\" oifname \"{core}\" meta mark != {MARK_PIECES:#x} {why} counter drop"
        );
    }
}

/// IPv6 needs no translation, so no tracking either, unless operators' rules do.
fn rules6(s: &mut String, t: &str, route: &Ipv6Route, tracked: bool) {
    let Ipv6Route { network, mtu, .. } = route;
    for way in ["saddr", "daddr"] {
        if !tracked {
            let _ = writeln!(s, "add rule inet {t} plain ip6 {way} {network} notrack");
        }
        if *mtu < ETHERNET_MTU_OCTETS {
            let mss = mtu.saturating_sub(TCP6_HEADERS_OCTETS);
            let _ = writeln!(
                s,
                "add rule inet {t} forward ip6 {way} {network} tcp flags syn tcp option maxseg size set {mss}"
            );
        }
    }
}

/// Nothing reaches a private address that it did not ask for.
fn guard_private(s: &mut String, t: &str, core: &str, net: &str, nat: &NatPool) {
    // What is for a subscriber has its private address by now. All else would go back to the
    // router, and come again until its TTL is used up.
    let (first, last) = (nat.public.first, nat.public.last);
    let _ = writeln!(
        s,
        "add rule inet {t} forward iifname \"{core}\" ip daddr {first}-{last} meta mark != {MARK_PIECES:#x} counter drop"
    );
    // Nobody outside reaches a private address but through a port that it has opened, or by an operator's rule.
    let (mask, flow) = (MARK_SIGN_MASK, MARK_SIGN_FLOW);
    for why in ["ct state { invalid, untracked }", "ct direction original ct status ! dnat"] {
        let _ = writeln!(
            s,
            "add rule inet {t} forward iifname \"{core}\" ip daddr {net} meta mark and {mask:#x} != {flow:#x} {why} counter drop"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{AccessPort, PoolRoute, Shaper, XdpMode};
    use model::{MacAddr, PortId};

    fn nft() -> Nft {
        Nft::new(&config())
    }

    fn config() -> Config {
        Config {
            access: vec![],
            core: Some("core0".into()),
            management: Some("mgmt0".into()),
            xdp: XdpMode::Auto,
            shaper: Shaper::Policer,
            fast: true,
            pin_dir: "/sys/fs/bpf/tandem/Node-1".into(),
        }
    }

    #[test]
    fn only_operators_rules_need_tracking_and_only_small_pools_are_clamped() {
        let pool = |n: u8, mtu, nat: Option<model::NatPool>| PoolRoute {
            network: Ipv4Addr::new(10, n, 0, 0),
            prefix_len: 16,
            port: PortId(1),
            mtu,
            nat,
        };
        let nat = model::NatPool {
            public: "203.0.113.1-203.0.113.9".parse().unwrap(),
            ports_per_block: 64,
        };
        let group = GroupConfig {
            id: GroupId(1),
            vmac: MacAddr::virtual_router(1),
            core_address: Ipv4Addr::new(192, 0, 2, 1),
            core_prefix_len: 24,
            ports: vec![PortId(1), PortId(2)],
            gateways: vec![Ipv4Addr::new(10, 1, 0, 1)],
            pools: vec![pool(1, 1492, Some(nat)), pool(2, 1500, None)],
            ipv6: vec![Ipv6Route {
                network: "2001:db8:100::/40".parse().unwrap(),
                router: "2001:db8:100::1".parse().unwrap(),
                port: PortId(1),
                mtu: 1492,
            }],
        };
        let strangers = Strangers {
            networks: BTreeSet::from(["10.9.0.0/16".parse().unwrap()]),
            ..Strangers::default()
        };
        let groups = BTreeMap::from([(group.id, group)]);
        let rules =
            nft().rules(&config(), &groups, (&strangers, &Services::default(), None), false);
        assert!(rules.contains(
            "forward ip saddr 10.1.0.0/16 tcp flags syn tcp option maxseg size set rt mtu"
        ));
        assert!(!rules.contains("forward ip saddr 10.2.0.0/16"));
        for subscribers in ["10.1.0.0/16", "203.0.113.1-203.0.113.9", "10.9.0.0/16"] {
            let rule = format!(
                "input iifname \"core0\" ip saddr {subscribers} meta l4proto != icmp counter drop"
            );
            assert!(rules.contains(&rule), "{rule}");
        }
        assert!(rules.contains("iifname \"core0\" ip daddr 203.0.113.1-203.0.113.9 meta mark"));
        assert!(rules.contains("plain ip daddr 10.1.0.0/16 notrack"));
        assert!(rules.contains("plain ip daddr 10.2.0.0/16 notrack"));
        assert!(rules.contains("iifname \"core0\" ip daddr 10.1.0.0/16 meta mark"));
        assert!(!rules.contains("ip daddr 10.2.0.0/16 meta mark"));
        assert!(rules.contains("plain ip6 saddr 2001:db8:100::/40 notrack"));
        assert!(rules.contains(
            "forward ip6 daddr 2001:db8:100::/40 tcp flags syn tcp option maxseg size set 1432"
        ));
        assert!(!rules.contains("dport"), "no service is open to subscribers");
        let (config, services) = (with_port(), Services { ports: [53, 123].into(), tunnels: None });
        let rules = nft().rules(&config, &groups, (&strangers, &services, None), false);
        for rule in [
            "input iifname { \"acc0\" } ip daddr { 10.1.0.1 } meta l4proto { tcp, udp } th dport { 53, 123 } accept",
            "input iifname { \"acc0\" } ip6 daddr { 2001:db8:100::1 } meta l4proto { tcp, udp } th dport { 53, 123 } accept",
            "answers meta l4proto { tcp, udp } th sport { 53, 123 } notrack",
        ] {
            assert!(rules.contains(rule), "{rule}");
        }
        let place = |part: &str| rules.find(part).unwrap_or(usize::MAX);
        assert!(place("th dport") < place("\"acc0\" } counter drop"), "{rules}");
        let rules = nft().rules(&config, &groups, (&strangers, &services, None), true);
        assert!(!rules.contains("notrack"), "operators' rules know all flows");
    }

    fn with_port() -> Config {
        let interface = "acc0".to_owned();
        let port = AccessPort { port: PortId(1), interface, ..AccessPort::default() };
        Config { access: vec![port], ..config() }
    }
}
