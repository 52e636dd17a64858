//! What clients are told, between the keys of the dialect and the options of the configuration.

use api::ApiError;
use api::types::config::{option_code, option_key, option_value, plain_option};
use api::types::dhcp::{DhcpOption, DhcpSubnet, DhcpSubnetRequest, DhcpV4Config};
use management::config::Amendment;
use model::{Pool, lease_timers};
use std::collections::BTreeMap;

type Options = BTreeMap<String, String>;

/// Options that have keys of their own in the dialect.
const DOMAIN_NAME: u8 = 15;
const NTP_SERVERS: u8 = 42;
const WINS_SERVERS: u8 = 44;
const RENEWAL_TIME: u8 = 58;
const REBINDING_TIME: u8 = 59;
const NEXT_SERVER: u8 = 66;
const BOOT_FILENAME: u8 = 67;
const DOMAIN_SEARCH: u8 = 119;
/// Those of a pool. All others are in its list.
const OF_POOL: [u8; 4] = [DOMAIN_NAME, NTP_SERVERS, RENEWAL_TIME, REBINDING_TIME];

/// Types of values: here, and in the dialect, which tells one address from several.
const TYPES: [(&str, &str); 7] = [
    ("ip", "ip"),
    ("ip", "ips"),
    ("text", "string"),
    ("u8", "u8"),
    ("u16", "u16"),
    ("u32", "u32"),
    ("hex", "hex"),
];

fn text(options: &Options, code: u8) -> Option<String> {
    option_value(options, code).map(str::to_owned)
}

/// The parts of a value that is a list.
fn list<T: std::str::FromStr>(options: &Options, code: u8) -> Vec<T> {
    let value = option_value(options, code).unwrap_or_default();
    let parts = value.split([',', ' ']).filter(|part| !part.is_empty());
    parts.filter_map(|part| part.parse().ok()).collect()
}

fn joined<T: ToString>(list: &[T]) -> String {
    list.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// A text as it is written in the configuration, where a word before a colon would be taken for its type.
fn written(text: &str) -> String {
    if text.contains(':') { format!("text:{text}") } else { text.to_owned() }
}

/// Adds what all clients are told.
pub(super) fn show_all(options: &Options, config: DhcpV4Config) -> DhcpV4Config {
    DhcpV4Config {
        domain_name: Some(text(options, DOMAIN_NAME).unwrap_or_default()),
        domain_search: Some(list(options, DOMAIN_SEARCH)),
        ntp_servers: Some(list(options, NTP_SERVERS)),
        wins_servers: Some(list(options, WINS_SERVERS)),
        next_server: text(options, NEXT_SERVER),
        boot_filename: text(options, BOOT_FILENAME),
        ..config
    }
}

/// The changes that have all clients told what is asked for.
pub(super) fn change_all(
    now: &Options,
    request: &DhcpV4Config,
) -> Result<Vec<Amendment>, ApiError> {
    // What is sent back as it was read stays as it is written.
    let new = |code, wish: &Option<String>| {
        let wish = wish.as_deref().filter(|wish| option_value(now, code) != Some(*wish));
        (code, wish.map(written))
    };
    let wishes = [
        new(DOMAIN_NAME, &request.domain_name),
        (DOMAIN_SEARCH, request.domain_search.as_deref().map(joined)),
        (NTP_SERVERS, request.ntp_servers.as_deref().map(joined)),
        (WINS_SERVERS, request.wins_servers.as_deref().map(joined)),
        new(NEXT_SERVER, &request.next_server),
        new(BOOT_FILENAME, &request.boot_filename),
    ];
    change(&["dhcp", "options"], now, wishes)
}

/// When clients with these options renew, and ask any server, in seconds: at the usual times unless they are told others.
fn timers(options: &Options, usual: (u32, u32)) -> (u32, u32) {
    let set = |code| -> Option<u32> { option_value(options, code)?.parse().ok() };
    (set(RENEWAL_TIME).unwrap_or(usual.0), set(REBINDING_TIME).unwrap_or(usual.1))
}

/// Adds what the clients of one pool are told. `all` are the options of all pools, behind those of its own.
pub(super) fn show_pool(
    options: &Options,
    all: &Options,
    pool: &Pool,
    subnet: DhcpSubnet,
) -> DhcpSubnet {
    let usual = timers(all, lease_timers(pool.lease_s));
    let (renewal_time, rebinding_time) = timers(options, usual);
    let others = options.iter().filter_map(|(key, value)| plain_option(key, value, pool.gateway));
    let others = others.filter(|(code, _, _)| !OF_POOL.contains(code));
    let by_code: BTreeMap<_, _> = others.map(|option| (option.0, shown(option))).collect();
    DhcpSubnet {
        renewal_time,
        rebinding_time,
        domain_name: text(options, DOMAIN_NAME),
        ntp_servers: list(options, NTP_SERVERS),
        options: by_code.into_values().collect(),
        ..subnet
    }
}

fn shown((code, word, value): (u8, &str, String)) -> DhcpOption {
    let several = value.contains(',');
    let known = TYPES.iter().find(|(ours, theirs)| *ours == word && (*theirs == "ips") == several);
    let value_type = known.map_or(word, |(_, theirs)| *theirs).to_owned();
    DhcpOption { code, value_type, value }
}

/// The changes that have the clients of one pool told what is asked for. `all` are the options of all pools.
pub(super) fn change_pool(
    now: &Options,
    all: &Options,
    (pool, lease_s): (&str, u32),
    request: &DhcpSubnetRequest,
) -> Result<Vec<Amendment>, ApiError> {
    let usual = timers(all, lease_timers(lease_s));
    // What clients do anyway is not set, so that it follows all pools and the lease time.
    let seconds = |wish: Option<u32>, usual| {
        wish.map(|s| if s == 0 || s == usual { String::new() } else { s.to_string() })
    };
    let mut wishes = vec![
        (DOMAIN_NAME, request.domain_name.as_deref().map(written)),
        (NTP_SERVERS, request.ntp_servers.as_deref().map(joined)),
        (RENEWAL_TIME, seconds(request.renewal_time, usual.0)),
        (REBINDING_TIME, seconds(request.rebinding_time, usual.1)),
    ];
    if let Some(others) = &request.options {
        let wanted = others.iter().map(value_of).collect::<Result<BTreeMap<_, _>, _>>()?;
        let old = now.keys().filter_map(|key| option_code(key));
        let gone = old.filter(|code| !OF_POOL.contains(code) && !wanted.contains_key(code));
        wishes.extend(gone.map(|code| (code, Some(String::new()))));
        wishes.extend(wanted.into_iter().map(|(code, value)| (code, Some(value))));
    }
    change(&["dhcp", "pools", pool], now, wishes)
}

fn value_of(option: &DhcpOption) -> Result<(u8, String), ApiError> {
    let DhcpOption { code, value_type, value } = option;
    let at = format!("options.{code}");
    if OF_POOL.contains(code) {
        let why = format!("has a key of its own: {}", option_key(*code));
        return Err(ApiError::invalid(at, why));
    }
    let known = TYPES.iter().find(|(_, theirs)| theirs == value_type);
    let (word, _) = known.ok_or_else(|| {
        let all: Vec<_> = TYPES.iter().map(|(_, theirs)| *theirs).collect();
        ApiError::invalid(at, format!("value_type is one of {}", all.join(", ")))
    })?;
    Ok((*code, format!("{word}:{value}")))
}

/// Sets options at a place, each under one key; an empty value removes one.
fn change(
    place: &[&str],
    now: &Options,
    wishes: impl IntoIterator<Item = (u8, Option<String>)>,
) -> Result<Vec<Amendment>, ApiError> {
    let mut all = Vec::new();
    for (code, wish) in wishes {
        let Some(value) = wish else { continue };
        let own = option_key(code);
        let others = now.keys().filter(|key| option_code(key) == Some(code));
        let old = others.filter(|key| value.is_empty() || **key != own);
        all.extend(old.map(|key| Amendment::remove(&[place, &[key]].concat())));
        if !value.is_empty() {
            all.push(Amendment::put(&[place, &[&own]].concat(), &value)?);
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::net::Ipv4Addr;

    #[test]
    fn the_timers_of_all_pools_are_the_usual_ones_of_each() {
        let all = Options::from([("renewal_time".to_owned(), "600".to_owned())]);
        let own = Options::from([("rebinding_time".to_owned(), "3000".to_owned())]);
        assert_eq!(timers(&own, timers(&all, lease_timers(3600))), (600, 3000));
        for (renewal_time, want) in [(1800, Some("1800")), (600, None), (0, None)] {
            let request = json!({
                "network": "100.65.0.0/24", "pool_start": "100.65.0.10", "pool_end": "100.65.0.99",
                "gateway": "100.65.0.1", "renewal_time": renewal_time,
            });
            let request: DhcpSubnetRequest = serde_json::from_value(request).unwrap();
            let got = change_pool(&Options::new(), &all, ("home", 3600), &request).unwrap();
            let place = ["dhcp", "pools", "home", "renewal_time"];
            let want = want.map(|value| Amendment::put(&place, &value).unwrap());
            assert_eq!(got, Vec::from_iter(want), "{renewal_time}");
        }
    }

    #[test]
    fn types_of_values_are_those_of_the_dialect_and_back() {
        for (value_type, value, want) in [
            ("ip", "192.0.2.9", "ip:192.0.2.9"),
            ("ips", "192.0.2.9, 192.0.2.8", "ip:192.0.2.9, 192.0.2.8"),
            ("string", "acs", "text:acs"),
            ("u16", "7", "u16:7"),
            ("hex", "0102", "hex:0102"),
        ] {
            let option =
                DhcpOption { code: 224, value_type: value_type.into(), value: value.into() };
            let (code, written) = value_of(&option).unwrap();
            assert_eq!(written, want);
            let plain = plain_option(&code.to_string(), &written, Ipv4Addr::UNSPECIFIED).unwrap();
            assert_eq!(shown(plain), option);
        }
        for (code, value_type) in [(224, "text"), (42, "ips")] {
            let option = DhcpOption { code, value_type: value_type.into(), value: "x".into() };
            assert!(value_of(&option).is_err(), "{option:?}");
        }
    }
}
