//! DHCPv4 options: configuration, validation and encoding.

use super::{LeaseLimits, path};
use crate::{FieldError, Section};
use model::{GroupService, Pool, lease_timers};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    errors: |config, pools| config.dhcp.errors(pools),
    warnings: |config| config.dhcp.warnings(),
    ..Section::new("dhcp")
}];

/// Option values as text, by option name or code: `ntp_servers` = `192.0.2.1, 192.0.2.2`, or `224` = `hex:0102`.
type Options = BTreeMap<String, String>;
/// Encoded option values, by option code.
pub type OptionOctets = BTreeMap<u8, Vec<u8>>;

/// DHCPv4 server settings, and the options sent to clients that request them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DhcpConfig {
    /// Stop answering DHCPv4 clients in all groups. Existing leases run until they expire.
    #[serde(skip_serializing_if = "super::is_default")]
    pub stopped: bool,
    /// Admit only hosts that have a customer record or a reservation. With `radius.dhcp`, the RADIUS server decides instead.
    #[serde(skip_serializing_if = "super::is_true")]
    #[schema(default = true)]
    pub customers_only: bool,
    /// Set the M flag in router advertisements of pools that only delegate prefixes, for routers that otherwise ask for none.
    #[serde(skip_serializing_if = "super::is_default")]
    pub managed_flag: bool,
    /// Give a session to a routed subscriber that asks by DHCPv6 and has no DHCPv4 lease.
    #[serde(skip_serializing_if = "super::is_default")]
    pub routed_ipv6_only: bool,
    /// Initial lease time in seconds for clients that do not support FORCERENEW. Such clients pick up an early change
    /// sooner, at the cost of one extra renewal. If absent, the pool's lease time applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 60, example = 300)]
    pub first_lease_s: Option<u32>,
    /// Limits on the leases of one access line.
    #[serde(skip_serializing_if = "super::is_default")]
    pub leases: LeaseLimits,
    /// Options for all pools, by option name or code.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// Options per pool, by pool name. They override the global options.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pools: BTreeMap<String, BTreeMap<String, String>>,
    /// Options per client address, such as a reserved one. They override pool and global options.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, BTreeMap<String, String>>,
    /// Free-text descriptions, by pool name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub descriptions: BTreeMap<String, String>,
}

impl Default for DhcpConfig {
    fn default() -> Self {
        Self {
            stopped: false,
            customers_only: true,
            managed_flag: false,
            routed_ipv6_only: false,
            first_lease_s: None,
            leases: LeaseLimits::default(),
            options: BTreeMap::new(),
            pools: BTreeMap::new(),
            addresses: BTreeMap::new(),
            descriptions: BTreeMap::new(),
        }
    }
}

/// Minimum initial lease time, in seconds.
const FIRST_LEASE_S_MIN: u32 = 60;
/// Maximum length of a description, in bytes.
const DESCRIPTION_MAX: usize = 255;

/// Maximum number of options per scope.
const OPTIONS_MAX: usize = 64;
/// Maximum length of an option value, in octets.
const OCTETS_MAX: usize = 1024;

/// Type of an option value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ValueType {
    Text,
    Addresses,
    /// Domain names in RFC 1035 encoding, without compression.
    Names,
    /// `10.0.0.0/8 via 192.0.2.1`, separated by commas.
    Routes,
    U8,
    U16,
    U32,
    /// Hexadecimal.
    Octets,
}

impl ValueType {
    /// Prefixes that declare a value's type, as in `hex:0102`.
    const PREFIXES: [(&str, Self); 8] = [
        ("text", Self::Text),
        ("ip", Self::Addresses),
        ("names", Self::Names),
        ("routes", Self::Routes),
        ("u8", Self::U8),
        ("u16", Self::U16),
        ("u32", Self::U32),
        ("hex", Self::Octets),
    ];
}

/// Well-known options with their names and types. RFC 2132; 100 is RFC 4833, 114 RFC 8910, 119 RFC 3397, 121 RFC 3442,
/// 138 RFC 5417, 150 RFC 5859.
const NAMED: [(u8, &str, ValueType); 20] = [
    (4, "time_servers", ValueType::Addresses),
    (7, "log_servers", ValueType::Addresses),
    (12, "host_name", ValueType::Text),
    (15, "domain_name", ValueType::Text),
    (26, "mtu", ValueType::U16),
    (42, "ntp_servers", ValueType::Addresses),
    (43, "vendor_info", ValueType::Octets),
    (44, "netbios_servers", ValueType::Addresses),
    (RENEWAL, "renewal_time", ValueType::U32),
    (REBINDING, "rebinding_time", ValueType::U32),
    (60, "vendor_class", ValueType::Text),
    (66, "tftp_server", ValueType::Text),
    (67, "boot_file", ValueType::Text),
    (69, "smtp_servers", ValueType::Addresses),
    (100, "timezone", ValueType::Text),
    (114, "captive_portal", ValueType::Text),
    (119, "domain_search", ValueType::Names),
    (ROUTES, "routes", ValueType::Routes),
    (138, "capwap_controllers", ValueType::Addresses),
    (150, "tftp_addresses", ValueType::Addresses),
];

/// Classless and classful static routes. RFC 3442, RFC 2132 §5.8.
const ROUTES: u8 = 121;
const CLASSFUL_ROUTES: u8 = 33;

/// Renewal (T1) and rebinding (T2) times, in seconds.
const RENEWAL: u8 = 58;
const REBINDING: u8 = 59;

/// Returns whether the server sets this option itself: mask, router, DNS servers and lease management.
fn is_server_managed(code: u8) -> bool {
    matches!(code, 0 | 1 | 3 | 6 | CLASSFUL_ROUTES | 50..=57 | 61 | 82 | 255)
}

/// An invalid key or value of a DHCPv4 option.
#[derive(Debug, thiserror::Error)]
enum OptionError {
    #[error("is not an option name or code")]
    UnknownKey,
    #[error("is set by the server itself")]
    ServerManaged,
    #[error("needs a type prefix: text:, ip:, names:, routes:, u8:, u16:, u32: or hex:")]
    NoType,
    #[error("{0:?} is not a number")]
    Number(String),
    #[error("{0} is too large")]
    NumberTooLarge(String),
    #[error("{0:?} is not hexadecimal")]
    Hex(String),
    #[error("must be 1 to {OCTETS_MAX} bytes long")]
    Length,
    #[error("{0:?} is not an IPv4 address")]
    Address(String),
    #[error("{0:?} is not a domain name")]
    DomainName(String),
    #[error("{0:?} is not a route such as 10.0.0.0/8 via 192.0.2.1")]
    Route(String),
    #[error("routes are valid only in option {ROUTES}, up to {OCTETS_MAX} bytes")]
    RoutesCodeOrLength,
}

/// Parses an option into its code, its type and its value without the type prefix.
fn parse_option<'a>(key: &str, value: &'a str) -> Result<(u8, ValueType, &'a str), OptionError> {
    let named = NAMED.iter().find(|(code, name, _)| *name == key || code.to_string() == key);
    let code = match named {
        Some((code, _, _)) => *code,
        None => key.parse().map_err(|_| OptionError::UnknownKey)?,
    };
    if is_server_managed(code) {
        return Err(OptionError::ServerManaged);
    }

    // A type prefix overrides the type of a well-known option.
    if let Some((token, rest)) = value.split_once(':')
        && let Some((_, declared)) =
            ValueType::PREFIXES.into_iter().find(|(known, _)| *known == token)
    {
        return Ok((code, declared, rest.trim()));
    }
    let Some((_, _, value_type)) = named else { return Err(OptionError::NoType) };
    Ok((code, *value_type, value.trim()))
}

/// Returns a configured option's code, type prefix and bare value, or `None` if it is invalid. Domain names and routes
/// are returned as hex, for consumers that lack these types.
#[must_use]
pub fn plain_option(
    key: &str,
    value: &str,
    gateway: Ipv4Addr,
) -> Option<(u8, &'static str, String)> {
    let (code, value_type, plain) = parse_option(key, value).ok()?;
    if matches!(value_type, ValueType::Names | ValueType::Routes) {
        let octets = encode(key, value, gateway).ok()?.remove(&code)?;
        return Some((code, "hex", hex::encode(octets)));
    }
    let (token, _) = ValueType::PREFIXES.into_iter().find(|(_, known)| *known == value_type)?;
    Some((code, token, plain.to_owned()))
}

/// Returns the value of option `code` without its type prefix, whether it is keyed by name or by code.
#[must_use]
pub fn option_value(options: &BTreeMap<String, String>, code: u8) -> Option<&str> {
    let all = options.iter().filter_map(|(key, value)| parse_option(key, value).ok());
    all.filter(|(known, _, _)| *known == code).map(|(_, _, value)| value).next_back()
}

/// Returns an option's configuration key: its name if it has one, otherwise its code.
#[must_use]
pub fn option_key(code: u8) -> String {
    let named = NAMED.iter().find(|(known, _, _)| *known == code);
    named.map_or_else(|| code.to_string(), |(_, name, _)| (*name).to_owned())
}

/// Returns the option code for a configuration key.
#[must_use]
pub fn option_code(key: &str) -> Option<u8> {
    let named = NAMED.iter().find(|(_, name, _)| *name == key);
    named.map(|(code, _, _)| *code).or_else(|| key.parse().ok())
}

/// Encodes an option value, keyed by its code.
fn encode(key: &str, value: &str, gateway: Ipv4Addr) -> Result<OptionOctets, OptionError> {
    let (code, value_type, value) = parse_option(key, value)?;
    let octets = match value_type {
        ValueType::Text => value.as_bytes().to_vec(),
        ValueType::Addresses => addresses(value)?,
        ValueType::Names => names(value)?,
        ValueType::Routes => return routes(code, value, gateway),
        ValueType::U8 => number(value, 1)?,
        ValueType::U16 => number(value, 2)?,
        ValueType::U32 => number(value, 4)?,
        ValueType::Octets => hex::decode(value.replace([' ', ':'], ""))
            .map_err(|_| OptionError::Hex(value.to_owned()))?,
    };
    if octets.is_empty() || octets.len() > OCTETS_MAX {
        return Err(OptionError::Length);
    }
    Ok([(code, octets)].into())
}

/// Encodes a number in network byte order, in a field of 1, 2 or 4 octets.
fn number(value: &str, octets: usize) -> Result<Vec<u8>, OptionError> {
    let number: u32 = value.parse().map_err(|_| OptionError::Number(value.to_owned()))?;
    let all = number.to_be_bytes();
    let (high, low) = all.split_at(all.len() - octets);
    if high.iter().any(|b| *b != 0) {
        return Err(OptionError::NumberTooLarge(value.to_owned()));
    }
    Ok(low.to_vec())
}

fn words(value: &str) -> impl Iterator<Item = &str> {
    value.split([',', ' ']).filter(|token| !token.is_empty())
}

fn addresses(value: &str) -> Result<Vec<u8>, OptionError> {
    let mut octets = Vec::new();
    for token in words(value) {
        let address: Ipv4Addr =
            token.parse().map_err(|_| OptionError::Address(token.to_owned()))?;
        octets.extend_from_slice(&address.octets());
    }
    Ok(octets)
}

fn names(value: &str) -> Result<Vec<u8>, OptionError> {
    const LABEL_OCTETS_MAX: u8 = 63;
    let mut octets = Vec::new();
    for name in words(value) {
        for label in name.trim_end_matches('.').split('.') {
            match u8::try_from(label.len()) {
                Ok(length @ 1..=LABEL_OCTETS_MAX) if label.is_ascii() => octets.push(length),
                _ => return Err(OptionError::DomainName(name.to_owned())),
            }
            octets.extend_from_slice(label.as_bytes());
        }
        octets.push(0);
    }
    Ok(octets)
}

/// Encodes routes as option 121 (RFC 3442) and, where classful routes can express them, as option 33 for old clients.
///
/// A client that accepts option 121 ignores the router option, so the default route is always included.
fn routes(code: u8, value: &str, gateway: Ipv4Addr) -> Result<OptionOctets, OptionError> {
    let mut classless = Vec::new();
    let mut classful = Vec::new();
    let mut has_default = false;
    for route in value.split(',').map(str::trim).filter(|route| !route.is_empty()) {
        let (network, router) =
            parse_route(route).ok_or_else(|| OptionError::Route(route.to_owned()))?;
        has_default |= network.prefix_len() == 0;
        put_route(&mut classless, network.address(), network.prefix_len(), router);
        if is_classful(network) {
            classful.extend([network.address().octets(), router.octets()].concat());
        }
    }
    if !has_default {
        put_route(&mut classless, Ipv4Addr::UNSPECIFIED, 0, gateway);
    }
    if code != ROUTES || classless.len() > OCTETS_MAX {
        return Err(OptionError::RoutesCodeOrLength);
    }

    let mut options = OptionOctets::from([(ROUTES, classless)]);
    if !classful.is_empty() {
        options.insert(CLASSFUL_ROUTES, classful);
    }
    Ok(options)
}

/// Parses a route such as `10.0.0.0/8 via 192.0.2.1` into its network and its router.
fn parse_route(text: &str) -> Option<(model::Ipv4Net, Ipv4Addr)> {
    let (network, router) = text.split_once(" via ")?;
    Some((network.trim().parse().ok()?, router.trim().parse().ok()?))
}

/// Appends one RFC 3442 route: prefix length, significant octets of the network, router.
fn put_route(out: &mut Vec<u8>, network: Ipv4Addr, prefix_len: u8, router: Ipv4Addr) {
    out.push(prefix_len);
    out.extend_from_slice(&network.octets()[..usize::from(prefix_len.div_ceil(8))]);
    out.extend_from_slice(&router.octets());
}

/// Returns whether option 33 can express this network: a host route or a classful network.
fn is_classful(network: model::Ipv4Net) -> bool {
    let class = match network.address().octets()[0] {
        1..=127 => 8,
        128..=191 => 16,
        192..=223 => 24,
        _ => return false,
    };
    [class, 32].contains(&network.prefix_len())
}

/// Encodes the options of one scope. Invalid options are skipped.
fn encode_all(options: &Options, gateway: Ipv4Addr) -> OptionOctets {
    options.iter().filter_map(|(key, value)| encode(key, value, gateway).ok()).flatten().collect()
}

/// Returns the seconds in the option `code`, if it is set and has four octets.
fn timer(options: &OptionOctets, code: u8) -> Option<u32> {
    let octets: [u8; 4] = options.get(&code)?.as_slice().try_into().ok()?;
    Some(u32::from_be_bytes(octets))
}

/// Validates the options of one scope: all pools, one pool or one address. `scope` has its keys below `dhcp`.
fn scope_errors(scope: &[&str], options: &Options) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if options.len() > OPTIONS_MAX {
        let problem = format!("must have at most {OPTIONS_MAX} options");
        errors.push(FieldError::new(option_path(scope, ""), problem));
    }
    for (key, value) in options {
        // The gateway only fills in the default route, so any address will do for validation.
        if let Err(problem) = encode(key, value, Ipv4Addr::UNSPECIFIED) {
            errors.push(FieldError::new(option_path(scope, key), problem.to_string()));
        }
    }
    errors
}

/// Names the timers of one scope that do not have four octets (RFC 2132 §9.11, §9.12). The server sends its default
/// instead. This is not an error, because stored configurations may have such a value.
fn scope_warnings(scope: &[&str], options: &Options) -> Vec<FieldError> {
    let mut warnings = Vec::new();
    for (key, value) in options {
        let Ok(encoded) = encode(key, value, Ipv4Addr::UNSPECIFIED) else { continue };
        for code in [RENEWAL, REBINDING] {
            if encoded.contains_key(&code) && timer(&encoded, code).is_none() {
                let why = "is ignored, because it is not 4 bytes long; give the seconds without a type prefix";
                warnings.push(FieldError::new(option_path(scope, key), why));
            }
        }
    }
    warnings
}

/// Returns the path of an option. Empty keys are left out, so an empty `key` gives the path of the scope.
fn option_path(scope: &[&str], key: &str) -> String {
    let mut keys = vec!["dhcp"];
    keys.extend_from_slice(scope);
    keys.push(key);
    keys.retain(|key| !key.is_empty());
    path(&keys)
}

fn is_dhcp_pool(name: &str, pools: &[Pool]) -> bool {
    pools.iter().any(|pool| pool.name == name && pool.service == GroupService::Dhcp)
}

impl DhcpConfig {
    /// Returns all validation errors, each with its path. `pools` is empty if the pools have errors themselves.
    ///
    /// Options are set in three scopes: for all pools, for one pool, and for one client address.
    pub(super) fn errors(&self, pools: &[Pool]) -> Vec<FieldError> {
        let mut errors = scope_errors(&["options"], &self.options);
        for (name, options) in &self.pools {
            errors.extend(scope_errors(&["pools", name], options));
        }
        for (address, options) in &self.addresses {
            errors.extend(scope_errors(&["addresses", address], options));
        }
        for name in self.pools.keys().filter(|name| !is_dhcp_pool(name, pools)) {
            let at = path(&["dhcp", "pools", name]);
            errors.push(FieldError::new(at, "there is no DHCP pool of that name"));
        }

        errors.extend(self.timer_errors(pools));
        if self.first_lease_s.is_some_and(|lease_s| lease_s < FIRST_LEASE_S_MIN) {
            let at = path(&["dhcp", "first_lease_s"]);
            errors.push(FieldError::new(at, format!("must be at least {FIRST_LEASE_S_MIN}")));
        }

        for (name, description) in &self.descriptions {
            let at = path(&["dhcp", "descriptions", name]);
            if !is_dhcp_pool(name, pools) {
                errors.push(FieldError::new(at, "there is no DHCP pool of that name"));
            } else if description.len() > DESCRIPTION_MAX
                || description.chars().any(char::is_control)
            {
                let problem = format!("must be one line of at most {DESCRIPTION_MAX} bytes");
                errors.push(FieldError::new(at, problem));
            }
        }
        // `of_pool` would silently skip the options under such a key.
        for address in self.addresses.keys().filter(|a| a.parse::<Ipv4Addr>().is_err()) {
            let at = path(&["dhcp", "addresses", address]);
            errors.push(FieldError::new(at, "is not an IPv4 address"));
        }
        errors
    }

    /// Returns the options that are valid, but have no effect.
    fn warnings(&self) -> Vec<FieldError> {
        let mut warnings = scope_warnings(&["options"], &self.options);
        for (name, options) in &self.pools {
            warnings.extend(scope_warnings(&["pools", name], options));
        }
        for (address, options) in &self.addresses {
            warnings.extend(scope_warnings(&["addresses", address], options));
        }
        warnings
    }

    /// Checks that T1 < T2 < lease time. RFC 2131 §4.4.5.
    fn timer_errors(&self, pools: &[Pool]) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for pool in pools.iter().filter(|pool| pool.service == GroupService::Dhcp) {
            let (options, _) = self.of_pool(pool);
            let renewal = timer(&options, RENEWAL);
            let rebinding = timer(&options, REBINDING);
            if renewal.is_none() && rebinding.is_none() {
                continue;
            }
            // A timer that is set must also be in order with the default of the other timer.
            let (default_t1, default_t2) = lease_timers(pool.lease_s);
            let t1 = renewal.unwrap_or(default_t1);
            let t2 = rebinding.unwrap_or(default_t2);
            if t1 < t2 && t2 < pool.lease_s {
                continue;
            }

            let at = if self.pools.contains_key(&pool.name) {
                path(&["dhcp", "pools", &pool.name])
            } else {
                path(&["dhcp", "options"])
            };
            let problem = format!(
                "renewal_time ({default_t1} unless set) must be less than rebinding_time ({default_t2}), which must be less than the {} s lease time of pool {}",
                pool.lease_s, pool.name
            );
            errors.push(FieldError::new(at, problem));
        }
        errors
    }

    /// Returns the encoded options for all clients of a pool, and the overrides per address. Invalid options are
    /// skipped.
    #[must_use]
    pub fn of_pool(&self, pool: &Pool) -> (OptionOctets, BTreeMap<Ipv4Addr, OptionOctets>) {
        let mut all = encode_all(&self.options, pool.gateway);
        if let Some(own) = self.pools.get(&pool.name) {
            all.extend(encode_all(own, pool.gateway));
        }
        let mut by_address = BTreeMap::new();
        for (address, options) in &self.addresses {
            if let Ok(address) = address.parse::<Ipv4Addr>() {
                by_address.insert(address, encode_all(options, pool.gateway));
            }
        }
        (all, by_address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Configuration;
    use serde_json::json;

    const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 1);

    fn hex_of(key: &str, value: &str) -> String {
        let options = encode(key, value, GATEWAY).unwrap();
        let text = |(code, octets): (&u8, &Vec<u8>)| format!("{code}={}", hex::encode(octets));
        options.iter().map(text).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn options_are_encoded_by_name_or_code_and_type() {
        for (key, value, want) in [
            ("ntp_servers", "192.0.2.1, 192.0.2.2", "42=c0000201c0000202"),
            ("42", "192.0.2.1", "42=c0000201"),
            ("domain_name", "isp.example", "15=6973702e6578616d706c65"),
            ("mtu", "1480", "26=05c8"),
            ("captive_portal", "https://a/", "114=68747470733a2f2f612f"),
            ("domain_search", "a.example b.", "119=0161076578616d706c6500016200"),
            ("224", "hex:01:02", "224=0102"),
            ("224", "u32:258", "224=00000102"),
            ("renewal_time", "600", "58=00000258"),
            ("224", "ip:10.0.0.1", "224=0a000001"),
            ("43", "text:acs", "43=616373"),
        ] {
            assert_eq!(hex_of(key, value), want, "{key} {value}");
        }
    }

    #[test]
    fn routes_include_the_default_route_and_option_33() {
        // The examples of RFC 3442, and their classful equivalents (RFC 2132 §5.8).
        let old = "0a000000c0000209";
        let default = "0064410001";
        assert_eq!(
            hex_of("routes", "10.0.0.0/8 via 192.0.2.9, 10.17.0.0/16 via 192.0.2.9"),
            format!("33={old} 121=080ac0000209100a11c0000209{default}")
        );
        assert_eq!(
            hex_of("routes", "10.229.0.128/25 via 192.0.2.9"),
            format!("121=190ae50080c0000209{default}")
        );
        assert_eq!(hex_of("121", "0.0.0.0/0 via 192.0.2.9"), "121=00c0000209");
        assert_eq!(
            hex_of("routes", "192.0.2.77/32 via 192.0.2.9"),
            format!("33=c000024dc0000209 121=20c000024dc0000209{default}")
        );
    }

    #[test]
    fn invalid_options_are_reported_with_their_paths() {
        for (key, value) in [
            ("nothing", "1"),
            ("51", "u32:5"),
            ("router", "192.0.2.1"),
            ("224", "5"),
            ("256", "hex:00"),
            ("mtu", "70000"),
            ("mtu", ""),
            ("ntp_servers", "ntp.example"),
            ("routes", "10.0.0.1/8 via 192.0.2.1"),
            ("224", "routes:10.0.0.0/8 via 192.0.2.1"),
            ("domain_search", "a..b"),
            ("224", "hex:"),
        ] {
            assert!(encode(key, value, GATEWAY).is_err(), "{key} {value:?}");
        }
        let tree = json!({"dhcp": {
            "options": {"mtu": "x"}, "pools": {"no": {}}, "addresses": {"100.65.0.9": {"51": "u32:1"}},
        }});
        let errors = Configuration::check(&tree).expect_err("must be refused");
        let mut paths: Vec<_> = errors.into_iter().map(|error| error.path).collect();
        paths.sort();
        assert_eq!(
            paths,
            ["dhcp.addresses.\"100.65.0.9\".51", "dhcp.options.mtu", "dhcp.pools.no"]
        );
    }

    #[test]
    fn a_timer_without_four_octets_is_accepted_with_a_warning() {
        let options =
            json!({ "renewal_time": "u16:9000", "rebinding_time": "3000", "mtu": "1480" });
        let config = Configuration::check(&json!({ "dhcp": { "options": options } })).unwrap();
        let paths: Vec<_> = config.warnings().into_iter().map(|warning| warning.path).collect();
        assert_eq!(paths, ["dhcp.options.renewal_time"]);
    }
}
