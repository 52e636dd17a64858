//! Names that the cluster keeps up to date in a name server.

use super::config::{DdnsRecordConfig, TsigAlgorithm};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

/// The server, and the names of DHCP clients there: the same keys of `ddns` in the configuration. What a change leaves out stays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DdnsServer {
    /// Whether DHCP clients get names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leases: Option<bool>,
    /// The primary server of the zones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns_server: Option<String>,
    /// Name of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tsig_key: Option<String>,
    /// How it signs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tsig_algorithm: Option<TsigAlgorithm>,
    /// The key in Base64; never shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password)]
    pub tsig_secret: Option<Secret>,
    /// The zone of all names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forward_zone: Option<String>,
    /// The zone of their addresses; none when empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reverse_zone_v4: Option<String>,
    /// Seconds for which others may remember a name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<u32>,
}

/// How the gateway finds its own addresses: the same keys of `ddns`. What a change leaves out stays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DdnsPolling {
    /// Seconds between two looks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub poll_interval_secs: Option<u32>,
    /// The web service that tells the IPv4 address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_echo_url_v4: Option<String>,
    /// The same for IPv6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ip_echo_url_v6: Option<String>,
}

/// What has become of a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DdnsOutcome {
    /// What the server has taken last.
    #[schema(value_type = Vec<String>)]
    pub addresses: Vec<IpAddr>,
    /// When it took others than before, in seconds since 1970.
    pub updated_at: Option<u64>,
    /// Why the last try failed.
    pub error: Option<String>,
}

/// A name of the gateway itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DdnsRecord {
    /// Its key in `ddns.records`.
    pub id: String,
    /// As it is set.
    pub record: DdnsRecordConfig,
    /// Null before the first try.
    pub outcome: Option<DdnsOutcome>,
}

/// All of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DdnsRecordList {
    /// By id.
    pub records: Vec<DdnsRecord>,
    /// How many there are.
    pub count: usize,
}
