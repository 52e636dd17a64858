//! From the words of the configuration to rules that the data plane can compile.

use super::country::{NO_COUNTRY, PREFIX};
use super::{
    AliasConfig, AliasType, ById, FirewallConfig, IpVersion, NatRuleConfig, NatType, RuleAction,
    RuleConfig, RuleDirection, RuleProtocol, ScheduleConfig,
};
use crate::types::FieldError;
use ipnet::IpNet;
use model::firewall::{
    Addresses, Country, DAYS, Direction, Family, FilterRule, Firewall, Interface, NamedSet,
    NatRule, Place, PortRange, Ports, Protocol, Schedule, Traffic, Translation, Verdict,
};
use model::{Pool, PortId};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;

/// Longest id or name, in octets.
const NAME_OCTETS_MAX: usize = 63;
/// Longest name of a Linux interface, in octets.
const INTERFACE_OCTETS_MAX: usize = 15;
/// What an alias cannot be called, because it means something else in its place.
const RESERVED: [&str; 2] = ["any", "self"];

impl FirewallConfig {
    /// Most rules, translations, aliases and schedules, of each.
    pub const ITEMS_MAX: usize = 1_000;

    /// The rules in the order in which the first that matches decides; what is switched off is left out.
    ///
    /// # Errors
    /// Everything that is wrong, each with its path.
    pub fn plan(&self) -> Result<Firewall, Vec<FieldError>> {
        let mut reader = Reader { config: self, errors: Vec::new() };
        let firewall = reader.firewall();
        if reader.errors.is_empty() { Ok(firewall) } else { Err(reader.errors) }
    }

    /// Everything that is wrong, also with regard to the pools.
    pub fn check(&self, pools: &[Pool]) -> Vec<FieldError> {
        match self.plan() {
            Ok(firewall) => firewall.nat.iter().filter_map(|rule| idle(rule, pools)).collect(),
            Err(errors) => errors,
        }
    }
}

/// Items by priority, and by id among equals.
pub(super) fn ordered<T>(items: &ById<T>, priority: impl Fn(&T) -> u32) -> Vec<(&String, &T)> {
    let mut all: Vec<_> = items.iter().collect();
    all.sort_by_key(|(_, item)| priority(item));
    all
}

/// A rule for sources that keep the port blocks of their pool whatever the rule says.
fn idle(rule: &NatRule, pools: &[Pool]) -> Option<FieldError> {
    if matches!(rule.translation, Translation::Destination(..)) {
        return None;
    }
    let Addresses::Network(IpNet::V4(source)) = &rule.traffic.source.addresses else { return None };
    let pool = pools.iter().filter(|pool| pool.nat.is_some()).find(|pool| {
        let network = ipnet::Ipv4Net::new(pool.gateway, pool.prefix_len);
        network.is_ok_and(|network| network.contains(source))
    })?;
    let message = format!("pool {} translates these addresses by port blocks already", pool.name);
    Some(FieldError::new(format!("firewall.nat.{}.src_addr", rule.id), message))
}

struct Reader<'a> {
    config: &'a FirewallConfig,
    errors: Vec<FieldError>,
}

impl Reader<'_> {
    /// Takes the path unformatted: nothing is wrong with most values.
    fn note<T>(&mut self, path: impl Display, result: Result<T, String>) -> Option<T> {
        let error = |message| self.errors.push(FieldError::new(path.to_string(), message));
        result.map_err(error).ok()
    }

    fn firewall(&mut self) -> Firewall {
        let config = self.config;
        self.keys("rules", config.rules.keys(), is_id);
        self.keys("nat", config.nat.keys(), is_id);
        self.keys("aliases", config.aliases.keys(), is_alias_name);
        self.keys("schedules", config.schedules.keys(), is_id);
        let mut sets = BTreeMap::new();
        for (name, alias) in &config.aliases {
            sets.extend(self.alias(name, alias).map(|set| (name.clone(), set)));
        }
        let mut schedules = BTreeMap::new();
        for (id, schedule) in &config.schedules {
            let read = self.schedule(&format!("firewall.schedules.{id}"), schedule);
            schedules.extend(read.filter(|_| schedule.enabled).map(|read| (id.as_str(), read)));
        }
        let mut rules = Vec::new();
        let mut later = Vec::new();
        for (id, rule) in ordered(&config.rules, |rule| rule.priority) {
            let schedule = rule.schedule.as_deref().and_then(|id| schedules.get(id)).cloned();
            let read = self.rule(id, rule).filter(|_| rule.enabled);
            let read = read.map(|read| FilterRule { schedule, ..read });
            if rule.quick { &mut rules } else { &mut later }.extend(read);
        }
        // The last of them decides, and any quick one goes before all of them.
        rules.extend(later.into_iter().rev());
        let mut nat = Vec::new();
        for (id, rule) in ordered(&config.nat, |rule| rule.priority) {
            nat.extend(self.nat(id, rule).filter(|_| rule.enabled));
        }
        Firewall {
            log_blocked: config.block_logging,
            flows_max: config.max_states,
            sets,
            rules,
            nat,
        }
    }

    fn keys<'a>(
        &mut self,
        what: &str,
        keys: impl ExactSizeIterator<Item = &'a String>,
        fits: fn(&str) -> bool,
    ) {
        let path = format!("firewall.{what}");
        let max = FirewallConfig::ITEMS_MAX;
        if keys.len() > max {
            self.errors.push(FieldError::new(&path, format!("there are more than {max}")));
        }
        for key in keys.filter(|key| !fits(key)) {
            let message = format!(
                "{key:?} is not 1 to {NAME_OCTETS_MAX} letters, digits, '-' and '_' (an alias begins with a letter \
                 and is not called any or self)"
            );
            self.errors.push(FieldError::new(&path, message));
        }
    }

    fn alias(&mut self, name: &str, alias: &AliasConfig) -> Option<NamedSet> {
        let path = format!("firewall.aliases.{name}");
        let (mut networks, mut ports) = (Vec::new(), Vec::new());
        for (i, entry) in alias.entries.iter().enumerate() {
            let at = format!("{path}.entries[{i}]");
            match alias.alias_type {
                AliasType::Host => {
                    let host = entry.parse::<IpAddr>().map(IpNet::from);
                    let host = host.map_err(|_| format!("{entry:?} is no IP address"));
                    networks.extend(self.note(&at, host));
                }
                AliasType::Network => networks.extend(self.note(&at, network(entry))),
                AliasType::Port => ports.extend(self.note(&at, port_range(entry))),
                AliasType::UrlTable => {}
            }
        }
        if !alias.enabled {
            (networks, ports) = (Vec::new(), Vec::new());
        }
        match alias.alias_type {
            AliasType::Host | AliasType::Network => Some(NamedSet::Networks(networks)),
            AliasType::Port => Some(NamedSet::Ports(ports)),
            AliasType::UrlTable => {
                let why = "url_table is not provided: a gateway does not fetch its rules from the web; \
                           put the entries into an alias of type network";
                self.note(format_args!("{path}.alias_type"), Err(why.to_owned()))
            }
        }
    }

    fn schedule(&mut self, path: &str, schedule: &ScheduleConfig) -> Option<Schedule> {
        let ranges = schedule.time_ranges.split(',').map(time_range).collect::<Result<_, _>>();
        let days = match schedule.days_of_week.as_str() {
            "" => Ok([true; 7]),
            some => some.split(',').try_fold([false; 7], |mut days, name| {
                let name = name.trim();
                let day = DAYS.iter().position(|day| day.eq_ignore_ascii_case(name));
                let day = day.ok_or_else(|| format!("{name:?} is none of {}", DAYS.join(", ")))?;
                days[day] = true;
                Ok(days)
            }),
        };
        let ranges = self.note(format_args!("{path}.time_ranges"), ranges);
        let days = self.note(format_args!("{path}.days_of_week"), days);
        Some(Schedule { days: days?, ranges: ranges? })
    }

    fn rule(&mut self, id: &str, rule: &RuleConfig) -> Option<FilterRule> {
        let path = format!("firewall.rules.{id}");
        let interface = rule.interface.as_deref().map(interface).transpose();
        let interface = self.note(format_args!("{path}.interface"), interface);
        let traffic = Words {
            family: match rule.ip_version {
                IpVersion::Inet => Some(Family::V4),
                IpVersion::Inet6 => Some(Family::V6),
                IpVersion::Both => None,
            },
            protocol: rule.protocol,
            source: (&rule.src_addr, rule.src_port.as_deref()),
            destination: (&rule.dst_addr, rule.dst_port.as_deref()),
        };
        let traffic = self.traffic(&path, &traffic)?;
        if traffic.destination.addresses == Addresses::Node && rule.direction == RuleDirection::Out
        {
            let why = "what goes to the node itself never goes out";
            self.note::<()>(format_args!("{path}.direction"), Err(why.to_owned()));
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
            schedule: None,
        })
    }

    fn traffic(&mut self, path: &str, words: &Words<'_>) -> Option<Traffic> {
        let protocol = protocol(words.protocol);
        let mut places = Vec::new();
        for (end, (address, ports)) in [("src", words.source), ("dst", words.destination)] {
            let addresses = self.addresses(address, end == "dst");
            let addresses = self.note(format_args!("{path}.{end}_addr"), addresses);
            let at = format_args!("{path}.{end}_port");
            let read = ports.map_or(Ok(Ports::Any), |text| self.ports(text));
            let read = self.note(at, read);
            if ports.is_some() && !protocol.has_ports() {
                let why = "ports need protocol tcp, udp or tcp/udp";
                self.errors.push(FieldError::new(at.to_string(), why));
            }
            places.push(addresses.zip(read).map(|(addresses, ports)| Place { addresses, ports }));
        }
        let destination = places.pop().flatten();
        let (source, destination) = (places.pop().flatten()?, destination?);
        let traffic = Traffic { family: words.family, protocol, source, destination };
        if asks_for_both_versions(&traffic) {
            let why = "nothing can match: it asks for IPv4 and IPv6 at once";
            self.errors.push(FieldError::new(path, why));
        }
        Some(traffic)
    }

    fn addresses(&self, text: &str, is_destination: bool) -> Result<Addresses, String> {
        if let Some(code) = text.strip_prefix(PREFIX) {
            let country = Country::read(code).ok_or_else(|| format!("{code:?} {NO_COUNTRY}"))?;
            return Ok(Addresses::Set(country.set()));
        }
        match (text, self.config.aliases.get(text).map(|alias| alias.alias_type)) {
            ("any", _) => Ok(Addresses::Any),
            ("self", _) if is_destination => Ok(Addresses::Node),
            (_, Some(AliasType::Port)) => Err(format!("alias {text} holds ports")),
            (_, Some(AliasType::Host | AliasType::Network | AliasType::UrlTable)) => {
                Ok(Addresses::Set(text.to_owned()))
            }
            (_, None) if is_alias_name(text) => Err(format!("there is no alias {text}")),
            (_, None) => network(text).map(Addresses::Network),
        }
    }

    fn ports(&self, text: &str) -> Result<Ports, String> {
        match self.config.aliases.get(text) {
            Some(alias) if alias.alias_type == AliasType::Port => Ok(Ports::Set(text.to_owned())),
            Some(_) => Err(format!("alias {text} holds no ports")),
            None if is_alias_name(text) => Err(format!("there is no alias {text}")),
            None => port_range(text).map(Ports::Range),
        }
    }

    fn nat(&mut self, id: &str, rule: &NatRuleConfig) -> Option<NatRule> {
        let path = format!("firewall.nat.{id}");
        let interface = self.note(format_args!("{path}.interface"), interface(&rule.interface));
        let to = match rule.redirect_addr.as_deref() {
            None => Ok(None),
            Some(text) => text.parse().map(Some).map_err(|_| format!("{text:?} is no IP address")),
        };
        let to = self.note(format_args!("{path}.redirect_addr"), to)?;
        let ports = rule.redirect_port.as_deref().map(port_range).transpose();
        let ports = self.note(format_args!("{path}.redirect_port"), ports)?;
        let words = Words {
            family: to.map(Family::of),
            protocol: rule.protocol,
            source: (&rule.src_addr, rule.src_port.as_deref()),
            destination: (&rule.dst_addr, rule.dst_port.as_deref()),
        };
        let traffic = self.traffic(&path, &words)?;
        if traffic.destination.addresses == Addresses::Node {
            let why = "self is for filter rules; give the address";
            self.errors.push(FieldError::new(format!("{path}.dst_addr"), why));
        }
        if ports.is_some() && !traffic.protocol.has_ports() {
            let why = "ports need protocol tcp, udp or tcp/udp";
            self.errors.push(FieldError::new(format!("{path}.redirect_port"), why));
        }
        let translation = translation(rule.nat_type, to, ports, &traffic);
        let translation = translation
            .map_err(|(field, why)| {
                self.errors.push(FieldError::new(format!("{path}.{field}"), why));
            })
            .ok()?;
        Some(NatRule { id: id.to_owned(), interface: interface?, traffic, translation })
    }
}

/// What a rule says of packets, as it says it.
struct Words<'a> {
    family: Option<Family>,
    protocol: RuleProtocol,
    source: (&'a str, Option<&'a str>),
    destination: (&'a str, Option<&'a str>),
}

/// # Errors
/// Which field is wrong, and why.
fn translation(
    kind: NatType,
    to: Option<IpAddr>,
    ports: Option<PortRange>,
    traffic: &Traffic,
) -> Result<Translation, (&'static str, &'static str)> {
    let address = to.ok_or(("redirect_addr", "is missing"));
    let port = match ports {
        Some(range) if range.first != range.last => {
            Err(("redirect_port", "is one port here; leave it off to keep each port as it is"))
        }
        other => Ok(other.map(|range| range.first)),
    };
    match kind {
        NatType::Snat => Ok(Translation::Source(address?, ports)),
        NatType::Dnat => Ok(Translation::Destination(address?, port?)),
        NatType::Masquerade if to.is_some() || ports.is_some() => Err((
            "redirect_addr",
            "masquerade takes the address of the interface; use snat to give one",
        )),
        NatType::Masquerade => Ok(Translation::Masquerade),
        NatType::Binat => {
            let inside = match &traffic.source.addresses {
                Addresses::Network(net) if net.prefix_len() == net.max_prefix_len() => net.addr(),
                Addresses::Any | Addresses::Network(_) | Addresses::Set(_) | Addresses::Node => {
                    return Err(("src_addr", "is one inner address for binat"));
                }
            };
            let has_ports = [&traffic.source, &traffic.destination].map(|p| p.ports != Ports::Any);
            if ports.is_some() || has_ports.contains(&true) {
                return Err(("nat_type", "binat translates addresses and knows no ports"));
            }
            Ok(Translation::OneToOne { inside, outside: address? })
        }
        NatType::Nat64 | NatType::Nat46 => Err((
            "nat_type",
            "is not provided: nftables does not translate between IPv4 and IPv6; run a translator such as Jool \
             beside the gateway",
        )),
    }
}

/// Whether its parts leave nothing that it could match.
fn asks_for_both_versions(traffic: &Traffic) -> bool {
    let of = |place: &Place| match &place.addresses {
        Addresses::Network(net) => Some(Family::of(net.addr())),
        Addresses::Any | Addresses::Set(_) | Addresses::Node => None,
    };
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
    let all = [traffic.family, by_protocol, of(&traffic.source), of(&traffic.destination)];
    all.contains(&Some(Family::V4)) && all.contains(&Some(Family::V6))
}

fn protocol(words: RuleProtocol) -> Protocol {
    match words {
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
    let plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    (1..=NAME_OCTETS_MAX).contains(&text.len()) && text.bytes().all(plain)
}

fn is_alias_name(text: &str) -> bool {
    is_id(text) && text.starts_with(|c: char| c.is_ascii_alphabetic()) && !RESERVED.contains(&text)
}

fn interface(text: &str) -> Result<Interface, String> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"._-@".contains(&b);
    match text {
        "access" => Ok(Interface::Access),
        "core" => Ok(Interface::Core),
        _ => match text.strip_prefix("port").and_then(|number| number.parse().ok()) {
            Some(number) => Ok(Interface::Port(PortId(number))),
            None if (1..=INTERFACE_OCTETS_MAX).contains(&text.len()) && text.bytes().all(plain) => {
                Ok(Interface::Named(text.to_owned()))
            }
            None => Err(format!("{text:?} is not access, core, port1 or the name of an interface")),
        },
    }
}

fn network(text: &str) -> Result<IpNet, String> {
    let net = text.parse::<IpAddr>().map(IpNet::from).or_else(|_| text.parse::<IpNet>());
    net.ok().filter(|net| net.trunc() == *net).ok_or_else(|| {
        format!("{text:?} is no address and no network such as 192.0.2.0/24, host bits zero")
    })
}

pub(crate) fn port_range(text: &str) -> Result<PortRange, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let port = |text: &str| text.trim().parse::<u16>().ok().filter(|port| *port > 0);
    match (port(first), port(last)) {
        (Some(first), Some(last)) if first <= last => Ok(PortRange { first, last }),
        _ => Err(format!("{text:?} is no port and no range such as 8000-8100")),
    }
}

/// Minutes since midnight of `08:00-17:00`.
fn time_range(text: &str) -> Result<(u16, u16), String> {
    let minutes = |text: &str| {
        let (hours, minutes) = text.trim().split_once(':')?;
        let (hours, minutes) = (hours.parse::<u16>().ok()?, minutes.parse::<u16>().ok()?);
        (minutes < 60 && hours <= 24 && hours * 60 + minutes <= 24 * 60)
            .then(|| hours * 60 + minutes)
    };
    let range = text.split_once('-').and_then(|(begin, end)| minutes(begin).zip(minutes(end)));
    range
        .filter(|(begin, end)| begin != end && *begin < 24 * 60)
        .ok_or_else(|| format!("{text:?} is no range such as 08:00-17:00"))
}

#[cfg(test)]
#[path = "plan/tests.rs"]
mod tests;
