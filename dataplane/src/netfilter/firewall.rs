//! Renders the operator's firewall and NAT rules as one nftables table.
//!
//! The table runs after the built-in table of `nft.rs`, so it never sees what that one drops, and CGNAT subscribers
//! keep their port blocks. Each chain starts with `fixed` lines that exempt the node's essential traffic.
//!
//! *Access* ports face the subscribers, and *core* ports the rest of the network. A *group* is a set of subscribers
//! that fails over as a unit; different nodes may be active for different groups.

mod hits;
mod table;

pub use hits::{Hits, RuleHits};
pub(crate) use table::{Table, TableChange};

use crate::config::{Config, GroupConfig};
use crate::ebpf::abi::{MARK_FRAGMENT, MARK_OPENED, MARK_OTHER_GROUP, MARK_SIGN, MARK_SIGN_MASK};
use crate::ebpf::nat_networks;
use crate::netfilter::cluster::{ClusterEndpoints, accept_lines};
use crate::netfilter::conntrack::log::{GROUP, PREFIX};
use crate::netfilter::nft::in_flow_table;
use ipnet::IpNet;
use model::firewall::{
    Addresses, ClusterAccess, Country, Direction, Endpoint, Family, FilterRule, Firewall,
    Interface, NamedSet, NatRule, PortRange, Ports, Protocol, Traffic, Translation, Verdict,
};
use model::{GroupId, PortId, UnixMs};
use std::collections::BTreeMap;
use std::net::IpAddr;
use table::{Hook, Rule};

/// Per-rule limit on log lines, since any sender can trigger them.
const LOG_LIMIT: &str = "limit rate 10/second burst 20 packets";
/// The chain that marks the packets for which a `pass` rule opens an inside network.
const OPENINGS: &str = "openings";

/// Returns the statement that logs a packet under a rule's ID, to both the kernel log and the daemon's NFLOG group.
pub(super) fn log_statement(id: &str) -> String {
    let log = format!("log prefix \"{}{id}{}\"", PREFIX.0, PREFIX.1);
    format!("{LOG_LIMIT} {log} {log} group {GROUP}")
}

/// Node-specific inputs for rendering the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Site {
    access: BTreeMap<PortId, String>,
    core: Vec<String>,
    /// Private networks that CGNAT translates.
    private: Vec<String>,
    /// Whether the node has more than one group.
    has_groups: bool,
    cluster: ClusterAccess,
    endpoints: ClusterEndpoints,
}

/// The rules as nftables text, for display.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FirewallText {
    /// Built-in lines that are always present.
    pub fixed: Vec<String>,
    /// Filter rules.
    pub filter: Vec<String>,
    /// NAT rules.
    pub nat: Vec<String>,
}

/// Renders the rules for a node without ports or groups, with `access` and `core` as placeholder interface names.
#[must_use]
pub fn firewall_text(firewall: &Firewall, cluster: &ClusterAccess, at: UnixMs) -> FirewallText {
    let site = Site {
        access: BTreeMap::from([(PortId(1), "access".to_owned())]),
        core: vec!["core".to_owned()],
        private: Vec::new(),
        has_groups: false,
        cluster: cluster.clone(),
        endpoints: ClusterEndpoints::new(),
    };
    text(firewall, &site, at)
}

pub(crate) fn text(firewall: &Firewall, site: &Site, at: UnixMs) -> FirewallText {
    let mut text = FirewallText::default();
    for hook in hooks(firewall, site, Some(at)) {
        text.fixed.extend(hook.fixed.iter().map(|line| format!("{} {line}", hook.name)));
        let rules = if hook.name == OPENINGS {
            &mut text.fixed
        } else if hook.spec.starts_with("nat") {
            &mut text.nat
        } else {
            &mut text.filter
        };
        let lines = hook.rules.iter().flat_map(|rule| &rule.lines);
        rules.extend(lines.map(|line| format!("{} {line}", hook.name)));
    }
    text
}

/// Builds the table, or an absent one if there are no rules. If `at` is `None`, schedules are ignored so that all rules
/// can be validated.
pub(crate) fn table(firewall: &Firewall, site: &Site, at: Option<UnixMs>) -> Table {
    if firewall.is_empty() {
        return Table::default();
    }
    let sets = firewall.sets.iter().map(|(name, set)| named_set(name, set));
    let mut table = Table::new(sets.collect());
    for hook in hooks(firewall, site, at) {
        table.add(hook);
    }
    table
}

fn set_name(name: &str, family: Option<Family>) -> String {
    match family {
        Some(Family::V4) => format!("a4_{name}"),
        Some(Family::V6) => format!("a6_{name}"),
        None => format!("p_{name}"),
    }
}

/// Renders an alias: one address set per IP version, or one port set.
fn named_set(name: &str, set: &NamedSet) -> String {
    match set {
        NamedSet::Networks(all) => {
            let mut text = String::new();
            for (family, kind) in [(Family::V4, "ipv4_addr"), (Family::V6, "ipv6_addr")] {
                let own = all.iter().filter(|net| Family::of(net.addr()) == family);
                let elements: Vec<String> = own.map(ToString::to_string).collect();
                text += &set_definition(&set_name(name, Some(family)), kind, &elements);
            }
            text
        }
        NamedSet::Ports(all) => {
            let elements: Vec<String> = all.iter().map(port_range).collect();
            set_definition(&set_name(name, None), "inet_service", &elements)
        }
    }
}

/// Renders an nftables set of type `kind`, or nothing if it has no elements.
fn set_definition(name: &str, kind: &str, elements: &[String]) -> String {
    if elements.is_empty() {
        return String::new();
    }
    let elements = elements.join(", ");
    format!(
        "\tset {name} {{\n\t\ttype {kind}; flags interval; auto-merge;\n\t\telements = {{ {elements} }}\n\t}}\n"
    )
}

fn port_range(range: &PortRange) -> String {
    let PortRange { first, last } = range;
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

/// Returns the hooks that have rules. Rules whose schedule excludes `at` are left out. With `None` all are included,
/// for validation.
fn hooks(firewall: &Firewall, site: &Site, at: Option<UnixMs>) -> Vec<Hook> {
    let mut input = Vec::new();
    let mut forward = Vec::new();
    let mut openings = Vec::new();
    for rule in &firewall.rules {
        if let (Some(schedule), Some(at)) = (&rule.schedule, at)
            && !schedule.contains(at)
        {
            continue;
        }
        let rendered = Rule { id: rule.id.clone(), lines: site.filter(firewall, rule) };
        // `Node` stands for this machine itself, whose packets pass the input hook instead of the forward hook.
        if rule.traffic.destination.addresses == Addresses::Node {
            input.push(rendered);
        } else {
            forward.push(rendered);
            openings.push(Rule { id: rule.id.clone(), lines: site.opening(firewall, rule) });
        }
    }
    let mut prerouting = Vec::new();
    let mut postrouting = Vec::new();
    // Each NAT rule is rendered for both hooks, and has no lines in a hook that it does not need. Only one-to-one NAT
    // needs both.
    for rule in &firewall.nat {
        prerouting.push(Rule { id: rule.id.clone(), lines: site.translate(firewall, rule, true) });
        postrouting
            .push(Rule { id: rule.id.clone(), lines: site.translate(firewall, rule, false) });
    }
    let mut hooks = vec![
        Hook {
            name: "input",
            spec: "filter hook input priority filter",
            fixed: site.input_exemptions(true),
            rules: input,
        },
        Hook {
            name: "forward",
            spec: "filter hook forward priority filter",
            fixed: site.forward_exemptions(),
            rules: forward,
        },
        // Runs before the built-in table, which drops the unmarked packets for inside networks.
        Hook {
            name: OPENINGS,
            spec: "filter hook forward priority mangle - 5",
            fixed: vec![
                format!("meta mark and {MARK_SIGN_MASK:#x} != {MARK_SIGN:#x} accept"),
                format!("{} accept", in_flow_table()),
            ],
            rules: openings,
        },
        Hook {
            name: "prerouting",
            spec: "nat hook prerouting priority dstnat",
            fixed: site.input_exemptions(false),
            rules: prerouting,
        },
        // Runs after the default source NAT priority: the first translation of a flow wins.
        Hook {
            name: "postrouting",
            spec: "nat hook postrouting priority srcnat + 10",
            fixed: site.snat_exemptions(),
            rules: postrouting,
        },
    ];
    // The fixed lines only exempt traffic from the rules, so a hook without rules needs no chain.
    hooks.retain(|hook| hook.rules.iter().any(|rule| !rule.lines.is_empty()));
    hooks
}

/// Renders `{ a, b }`, or a single item without braces.
fn any_of(items: &[String]) -> String {
    match items {
        [one] => one.clone(),
        all => format!("{{ {} }}", all.join(", ")),
    }
}

fn quoted(name: &String) -> String {
    format!("\"{name}\"")
}

impl Site {
    pub(crate) fn of(
        cfg: &Config,
        groups: &BTreeMap<GroupId, GroupConfig>,
        cluster: &ClusterAccess,
        endpoints: ClusterEndpoints,
    ) -> Self {
        let private = nat_networks::private(groups.values());
        Self {
            access: cfg.access.iter().map(|p| (p.port, p.interface.clone())).collect(),
            core: cfg.core.interfaces().map(str::to_owned).collect(),
            private: private.keys().map(|(len, network)| format!("{network}/{len}")).collect(),
            has_groups: groups.len() > 1,
            cluster: cluster.clone(),
            endpoints,
        }
    }

    fn core_set(&self) -> Option<String> {
        super::nft::interface_set(self.core.iter().map(String::as_str))
    }

    /// Renders the names of the access and core interfaces.
    fn ports(&self) -> String {
        any_of(&self.access.values().chain(&self.core).map(quoted).collect::<Vec<_>>())
    }

    /// Returns the lines that exempt traffic to the node: anything from other interfaces, and cluster and management
    /// traffic in case it uses the core network.
    /// `with_replies` is for the filter chain, and adds replies and the services that the built-in table guards.
    fn input_exemptions(&self, with_replies: bool) -> Vec<String> {
        let mut lines = vec![format!("iifname != {} accept", self.ports())];
        if with_replies {
            lines.push("ct state established,related accept".to_owned());
            // The built-in table admits only these to the NAS address, the walled garden's redirect and L2TP.
            lines.push(format!("ip daddr {} accept", crate::config::NasAddress::LOCAL));
            lines.push(format!("{} ct status dnat accept", super::walled_garden::restricted()));
            lines.push(format!("meta mark {:#x} accept", crate::ebpf::abi::MARK_L2TP));
            lines.push(super::probe::exemption());
        }
        lines.extend(accept_lines(&self.endpoints, self.core_set().as_deref()));
        let tcp: Vec<String> = self.cluster.ports.iter().map(ToString::to_string).collect();
        for (ip, family) in [("ip", Family::V4), ("ip6", Family::V6)] {
            let members = self.cluster.addresses.iter().filter(|a| Family::of(**a) == family);
            let members: Vec<String> = members.map(ToString::to_string).collect();
            if members.is_empty() {
                continue;
            }
            let members = any_of(&members);
            lines.push(format!("{ip} saddr {members} accept"));
            if !tcp.is_empty() {
                lines.push(format!("{ip} daddr {members} tcp dport {} accept", any_of(&tcp)));
            }
        }
        lines
    }

    /// Returns the lines that exempt forwarded traffic: packets between other interfaces, flows already accepted
    /// here or on the previously active node, fragments that return after their reassembly, and firewall probes.
    fn forward_exemptions(&self) -> Vec<String> {
        let ports = self.ports();
        let mut lines = vec![
            format!("{} accept", in_flow_table()),
            format!("iifname != {ports} oifname != {ports} accept"),
            "ct state established,related accept".to_owned(),
        ];
        if let Some(core) = self.core_set() {
            lines.push(format!("meta mark {MARK_FRAGMENT:#x} oifname {core} accept"));
        }
        lines.push(super::probe::exemption());
        lines
    }

    /// Returns the lines that exempt traffic from source NAT: non-subscriber packets, and private addresses that CGNAT
    /// translates.
    fn snat_exemptions(&self) -> Vec<String> {
        let mut lines = vec![format!("meta mark and {MARK_SIGN_MASK:#x} != {MARK_SIGN:#x} accept")];
        if !self.private.is_empty() {
            lines.push(format!("ip saddr {} accept", any_of(&self.private)));
        }
        lines
    }

    /// Resolves a rule's interface to local names. Empty if it exists only on other nodes.
    fn interfaces(&self, interface: &Interface) -> Vec<String> {
        match interface {
            Interface::Access => self.access.values().map(quoted).collect(),
            Interface::Port(port) => self.access.get(port).map(quoted).into_iter().collect(),
            Interface::Core => self.core.iter().map(quoted).collect(),
            Interface::Named(name) => vec![quoted(name)],
        }
    }

    /// Returns the match for packets whose interface `key` is this one. It ends in a space.
    fn on(&self, key: &str, interface: &Interface) -> Option<String> {
        let names = self.interfaces(interface);
        if names.is_empty() { None } else { Some(format!("{key} {} ", any_of(&names))) }
    }

    fn entering(&self, interface: &Interface) -> Vec<String> {
        self.on("iifname", interface).into_iter().collect()
    }

    /// Returns the matches for packets that leave by an interface. Those for a subscriber of another group leave by the
    /// core, even if that group is active on this node and the kernel routes them to an access port.
    fn leaving(&self, interface: &Interface) -> Vec<String> {
        let Some(on) = self.on("oifname", interface) else { return Vec::new() };
        if !self.has_groups {
            return vec![on];
        }
        let mask = MARK_SIGN_MASK | MARK_OTHER_GROUP;
        let other = MARK_SIGN | MARK_OTHER_GROUP;
        let names = self.interfaces(interface);
        let is_core = self.core.iter().any(|core| names.contains(&quoted(core)));
        if is_core {
            vec![on, format!("meta mark and {mask:#x} == {other:#x} ")]
        } else {
            vec![format!("{on}meta mark and {mask:#x} != {other:#x} ")]
        }
    }

    /// Returns the matches of a filter rule: one for each combination that nftables cannot match in a single rule.
    fn selectors(&self, firewall: &Firewall, rule: &FilterRule) -> Vec<String> {
        let places = match &rule.interface {
            None => vec![String::new()],
            Some(interface) => match rule.direction {
                Direction::In => self.entering(interface),
                Direction::Out => self.leaving(interface),
                Direction::Any => [self.entering(interface), self.leaving(interface)].concat(),
            },
        };
        let mut selectors = Vec::new();
        for traffic in matches(firewall, &rule.traffic) {
            selectors.extend(places.iter().map(|place| format!("{place}{traffic}")));
        }
        selectors
    }

    /// Renders a filter rule.
    fn filter(&self, firewall: &Firewall, rule: &FilterRule) -> Vec<String> {
        let mut lines = Vec::new();
        for selector in self.selectors(firewall, rule) {
            let blocks = rule.verdict != Verdict::Pass;
            if rule.log || (blocks && firewall.log_blocked) {
                lines.push(format!("{selector}{}", log_statement(&rule.id)));
            }
            for (condition, verdict) in verdicts(rule) {
                lines.push(format!(
                    "{selector}{condition}counter {verdict} comment \"{}\"",
                    rule.id
                ));
            }
        }
        lines
    }

    /// Renders the lines by which a `pass` rule opens inside networks. Only a rule that names its destination, or a
    /// further interface, has any: "pass everything from this customer" is written with the Internet in mind.
    fn opening(&self, firewall: &Firewall, rule: &FilterRule) -> Vec<String> {
        let names_destination = match &rule.traffic.destination.addresses {
            Addresses::Network(network) => network.prefix_len() > 0,
            Addresses::Set(name) => Country::of_set(name).is_none(),
            Addresses::Any | Addresses::Node => false,
        };
        let names_further_interface = match &rule.interface {
            Some(Interface::Named(name)) => {
                !self.core.contains(name) && self.access.values().all(|own| own != name)
            }
            Some(Interface::Access | Interface::Port(_) | Interface::Core) | None => false,
        };
        if rule.verdict != Verdict::Pass || !(names_destination || names_further_interface) {
            return Vec::new();
        }
        let mark = format!("meta mark set meta mark or {MARK_OPENED:#x} accept");
        self.selectors(firewall, rule).iter().map(|selector| format!("{selector}{mark}")).collect()
    }

    /// Renders a NAT rule for the prerouting hook, which translates destinations, or for the postrouting hook, which
    /// translates sources. Returns no lines if the rule has nothing to do in that hook.
    fn translate(&self, firewall: &Firewall, rule: &NatRule, is_prerouting: bool) -> Vec<String> {
        let (traffic, action) = match (rule.translation, is_prerouting) {
            (Translation::Source(address, ports), false) => {
                let ports = ports.as_ref().map(port_range).unwrap_or_default();
                (rule.traffic.clone(), nat_statement("snat", address, &ports))
            }
            (Translation::Masquerade, false) => (rule.traffic.clone(), "masquerade".to_owned()),
            (Translation::Destination(address, port), true) => {
                let port = port.map(|p| p.to_string()).unwrap_or_default();
                (rule.traffic.clone(), nat_statement("dnat", address, &port))
            }
            (Translation::OneToOne { outside, .. }, false) => {
                (rule.traffic.clone(), nat_statement("snat", outside, ""))
            }
            (Translation::OneToOne { inside, outside }, true) => {
                // The rule describes the outbound packets, so its destination is the source of the inbound ones.
                let addresses = Addresses::Network(IpNet::from(outside));
                let destination = Endpoint { addresses, ports: Ports::Any };
                let source = rule.traffic.destination.clone();
                let traffic = Traffic { source, destination, ..rule.traffic };
                (traffic, nat_statement("dnat", inside, ""))
            }
            (Translation::Source(..) | Translation::Masquerade, true)
            | (Translation::Destination(..), false) => return Vec::new(),
        };
        let places = match (rule.translation, is_prerouting) {
            (_, true) => self.entering(&rule.interface),
            // Masquerading takes the address of the interface that the kernel has chosen. So it matches only the real
            // output interface, whereas `leaving` counts packets for another group as leaving by the core.
            (Translation::Masquerade, false) => Vec::from_iter(self.on("oifname", &rule.interface)),
            (_, false) => self.leaving(&rule.interface),
        };
        let end = format!("counter {action} comment \"{}\"", rule.id);
        let selectors = matches(firewall, &traffic);
        let mut lines = Vec::new();
        for place in &places {
            for selector in &selectors {
                lines.push(format!("{place}{selector}{end}"));
            }
        }
        lines
    }
}

/// Returns the verdict statements of a filter rule, each with a further match that is empty or ends in a space.
fn verdicts(rule: &FilterRule) -> Vec<(&'static str, &'static str)> {
    const RESET: &str = "reject with tcp reset";
    const PROHIBITED: &str = "reject with icmpx admin-prohibited";
    let protocol = rule.traffic.protocol;
    match rule.verdict {
        Verdict::Pass => vec![("", "accept")],
        Verdict::Drop => vec![("", "drop")],
        Verdict::Reject if protocol == Protocol::Tcp => vec![("", RESET)],
        // Only TCP has resets, so a rule for several protocols needs two lines.
        Verdict::Reject if matches!(protocol, Protocol::Any | Protocol::TcpUdp) => {
            vec![("meta l4proto tcp ", RESET), ("", PROHIBITED)]
        }
        Verdict::Reject => vec![("", PROHIBITED)],
    }
}

/// Renders an `snat` or `dnat` statement. `ports` is a port, a range or empty.
fn nat_statement(kind: &str, address: IpAddr, ports: &str) -> String {
    match address {
        IpAddr::V4(address) if ports.is_empty() => format!("{kind} ip to {address}"),
        IpAddr::V4(address) => format!("{kind} ip to {address}:{ports}"),
        IpAddr::V6(address) if ports.is_empty() => format!("{kind} ip6 to {address}"),
        IpAddr::V6(address) => format!("{kind} ip6 to [{address}]:{ports}"),
    }
}

/// Renders the match expressions of a rule, one per IP version if they differ. Each is empty or ends in a space.
/// Returns none if nothing can match, as with an empty set.
fn matches(firewall: &Firewall, traffic: &Traffic) -> Vec<String> {
    let Traffic { family, protocol, source, destination } = traffic;
    let Some(ports) = port_match(firewall, source, destination) else { return Vec::new() };
    let transport = format!("{}{ports}", protocol_match(*protocol));
    let is_family_specific = family.is_some()
        || matches!(protocol, Protocol::Icmp | Protocol::Icmp6)
        || names_addresses(source)
        || names_addresses(destination);
    if !is_family_specific {
        return vec![transport];
    }
    let mut expressions = Vec::new();
    for (version, foreign_icmp) in [(Family::V4, Protocol::Icmp6), (Family::V6, Protocol::Icmp)] {
        let can_match = family.is_none_or(|wanted| wanted == version)
            && *protocol != foreign_icmp
            && has_family(firewall, source, version)
            && has_family(firewall, destination, version);
        if can_match {
            let addresses = address_match(version, source, destination);
            expressions.push(format!("{addresses}{transport}"));
        }
    }
    expressions
}

/// Whether an endpoint is limited to a network or a set.
fn names_addresses(endpoint: &Endpoint) -> bool {
    !matches!(endpoint.addresses, Addresses::Any | Addresses::Node)
}

/// Whether an endpoint includes addresses of an IP version.
fn has_family(firewall: &Firewall, endpoint: &Endpoint, family: Family) -> bool {
    match &endpoint.addresses {
        Addresses::Any | Addresses::Node => true,
        Addresses::Network(net) => Family::of(net.addr()) == family,
        Addresses::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Networks(all)) => all.iter().any(|net| Family::of(net.addr()) == family),
            Some(NamedSet::Ports(_)) | None => false,
        },
    }
}

fn address_match(version: Family, source: &Endpoint, destination: &Endpoint) -> String {
    let ip = if version == Family::V4 { "ip" } else { "ip6" };
    let mut text = String::new();
    for (field, place) in [("saddr", source), ("daddr", destination)] {
        match &place.addresses {
            Addresses::Any | Addresses::Node => {}
            Addresses::Network(net) => text += &format!("{ip} {field} {net} "),
            Addresses::Set(name) => {
                text += &format!("{ip} {field} @{} ", set_name(name, Some(version)));
            }
        }
    }
    if text.is_empty() {
        let version = if version == Family::V4 { "ipv4" } else { "ipv6" };
        text = format!("meta nfproto {version} ");
    }
    text
}

fn protocol_match(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Any => "",
        Protocol::Tcp => "meta l4proto tcp ",
        Protocol::Udp => "meta l4proto udp ",
        Protocol::TcpUdp => "meta l4proto { tcp, udp } ",
        Protocol::Icmp => "meta l4proto icmp ",
        Protocol::Icmp6 => "meta l4proto icmpv6 ",
        Protocol::Esp => "meta l4proto esp ",
        Protocol::Ah => "meta l4proto ah ",
        // Numeric, because some nft versions lack the name.
        Protocol::Gre => "meta l4proto 47 ",
    }
}

/// Renders the port match, or `None` if it refers to an empty set.
fn port_match(firewall: &Firewall, source: &Endpoint, destination: &Endpoint) -> Option<String> {
    let mut text = String::new();
    for (field, place) in [("sport", source), ("dport", destination)] {
        match &place.ports {
            Ports::Any => {}
            Ports::Range(range) => text += &format!("th {field} {} ", port_range(range)),
            Ports::Set(name) => match firewall.sets.get(name) {
                Some(NamedSet::Ports(all)) if !all.is_empty() => {
                    text += &format!("th {field} @{} ", set_name(name, None));
                }
                Some(NamedSet::Ports(_) | NamedSet::Networks(_)) | None => return None,
            },
        }
    }
    Some(text)
}

#[cfg(test)]
mod tests;
