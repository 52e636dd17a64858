//! What DHCP clients are told besides address, gateway and DNS servers.

use super::path;
use crate::types::FieldError;
use model::{GroupService, Pool, lease_timers};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// Options by name or number, each with its value as text: `ntp_servers` with `192.0.2.1, 192.0.2.2`, or `224` with
/// `hex:0102`.
type Options = BTreeMap<String, String>;
/// The octets of options, by number.
pub type OptionOctets = BTreeMap<u8, Vec<u8>>;

/// Options that DHCP clients are told when they ask for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DhcpConfig {
    /// Answer no DHCPv4 client in any group. Leases go on until they run out.
    #[serde(skip_serializing_if = "super::is_default")]
    pub stopped: bool,
    /// Seconds of the first lease of clients that cannot be asked to renew. They hear of a change in their first minutes soon, and renew once
    /// more often. Without it the first lease is like all others.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 60, example = 300)]
    pub first_lease_s: Option<u32>,
    /// In all pools.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, String>,
    /// In one pool, by its name; these go before those of all pools.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pools: BTreeMap<String, BTreeMap<String, String>>,
    /// To the holder of one address, such as a reserved one; these go before all others.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, BTreeMap<String, String>>,
    /// Words of the operator about a pool, by its name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub descriptions: BTreeMap<String, String>,
}

/// Shortest first lease, in seconds.
const FIRST_LEASE_S_MIN: u32 = 60;
/// Longest description, in octets.
const DESCRIPTION_MAX: usize = 255;

/// Options in one place.
const OPTIONS_MAX: usize = 64;
/// Octets of one option.
const OCTETS_MAX: usize = 1024;

/// How the value of an option is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Text,
    Addresses,
    /// Domain names as RFC 1035 has them, without compression.
    Names,
    /// `10.0.0.0/8 via 192.0.2.1`, separated by commas.
    Routes,
    U8,
    U16,
    U32,
    /// Hexadecimal.
    Octets,
}

impl Form {
    /// The word before a value that says how it is written.
    const WORDS: [(&str, Self); 8] = [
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

/// Options with a name, and how their values are written. RFC 2132; 100 is RFC 4833, 114 RFC 8910, 119 RFC 3397,
/// 121 RFC 3442, 138 RFC 5417, 150 RFC 5859.
const NAMED: [(u8, &str, Form); 20] = [
    (4, "time_servers", Form::Addresses),
    (7, "log_servers", Form::Addresses),
    (12, "host_name", Form::Text),
    (15, "domain_name", Form::Text),
    (26, "mtu", Form::U16),
    (42, "ntp_servers", Form::Addresses),
    (43, "vendor_info", Form::Octets),
    (44, "netbios_servers", Form::Addresses),
    (RENEWAL, "renewal_time", Form::U32),
    (REBINDING, "rebinding_time", Form::U32),
    (60, "vendor_class", Form::Text),
    (66, "tftp_server", Form::Text),
    (67, "boot_file", Form::Text),
    (69, "smtp_servers", Form::Addresses),
    (100, "timezone", Form::Text),
    (114, "captive_portal", Form::Text),
    (119, "domain_search", Form::Names),
    (ROUTES, "routes", Form::Routes),
    (138, "capwap_controllers", Form::Addresses),
    (150, "tftp_addresses", Form::Addresses),
];

/// Static routes with prefix lengths, and those without. RFC 3442, RFC 2132 §5.8.
const ROUTES: u8 = 121;
const OLD_ROUTES: u8 = 33;

/// When a client starts to renew, and to ask any server, in seconds (T1 and T2).
const RENEWAL: u8 = 58;
const REBINDING: u8 = 59;

/// What the server says by itself: mask, gateway, DNS, and what is about the lease.
fn is_the_servers(code: u8) -> bool {
    matches!(code, 0 | 1 | 3 | 6 | OLD_ROUTES | 50..=57 | 61 | 82 | 255)
}

/// The number of an option, how its value is written, and the value alone.
fn read<'a>(key: &str, value: &'a str) -> Result<(u8, Form, &'a str), String> {
    let named = NAMED.iter().find(|(code, name, _)| *name == key || code.to_string() == key);
    let code = match named {
        Some((code, _, _)) => *code,
        None => key.parse().map_err(|_| "is neither the name nor the number of an option")?,
    };
    if is_the_servers(code) {
        return Err("is set by the server itself".to_owned());
    }
    let told = value.split_once(':').and_then(|(word, rest)| {
        Form::WORDS.into_iter().find(|(known, _)| *known == word).map(|(_, form)| (form, rest))
    });
    let (form, value) = told.or(named.map(|(_, _, form)| (*form, value))).ok_or(
        "needs its type before the value: text:, ip:, names:, routes:, u8:, u16:, u32: or hex:",
    )?;
    Ok((code, form, value.trim()))
}

/// An option of the configuration as its number, the word for its type (as before a value) and its value alone. Domain names and
/// routes are told in octets, for readers that have no words for them. `None` for what cannot be read.
#[must_use]
pub fn plain_option(
    key: &str,
    value: &str,
    gateway: Ipv4Addr,
) -> Option<(u8, &'static str, String)> {
    let (code, form, plain) = read(key, value).ok()?;
    if matches!(form, Form::Names | Form::Routes) {
        let octets = encode(key, value, gateway).ok()?.remove(&code)?;
        return Some((code, "hex", hex::encode(octets)));
    }
    let (word, _) = Form::WORDS.into_iter().find(|(_, known)| *known == form)?;
    Some((code, word, plain.to_owned()))
}

/// The value of an option among others, without its type, however it is written there.
#[must_use]
pub fn option_value(options: &BTreeMap<String, String>, code: u8) -> Option<&str> {
    let all = options.iter().filter_map(|(key, value)| read(key, value).ok());
    all.filter(|(known, _, _)| *known == code).map(|(_, _, value)| value).next_back()
}

/// How the configuration calls an option: by its name, else by its number.
#[must_use]
pub fn option_key(code: u8) -> String {
    let named = NAMED.iter().find(|(known, _, _)| *known == code);
    named.map_or_else(|| code.to_string(), |(_, name, _)| (*name).to_owned())
}

/// The number of an option that the configuration calls by that name or number.
#[must_use]
pub fn option_code(key: &str) -> Option<u8> {
    let named = NAMED.iter().find(|(_, name, _)| *name == key);
    named.map(|(code, _, _)| *code).or_else(|| key.parse().ok())
}

/// The number of an option and its octets.
fn encode(key: &str, value: &str, gateway: Ipv4Addr) -> Result<OptionOctets, String> {
    let (code, form, value) = read(key, value)?;
    let number = |octets: usize| {
        let number: u32 = value.parse().map_err(|_| format!("{value:?} is no number"))?;
        let all = number.to_be_bytes();
        let (high, low) = all.split_at(all.len() - octets);
        if high.iter().all(|b| *b == 0) {
            Ok(low.to_vec())
        } else {
            Err(format!("{value} is too large"))
        }
    };
    let octets = match form {
        Form::Text => value.as_bytes().to_vec(),
        Form::Addresses => addresses(value)?,
        Form::Names => names(value)?,
        Form::Routes => return routes(code, value, gateway),
        Form::U8 => number(1)?,
        Form::U16 => number(2)?,
        Form::U32 => number(4)?,
        Form::Octets => hex::decode(value.replace([' ', ':'], ""))
            .map_err(|_| format!("{value:?} is not hexadecimal"))?,
    };
    if octets.is_empty() || octets.len() > OCTETS_MAX {
        return Err(format!("has 1 to {OCTETS_MAX} octets"));
    }
    Ok([(code, octets)].into())
}

fn words(value: &str) -> impl Iterator<Item = &str> {
    value.split([',', ' ']).filter(|word| !word.is_empty())
}

fn addresses(value: &str) -> Result<Vec<u8>, String> {
    let address = |word: &str| {
        let parsed: Result<Ipv4Addr, _> = word.parse();
        parsed.map(|a| a.octets()).map_err(|_| format!("{word:?} is no IPv4 address"))
    };
    words(value).map(address).collect::<Result<Vec<_>, _>>().map(|all| all.concat())
}

fn names(value: &str) -> Result<Vec<u8>, String> {
    const LABEL_OCTETS_MAX: usize = 63;
    let mut octets = Vec::new();
    for name in words(value) {
        for label in name.trim_end_matches('.').split('.') {
            let length = u8::try_from(label.len())
                .ok()
                .filter(|n| (1..=LABEL_OCTETS_MAX).contains(&usize::from(*n)) && label.is_ascii());
            octets.push(length.ok_or_else(|| format!("{name:?} is no domain name"))?);
            octets.extend_from_slice(label.as_bytes());
        }
        octets.push(0);
    }
    Ok(octets)
}

/// Routes in the form of RFC 3442, and for old clients in that of option 33 as far as it can tell them.
///
/// A client that takes the first ignores the router option, so the default route is always among them.
fn routes(code: u8, value: &str, gateway: Ipv4Addr) -> Result<OptionOctets, String> {
    let (mut new, mut old) = (Vec::new(), Vec::new());
    let mut has_default = false;
    for route in value.split(',').map(str::trim).filter(|route| !route.is_empty()) {
        let parsed = route.split_once(" via ").and_then(|(network, router)| {
            Some((network.trim().parse().ok()?, router.trim().parse().ok()?))
        });
        let (network, router): (model::Ipv4Net, Ipv4Addr) =
            parsed.ok_or_else(|| format!("{route:?} is not like 10.0.0.0/8 via 192.0.2.1"))?;
        has_default |= network.prefix_len() == 0;
        put_route(&mut new, network.address(), network.prefix_len(), router);
        if fits_old(network) {
            old.extend([network.address().octets(), router.octets()].concat());
        }
    }
    if !has_default {
        put_route(&mut new, Ipv4Addr::UNSPECIFIED, 0, gateway);
    }
    if code != ROUTES || new.len() > OCTETS_MAX {
        return Err(format!("only option {ROUTES} has routes, of at most {OCTETS_MAX} octets"));
    }
    Ok([(ROUTES, new), (OLD_ROUTES, old)].into_iter().filter(|(_, o)| !o.is_empty()).collect())
}

/// RFC 3442: the prefix length, as many octets of the network as it covers, the router.
fn put_route(out: &mut Vec<u8>, network: Ipv4Addr, prefix_len: u8, router: Ipv4Addr) {
    out.push(prefix_len);
    out.extend_from_slice(&network.octets()[..usize::from(prefix_len.div_ceil(8))]);
    out.extend_from_slice(&router.octets());
}

/// Whether a client without prefix lengths understands this network: a single host, or a whole class.
fn fits_old(network: model::Ipv4Net) -> bool {
    let class = match network.address().octets()[0] {
        1..=127 => 8,
        128..=191 => 16,
        192..=223 => 24,
        _ => return false,
    };
    [class, 32].contains(&network.prefix_len())
}

impl DhcpConfig {
    /// Everything that is wrong, each with its path.
    pub(super) fn errors(&self, pools: &[Pool]) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut check = |way: &[&str], options: &Options| {
            let at = |more: &str| {
                let keys = ["dhcp"].iter().chain(way).chain([&more]).map(|key| (*key).to_owned());
                path(&keys.filter(|key| !key.is_empty()).collect::<Vec<_>>())
            };
            if options.len() > OPTIONS_MAX {
                errors.push(FieldError::new(at(""), format!("has at most {OPTIONS_MAX} options")));
            }
            for (key, value) in options {
                if let Err(problem) = encode(key, value, Ipv4Addr::UNSPECIFIED) {
                    errors.push(FieldError::new(at(key), problem));
                }
            }
        };
        check(&["options"], &self.options);
        self.pools.iter().for_each(|(name, options)| check(&["pools", name], options));
        self.addresses
            .iter()
            .for_each(|(address, options)| check(&["addresses", address], options));
        let is_pool = |name: &String| {
            pools.iter().any(|pool| pool.name == *name && pool.service == GroupService::Dhcp)
        };
        for name in self.pools.keys().filter(|name| !is_pool(name)) {
            let at = path(&["dhcp", "pools", name]);
            errors.push(FieldError::new(at, "there is no DHCP pool of that name"));
        }
        errors.extend(self.wrong_timers(pools));
        if self.first_lease_s.is_some_and(|lease_s| lease_s < FIRST_LEASE_S_MIN) {
            let at = path(&["dhcp", "first_lease_s"]);
            errors.push(FieldError::new(at, format!("is at least {FIRST_LEASE_S_MIN}")));
        }
        for (name, words) in &self.descriptions {
            let at = path(&["dhcp", "descriptions", name]);
            if !is_pool(name) {
                errors.push(FieldError::new(at, "there is no DHCP pool of that name"));
            } else if words.len() > DESCRIPTION_MAX || words.chars().any(char::is_control) {
                let problem = format!("has at most {DESCRIPTION_MAX} octets in one line");
                errors.push(FieldError::new(at, problem));
            }
        }
        for address in self.addresses.keys().filter(|a| a.parse::<Ipv4Addr>().is_err()) {
            let at = path(&["dhcp", "addresses", address]);
            errors.push(FieldError::new(at, "is no IPv4 address"));
        }
        errors
    }

    /// RFC 2131 §4.4.5: T1 is less than T2, and that less than the lease.
    fn wrong_timers(&self, pools: &[Pool]) -> Vec<FieldError> {
        let wrong = |pool: &&Pool| {
            let (all, _) = self.of_pool(pool);
            let set = |code| all.get(&code)?.as_slice().try_into().ok().map(u32::from_be_bytes);
            let usual = lease_timers(pool.lease_s);
            let timers = (set(RENEWAL), set(REBINDING));
            let (t1, t2) = (timers.0.unwrap_or(usual.0), timers.1.unwrap_or(usual.1));
            timers != (None, None) && !(t1 < t2 && t2 < pool.lease_s)
        };
        let dhcp = pools.iter().filter(|pool| pool.service == GroupService::Dhcp).filter(wrong);
        let error = |pool: &Pool| {
            let own = self.pools.contains_key(&pool.name);
            let place =
                if own { vec!["dhcp", "pools", &pool.name] } else { vec!["dhcp", "options"] };
            let at = path(&place);
            let (t1, t2) = lease_timers(pool.lease_s);
            let problem = format!(
                "renewal_time ({t1} unless set) must be less than rebinding_time ({t2}), and that less than the {} s of a lease in pool {}",
                pool.lease_s, pool.name
            );
            FieldError::new(at, problem)
        };
        dhcp.map(error).collect()
    }

    /// What the clients of a pool are told, and in the second place what single addresses are. What cannot be
    /// read is left out.
    #[must_use]
    pub fn of_pool(&self, pool: &Pool) -> (OptionOctets, BTreeMap<Ipv4Addr, OptionOctets>) {
        let octets = |options: &Options| -> OptionOctets {
            let known = |(key, value): (&String, &String)| encode(key, value, pool.gateway).ok();
            options.iter().filter_map(known).flatten().collect()
        };
        let mut all = octets(&self.options);
        if let Some(own) = self.pools.get(&pool.name) {
            all.extend(octets(own));
        }
        let single = |(address, options): (&String, &Options)| {
            Some((address.parse().ok()?, octets(options)))
        };
        (all, self.addresses.iter().filter_map(single).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Configuration;
    use serde_json::json;

    const GATEWAY: Ipv4Addr = Ipv4Addr::new(100, 65, 0, 1);

    fn hex_of(key: &str, value: &str) -> String {
        let options = encode(key, value, GATEWAY).unwrap();
        let text = |(code, octets): (&u8, &Vec<u8>)| format!("{code}={}", hex::encode(octets));
        options.iter().map(text).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_option_is_known_by_name_or_number_and_its_value_by_its_type() {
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
    fn routes_bring_the_default_route_along_and_their_old_form_where_there_is_one() {
        // The examples of RFC 3442, and what RFC 2132 §5.8 can tell of them.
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
    fn what_cannot_be_an_option_is_refused_with_its_place() {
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
}
