//! The name service, in the words of AiFw.

use super::config::{BlocklistConfig, DnsAclConfig, DnsConfig, DnsDomainConfig, DnsHostConfig};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The name service of the node that answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsStatus {
    /// The node that answered.
    pub node: String,
    /// Whether unbound runs there.
    pub running: bool,
    /// Its version; empty when the Debian package unbound is missing.
    pub version: String,
    /// Always `unbound`.
    pub backend: String,
    /// Names of our own.
    pub total_hosts: usize,
    /// Domains with servers of their own.
    pub total_domains: usize,
    /// Rules about who may ask.
    pub total_acls: usize,
    /// Questions since it started.
    pub queries_total: u64,
    /// Those that were answered without asking anybody.
    pub cache_hits: u64,
    /// Those for which others were asked.
    pub cache_misses: u64,
    /// Why it does not run, or not as it should.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// What the name service of the node that answers has counted since it started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DnsStats {
    /// The node that answered.
    pub node: String,
    /// When, in seconds since 1970.
    pub ts: u64,
    /// What it remembers.
    pub cache: DnsCacheStats,
    /// What it blocks.
    pub rpz: DnsBlockStats,
    /// Answers that a name does not exist, what is blocked among them.
    pub nxdomain: u64,
    /// Questions without an answer.
    pub failed: u64,
    /// Questions of clients that asked too much.
    pub limited: u64,
}

/// What a name service remembers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DnsCacheStats {
    /// Answers.
    pub entries: u64,
    /// Questions that were answered with them.
    pub hits: u64,
    /// Questions for which others were asked.
    pub misses: u64,
    /// Percent of the questions that were answered at once.
    pub hit_rate_pct: f64,
}

/// What a name service blocks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsBlockStats {
    /// Names on all lists that are used.
    pub rules: usize,
    /// Lists that are used.
    pub zones: usize,
    /// Each of them.
    pub per_zone: Vec<DnsZoneStats>,
}

/// One block list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsZoneStats {
    /// What people call it.
    pub name: String,
    /// Its names.
    pub rules: usize,
}

/// Settings of the name service, the same on all data nodes. What a change leaves out stays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DnsSettings {
    /// Whether every data node runs it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Servers that know all names, such as `192.0.2.53` or `192.0.2.53@853#dns.example.net`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forwarding_servers: Option<Vec<String>>,
    /// Refuse answers whose signature is wrong.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dnssec: Option<bool>,
    /// Take private addresses out of answers from elsewhere.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebind_protection: Option<bool>,
    /// Whether anything is blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocklists_enabled: Option<bool>,
    /// Hours between two looks at the block lists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refresh_hours: Option<u32>,
    /// Threads of the program.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub num_threads: Option<u8>,
    /// Memory for answers, such as `8m`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub msg_cache_size: Option<String>,
    /// Memory for records, such as `16m`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rrset_cache_size: Option<String>,
    /// Longest time that a record is kept, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache_max_ttl: Option<u32>,
    /// Shortest time that a record is kept, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cache_min_ttl: Option<u32>,
    /// Ask again for names that are in use before they run out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prefetch: Option<bool>,
    /// Questions of one client per second that are answered; 0 is unlimited.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_rate_limit: Option<u32>,
    /// Write each question into the log.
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
                /// What is set.
                #[serde(flatten)]
                pub config: $config,
            }

            /// All of them.
            #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
            pub struct $list {
                /// By id.
                pub $field: Vec<$item>,
                /// How many.
                pub count: usize,
            }
        )+
    };
}

items! {
    /// A name of our own.
    DnsHost, DnsHostList, hosts: DnsHostConfig;
    /// A domain that a server of its own knows.
    DnsDomain, DnsDomainList, domains: DnsDomainConfig;
    /// Who may ask, or may not.
    DnsAcl, DnsAclList, acls: DnsAclConfig;
}

/// A block list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Blocklist {
    /// Its key in `dns.blocklists` of the configuration.
    pub id: String,
    /// What is set.
    #[serde(flatten)]
    pub config: BlocklistConfig,
    /// When its names changed last, in seconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_updated: Option<u64>,
    /// Digest of its names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_sha256: Option<String>,
    /// Its names.
    pub rule_count: usize,
    /// Why it did not come last time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

/// All block lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlocklistList {
    /// By id.
    pub blocklists: Vec<Blocklist>,
    /// How many.
    pub count: usize,
}

/// What became of a look at a block list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlocklistOutcome {
    /// The list.
    pub source_id: String,
    /// Whether it came.
    pub ok: bool,
    /// Its names.
    pub rule_count: usize,
    /// Octets of the file.
    pub bytes: usize,
    /// Digest of its names.
    pub sha256: String,
    /// Why it did not come.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// What became of a look at all block lists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BlocklistOutcomes {
    /// By id.
    pub outcomes: Vec<BlocklistOutcome>,
    /// How many.
    pub count: usize,
}

/// Whether anything is blocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlocklistsEnabled {
    /// Whether it is.
    pub enabled: bool,
}

/// A domain that is blocked, or never is, with all below it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsPattern {
    /// The domain.
    pub id: String,
    /// The same.
    pub pattern: String,
    /// Words about it.
    pub note: String,
}

/// A new one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DnsPatternRequest {
    /// The domain; `*.` before it changes nothing.
    #[schema(example = "ads.example")]
    pub pattern: String,
    /// Words about it.
    #[serde(default)]
    #[schema(max_length = 255)]
    pub note: String,
}

/// All domains of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsPatternList {
    /// By name.
    pub patterns: Vec<DnsPattern>,
    /// How many.
    pub count: usize,
}

/// The name servers of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NameServers {
    /// The node that answered.
    pub node: String,
    /// Their addresses, as `/etc/resolv.conf` has them.
    pub servers: Vec<String>,
    /// How many.
    pub count: usize,
}

/// A question for a name that is blocked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DnsBlocked {
    /// When it was noticed, in milliseconds since 1970.
    pub ts: u64,
    /// The name.
    pub qname: String,
    /// What the client was told: `nxdomain`, `nodata`, `drop` or `redirect`.
    pub action: String,
    /// The blocked domain that has it.
    pub zone: String,
}

/// A frame of the stream of the name service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum DnsFrame {
    /// Every second.
    Stats(DnsStats),
    /// With `dns.log_blocked`.
    Block(DnsBlocked),
}
