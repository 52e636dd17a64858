//! The *inside* networks, which subscribers cannot reach unless the operator opens them.
//!
//! They are the private ranges, the networks of the core ports and uplinks, the cluster's members and servers, and
//! whatever lies behind a further interface. CGNAT may give a subscriber an address that their hosts trust.
//!
//! An inside host may still call a subscriber, so conntrack follows this traffic in order to admit the replies. The
//! eBPF programs keep it off the fast path (`is_inside` in `bpf/flow_table.h`), and these rules judge every packet.

use super::nft::{in_flow_table, interface_set};
use super::walled_garden::{DNS, matches};
use crate::config::{Config, GroupConfig, RemoteSubscribers, Services};
use crate::ebpf::abi::MARK_OPENED;
use ipnet::{IpNet, Ipv4Subnets};
use model::Ipv4Range;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// The ranges that the Internet does not route: RFC 1918, RFC 6598, RFC 3927 and RFC 4193.
const PRIVATE: [(IpAddr, u8); 6] = [
    (IpAddr::V4(Ipv4Addr::new(10, 0, 0, 0)), 8),
    (IpAddr::V4(Ipv4Addr::new(172, 16, 0, 0)), 12),
    (IpAddr::V4(Ipv4Addr::new(192, 168, 0, 0)), 16),
    (IpAddr::V4(Ipv4Addr::new(100, 64, 0, 0)), 10),
    (IpAddr::V4(Ipv4Addr::new(169, 254, 0, 0)), 16),
    (IpAddr::V6(Ipv6Addr::new(0xfc00, 0, 0, 0, 0, 0, 0, 0)), 7),
];

/// The name that stands for a rule's ID in the firewall log.
const LOG_NAME: &str = "inside-network";

/// The part of a network that subscribers reach, numbered as in `bpf/common.h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    All,
    Dns,
    Nothing,
}

/// The inside networks of a node, and their exceptions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Inside {
    closed: BTreeSet<IpNet>,
    /// The subscribers' own networks, and those that the operator has opened. They take precedence over `closed`.
    open: BTreeSet<IpNet>,
    resolvers: BTreeSet<IpNet>,
    radius: BTreeSet<SocketAddr>,
    /// The interfaces that lead to the Internet or to subscribers.
    exits: BTreeSet<String>,
    is_logged: bool,
}

fn network(address: impl Into<IpAddr>, prefix_len: u8) -> IpNet {
    IpNet::new_assert(address.into(), prefix_len).trunc()
}

fn subnets(range: Ipv4Range) -> impl Iterator<Item = IpNet> {
    Ipv4Subnets::new(range.first, range.last, 0).map(IpNet::V4)
}

fn covers(networks: &BTreeSet<IpNet>, inner: &IpNet) -> bool {
    networks.iter().any(|outer| outer.contains(inner))
}

impl Inside {
    /// Collects the networks. `connected` has the host's addresses, each with its interface.
    pub(crate) fn of<'a>(
        cfg: &Config,
        groups: impl Iterator<Item = &'a GroupConfig>,
        remote: &RemoteSubscribers,
        services: &Services,
        members: &BTreeSet<IpAddr>,
        connected: &[(String, IpNet)],
    ) -> Self {
        let settings = &services.inside;
        let mut closed = BTreeSet::from(PRIVATE.map(|(address, len)| network(address, len)));
        closed.extend(settings.servers.union(members).copied().map(IpNet::from));
        for (label, address) in connected {
            // An IPv4 address may have a label such as `eth0:1`.
            let interface = label.split(':').next().unwrap_or(label);
            if cfg.core.has(interface) || settings.uplinks.contains(interface) {
                closed.insert(address.trunc());
            }
        }

        let mut open = &settings.nat_exempt | &services.walled_garden.allowed;
        // An IPsec tunnel carries only the local networks that the operator has listed for it.
        let behind_ipsec = services.tunnels.iter().flat_map(|endpoint| &endpoint.protected);
        open.extend(behind_ipsec.copied().map(IpNet::V4));
        // Other rules decide what a subscriber reaches of other subscribers.
        for group in groups {
            closed.insert(network(group.core_address, group.core_prefix_len));
            for pool in &group.pools {
                open.insert(network(pool.network, pool.prefix_len));
                open.extend(pool.nat.iter().flat_map(|nat| subnets(nat.public)));
            }
            let networks6 = group.ipv6.iter().map(|route| route.network);
            open.extend(networks6.map(|net| network(net.address(), net.prefix_len())));
        }
        open.extend(remote.networks.iter().map(|net| network(net.address(), net.prefix_len())));
        open.extend(remote.networks6.iter().map(|net| network(net.address(), net.prefix_len())));
        open.extend(remote.public.iter().copied().flat_map(subnets));

        let mut exits = settings.uplinks.clone();
        exits.extend(cfg.interfaces().map(str::to_owned));
        let resolvers = &settings.resolvers | &services.walled_garden.dns_servers;
        Self {
            closed,
            open,
            resolvers,
            radius: settings.radius.clone(),
            exits,
            is_logged: settings.is_logged,
        }
    }

    /// Returns the table for the eBPF programs, in which the longest prefix decides. It may close more than the rules
    /// do, which only costs the fast path.
    pub(crate) fn prefixes(&self) -> BTreeMap<IpNet, Reach> {
        let mut prefixes = BTreeMap::new();
        for network in &self.closed {
            if !covers(&self.open, network) {
                prefixes.insert(*network, Reach::Nothing);
            }
        }
        for network in &self.open {
            if covers(&self.closed, network) {
                prefixes.insert(*network, Reach::All);
            }
        }
        for network in &self.resolvers {
            if covers(&self.closed, network) && !covers(&self.open, network) {
                prefixes.insert(*network, Reach::Dns);
            }
        }
        for socket in &self.radius {
            let host = IpNet::from(socket.ip());
            let reach = if covers(&self.resolvers, &host) { Reach::Dns } else { Reach::Nothing };
            prefixes.insert(host, reach);
        }
        prefixes
    }

    /// Returns the matches for packets whose `end`, `d` or `s`, is open to subscribers.
    fn open_matches(&self, end: char) -> Vec<String> {
        let field = format!("{end}addr");
        let mut all = matches(&self.open, &field);
        for servers in matches(&self.resolvers, &field) {
            all.push(format!("{servers} {DNS} {end}port 53"));
        }
        all
    }

    fn exit_set(&self) -> String {
        interface_set(self.exits.iter().map(String::as_str)).unwrap_or_default()
    }

    /// Returns the rules that drop the matching packets, and log them if blocked packets are logged.
    fn drop_rules(&self, selector: &str) -> Vec<String> {
        let mut rules = Vec::new();
        if self.is_logged {
            rules.push(format!("{selector} {}", super::firewall::log_statement(LOG_NAME)));
        }
        rules.push(format!("{selector} counter drop"));
        rules
    }

    /// Returns the commands for table `t` that drop subscribers' packets for inside networks. `access` is the set of
    /// access interfaces.
    pub(super) fn commands(&self, t: &str, access: &str) -> Vec<String> {
        let exits = self.exit_set();
        let mut rules = vec![
            format!("oifname {access} return"),
            format!("meta mark and {MARK_OPENED:#x} == {MARK_OPENED:#x} return"),
            "ct direction reply return".to_owned(),
            // A NAT rule has chosen the destination. The flow table has no other flow to an inside network.
            "ct status dnat return".to_owned(),
            format!("oifname {exits} {} return", in_flow_table()),
        ];
        // A billing system's host often has both the payment page and the RADIUS server.
        for socket in &self.radius {
            let ip = if socket.is_ipv4() { "ip" } else { "ip6" };
            let address = socket.ip();
            rules.extend(
                self.drop_rules(&format!("{ip} daddr {address} udp dport {}", socket.port())),
            );
        }
        rules.extend(self.open_matches('d').iter().map(|to| format!("{to} return")));
        rules.extend(self.drop_rules(&format!("oifname != {exits}")));
        for to in matches(&self.closed, "daddr") {
            rules.extend(self.drop_rules(&to));
        }

        let mut lines = vec![format!("add chain inet {t} inside")];
        lines.extend(rules.iter().map(|rule| format!("add rule inet {t} inside {rule}")));
        lines.push(format!("add rule inet {t} forward iifname {access} jump inside"));
        lines
    }

    /// Returns the commands for table `t` that keep conntrack on between subscribers and inside networks. They must
    /// precede the rules of the chain `plain` that turn it off.
    pub(super) fn tracking_commands(&self, t: &str, access: &str) -> Vec<String> {
        let exits = self.exit_set();
        let mut lines = Vec::new();
        for (chain, end, on_further_interface) in [
            ("to_inside", 'd', format!("fib daddr oifname != {exits} fib daddr oif exists")),
            ("from_inside", 's', format!("iifname != {exits}")),
        ] {
            let rule = format!("add rule inet {t} {chain}");
            lines.push(format!("add chain inet {t} {chain}"));
            lines.extend(self.open_matches(end).iter().map(|open| format!("{rule} {open} return")));
            for closed in matches(&self.closed, &format!("{end}addr")) {
                lines.push(format!("{rule} {closed} accept"));
            }
            lines.push(format!("{rule} {on_further_interface} accept"));
        }
        lines.push(format!("add rule inet {t} plain iifname {access} jump to_inside"));
        lines.push(format!("add rule inet {t} plain iifname != {access} jump from_inside"));
        lines
    }
}
