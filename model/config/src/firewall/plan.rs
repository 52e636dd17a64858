//! Validates the firewall configuration and converts it to rules that the data plane can compile.
//!
//! An *alias* is a named set of addresses or ports that rules refer to. The destination `self` (`Addresses::Node`)
//! means traffic to the node itself, as opposed to forwarded traffic. The rules become nftables rules.

use super::error::ValueError;
use super::{
    AliasConfig, AliasType, ById, COUNTRY_PREFIX, FirewallConfig, IpVersion, NatRuleConfig,
    NatType, RuleAction, RuleConfig, RuleDirection, RuleProtocol, ScheduleConfig,
};
use crate::FieldError;
use crate::value::parse_network;
use crate::value::parse_time_of_day;
use ipnet::IpNet;
use model::firewall::{
    Addresses, Country, DAYS, Direction, Endpoint, Family, FilterRule, Firewall, Interface,
    NamedSet, NatRule, PortRange, Ports, Protocol, Schedule, Traffic, Translation, Verdict,
};
use model::{Pool, PortId};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;

/// Maximum length of an ID or name, in bytes.
const NAME_BYTES_MAX: usize = 63;
/// Maximum length of a Linux interface name, in bytes.
const INTERFACE_BYTES_MAX: usize = 15;
/// Keywords of address fields, which cannot be alias names.
const RESERVED: [&str; 2] = ["any", "self"];

impl FirewallConfig {
    /// Maximum number each of filter rules, NAT rules, aliases and schedules.
    pub const ITEMS_MAX: usize = 1_000;

    /// Returns the enabled rules in first-match order.
    ///
    /// # Errors
    /// All validation errors, each with its path.
    pub fn plan(&self) -> Result<Firewall, Vec<FieldError>> {
        let mut planner = Planner { config: self, errors: Vec::new() };
        let firewall = planner.firewall();
        if planner.errors.is_empty() { Ok(firewall) } else { Err(planner.errors) }
    }

    /// Returns all validation errors, including conflicts with the pools' CGNAT.
    pub fn check(&self, pools: &[Pool]) -> Vec<FieldError> {
        match self.plan() {
            Ok(firewall) => {
                firewall.nat.iter().filter_map(|rule| cgnat_conflict(rule, pools)).collect()
            }
            Err(errors) => errors,
        }
    }
}

/// Sorts items by priority, then by ID.
pub fn ordered<T>(items: &ById<T>, priority: impl Fn(&T) -> u32) -> Vec<(&String, &T)> {
    let mut all: Vec<_> = items.iter().collect();
    all.sort_by_key(|(_, item)| priority(item));
    all
}

/// Reports a source NAT rule that would have no effect because a pool's CGNAT translates its sources.
fn cgnat_conflict(rule: &NatRule, pools: &[Pool]) -> Option<FieldError> {
    if matches!(rule.translation, Translation::Destination(..)) {
        return None;
    }
    let Addresses::Network(IpNet::V4(source)) = &rule.traffic.source.addresses else { return None };
    let source = model::Ipv4Net::around(source.addr(), source.prefix_len())?;
    let pool = pools
        .iter()
        .find(|pool| pool.nat.is_some() && pool.networks().any(|net| net.covers(source)))?;
    let message =
        format!("these addresses are already translated by the CGNAT of pool {}", pool.name);
    Some(FieldError::new(format!("firewall.nat.{}.src_addr", rule.id), message))
}

/// Converts a configuration to rules and collects the errors. A method that returns `None` has recorded an error. One
/// that returns `Some` may have done so too, since `plan` discards the result after any error.
struct Planner<'a> {
    config: &'a FirewallConfig,
    errors: Vec<FieldError>,
}

impl Planner<'_> {
    /// Records an error under `path`. The path is formatted only on failure, since most values are valid.
    fn record<T>(&mut self, path: impl Display, result: Result<T, ValueError>) -> Option<T> {
        match result {
            Ok(value) => Some(value),
            Err(why) => {
                self.errors.push(FieldError::new(path.to_string(), why.to_string()));
                None
            }
        }
    }

    fn firewall(&mut self) -> Firewall {
        let config = self.config;
        self.keys("rules", config.rules.keys(), is_id);
        self.keys("nat", config.nat.keys(), is_id);
        self.keys("aliases", config.aliases.keys(), is_alias_name);
        self.keys("schedules", config.schedules.keys(), is_id);

        let mut sets = BTreeMap::new();
        for (name, alias) in &config.aliases {
            if let Some(set) = self.alias(name, alias) {
                sets.insert(name.clone(), set);
            }
        }

        // Disabled schedules and rules are parsed too, so that their errors are reported.
        let mut schedules = BTreeMap::new();
        for (id, schedule) in &config.schedules {
            if let Some(parsed) = self.schedule(&format!("firewall.schedules.{id}"), schedule)
                && schedule.enabled
            {
                schedules.insert(id.as_str(), parsed);
            }
        }

        let mut rules = Vec::new();
        let mut last_match = Vec::new();
        for (id, rule) in ordered(&config.rules, |rule| rule.priority) {
            let Some(mut parsed) = self.rule(id, rule) else { continue };
            if !rule.enabled {
                continue;
            }
            if let Some(id) = rule.schedule.as_deref() {
                parsed.schedule = schedules.get(id).cloned();
                // A schedule that is disabled, or missing from a stored configuration, must not give more access. So
                // its `pass` rules never apply, and its blocking rules always do.
                if parsed.schedule.is_none() && parsed.verdict == Verdict::Pass {
                    continue;
                }
            }
            if rule.quick {
                rules.push(parsed);
            } else {
                last_match.push(parsed);
            }
        }
        // Without `quick` the last match wins, so these rules follow the quick ones in reverse order.
        rules.extend(last_match.into_iter().rev());

        let mut nat = Vec::new();
        for (id, rule) in ordered(&config.nat, |rule| rule.priority) {
            if let Some(parsed) = self.nat(id, rule)
                && rule.enabled
            {
                nat.push(parsed);
            }
        }
        Firewall {
            log_blocked: config.block_logging,
            flows_max: config.max_states,
            isolate_nat: config.isolate_nat,
            nat_exempt: config.nat_exempt_networks(),
            sets,
            rules,
            nat,
        }
    }

    /// Checks the number of entries in a section, and their keys.
    fn keys<'a>(
        &mut self,
        section: &str,
        keys: impl ExactSizeIterator<Item = &'a String>,
        is_valid: fn(&str) -> bool,
    ) {
        let path = format!("firewall.{section}");
        let max = FirewallConfig::ITEMS_MAX;
        if keys.len() > max {
            self.errors.push(FieldError::new(&path, format!("must have at most {max} entries")));
        }
        for key in keys.filter(|key| !is_valid(key)) {
            let message = format!(
                "{key:?} is not 1 to {NAME_BYTES_MAX} letters, digits, '-' and '_' (an alias name starts with a letter \
                 and cannot be any or self)"
            );
            self.errors.push(FieldError::new(&path, message));
        }
    }

    fn alias(&mut self, name: &str, alias: &AliasConfig) -> Option<NamedSet> {
        let path = format!("firewall.aliases.{name}");
        let mut networks = Vec::new();
        let mut ports = Vec::new();
        for (i, entry) in alias.entries.iter().enumerate() {
            let at = format!("{path}.entries[{i}]");
            match alias.alias_type {
                AliasType::Host => {
                    let host = entry.parse::<IpAddr>().map(IpNet::from);
                    let host = host.map_err(|_| ValueError::Address(entry.to_owned()));
                    if let Some(host) = self.record(&at, host) {
                        networks.push(host);
                    }
                }
                AliasType::Network => {
                    if let Some(net) = self.record(&at, network(entry)) {
                        networks.push(net);
                    }
                }
                AliasType::Port => {
                    if let Some(range) = self.record(&at, port_range(entry)) {
                        ports.push(range);
                    }
                }
                // The type as a whole is refused below, because the gateway downloads no lists for aliases.
                AliasType::UrlTable => {}
            }
        }

        // A disabled alias stays as an empty set, so rules that use it match nothing.
        if !alias.enabled {
            networks.clear();
            ports.clear();
        }
        match alias.alias_type {
            AliasType::Host | AliasType::Network => Some(NamedSet::Networks(networks)),
            AliasType::Port => Some(NamedSet::Ports(ports)),
            AliasType::UrlTable => {
                self.record(format_args!("{path}.alias_type"), Err(ValueError::UrlTable))
            }
        }
    }

    fn schedule(&mut self, path: &str, schedule: &ScheduleConfig) -> Option<Schedule> {
        match parse_schedule(&schedule.time_ranges, &schedule.days_of_week) {
            Ok(schedule) => Some(schedule),
            Err((key, why)) => self.record(format_args!("{path}.{key}"), Err(why)),
        }
    }

    fn rule(&mut self, id: &str, rule: &RuleConfig) -> Option<FilterRule> {
        let path = format!("firewall.rules.{id}");
        let interface = rule.interface.as_deref().map(interface).transpose();
        let interface = self.record(format_args!("{path}.interface"), interface);
        let traffic = MatchText {
            family: match rule.ip_version {
                IpVersion::Inet => Some(Family::V4),
                IpVersion::Inet6 => Some(Family::V6),
                IpVersion::Both => None,
            },
            protocol: rule.protocol,
            source: EndpointText { address: &rule.src_addr, ports: rule.src_port.as_deref() },
            destination: EndpointText { address: &rule.dst_addr, ports: rule.dst_port.as_deref() },
        };
        let traffic = self.traffic(&path, &traffic)?;
        // A rule for `self` goes into the input chain, where a packet has no outgoing interface.
        if traffic.destination.addresses == Addresses::Node && rule.direction == RuleDirection::Out
        {
            self.record::<()>(format_args!("{path}.direction"), Err(ValueError::OutToNode));
        }
        Some(FilterRule {
            id: id.to_owned(),
            verdict: match rule.action {
                RuleAction::Pass => Verdict::Pass,
                RuleAction::Block | RuleAction::BlockDrop => Verdict::Drop,
                RuleAction::BlockReturn => Verdict::Reject,
            },
            direction: match rule.direction {
                RuleDirection::In => Direction::In,
                RuleDirection::Out => Direction::Out,
                RuleDirection::Any => Direction::Any,
            },
            interface: interface?,
            traffic,
            log: rule.log,
            // `firewall` fills this in.
            schedule: None,
        })
    }

    fn traffic(&mut self, path: &str, criteria: &MatchText<'_>) -> Option<Traffic> {
        let protocol = protocol(criteria.protocol);
        // Both ends are parsed before giving up, so that the errors of both are reported.
        let source = self.endpoint(path, "src", criteria.source, criteria.protocol);
        let destination = self.endpoint(path, "dst", criteria.destination, criteria.protocol);
        let source = source?;
        let destination = destination?;
        let traffic = Traffic { family: criteria.family, protocol, source, destination };
        if mixes_ip_versions(&traffic) {
            let why = "nothing can match: the rule requires both IPv4 and IPv6";
            self.errors.push(FieldError::new(path, why));
        }
        Some(traffic)
    }

    /// Parses the source or the destination of a rule. `end` is the prefix of its keys: `src` or `dst`.
    fn endpoint(
        &mut self,
        path: &str,
        end: &str,
        text: EndpointText<'_>,
        rule_protocol: RuleProtocol,
    ) -> Option<Endpoint> {
        let addresses = self.addresses(text.address, end == "dst");
        let addresses = self.record(format_args!("{path}.{end}_addr"), addresses);
        let ports = match text.ports {
            Some(ports) => self.ports(ports),
            None => Ok(Ports::Any),
        };
        let ports = self.record(format_args!("{path}.{end}_port"), ports);
        if text.ports.is_some() && !protocol(rule_protocol).has_ports() {
            let why = "ports need protocol tcp, udp or tcp/udp";
            self.errors.push(FieldError::new(format!("{path}.{end}_port"), why));
        }
        Some(Endpoint { addresses: addresses?, ports: ports? })
    }

    fn addresses(&self, text: &str, is_destination: bool) -> Result<Addresses, ValueError> {
        if let Some(code) = text.strip_prefix(COUNTRY_PREFIX) {
            let country =
                Country::read(code).ok_or_else(|| ValueError::Country(code.to_owned()))?;
            return Ok(Addresses::Set(country.set()));
        }
        match (text, self.config.aliases.get(text).map(|alias| alias.alias_type)) {
            ("any", _) => Ok(Addresses::Any),
            ("self", _) if is_destination => Ok(Addresses::Node),
            (_, Some(AliasType::Port)) => Err(ValueError::PortAlias(text.to_owned())),
            (_, Some(AliasType::Host | AliasType::Network | AliasType::UrlTable)) => {
                Ok(Addresses::Set(text.to_owned()))
            }
            (_, None) if is_alias_name(text) => Err(ValueError::UnknownAlias(text.to_owned())),
            (_, None) => network(text).map(Addresses::Network),
        }
    }

    fn ports(&self, text: &str) -> Result<Ports, ValueError> {
        match self.config.aliases.get(text) {
            Some(alias) if alias.alias_type == AliasType::Port => Ok(Ports::Set(text.to_owned())),
            Some(_) => Err(ValueError::AddressAlias(text.to_owned())),
            None if is_alias_name(text) => Err(ValueError::UnknownAlias(text.to_owned())),
            None => port_range(text).map(Ports::Range),
        }
    }

    fn nat(&mut self, id: &str, rule: &NatRuleConfig) -> Option<NatRule> {
        let path = format!("firewall.nat.{id}");
        let interface = self.record(format_args!("{path}.interface"), interface(&rule.interface));
        // `to` is the new address: the source for SNAT, the destination for DNAT, and the outside address for 1:1 NAT.
        // The checks below depend on it and on the new ports, so an error in either ends the validation of this rule.
        let to = match rule.redirect_addr.as_deref() {
            None => Ok(None),
            Some(text) => text.parse().map(Some).map_err(|_| ValueError::Address(text.to_owned())),
        };
        let to = self.record(format_args!("{path}.redirect_addr"), to)?;
        let ports = rule.redirect_port.as_deref().map(port_range).transpose();
        let ports = self.record(format_args!("{path}.redirect_port"), ports)?;

        let criteria = MatchText {
            // nftables cannot translate between IP versions, so the rule matches only the new address's version.
            family: to.map(Family::of),
            protocol: rule.protocol,
            source: EndpointText { address: &rule.src_addr, ports: rule.src_port.as_deref() },
            destination: EndpointText { address: &rule.dst_addr, ports: rule.dst_port.as_deref() },
        };
        let traffic = self.traffic(&path, &criteria)?;
        // `self` is not an address match: it only selects the input chain for a filter rule. In a NAT rule it would
        // match every destination.
        if traffic.destination.addresses == Addresses::Node {
            let why = "self is valid only in filter rules; use the address";
            self.errors.push(FieldError::new(format!("{path}.dst_addr"), why));
        }
        if ports.is_some() && !traffic.protocol.has_ports() {
            let why = "ports need protocol tcp, udp or tcp/udp";
            self.errors.push(FieldError::new(format!("{path}.redirect_port"), why));
        }

        let translation = match translation(rule.nat_type, to, ports, &traffic) {
            Ok(translation) => translation,
            Err((field, why)) => {
                self.errors.push(FieldError::new(format!("{path}.{field}"), why));
                return None;
            }
        };
        Some(NatRule { id: id.to_owned(), interface: interface?, traffic, translation })
    }
}

/// Unparsed match criteria of a rule.
struct MatchText<'a> {
    family: Option<Family>,
    protocol: RuleProtocol,
    source: EndpointText<'a>,
    destination: EndpointText<'a>,
}

/// Unparsed source or destination of a rule.
#[derive(Clone, Copy)]
struct EndpointText<'a> {
    address: &'a str,
    ports: Option<&'a str>,
}

/// Builds the translation of a NAT rule.
///
/// # Errors
/// The invalid field and the error message.
fn translation(
    kind: NatType,
    to: Option<IpAddr>,
    ports: Option<PortRange>,
    traffic: &Traffic,
) -> Result<Translation, (&'static str, &'static str)> {
    // Only the types that need the address report that it is missing.
    let address = to.ok_or(("redirect_addr", "is missing"));
    match kind {
        NatType::Snat => Ok(Translation::Source(address?, ports)),
        NatType::Dnat => {
            let address = address?;
            if ports.is_some_and(|range| range.first != range.last) {
                let why = "must be a single port for dnat; omit it to leave ports unchanged";
                return Err(("redirect_port", why));
            }
            Ok(Translation::Destination(address, ports.map(|range| range.first)))
        }
        NatType::Masquerade if to.is_some() || ports.is_some() => Err((
            "redirect_addr",
            "masquerade uses the interface's address; use snat to choose one",
        )),
        NatType::Masquerade => Ok(Translation::Masquerade),
        NatType::Binat => {
            // `binat` is 1:1 NAT. Inbound packets are translated back to the inside address, so there must be only one.
            let inside = match &traffic.source.addresses {
                Addresses::Network(net) if net.prefix_len() == net.max_prefix_len() => net.addr(),
                Addresses::Any | Addresses::Network(_) | Addresses::Set(_) | Addresses::Node => {
                    return Err(("src_addr", "must be a single inside address for binat"));
                }
            };
            let matches_ports =
                traffic.source.ports != Ports::Any || traffic.destination.ports != Ports::Any;
            if ports.is_some() || matches_ports {
                return Err(("nat_type", "binat translates addresses only and cannot have ports"));
            }
            Ok(Translation::OneToOne { inside, outside: address? })
        }
        NatType::Nat64 | NatType::Nat46 => Err((
            "nat_type",
            "is not supported: nftables does not translate between IPv4 and IPv6; run a translator such as Jool \
             next to the gateway",
        )),
    }
}

/// Returns whether the criteria require both IPv4 and IPv6, so that nothing can match.
fn mixes_ip_versions(traffic: &Traffic) -> bool {
    let by_protocol = match traffic.protocol {
        Protocol::Icmp => Some(Family::V4),
        Protocol::Icmp6 => Some(Family::V6),
        Protocol::Any
        | Protocol::Tcp
        | Protocol::Udp
        | Protocol::TcpUdp
        | Protocol::Esp
        | Protocol::Ah
        | Protocol::Gre => None,
    };
    let all =
        [traffic.family, by_protocol, family_of(&traffic.source), family_of(&traffic.destination)];
    all.contains(&Some(Family::V4)) && all.contains(&Some(Family::V6))
}

/// Returns the IP version that a source or destination requires, if any.
fn family_of(endpoint: &Endpoint) -> Option<Family> {
    match &endpoint.addresses {
        Addresses::Network(net) => Some(Family::of(net.addr())),
        Addresses::Any | Addresses::Set(_) | Addresses::Node => None,
    }
}

fn protocol(protocol: RuleProtocol) -> Protocol {
    match protocol {
        RuleProtocol::Any => Protocol::Any,
        RuleProtocol::Tcp => Protocol::Tcp,
        RuleProtocol::Udp => Protocol::Udp,
        RuleProtocol::TcpUdp => Protocol::TcpUdp,
        RuleProtocol::Icmp => Protocol::Icmp,
        RuleProtocol::Icmp6 => Protocol::Icmp6,
        RuleProtocol::Esp => Protocol::Esp,
        RuleProtocol::Ah => Protocol::Ah,
        RuleProtocol::Gre => Protocol::Gre,
    }
}

fn is_id(text: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
}

fn is_alias_name(text: &str) -> bool {
    is_id(text) && text.starts_with(|c: char| c.is_ascii_alphabetic()) && !RESERVED.contains(&text)
}

fn interface(text: &str) -> Result<Interface, ValueError> {
    match text {
        "access" => return Ok(Interface::Access),
        "core" => return Ok(Interface::Core),
        _ => {}
    }
    if let Some(number) = text.strip_prefix("port")
        && let Ok(number) = number.parse()
    {
        return Ok(Interface::Port(PortId(number)));
    }
    let is_linux_name = (1..=INTERFACE_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-@".contains(&b));
    if !is_linux_name {
        return Err(ValueError::Interface(text.to_owned()));
    }
    Ok(Interface::Named(text.to_owned()))
}

fn network(text: &str) -> Result<IpNet, ValueError> {
    parse_network(text)
        .filter(|net| net.trunc() == *net)
        .ok_or_else(|| ValueError::Network(text.to_owned()))
}

pub(crate) fn port_range(text: &str) -> Result<PortRange, ValueError> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.trim().parse::<u16>(), last.trim().parse::<u16>()) {
        (Ok(first), Ok(last)) if first > 0 && first <= last => Ok(PortRange { first, last }),
        _ => Err(ValueError::PortRange(text.to_owned())),
    }
}

/// Parses a schedule. The error has the invalid key and its problem.
pub(crate) fn parse_schedule(
    time_ranges: &str,
    days_of_week: &str,
) -> Result<Schedule, (&'static str, ValueError)> {
    let ranges = time_ranges
        .split(',')
        .map(time_range)
        .collect::<Result<_, _>>()
        .map_err(|why| ("time_ranges", why))?;
    if days_of_week.is_empty() {
        return Ok(Schedule { days: [true; 7], ranges });
    }
    let mut days = [false; 7];
    for name in days_of_week.split(',').map(str::trim) {
        let Some(day) = DAYS.iter().position(|day| day.eq_ignore_ascii_case(name)) else {
            return Err(("days_of_week", ValueError::Day { name: name.to_owned() }));
        };
        days[day] = true;
    }
    Ok(Schedule { days, ranges })
}

/// Parses a range such as `08:00-17:00` into minutes since midnight.
fn time_range(text: &str) -> Result<(u16, u16), ValueError> {
    if let Some((start, end)) = text.split_once('-')
        && let Some(start) = parse_time_of_day(start)
        && let Some(end) = parse_time_of_day(end)
        && start != end
        && start < 24 * 60
    {
        return Ok((start, end));
    }
    Err(ValueError::TimeRange(text.to_owned()))
}

#[cfg(test)]
#[path = "plan/tests.rs"]
mod tests;
