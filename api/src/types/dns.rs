//! DNS resolver in the AiFw dialect.

use super::config::{BlocklistConfig, DnsAclConfig, DnsConfig, DnsDomainConfig, DnsHostConfig};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// DNS resolver status of the responding node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsStatus {
    /// Name of the responding node.
    pub node: String,
    /// Whether unbound is running.
    pub running: bool,
    /// Version of unbound; empty if the Debian package is not installed.
    pub version: String,
    /// Always `unbound`.
    pub backend: String,
    /// Number of local records.
    pub total_hosts: usize,
    /// Number of forwarded domains.
    pub total_domains: usize,
    /// Number of access control entries.
    pub total_acls: usize,
    /// Queries since the resolver started.
    pub queries_total: u64,
    /// Queries answered from the cache.
    pub cache_hits: u64,
    /// Queries that needed an upstream lookup.
    pub cache_misses: u64,
    /// Reason why the service is not running or is degraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// Resolver statistics of the responding node since the resolver started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DnsStats {
    /// Name of the responding node.
    pub node: String,
    /// Sample time (Unix seconds).
    pub ts: u64,
    /// Cache statistics.
    pub cache: DnsCacheStats,
    /// Blocklist statistics.
    pub rpz: DnsBlockStats,
    /// NXDOMAIN responses, including those for blocked names.
    pub nxdomain: u64,
    /// Failed queries.
    pub failed: u64,
    /// Queries dropped by the client rate limit.
    pub limited: u64,
}

/// Resolver cache statistics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DnsCacheStats {
    /// Number of cached responses.
    pub entries: u64,
    /// Queries answered from the cache.
    pub hits: u64,
    /// Queries that needed an upstream lookup.
    pub misses: u64,
    /// Cache hit rate in percent.
    pub hit_rate_pct: f64,
}

/// Blocklist statistics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsBlockStats {
    /// Number of names on all enabled lists.
    pub rules: usize,
    /// Number of enabled lists.
    pub zones: usize,
    /// Statistics per list.
    pub per_zone: Vec<DnsZoneStats>,
}

/// Statistics of one blocklist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsZoneStats {
    /// Display name.
    pub name: String,
    /// Number of names.
    pub rules: usize,
}

/// DNS resolver settings for all data nodes. Absent fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DnsSettings {
    /// Run the resolver on every data node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Upstream resolvers, such as `192.0.2.53` or `192.0.2.53@853#dns.example.net`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forwarding_servers: Option<Vec<String>>,
    /// Validate DNSSEC signatures.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dnssec: Option<bool>,
    /// Remove private addresses from upstream responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebind_protection: Option<bool>,
    /// Enable DNS blocking.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocklists_enabled: Option<bool>,
    /// Hours between blocklist downloads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refresh_hours: Option<u32>,
    /// Number of unbound threads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub num_threads: Option<u8>,
    /// Size of the message cache, such as `8m`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub msg_cache_size: Option<String>,
    /// Size of the record cache, such as `16m`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rrset_cache_size: Option<String>,
    /// Maximum cache TTL in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache_max_ttl: Option<u32>,
    /// Minimum cache TTL in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache_min_ttl: Option<u32>,
    /// Refresh popular cache entries before they expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefetch: Option<bool>,
    /// Maximum queries per second per client; 0 is unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_rate_limit: Option<u32>,
    /// Log every query.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_queries: Option<bool>,
}

impl From<&DnsConfig> for DnsSettings {
    fn from(config: &DnsConfig) -> Self {
        Self {
            enabled: Some(config.enabled),
            forwarding_servers: Some(config.forwarding_servers.clone()),
            dnssec: Some(config.dnssec),
            rebind_protection: Some(config.rebind_protection),
            blocklists_enabled: Some(config.blocklists_enabled),
            refresh_hours: Some(config.refresh_hours),
            num_threads: Some(config.num_threads),
            msg_cache_size: Some(config.msg_cache_size.clone()),
            rrset_cache_size: Some(config.rrset_cache_size.clone()),
            cache_max_ttl: Some(config.cache_max_ttl),
            cache_min_ttl: Some(config.cache_min_ttl),
            prefetch: Some(config.prefetch),
            client_rate_limit: Some(config.client_rate_limit),
            log_queries: Some(config.log_queries),
        }
    }
}

macro_rules! items {
    ($($(#[doc = $doc:literal])+ $item:ident, $list:ident, $field:ident: $config:ident;)+) => {
        $(
            $(#[doc = $doc])+
            #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
            pub struct $item {
                /// Its key in the configuration.
                pub id: String,
                /// Configured values.
                #[serde(flatten)]
                pub config: $config,
            }

            /// All entries of one type.
            #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
            pub struct $list {
                /// Entries, sorted by ID.
                pub $field: Vec<$item>,
                /// Number of entries.
                pub count: usize,
            }
        )+
    };
}

items! {
    /// A local DNS record.
    DnsHost, DnsHostList, hosts: DnsHostConfig;
    /// A domain that is forwarded to a specific server.
    DnsDomain, DnsDomainList, domains: DnsDomainConfig;
    /// An access control entry of the resolver.
    DnsAcl, DnsAclList, acls: DnsAclConfig;
}

/// A DNS blocklist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Blocklist {
    /// Its key in `dns.blocklists` of the configuration.
    pub id: String,
    /// Configured values.
    #[serde(flatten)]
    pub config: BlocklistConfig,
    /// Time of the last content change (Unix seconds).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_updated: Option<u64>,
    /// SHA-256 of the listed names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_sha256: Option<String>,
    /// Number of names.
    pub rule_count: usize,
    /// Error of the last download.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

/// All blocklists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlocklistList {
    /// Entries, sorted by ID.
    pub blocklists: Vec<Blocklist>,
    /// Number of entries.
    pub count: usize,
}

/// Result of downloading a blocklist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlocklistOutcome {
    /// Blocklist ID.
    pub source_id: String,
    /// Whether the download succeeded.
    pub ok: bool,
    /// Number of names.
    pub rule_count: usize,
    /// File size in bytes.
    pub bytes: usize,
    /// SHA-256 of the listed names.
    pub sha256: String,
    /// Download error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Results of downloading all blocklists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlocklistOutcomes {
    /// Entries, sorted by ID.
    pub outcomes: Vec<BlocklistOutcome>,
    /// Number of entries.
    pub count: usize,
}

/// Global switch for DNS blocking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlocklistsEnabled {
    /// Whether blocking is enabled.
    pub enabled: bool,
}

/// A blocked or allowed domain, including its subdomains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsPattern {
    /// Entry ID; equal to the domain.
    pub id: String,
    /// The domain.
    pub pattern: String,
    /// Free-text description.
    pub note: String,
}

/// Adds a blocked or allowed domain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsPatternRequest {
    /// The domain; a leading `*.` is ignored.
    #[schema(example = "ads.example")]
    pub pattern: String,
    /// Free-text description.
    #[serde(default)]
    #[schema(max_length = 255)]
    pub note: String,
}

/// All blocked or all allowed domains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsPatternList {
    /// Entries, sorted by name.
    pub patterns: Vec<DnsPattern>,
    /// Number of entries.
    pub count: usize,
}

/// The name servers that a host uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NameServers {
    /// Name of the responding node.
    pub node: String,
    /// Addresses from `/etc/resolv.conf`.
    pub servers: Vec<String>,
    /// Number of entries.
    pub count: usize,
}

/// A query for a blocked name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsBlocked {
    /// Time of detection (Unix milliseconds).
    pub ts: u64,
    /// Queried name.
    pub qname: String,
    /// Action taken: `nxdomain`, `nodata`, `drop` or `redirect`.
    pub action: String,
    /// Blocked domain that matched.
    pub zone: String,
}

/// A frame of the DNS resolver stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum DnsFrame {
    /// Statistics, sent every second.
    Stats(DnsStats),
    /// A blocked query; sent only with `dns.log_blocked`.
    Block(DnsBlocked),
}
