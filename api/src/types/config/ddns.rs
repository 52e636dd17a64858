//! Names that the cluster keeps up to date in a name server of the operator's, by signed updates. RFC 2136, RFC 8945.

use super::Upstream;
use super::ntp::is_name;
use crate::types::FieldError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use utoipa::ToSchema;

const RECORDS_MAX: usize = 100;
const DNS_PORT: u16 = 53;

/// A name server that takes updates, and what is written there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DdnsConfig {
    /// The primary server of the zones: `192.0.2.53`, `192.0.2.53:5353` or `192.0.2.53@5353`. It is asked by TCP.
    #[schema(max_length = 63)]
    pub dns_server: String,
    /// Name of the key that signs the updates.
    #[schema(max_length = 253)]
    pub tsig_key: String,
    /// How it signs.
    pub tsig_algorithm: TsigAlgorithm,
    /// The key, in Base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, max_length = 256)]
    pub tsig_secret: Option<Secret>,
    /// The zone of all names. Subscribers choose theirs, so give them a zone of their own.
    #[schema(max_length = 189, example = "dyn.example.net")]
    pub forward_zone: String,
    /// Give each DHCP client that tells a host name this name in the zone, for as long as it has its lease.
    pub leases: bool,
    /// The zone in which their addresses lead back to these names; none when empty.
    #[schema(max_length = 63, example = "65.100.in-addr.arpa")]
    pub reverse_zone_v4: String,
    /// Seconds for which others may remember these names.
    #[schema(minimum = 1, maximum = 86_400)]
    pub ttl: u32,
    /// Names of the gateway itself, by ids of your choice.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub records: BTreeMap<String, DdnsRecordConfig>,
    /// Seconds between two looks at their addresses.
    #[schema(minimum = 30, maximum = 86_400)]
    pub poll_interval_secs: u32,
    /// A web service that answers with the IPv4 address from which it is asked; only for records with the source `auto-public`.
    #[schema(pattern = "^https?://", max_length = 255)]
    pub ip_echo_url_v4: String,
    /// The same for IPv6.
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

/// How updates are signed. RFC 8945 §6.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TsigAlgorithm {
    /// HMAC with SHA-256.
    #[default]
    HmacSha256,
    /// HMAC with SHA-512.
    HmacSha512,
}

/// Which addresses a name has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum DdnsTypes {
    /// One of IPv4.
    #[default]
    A,
    /// One of IPv6.
    Aaaa,
    /// One of each.
    Both,
}

impl DdnsTypes {
    /// For each of its addresses, whether it is one of IPv4.
    #[must_use]
    pub fn versions(self) -> &'static [bool] {
        match self {
            Self::A => &[true],
            Self::Aaaa => &[false],
            Self::Both => &[true, false],
        }
    }
}

/// Where they come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DdnsSource {
    /// As a web service sees the node that serves.
    #[default]
    AutoPublic,
    /// As `interface` of that node has them.
    Interface,
    /// `explicit_ip`.
    Explicit,
}

/// A name that leads to the node that owns the first group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DdnsRecordConfig {
    /// The whole name, within `forward_zone`.
    #[schema(max_length = 253, example = "gw.dyn.example.net")]
    pub hostname: String,
    /// Which addresses it has.
    pub record_type: DdnsTypes,
    /// Where they come from.
    pub source: DdnsSource,
    /// With the source `interface`: its Linux name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 15)]
    pub interface: Option<String>,
    /// With the source `explicit`: the address.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub explicit_ip: Option<IpAddr>,
    /// Seconds for which others may remember it.
    #[schema(minimum = 1, maximum = 86_400)]
    pub ttl: u32,
    /// Whether it is kept up to date.
    pub enabled: bool,
}

impl Default for DdnsRecordConfig {
    fn default() -> Self {
        Self {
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

/// Whether a name is a zone's own or below it.
#[must_use]
pub fn is_within(name: &str, zone: &str) -> bool {
    let [name, zone] = [name, zone].map(|text| format!(".{}", text.trim_end_matches('.')));
    name.to_ascii_lowercase().ends_with(&zone.to_ascii_lowercase())
}

impl DdnsRecordConfig {
    fn error(&self, zone: &str) -> Option<(&'static str, &'static str)> {
        let versions = self.explicit_ip.map(|address| [address.is_ipv4()]);
        let fits = versions.is_some_and(|versions| versions == self.record_type.versions());
        if !is_name(&self.hostname) || !is_within(&self.hostname, zone) {
            Some(("hostname", "is no whole name within ddns.forward_zone"))
        } else if self.source == DdnsSource::Interface && self.interface.is_none() {
            Some(("interface", "is missing"))
        } else if self.source == DdnsSource::Explicit && !fits {
            Some(("explicit_ip", "is not the one address that record_type asks for"))
        } else {
            None
        }
    }
}

impl DdnsConfig {
    /// Where the server is.
    #[must_use]
    pub fn server(&self) -> Option<SocketAddr> {
        let text = self.dns_server.trim();
        let plain = text.parse::<Upstream>().ok().filter(|server| server.tls_name.is_none());
        let plain = plain.map(|server| (server.address, server.port.unwrap_or(DNS_PORT)).into());
        plain.or_else(|| text.parse().ok())
    }

    /// The octets of the key.
    #[must_use]
    pub fn key(&self) -> Option<Vec<u8>> {
        let octets = STANDARD.decode(self.tsig_secret.as_ref()?.expose().trim()).ok();
        octets.filter(|octets| !octets.is_empty())
    }

    /// What is wrong, each with its path. While nothing is to be written, the rest may be half done.
    pub(super) fn errors(&self) -> Vec<FieldError> {
        if !self.leases && self.records.is_empty() {
            return Vec::new();
        }
        let reverse = &self.reverse_zone_v4;
        let is_reverse =
            reverse.is_empty() || (is_name(reverse) && is_within(reverse, "in-addr.arpa"));
        let too_many = format!("has at most {RECORDS_MAX}");
        let checks = [
            (
                self.server().is_some(),
                "dns_server",
                "is no address such as 192.0.2.53 or 192.0.2.53:5353",
            ),
            (is_name(&self.tsig_key), "tsig_key", "is not the name of a key"),
            (
                self.key().is_some(),
                "tsig_secret",
                "is no key in Base64, as tsig-keygen and keymgr print it",
            ),
            (is_name(&self.forward_zone), "forward_zone", "is no zone such as dyn.example.net"),
            (is_reverse, "reverse_zone_v4", "is no zone such as 65.100.in-addr.arpa"),
            (self.records.len() <= RECORDS_MAX, "records", &too_many),
        ];
        let wrong = checks.iter().filter(|(is_right, ..)| !is_right);
        let own = wrong.map(|(_, key, why)| FieldError::new(format!("ddns.{key}"), *why));
        let records = self.records.iter().filter_map(|(id, record)| {
            let (key, why) = record.error(&self.forward_zone)?;
            Some(FieldError::new(super::path(&["ddns", "records", id, key]), why))
        });
        own.chain(records).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_no_server_would_take_is_refused_with_its_place() {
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
            let errors = serde_json::from_value::<DdnsConfig>(tree.clone()).unwrap().errors();
            assert_eq!(errors.first().map(|error| error.path.as_str()), want, "{tree}");
        }
        assert!(DdnsConfig::default().errors().is_empty());
    }
}
