//! Cluster-wide configuration: one tree, with a running and a candidate copy.
//!
//! Start at [`Configuration`]. Each section has a file with its settings, their checks, and its declaration as a
//! [`Section`]. `value` has the types of addresses, networks and rates. `model/README.md` shows how to add a section.

mod acme;
pub mod addressing;
mod ai;
mod assignment_log;
mod bgp;
mod check;
mod dashboard;
mod ddns;
mod dialects;
mod dns;
mod field_error;
pub mod firewall;
mod flow_export;
pub mod former_defaults;
mod host_bits;
mod ids;
mod ids_rule;
mod instant;
mod ipsec;
mod ipv6;
mod l2tp;
mod lenient;
mod limits;
mod line_probes;
mod mail;
mod migration;
mod names;
mod new_pool;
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
mod pool_layout;
mod pppoe;
mod problems;
mod proxy;
pub mod radius;
mod radius_formats;
mod radius_server;
mod relay;
mod reservation;
mod route;
mod routing;
mod s3_backup;
mod schema_error;
mod section;
mod serve;
mod servers;
mod snmp;
mod system;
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
pub use dialects::{
    AifwConfig, ApiConfig, ApiTlsConfig, FreeradiusConfig, PurenasConfig, TlsVersion,
};
pub use dns::{
    BlockAction, BlocklistConfig, BlocklistFormat, DnsAclAction, DnsAclConfig, DnsConfig,
    DnsDomainConfig, DnsHostConfig, DnsRecordType, Upstream, is_domain,
};
pub use field_error::FieldError;
pub use flow_export::{FlowCollectorConfig, FlowExportConfig, FlowProtocol, ObservationPoint};
pub use host_bits::host_bit_errors;
pub use ids::{
    IdsAction, IdsConfig, IdsOverrideConfig, IdsRulesetConfig, IdsSuppressionConfig,
    IdsSuppressionEnd,
};
pub use ids_rule::RuleHeader;
pub use instant::{parse_timestamp, timestamp};
pub use ipsec::{IpsecConfig, IpsecTunnelConfig};
pub use ipv6::{Ipv6Config, SubscriberPrefix};
pub use l2tp::{L2tpConfig, LacConfig};
pub use limits::{LimitConfig, LimitMatch, LimitNode, LimitTree, RateExemptConfig, username_key};
pub use line_probes::LineProbesConfig;
pub use mail::{MailConfig, MailEvent, MailTls};
pub use migration::MigrationConfig;
pub use names::{check_node_name, customer_name, no_such_name};
pub use new_pool::{NewPool, PoolQuestion, PoolServices, PoolSetting, Typed};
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
pub use pool_layout::{PoolLayout, PoolLayoutError};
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
pub use radius_server::{
    LastDhcpServer, RadiusEndpoint, RadiusEndpointError, RadiusRemoval, next_radius_name,
};
pub use relay::RelayConfig;
pub use reservation::ReservationConfig;
pub use route::{RouteConfig, route_key};
pub use routing::{BfdConfig, IpFamily, OspfConfig};
pub use s3_backup::{BACKUP_KEY_PREFIX, S3BackupConfig, is_backup_key};
pub use schema_error::NO_SETTING;
pub use section::Section;
pub use serve::ServeConfig;
pub use snmp::{SnmpConfig, SnmpReceiverConfig, SnmpUserConfig};
pub use system::{ArchiveConfig, SystemConfig, WebhooksConfig};
pub use typed::{Explanation, Setting, SettingKind, explain, paths, setting, typed};
pub use updates::UpdatesConfig;
pub use uplinks::{
    DEFAULT_INSTANCE, InstanceConfig, LeakConfig, LeakDirection, PacketMatch, ProbeKind, Sharing,
    Sticky, UplinkGatewayConfig, UplinkGroupConfig, UplinkMemberConfig, UplinkPolicyConfig,
    UplinkProtocol, UplinksConfig,
};
pub use value::{Address, AddressRange, BitRate, InterfaceAddress, Network, TimeOfDay, rate_text};
pub use vpn::{PeerConfig, TunnelConfig, UsedNetwork, VpnConfig, wireguard_key};
pub use walled_garden::WalledGardenConfig;

use firewall::FirewallConfig;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The declarations in all files, in the order in which errors are reported.
const SECTIONS: &[&[Section]] = &[
    route::SECTIONS,
    pppoe::SECTIONS,
    pool::SECTIONS,
    serve::SECTIONS,
    dialects::SECTIONS,
    firewall::SECTIONS,
    options::SECTIONS,
    node::SECTIONS,
    radius::SECTIONS,
    plan::SECTIONS,
    limits::SECTIONS,
    walled_garden::SECTIONS,
    assignment_log::SECTIONS,
    ntp::SECTIONS,
    dns::SECTIONS,
    l2tp::SECTIONS,
    vpn::SECTIONS,
    ddns::SECTIONS,
    acme::SECTIONS,
    flow_export::SECTIONS,
    oauth::SECTIONS,
    operator_login::SECTIONS,
    proxy::SECTIONS,
    ids::SECTIONS,
    ai::SECTIONS,
    snmp::SECTIONS,
    plugins::SECTIONS,
    mail::SECTIONS,
    s3_backup::SECTIONS,
    bgp::SECTIONS,
    routing::SECTIONS,
    migration::SECTIONS,
    uplinks::SECTIONS,
    system::SECTIONS,
    dashboard::SECTIONS,
    policing::SECTIONS,
    line_probes::SECTIONS,
    updates::SECTIONS,
];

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
    /// Measurement of each line's latency and loss.
    #[serde(skip_serializing_if = "is_default")]
    pub line_probes: LineProbesConfig,
    /// RADIUS authentication, accounting and CoA for subscribers.
    #[serde(skip_serializing_if = "is_default")]
    pub radius: RadiusConfig,
    /// Access to the API, and the settings and credentials of the compatibility APIs (dialects).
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
    /// The networks that another gateway keeps until the cut-over.
    #[serde(skip_serializing_if = "is_default")]
    pub migration: MigrationConfig,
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

/// Like [`is_default`], for a switch that is on by default.
fn is_true(value: &bool) -> bool {
    *value
}

impl Configuration {
    /// Parses and validates a configuration tree.
    ///
    /// # Errors
    /// All validation errors, each with its path; at most 100.
    pub fn check(tree: &Value) -> Result<Self, Vec<FieldError>> {
        check::check(tree)
    }

    /// Returns the values that are valid, but probably not what the operator wants.
    #[must_use]
    pub fn warnings(&self) -> Vec<FieldError> {
        Section::all().flat_map(|section| (section.warnings)(self)).collect()
    }

    /// Returns the JSON Schema (2020-12) of the tree. Properties with the format `password` are secrets.
    #[must_use]
    pub fn schema() -> &'static Value {
        check::schema()
    }
}
