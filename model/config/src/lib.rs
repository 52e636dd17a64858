//! Cluster-wide configuration: one tree, with a running and a candidate copy.
//!
//! Start at [`Configuration`]. Each section has a file with its settings and their checks, which `check` runs. `value` has
//! the types of addresses, networks and rates. `model/README.md` lists what else a new setting needs.

mod acme;
pub mod addressing;
mod ai;
mod assignment_log;
mod bgp;
mod check;
mod dashboard;
mod ddns;
mod dns;
mod field_error;
pub mod firewall;
mod flow_export;
mod host_bits;
mod ids;
mod ids_rule;
mod instant;
mod ipsec;
mod ipv6;
mod l2tp;
mod lenient;
mod limits;
mod mail;
mod names;
mod node;
mod ntp;
mod oauth;
mod operator_login;
mod options;
mod path;
pub mod plan;
mod plugins;
mod policing;
mod pool;
mod pppoe;
mod problems;
mod proxy;
pub mod radius;
mod radius_formats;
mod relay;
mod reservation;
mod route;
mod routing;
mod s3_backup;
mod schema_error;
mod snmp;
mod typed;
mod updates;
mod uplinks;
pub mod validator;
mod value;
mod vpn;
mod walled_garden;
pub mod zone;

pub use acme::{
    AcmeCertificateConfig, AcmeChallenge, AcmeConfig, AcmeTargetConfig, AcmeTargetKind,
    DnsProviderConfig, DnsProviderKind,
};
pub use ai::{AiConfig, AiProviderConfig};
pub use assignment_log::{AssignmentLogConfig, CollectorConfig, CollectorTransport, SyslogFraming};
pub use bgp::{BgpConfig, BgpNeighborConfig};
pub use dashboard::DashboardConfig;
pub use ddns::{DdnsConfig, DdnsRecordConfig, DdnsSource, DdnsTypes, TsigAlgorithm, is_within};
pub use dns::{
    BlockAction, BlocklistConfig, BlocklistFormat, DnsAclAction, DnsAclConfig, DnsConfig,
    DnsDomainConfig, DnsHostConfig, DnsRecordType, Upstream, is_domain,
};
pub use field_error::FieldError;
pub use flow_export::{FlowCollectorConfig, FlowExportConfig, FlowProtocol};
pub use host_bits::host_bit_warnings;
pub use ids::{
    IdsAction, IdsConfig, IdsOverrideConfig, IdsRulesetConfig, IdsSuppressionConfig,
    IdsSuppressionEnd,
};
pub use ids_rule::RuleHeader;
pub use instant::{parse_timestamp, timestamp};
pub use ipsec::{IpsecConfig, IpsecTunnelConfig};
pub use ipv6::Ipv6Config;
pub use l2tp::{L2tpConfig, LacConfig};
pub use limits::{LimitConfig, LimitMatch, LimitNode, LimitTree, RateExemptConfig, username_key};
pub use mail::{MailConfig, MailEvent, MailTls};
pub use names::{check_node_name, customer_name};
pub use node::{InterfaceConfig, InterfaceLabel, NodeConfig, VlanConfig};
pub use ntp::{TimeConfig, TimeSourceConfig};
pub use oauth::{OauthConfig, OauthProviderConfig, OauthProviderType, OauthRoleConfig};
pub use operator_login::{OperatorLoginConfig, OperatorRoleConfig};
pub use options::{DhcpConfig, OptionOctets, option_code, option_key, option_value, plain_option};
pub use path::{ConfigChange, PathError, keys, path, text};
pub use plan::{
    BurstConfig, LineRateConfig, PlanConfig, QuotaConfig, QuotaPeriod, RateScheduleConfig,
    ServiceParameter,
};
pub use plugins::{
    LoggingPluginConfig, PluginsConfig, ReputationPluginConfig, WebhookPluginConfig,
};
pub use policing::{LeaseLimits, PolicingConfig};
pub use pool::{FirstPacket, GroupConfig, NatConfig, PoolConfig, ServiceName};
pub use pppoe::{
    Beyond, CallLimits, HostLists, PadoDelay, PppAuth, PppoeConfig, SessionBounds, mac_prefix,
};
pub use problems::{NOT_A_NAME, is_plain_name, is_secure_url};
pub use proxy::{
    ProxyCertificateConfig, ProxyConfig, ProxyEntrypointConfig, ProxyMiddlewareConfig,
    ProxyOptionsConfig, ProxyProtocol, ProxyRouterConfig, ProxyServiceConfig,
};
pub use radius::{
    AccountingConfig, AuthenticationConfig, CoaConfig, CoaSenderConfig, DhcpLogin, LoginOrder,
    OnQuota, OnReject, OnTimeout, OnUnusable, RadiusConfig, RadiusServerConfig, RadiusSource,
};
pub use radius_formats::{AttributeConfig, AttributeMeaning, RadiusFormats, TemplateValues};
pub use relay::RelayConfig;
pub use reservation::ReservationConfig;
pub use route::{RouteConfig, route_key};
pub use routing::{BfdConfig, IpFamily, OspfConfig};
pub use s3_backup::{BACKUP_KEY_PREFIX, S3BackupConfig, is_backup_key};
pub use schema_error::NO_SETTING;
pub use snmp::{SnmpConfig, SnmpReceiverConfig, SnmpUserConfig};
pub use typed::{Explanation, Setting, SettingKind, explain, paths, setting, typed};
pub use updates::UpdatesConfig;
pub use uplinks::{
    DEFAULT_INSTANCE, InstanceConfig, LeakConfig, LeakDirection, PacketMatch, ProbeKind, Sharing,
    Sticky, UplinkGatewayConfig, UplinkGroupConfig, UplinkMemberConfig, UplinkPolicyConfig,
    UplinkProtocol, UplinksConfig,
};
pub use value::{Address, BitRate, InterfaceAddress, Network, rate_text};
pub use vpn::{PeerConfig, TunnelConfig, UsedNetwork, VpnConfig, wireguard_key};
pub use walled_garden::WalledGardenConfig;

use firewall::FirewallConfig;
use model::Secret;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use utoipa::ToSchema;

/// The cluster configuration, identical on all nodes.
///
/// Settings that a node needs before it can read this tree (ports, cluster addresses, timers) are in its `bngd.toml`.
/// Unknown keys are rejected; absent keys take their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Configuration {
    /// System identification and time zone.
    #[serde(skip_serializing_if = "is_default")]
    pub system: SystemConfig,
    /// Redundancy groups by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, GroupConfig>,
    /// Address pools by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pools: BTreeMap<String, PoolConfig>,
    /// Service plans by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub plans: BTreeMap<String, PlanConfig>,
    /// Rates that several subscribers share, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, LimitConfig>,
    /// Traffic that no rate applies to.
    #[serde(skip_serializing_if = "is_default")]
    pub rate_exempt: RateExemptConfig,
    /// The destinations that restricted subscribers can reach.
    #[serde(skip_serializing_if = "is_default")]
    pub walled_garden: WalledGardenConfig,
    /// The record of who had which address.
    #[serde(skip_serializing_if = "is_default")]
    pub assignment_log: AssignmentLogConfig,
    /// Static routes on every data node, by destination: `192.0.2.0/24`, or `192.0.2.0/24@100` for kernel routing table
    /// 100.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: BTreeMap<String, RouteConfig>,
    /// Per-node settings, by node name.
    #[serde(skip_serializing_if = "node::all_default")]
    pub nodes: BTreeMap<String, NodeConfig>,
    /// PPPoE and PPP settings for all groups.
    #[serde(skip_serializing_if = "is_default")]
    pub pppoe: PppoeConfig,
    /// L2TP network server (LNS) for wholesale lines.
    #[serde(skip_serializing_if = "is_default")]
    pub l2tp: L2tpConfig,
    /// DHCPv4 server settings and options.
    #[serde(skip_serializing_if = "is_default")]
    pub dhcp: DhcpConfig,
    /// Control-plane policing on the access ports.
    #[serde(skip_serializing_if = "is_default")]
    pub policing: PolicingConfig,
    /// RADIUS authentication, accounting and CoA for subscribers.
    #[serde(skip_serializing_if = "is_default")]
    pub radius: RadiusConfig,
    /// Settings and credentials of the compatibility APIs (dialects).
    #[serde(skip_serializing_if = "is_default")]
    pub api: ApiConfig,
    /// Webhook delivery.
    #[serde(skip_serializing_if = "is_default")]
    pub webhooks: WebhooksConfig,
    /// Email about failovers, alerts and backups.
    #[serde(skip_serializing_if = "is_default")]
    pub mail: MailConfig,
    /// Scheduled encrypted backups to an S3 bucket.
    #[serde(skip_serializing_if = "is_default")]
    pub s3_backup: S3BackupConfig,
    /// Archive of previous configurations.
    #[serde(skip_serializing_if = "is_default")]
    pub archive: ArchiveConfig,
    /// Firewall rules, NAT rules, aliases and schedules.
    #[serde(skip_serializing_if = "is_default")]
    pub firewall: FirewallConfig,
    /// NTP client and server.
    #[serde(skip_serializing_if = "is_default")]
    pub time: TimeConfig,
    /// DNS resolver for subscribers.
    #[serde(skip_serializing_if = "is_default")]
    pub dns: DnsConfig,
    /// Dynamic DNS updates (RFC 2136) to your own name server.
    #[serde(skip_serializing_if = "is_default")]
    pub ddns: DdnsConfig,
    /// WireGuard and IPsec tunnels that terminate on the gateway.
    #[serde(skip_serializing_if = "is_default")]
    pub vpn: VpnConfig,
    /// BGP announcement of subscriber networks to the core.
    #[serde(skip_serializing_if = "is_default")]
    pub bgp: BgpConfig,
    /// OSPF announcement of subscriber networks to a routed core.
    #[serde(skip_serializing_if = "is_default")]
    pub ospf: OspfConfig,
    /// Fast detection of dead routing neighbours.
    #[serde(skip_serializing_if = "is_default")]
    pub bfd: BfdConfig,
    /// Multi-WAN: uplink gateways, failover, load balancing and policy routing.
    #[serde(skip_serializing_if = "is_default")]
    pub uplinks: UplinksConfig,
    /// Weekly window for automatic operating system updates.
    #[serde(skip_serializing_if = "is_default")]
    pub updates: UpdatesConfig,
    /// Certificates from Let's Encrypt or another ACME CA.
    #[serde(skip_serializing_if = "is_default")]
    pub acme: AcmeConfig,
    /// Single sign-on with OpenID Connect.
    #[serde(skip_serializing_if = "is_default")]
    pub oauth: OauthConfig,
    /// Operators' login by RADIUS.
    #[serde(skip_serializing_if = "is_default")]
    pub operator_login: OperatorLoginConfig,
    /// Export of sampled flows by IPFIX or NetFlow v9.
    #[serde(skip_serializing_if = "is_default")]
    pub flow_export: FlowExportConfig,
    /// SNMP agent and traps.
    #[serde(skip_serializing_if = "is_default")]
    pub snmp: SnmpConfig,
    /// Reverse proxy.
    #[serde(skip_serializing_if = "is_default")]
    pub proxy: ProxyConfig,
    /// Intrusion detection.
    #[serde(skip_serializing_if = "is_default")]
    pub ids: IdsConfig,
    /// Classification of intrusion alerts by a language model.
    #[serde(skip_serializing_if = "is_default")]
    pub ai: AiConfig,
    /// Built-in plugins.
    #[serde(skip_serializing_if = "is_default")]
    pub plugins: PluginsConfig,
    /// History of the live dashboards.
    #[serde(skip_serializing_if = "is_default")]
    pub dashboard: DashboardConfig,
}

/// Returns whether a value can be left out of the stored JSON.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// System identification and time zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SystemConfig {
    /// Name of the site or service.
    #[schema(max_length = 63)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Physical location.
    #[schema(max_length = 255)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub location: String,
    /// Contact person or address.
    #[schema(max_length = 255)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub contact: String,
    /// Time zone for schedules and daily usage totals, such as `Europe/Berlin`; UTC if empty.
    #[schema(max_length = 63, example = "Europe/Berlin")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub timezone: String,
    /// Login banner.
    #[schema(max_length = 4096)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub banner: String,
}

/// Webhook delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WebhooksConfig {
    /// Maximum number of delivery attempts. The delay between them doubles from 1 second up to 60.
    #[schema(minimum = 1, maximum = 100)]
    pub attempts: u32,
}

impl Default for WebhooksConfig {
    fn default() -> Self {
        Self { attempts: 10 }
    }
}

/// Archive of previous configurations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ArchiveConfig {
    /// Number of versions kept; a commit beyond that drops the oldest.
    #[schema(minimum = 1, maximum = 50)]
    pub versions: u32,
}

impl Default for ArchiveConfig {
    fn default() -> Self {
        Self { versions: 50 }
    }
}

/// Compatibility APIs (dialects) that emulate other products.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApiConfig {
    /// PureNAS dialect, under `/api/{subscriber,ban,unban,system}`.
    #[serde(skip_serializing_if = "is_default")]
    pub purenas: PurenasConfig,
    /// django-freeradius dialect, under `/api/v1/{authorize,accounting,postauth,batch}`.
    #[serde(skip_serializing_if = "is_default")]
    pub freeradius: FreeradiusConfig,
    /// AiFw dialect, for AiFw's web interface and scripts. It has its own listen address.
    #[serde(skip_serializing_if = "is_default")]
    pub aifw: AifwConfig,
    /// TLS policy of the API and the web console.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: ApiTlsConfig,
}

/// TLS policy of the API and the web console.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApiTlsConfig {
    /// The oldest protocol version that clients may use.
    pub min_version: TlsVersion,
}

/// A TLS protocol version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TlsVersion {
    /// TLS 1.2.
    #[default]
    Tls12,
    /// TLS 1.3.
    Tls13,
}

/// PureNAS dialect. Disabled until a key is set: unlike PureNAS, it never serves unauthenticated requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PurenasConfig {
    /// Shared key that clients pass as `?key=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 15, max_length = 255)]
    pub key: Option<Secret>,
    /// Allowed source networks; all if empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 64)]
    pub allowed: Vec<Network>,
}

/// FreeRADIUS dialect. Disabled until a token is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FreeradiusConfig {
    /// Shared token that clients pass as a bearer token or as `?token=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 15, max_length = 255)]
    pub token: Option<Secret>,
    /// Respond to a rejected user with 401 and `Reject` instead of an empty 200.
    pub authorize_reject: bool,
}

/// AiFw dialect. It shares users, permissions and lockout with the main API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AifwConfig {
    /// Listen address and port, the same on every node; disabled if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "0.0.0.0:8080", max_length = 64)]
    pub address: Option<String>,
    /// Serve TLS with the API's certificate. Without TLS, passwords cross the network in clear text.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: bool,
}

impl AifwConfig {
    /// Returns the listen address, if one is set and valid.
    #[must_use]
    pub fn listen(&self) -> Option<SocketAddr> {
        self.address.as_ref()?.parse().ok()
    }
}

impl Configuration {
    /// Parses and validates a configuration tree.
    ///
    /// # Errors
    /// All validation errors, each with its path; at most 100.
    pub fn check(tree: &Value) -> Result<Self, Vec<FieldError>> {
        check::check(tree)
    }

    /// Returns the JSON Schema (2020-12) of the tree. Properties with the format `password` are secrets.
    #[must_use]
    pub fn schema() -> &'static Value {
        check::schema()
    }
}
