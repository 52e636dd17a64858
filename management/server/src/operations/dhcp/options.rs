//! Conversion of DHCP options between the API's fields and the configuration's option maps.

use api::ApiError;
use api::types::config::{option_code, option_key, option_value, plain_option};
use api::types::dhcp::{DhcpOption, DhcpSubnet, DhcpSubnetRequest, DhcpV4Config};
use management::config::Amendment;
use model::{Pool, lease_timers};
use std::collections::BTreeMap;

type Options = BTreeMap<String, String>;

/// Options that have dedicated API fields.
const DOMAIN_NAME: u8 = 15;
const NTP_SERVERS: u8 = 42;
const WINS_SERVERS: u8 = 44;
const RENEWAL_TIME: u8 = 58;
const REBINDING_TIME: u8 = 59;
const NEXT_SERVER: u8 = 66;
const BOOT_FILENAME: u8 = 67;
const DOMAIN_SEARCH: u8 = 119;
/// Options with dedicated fields in a pool. All others appear in its `options` list.
const POOL_FIELDS: [u8; 4] = [DOMAIN_NAME, NTP_SERVERS, RENEWAL_TIME, REBINDING_TIME];

/// Value types: the configuration's name and the API's, which distinguishes one address from several.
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

/// Parses a list-valued option.
fn list<T: std::str::FromStr>(options: &Options, code: u8) -> Vec<T> {
    let value = option_value(options, code).unwrap_or_default();
    let parts = value.split([',', ' ']).filter(|part| !part.is_empty());
    parts.filter_map(|part| part.parse().ok()).collect()
}

fn joined<T: ToString>(list: &[T]) -> String {
    list.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Escapes a string for the configuration, where text before a colon would be read as a type.
fn escaped(text: &str) -> String {
    if text.contains(':') { format!("text:{text}") } else { text.to_owned() }
}

/// Fills in the global options.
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

/// Returns the amendments that set the requested global options.
pub(super) fn change_all(
    now: &Options,
    request: &DhcpV4Config,
) -> Result<Vec<Amendment>, ApiError> {
    let updates = [
        text_update(now, DOMAIN_NAME, request.domain_name.as_deref()),
        (DOMAIN_SEARCH, request.domain_search.as_deref().map(joined)),
        (NTP_SERVERS, request.ntp_servers.as_deref().map(joined)),
        (WINS_SERVERS, request.wins_servers.as_deref().map(joined)),
        text_update(now, NEXT_SERVER, request.next_server.as_deref()),
        text_update(now, BOOT_FILENAME, request.boot_filename.as_deref()),
    ];
    change(&["dhcp", "options"], now, updates)
}

/// Returns the update of a text option. An unchanged value is skipped, so that it keeps its spelling in the
/// configuration.
fn text_update(now: &Options, code: u8, requested: Option<&str>) -> (u8, Option<String>) {
    if requested == option_value(now, code) {
        return (code, None);
    }
    (code, requested.map(escaped))
}

/// Parses an option whose value is a number of seconds.
fn seconds(options: &Options, code: u8) -> Option<u32> {
    option_value(options, code)?.parse().ok()
}

/// Returns the value to store for a requested timer. The default and 0 remove the option, so that the timer follows the
/// global options and the lease time.
fn timer_value(requested: Option<u32>, default: u32) -> Option<String> {
    let requested = requested?;
    if requested == 0 || requested == default {
        return Some(String::new());
    }
    Some(requested.to_string())
}

/// Returns the renewal (T1) and rebinding (T2) times in seconds: from the options, or else `defaults`.
fn timers(options: &Options, defaults: (u32, u32)) -> (u32, u32) {
    let renewal = seconds(options, RENEWAL_TIME).unwrap_or(defaults.0);
    let rebinding = seconds(options, REBINDING_TIME).unwrap_or(defaults.1);
    (renewal, rebinding)
}

/// Fills in a pool's options. The global options, `all`, supply the default timers.
pub(super) fn show_pool(
    options: &Options,
    all: &Options,
    pool: &Pool,
    subnet: DhcpSubnet,
) -> DhcpSubnet {
    let defaults = timers(all, lease_timers(pool.lease_s));
    let (renewal_time, rebinding_time) = timers(options, defaults);
    let others = options.iter().filter_map(|(key, value)| plain_option(key, value, pool.gateway));
    let others = others.filter(|(code, _, _)| !POOL_FIELDS.contains(code));
    let by_code: BTreeMap<_, _> = others.map(|option| (option.0, to_info(option))).collect();
    DhcpSubnet {
        renewal_time,
        rebinding_time,
        domain_name: text(options, DOMAIN_NAME),
        ntp_servers: list(options, NTP_SERVERS),
        options: by_code.into_values().collect(),
        ..subnet
    }
}

/// Converts an option's code, type and value to API form.
fn to_info((code, type_name, value): (u8, &str, String)) -> DhcpOption {
    let several = value.contains(',');
    let known =
        TYPES.iter().find(|(ours, theirs)| *ours == type_name && (*theirs == "ips") == several);
    let value_type = known.map_or(type_name, |(_, theirs)| *theirs).to_owned();
    DhcpOption { code, value_type, value }
}

/// Returns the amendments that set a pool's requested options. `all` has the global options.
pub(super) fn change_pool(
    now: &Options,
    all: &Options,
    pool: &str,
    lease_s: u32,
    request: &DhcpSubnetRequest,
) -> Result<Vec<Amendment>, ApiError> {
    let (default_renewal, default_rebinding) = timers(all, lease_timers(lease_s));
    let mut updates = vec![
        (DOMAIN_NAME, request.domain_name.as_deref().map(escaped)),
        (NTP_SERVERS, request.ntp_servers.as_deref().map(joined)),
        (RENEWAL_TIME, timer_value(request.renewal_time, default_renewal)),
        (REBINDING_TIME, timer_value(request.rebinding_time, default_rebinding)),
    ];
    if let Some(others) = &request.options {
        let wanted = others.iter().map(value_of).collect::<Result<BTreeMap<_, _>, _>>()?;
        // The request has the whole list, so an option that it lacks is removed.
        let old = now.keys().filter_map(|key| option_code(key));
        let gone = old.filter(|code| !POOL_FIELDS.contains(code) && !wanted.contains_key(code));
        updates.extend(gone.map(|code| (code, Some(String::new()))));
        updates.extend(wanted.into_iter().map(|(code, value)| (code, Some(value))));
    }
    change(&["dhcp", "pools", pool], now, updates)
}

/// Converts an option from API form to its code and its value in the configuration.
fn value_of(option: &DhcpOption) -> Result<(u8, String), ApiError> {
    let DhcpOption { code, value_type, value } = option;
    let at = format!("options.{code}");
    if POOL_FIELDS.contains(code) {
        let why = format!("has a dedicated field: {}", option_key(*code));
        return Err(ApiError::invalid(at, why));
    }
    let known = TYPES.iter().find(|(_, theirs)| theirs == value_type);
    let (type_name, _) = known.ok_or_else(|| {
        let all: Vec<_> = TYPES.iter().map(|(_, theirs)| *theirs).collect();
        ApiError::invalid(at, format!("value_type must be one of {}", all.join(", ")))
    })?;
    Ok((*code, format!("{type_name}:{value}")))
}

/// Sets options under `path`, with one key per option. An empty value removes the option.
fn change(
    path: &[&str],
    now: &Options,
    updates: impl IntoIterator<Item = (u8, Option<String>)>,
) -> Result<Vec<Amendment>, ApiError> {
    let mut all = Vec::new();
    for (code, requested) in updates {
        let Some(value) = requested else { continue };
        let own = option_key(code);
        // The option may be stored under another key for the same code, which must not remain beside the new one.
        let others = now.keys().filter(|key| option_code(key) == Some(code));
        let old = others.filter(|key| value.is_empty() || **key != own);
        all.extend(old.map(|key| Amendment::remove(&[path, &[key]].concat())));
        if !value.is_empty() {
            all.push(Amendment::put(&[path, &[&own]].concat(), &value)?);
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
    fn global_timers_are_the_defaults_of_each_pool() {
        let all = Options::from([("renewal_time".to_owned(), "600".to_owned())]);
        let own = Options::from([("rebinding_time".to_owned(), "3000".to_owned())]);
        assert_eq!(timers(&own, timers(&all, lease_timers(3600))), (600, 3000));
        for (renewal_time, want) in [(1800, Some("1800")), (600, None), (0, None)] {
            let request = json!({
                "network": "100.65.0.0/24", "pool_start": "100.65.0.10", "pool_end": "100.65.0.99",
                "gateway": "100.65.0.1", "renewal_time": renewal_time,
            });
            let request: DhcpSubnetRequest = serde_json::from_value(request).unwrap();
            let got = change_pool(&Options::new(), &all, "home", 3600, &request).unwrap();
            let path = ["dhcp", "pools", "home", "renewal_time"];
            let want = want.map(|value| Amendment::put(&path, &value).unwrap());
            assert_eq!(got, Vec::from_iter(want), "{renewal_time}");
        }
    }

    #[test]
    fn value_types_round_trip_through_the_configuration() {
        for (value_type, value, want) in [
            ("ip", "192.0.2.9", "ip:192.0.2.9"),
            ("ips", "192.0.2.9, 192.0.2.8", "ip:192.0.2.9, 192.0.2.8"),
            ("string", "acs", "text:acs"),
            ("u16", "7", "u16:7"),
            ("hex", "0102", "hex:0102"),
        ] {
            let option =
                DhcpOption { code: 224, value_type: value_type.into(), value: value.into() };
            let (code, escaped) = value_of(&option).unwrap();
            assert_eq!(escaped, want);
            let plain = plain_option(&code.to_string(), &escaped, Ipv4Addr::UNSPECIFIED).unwrap();
            assert_eq!(to_info(plain), option);
        }
        for (code, value_type) in [(224, "text"), (42, "ips")] {
            let option = DhcpOption { code, value_type: value_type.into(), value: "x".into() };
            assert!(value_of(&option).is_err(), "{option:?}");
        }
    }
}
