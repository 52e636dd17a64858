//! NTP client and server configuration.

use super::Configuration;
use super::problems::Problems;
use crate::{FieldError, Network, Section};
use model::Permission;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    level: 8,
    permissions: &[Permission::SettingsWrite],
    is_host_specific: true,
    errors: |config, _| config.time.errors(),
    ..Section::new("time")
}];

/// Maximum number of NTP sources.
const SOURCES_MAX: usize = 32;
/// UDP port of NTP. RFC 5905 §7.2.
const NTP_PORT: u16 = 123;
/// UDP and TCP port of DNS. RFC 1035 §4.2.
const DNS_PORT: u16 = 53;
/// Maximum lengths of a host name and of one label, in bytes. RFC 1035 §2.3.4.
const HOST_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// NTP: chrony on every data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TimeConfig {
    /// Run chrony on every data node, replacing the host's own NTP service.
    pub enabled: bool,
    /// Upstream NTP servers, by a name of your choice.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<String, TimeSourceConfig>,
    /// Adjust the system clocks. Set to `false` if something else does.
    pub clock_discipline: bool,
    /// At startup, step the clock if its offset exceeds this many milliseconds; smaller offsets are slewed.
    #[schema(minimum = 1, maximum = 3_600_000)]
    pub clock_step_threshold_ms: u32,
    /// After startup, ignore offsets above this many milliseconds. If they persist, chrony restarts and steps the
    /// clock.
    #[schema(minimum = 1, maximum = 3_600_000)]
    pub clock_panic_threshold_ms: u32,
    /// Serve NTP to subscribers on their gateway addresses, and to cluster nodes.
    pub ntp_enabled: bool,
    /// Maximum responses per second per client; 0 is unlimited.
    #[schema(maximum = 65_536)]
    pub ntp_rate_limit: u32,
    /// Number of responses that a client may get in a burst before the rate limit applies.
    #[schema(minimum = 1, maximum = 255)]
    pub ntp_rate_burst: u8,
    /// Additional client networks, served on the nodes' own addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 64, example = json!(["192.0.2.0/24"]))]
    pub allowed: Vec<Network>,
    /// Stratum at which to serve the local clock while no source is reachable. With 0, clients are served as
    /// unsynchronised.
    #[schema(maximum = 15)]
    pub local_stratum: u8,
}

impl Default for TimeConfig {
    fn default() -> Self {
        Self {
            enabled: false,
            sources: BTreeMap::new(),
            clock_discipline: true,
            clock_step_threshold_ms: 128,
            clock_panic_threshold_ms: 1000,
            ntp_enabled: true,
            ntp_rate_limit: 16,
            ntp_rate_burst: 32,
            allowed: Vec::new(),
            local_stratum: 0,
        }
    }
}

/// An upstream NTP server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TimeSourceConfig {
    /// Host name or IP address.
    #[schema(example = "ntp.example.net", min_length = 1, max_length = 253)]
    pub address: String,
    /// Authenticate the server with NTS (RFC 8915). Requires a host name.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub nts: bool,
    /// Minimum polling interval, as log2 of seconds. A lower `max_poll` overrides it.
    #[serde(default = "min_poll")]
    #[schema(maximum = 24)]
    pub min_poll: u8,
    /// Maximum polling interval, as log2 of seconds.
    #[serde(default = "max_poll")]
    #[schema(maximum = 24)]
    pub max_poll: u8,
    /// Whether the source is used.
    #[serde(default = "yes")]
    pub enabled: bool,
}

fn min_poll() -> u8 {
    6
}

fn max_poll() -> u8 {
    10
}

fn yes() -> bool {
    true
}

/// Returns whether `text` is a valid host or domain name. Names are written into other programs' configuration files,
/// so nothing else may pass.
pub(super) fn is_name(text: &str) -> bool {
    let name = text.trim_suffix('.');
    name.len() <= HOST_BYTES_MAX && name.split('.').all(is_label)
}

/// Returns whether `label` can stand between the dots of a name.
fn is_label(label: &str) -> bool {
    (1..=LABEL_BYTES_MAX).contains(&label.len())
        && label.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_'))
        && !label.starts_with('-')
}

/// Returns whether `text` is a host name or an IP address.
fn is_host(text: &str) -> bool {
    text.parse::<IpAddr>().is_ok() || is_name(text)
}

impl TimeSourceConfig {
    fn error(&self) -> Option<(&'static str, &'static str)> {
        if !is_host(&self.address) {
            Some(("address", "is not an IP address or host name"))
        } else if self.nts && self.address.parse::<IpAddr>().is_ok() {
            Some(("address", "must be a host name: NTS checks it against the server's certificate"))
        } else if self.min_poll > self.max_poll.max(min_poll()) {
            // The default `min_poll` passes even with a lower `max_poll`, which then overrides it.
            Some(("min_poll", "is greater than max_poll"))
        } else {
            None
        }
    }
}

impl TimeConfig {
    /// Returns the enabled sources.
    pub fn enabled_sources(&self) -> impl Iterator<Item = &TimeSourceConfig> {
        self.sources.values().filter(|source| source.enabled)
    }

    /// Returns all validation errors, each with its path.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        let mut problems = Problems::new("time");
        if self.sources.len() > SOURCES_MAX {
            problems.reject(&["sources"], &format!("must have at most {SOURCES_MAX} entries"));
        }
        for (name, source) in &self.sources {
            if let Some((field, why)) = source.error() {
                problems.reject(&["sources", name, field], why);
            }
        }
        for (i, network) in self.allowed.iter().enumerate() {
            if network.get().is_none() {
                problems.reject(&[&format!("allowed[{i}]")], "is not an address or network");
            }
        }
        if self.enabled && self.local_stratum == 0 && self.enabled_sources().next().is_none() {
            let why = "needs an enabled source, unless `time.local_stratum` is set";
            problems.reject(&["sources"], why);
        }
        problems.into_errors()
    }
}

impl Configuration {
    /// Returns the ports of the services that data nodes offer on the subscribers' gateway addresses.
    #[must_use]
    pub fn served_ports(&self) -> BTreeSet<u16> {
        let mut ports = BTreeSet::new();
        if self.time.enabled && self.time.ntp_enabled {
            ports.insert(NTP_PORT);
        }
        if self.dns.enabled {
            ports.insert(DNS_PORT);
        }
        ports
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn errors(time: &Value) -> Vec<String> {
        let checked = Configuration::check(&json!({ "time": time }));
        checked.err().unwrap_or_default().into_iter().map(|error| error.path).collect()
    }

    #[test]
    fn ntp_needs_a_source_or_a_local_stratum() {
        let source = json!({ "a": { "address": "ntp.example.net" } });
        for (time, want) in [
            (json!({ "enabled": true }), &["time.sources"][..]),
            (json!({ "enabled": true, "sources": source }), &[]),
            (json!({ "enabled": true, "local_stratum": 10 }), &[]),
            (json!({ "enabled": false }), &[]),
            (
                json!({ "enabled": true, "sources": { "a": { "address": "x", "enabled": false } } }),
                &["time.sources"],
            ),
        ] {
            assert_eq!(errors(&time), want, "{time}");
        }
    }

    #[test]
    fn invalid_hosts_are_reported_with_their_paths() {
        for good in ["192.0.2.1", "2001:db8::1", "ntp", "_ntp.example.net.", "0.pool.ntp.org"] {
            assert!(is_host(good), "{good}");
        }
        let long = "a".repeat(64);
        for bad in ["", "a b", "a\nallow", "a..b", ".", "-d", "a#b", "a;b", "ä.example", &long] {
            assert!(!is_host(bad), "{bad}");
        }
        let time = json!({
            "sources": {
                "a": { "address": "x\nallow" },
                "b.c": { "address": "192.0.2.1", "nts": true },
                "d": { "address": "x", "min_poll": 11 },
            },
            "allowed": ["192.0.2.0/24", "here"],
        });
        let want = [
            "time.sources.a.address",
            "time.sources.\"b.c\".address",
            "time.sources.d.min_poll",
            "time.allowed[1]",
        ];
        assert_eq!(errors(&time), want);
    }

    #[test]
    fn only_enabled_services_open_ports() {
        let of = |time: Value| {
            let tree = json!({ "time": time });
            Configuration::check(&tree).expect("valid").served_ports()
        };
        assert_eq!(of(json!({ "enabled": true, "local_stratum": 10 })), [NTP_PORT].into());
        assert_eq!(of(json!({ "local_stratum": 10 })), [].into());
        let silent = json!({ "enabled": true, "local_stratum": 10, "ntp_enabled": false });
        assert_eq!(of(silent), [].into());
    }
}
