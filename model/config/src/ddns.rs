//! Dynamic DNS configuration: TSIG-signed updates to the operator's name server (RFC 2136, RFC 8945).

use super::ntp::is_name;
use super::problems::Problems;
use super::{AcmeConfig, DnsProviderKind, Upstream};
use crate::{FieldError, Section};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::{Permission, Secret};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section {
        level: 8,
        errors: |config, _| config.ddns.errors(&config.acme),
        ..Section::new("ddns")
    },
    Section {
        level: 8,
        // A record can change any name in the zone of an ACME DNS provider.
        permissions: &[Permission::SettingsWrite],
        ..Section::new("ddns.records")
    },
    Section {
        level: 8,
        permissions: &[Permission::SettingsWrite],
        ..Section::new("ddns.ip_echo_url_v4")
    },
    Section {
        level: 8,
        permissions: &[Permission::SettingsWrite],
        ..Section::new("ddns.ip_echo_url_v6")
    },
    Section {
        level: 8,
        permissions: &[Permission::SettingsWrite],
        ..Section::new("ddns.poll_interval_secs")
    },
];

const RECORDS_MAX: usize = 100;
const DNS_PORT: u16 = 53;

/// Dynamic DNS: the name server to update and the records to maintain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DdnsConfig {
    /// Primary server of the zones: `192.0.2.53`, `192.0.2.53:5353` or `192.0.2.53@5353`. Updates are sent over TCP.
    #[schema(max_length = 63)]
    pub dns_server: String,
    /// Name of the TSIG key.
    #[schema(max_length = 253)]
    pub tsig_key: String,
    /// TSIG algorithm.
    pub tsig_algorithm: TsigAlgorithm,
    /// TSIG secret in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 256)]
    pub tsig_secret: Option<Secret>,
    /// Forward zone for all names. Subscribers choose their own host names, so use a dedicated zone.
    #[schema(max_length = 189, example = "dyn.example.net")]
    pub forward_zone: String,
    /// Register the host name of each DHCP client in the zone for the duration of its lease.
    pub leases: bool,
    /// Reverse zone for the clients' PTR records; none if empty.
    #[schema(max_length = 63, example = "65.100.in-addr.arpa")]
    pub reverse_zone_v4: String,
    /// TTL of the clients' records, in seconds.
    #[schema(minimum = 1, maximum = 86_400)]
    pub ttl: u32,
    /// Records for the gateway itself, by an ID of your choice.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub records: BTreeMap<String, DdnsRecordConfig>,
    /// Seconds between checks of the records' addresses.
    #[schema(minimum = 30, maximum = 86_400)]
    pub poll_interval_secs: u32,
    /// URL of a web service that returns the caller's IPv4 address. Used only by records with the source `auto-public`.
    #[schema(pattern = "^https?://", max_length = 255)]
    pub ip_echo_url_v4: String,
    /// URL of a web service that returns the caller's IPv6 address.
    #[schema(pattern = "^https?://", max_length = 255)]
    pub ip_echo_url_v6: String,
}

impl Default for DdnsConfig {
    fn default() -> Self {
        Self {
            dns_server: String::new(),
            tsig_key: String::new(),
            tsig_algorithm: TsigAlgorithm::default(),
            tsig_secret: None,
            forward_zone: String::new(),
            leases: false,
            reverse_zone_v4: String::new(),
            ttl: 300,
            records: BTreeMap::new(),
            poll_interval_secs: 300,
            ip_echo_url_v4: "https://api.ipify.org".to_owned(),
            ip_echo_url_v6: "https://api6.ipify.org".to_owned(),
        }
    }
}

/// TSIG algorithm (RFC 8945 §6).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TsigAlgorithm {
    /// HMAC with SHA-256.
    #[default]
    HmacSha256,
    /// HMAC with SHA-512.
    HmacSha512,
}

/// Record types to maintain for a name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DdnsTypes {
    /// An A record.
    #[default]
    A,
    /// An AAAA record.
    Aaaa,
    /// Both an A and an AAAA record.
    Both,
}

impl DdnsTypes {
    /// Returns one entry per record: `true` for IPv4, `false` for IPv6.
    #[must_use]
    pub fn versions(self) -> &'static [bool] {
        match self {
            Self::A => &[true],
            Self::Aaaa => &[false],
            Self::Both => &[true, false],
        }
    }
}

/// Source of a record's address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DdnsSource {
    /// The active node's public address, as reported by a web service.
    #[default]
    AutoPublic,
    /// The address of `interface` on the active node.
    Interface,
    /// The address in `explicit_ip`.
    Explicit,
}

/// A DNS record that points to the active node of the first group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DdnsRecordConfig {
    /// One of `acme.dns_providers`. If absent, the record is sent to `dns_server`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
    /// Fully qualified name, within `forward_zone` or the provider's zone.
    #[schema(max_length = 253, example = "gw.dyn.example.net")]
    pub hostname: String,
    /// Record types to maintain.
    pub record_type: DdnsTypes,
    /// Source of the address: `auto-public` queries a web service from the active node, `interface` reads it from that
    /// node's interface, `explicit` uses `explicit_ip`.
    pub source: DdnsSource,
    /// Linux interface name, for the source `interface`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 15)]
    pub interface: Option<String>,
    /// Address, for the source `explicit`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub explicit_ip: Option<IpAddr>,
    /// TTL in seconds.
    #[schema(minimum = 1, maximum = 86_400)]
    pub ttl: u32,
    /// Whether the record is kept up to date.
    pub enabled: bool,
}

impl Default for DdnsRecordConfig {
    fn default() -> Self {
        Self {
            provider: None,
            hostname: String::new(),
            record_type: DdnsTypes::default(),
            source: DdnsSource::default(),
            interface: None,
            explicit_ip: None,
            ttl: 60,
            enabled: true,
        }
    }
}

/// Returns whether `name` is the zone's apex or below it.
#[must_use]
pub fn is_within(name: &str, zone: &str) -> bool {
    // The leading dots make the comparison match whole labels only.
    let name = format!(".{}", name.trim_end_matches('.'));
    let zone = format!(".{}", zone.trim_end_matches('.'));
    name.to_ascii_lowercase().ends_with(&zone.to_ascii_lowercase())
}

impl DdnsRecordConfig {
    fn error(&self, zone: &str, acme: &AcmeConfig) -> Option<(&'static str, &'static str)> {
        let zone = match self.provider.as_ref().map(|name| acme.dns_providers.get(name)) {
            None => zone,
            Some(Some(provider)) if provider.kind != DnsProviderKind::Manual => &provider.zone,
            Some(_) => {
                return Some((
                    "provider",
                    "must name one of acme.dns_providers that is not manual",
                ));
            }
        };
        let has_matching_ip = match self.record_type {
            DdnsTypes::A => matches!(self.explicit_ip, Some(IpAddr::V4(_))),
            DdnsTypes::Aaaa => matches!(self.explicit_ip, Some(IpAddr::V6(_))),
            // One address cannot fill both records.
            DdnsTypes::Both => false,
        };
        if !is_name(&self.hostname) || !is_within(&self.hostname, zone) {
            Some((
                "hostname",
                "is not a fully qualified name within ddns.forward_zone or its provider's zone",
            ))
        } else if self.source == DdnsSource::Interface && self.interface.is_none() {
            Some(("interface", "is missing"))
        } else if self.source == DdnsSource::Explicit && !has_matching_ip {
            Some(("explicit_ip", "must be a single address that matches record_type"))
        } else {
            None
        }
    }
}

impl DdnsConfig {
    /// Returns the server's socket address.
    #[must_use]
    pub fn server(&self) -> Option<SocketAddr> {
        let text = self.dns_server.trim();
        if let Ok(server) = text.parse::<Upstream>()
            && server.tls_name.is_none()
        {
            return Some(SocketAddr::new(server.address, server.port.unwrap_or(DNS_PORT)));
        }
        // `Upstream` does not read the form `192.0.2.53:5353`.
        text.parse().ok()
    }

    /// Returns the decoded TSIG secret.
    #[must_use]
    pub fn key(&self) -> Option<Vec<u8>> {
        let bytes = STANDARD.decode(self.tsig_secret.as_ref()?.expose().trim()).ok();
        bytes.filter(|bytes| !bytes.is_empty())
    }

    /// Returns all validation errors. An incomplete configuration is accepted while there are no records to update.
    pub(super) fn errors(&self, acme: &AcmeConfig) -> Vec<FieldError> {
        let mut problems = Problems::new("ddns");
        // A record with a provider is sent to that provider instead of `dns_server`.
        let uses_server =
            self.leases || self.records.values().any(|record| record.provider.is_none());
        if uses_server {
            self.check_server(&mut problems);
        }
        if self.records.len() > RECORDS_MAX {
            problems.reject(&["records"], &format!("must have at most {RECORDS_MAX} entries"));
        }
        for (id, record) in &self.records {
            if let Some((key, why)) = record.error(&self.forward_zone, acme) {
                problems.reject(&["records", id, key], why);
            }
        }
        problems.into_errors()
    }

    /// Checks the name server, its key and its zones.
    fn check_server(&self, problems: &mut Problems) {
        if self.server().is_none() {
            let why = "is not an address such as 192.0.2.53 or 192.0.2.53:5353";
            problems.reject(&["dns_server"], why);
        }
        if !is_name(&self.tsig_key) {
            problems.reject(&["tsig_key"], "is not a valid key name");
        }
        if self.key().is_none() {
            let why = "is not a Base64 key as printed by tsig-keygen or keymgr";
            problems.reject(&["tsig_secret"], why);
        }
        if !is_name(&self.forward_zone) {
            problems.reject(&["forward_zone"], "is not a zone such as dyn.example.net");
        }
        let reverse = &self.reverse_zone_v4;
        let is_reverse_zone = is_name(reverse) && is_within(reverse, "in-addr.arpa");
        if !reverse.is_empty() && !is_reverse_zone {
            problems.reject(&["reverse_zone_v4"], "is not a zone such as 65.100.in-addr.arpa");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn invalid_settings_are_reported_with_their_paths() {
        let good = json!({
            "dns_server": "192.0.2.53", "tsig_key": "k", "tsig_secret": "c2VjcmV0\n",
            "forward_zone": "Dyn.Example.", "leases": true,
        });
        let record = |record| json!({ "a": record });
        for (key, value, want) in [
            ("dns_server", json!("[2001:db8::53]:5353"), None),
            ("dns_server", json!("192.0.2.53@5353"), None),
            ("dns_server", json!("ns.example"), Some("ddns.dns_server")),
            ("tsig_secret", json!("not base64"), Some("ddns.tsig_secret")),
            ("reverse_zone_v4", json!("example"), Some("ddns.reverse_zone_v4")),
            ("records", record(json!({ "hostname": "gw.dyn.example" })), None),
            (
                "records",
                record(json!({ "hostname": "gwdyn.example" })),
                Some("ddns.records.a.hostname"),
            ),
            (
                "records",
                record(
                    json!({ "hostname": "dyn.example", "source": "explicit", "explicit_ip": "::1" }),
                ),
                Some("ddns.records.a.explicit_ip"),
            ),
        ] {
            let mut tree = good.clone();
            tree[key] = value;
            let errors = serde_json::from_value::<DdnsConfig>(tree.clone())
                .unwrap()
                .errors(&AcmeConfig::default());
            assert_eq!(errors.first().map(|error| error.path.as_str()), want, "{tree}");
        }
        assert!(DdnsConfig::default().errors(&AcmeConfig::default()).is_empty());
    }
}
