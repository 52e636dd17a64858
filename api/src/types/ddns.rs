//! Dynamic DNS settings and record status.

use super::config::{DdnsRecordConfig, TsigAlgorithm};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

/// Dynamic DNS server and DHCP client registration; mirrors keys of `ddns` in the configuration. Absent fields are
/// unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DdnsServer {
    /// Whether the host names of DHCP clients are registered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leases: Option<bool>,
    /// The primary server of the zones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns_server: Option<String>,
    /// Name of the TSIG key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tsig_key: Option<String>,
    /// TSIG algorithm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tsig_algorithm: Option<TsigAlgorithm>,
    /// TSIG secret in Base64; never returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password)]
    pub tsig_secret: Option<Secret>,
    /// Forward zone for all names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_zone: Option<String>,
    /// Reverse zone for PTR records; none if empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reverse_zone_v4: Option<String>,
    /// TTL in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u32>,
}

/// Detection of the gateway's own addresses; mirrors keys of `ddns` in the configuration. Absent fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DdnsPolling {
    /// Seconds between address checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub poll_interval_secs: Option<u32>,
    /// URL of a web service that returns the caller's IPv4 address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_echo_url_v4: Option<String>,
    /// URL of a web service that returns the caller's IPv6 address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_echo_url_v6: Option<String>,
}

/// Result of updating a record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DdnsOutcome {
    /// Addresses that the server last accepted.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// Time of the last address change (Unix seconds).
    pub updated_at: Option<u64>,
    /// Error of the last attempt.
    pub error: Option<String>,
}

/// A dynamic DNS record for the gateway itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DdnsRecord {
    /// Its key in `ddns.records`.
    pub id: String,
    /// Configuration of the record.
    pub record: DdnsRecordConfig,
    /// Update result; null before the first attempt.
    pub outcome: Option<DdnsOutcome>,
}

/// All dynamic DNS records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DdnsRecordList {
    /// Entries, sorted by ID.
    pub records: Vec<DdnsRecord>,
    /// Number of entries.
    pub count: usize,
}
