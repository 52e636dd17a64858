//! The firewall: filter rules, NAT rules, aliases and schedules.

mod error;
mod nat_exempt;
mod plan;

pub use plan::ordered;
pub(crate) use plan::{parse_schedule, port_range};

use crate::{Network, Section};
use model::Permission;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[
    Section { errors: |config, pools| config.firewall.check(pools), ..Section::new("firewall") },
    Section {
        level: 8,
        permissions: &[Permission::SettingsWrite],
        ..Section::new("firewall.max_states")
    },
    Section { level: 14, errors: nat_exempt::errors, ..Section::new("firewall.nat_exempt") },
];

/// Persistent map of items by ID. Clones share structure, so changing one of a thousand items copies and compares only
/// that one.
pub type ById<T> = imbl::OrdMap<String, T>;

/// Default priority of a rule.
pub const PRIORITY_DEFAULT: u32 = 100;

/// Prefix that marks an address field as a country code.
pub const COUNTRY_PREFIX: &str = "country:";

/// Default path of the GeoIP database, as installed by Debian's `geoipupdate`.
const DEFAULT_GEOIP_FILE: &str = "/var/lib/GeoIP/GeoLite2-Country.mmdb";

/// The error for a country that is not known.
pub const INVALID_COUNTRY: &str = "is not a two-letter ISO 3166 country code such as NZ";

/// The firewall of every data node. Traffic that matches no rule is accepted, except from subscribers to inside networks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FirewallConfig {
    /// Log all blocked packets, not only those of rules with `log`.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub block_logging: bool,
    /// Keep subscribers from the private addresses of CGNAT subscribers. These are then seen and reached only by their
    /// public addresses, as from the Internet.
    #[serde(skip_serializing_if = "crate::is_true")]
    pub isolate_nat: bool,
    /// The provider's own IPv4 addresses and networks, such as that of its ACS, which CGNAT does not translate. They see
    /// and reach subscribers by their private addresses. Filter rules still apply.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<String>, format = "network", max_items = 64)]
    pub nat_exempt: Vec<Network>,
    /// Size of the flow table and of the conntrack table on each data node. Default: as many entries as fit into one eighth of its memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1000, maximum = 16_777_216)]
    pub max_states: Option<u32>,
    /// Path of the GeoIP database (MaxMind format) on each data node; default `/var/lib/GeoIP/GeoLite2-Country.mmdb`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^/", max_length = 255)]
    pub countries_file: Option<String>,
    /// Filter rules by ID. They are evaluated by `priority`, then by ID; the first match applies.
    #[serde(skip_serializing_if = "ById::is_empty")]
    #[schema(value_type = BTreeMap<String, RuleConfig>)]
    pub rules: ById<RuleConfig>,
    /// NAT rules by ID, evaluated in the same order as filter rules.
    #[serde(skip_serializing_if = "ById::is_empty")]
    #[schema(value_type = BTreeMap<String, NatRuleConfig>)]
    pub nat: ById<NatRuleConfig>,
    /// Aliases: named lists of addresses, networks or ports.
    #[serde(skip_serializing_if = "ById::is_empty")]
    #[schema(value_type = BTreeMap<String, AliasConfig>)]
    pub aliases: ById<AliasConfig>,
    /// Schedules by ID.
    #[serde(skip_serializing_if = "ById::is_empty")]
    #[schema(value_type = BTreeMap<String, ScheduleConfig>)]
    pub schedules: ById<ScheduleConfig>,
}

impl Default for FirewallConfig {
    fn default() -> Self {
        Self {
            block_logging: false,
            isolate_nat: true,
            nat_exempt: Vec::new(),
            max_states: None,
            countries_file: None,
            rules: ById::new(),
            nat: ById::new(),
            aliases: ById::new(),
            schedules: ById::new(),
        }
    }
}

impl FirewallConfig {
    /// Returns the path of the GeoIP database.
    #[must_use]
    pub fn countries_file(&self) -> &str {
        self.countries_file.as_deref().unwrap_or(DEFAULT_GEOIP_FILE)
    }
}

fn priority_default() -> u32 {
    PRIORITY_DEFAULT
}

fn default_true() -> bool {
    true
}

fn any() -> String {
    "any".to_owned()
}

fn is_any(text: &str) -> bool {
    text == "any"
}

/// A filter rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleConfig {
    /// Evaluation order; lower values come first.
    #[serde(default = "priority_default")]
    #[schema(maximum = 1_000_000)]
    pub priority: u32,
    /// Action: `pass` accepts the flow, `block` and `blockdrop` drop the packet, `blockreturn` rejects it.
    pub action: RuleAction,
    /// Direction of the packet relative to `interface`.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub direction: RuleDirection,
    /// `access` for all access ports, `port1` for a single one, `core`, or a Linux interface name. Any interface if
    /// absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "access", max_length = 15)]
    pub interface: Option<String>,
    /// IP version.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub ip_version: IpVersion,
    /// IP protocol.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub protocol: RuleProtocol,
    /// Source: `any`, an address, a network, an alias, or a country such as `country:NZ`.
    #[serde(default = "any", skip_serializing_if = "is_any")]
    #[schema(example = "100.64.0.0/10", max_length = 63)]
    pub src_addr: String,
    /// Source port, range such as `8000-8100`, or alias. Any port if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 63)]
    pub src_port: Option<String>,
    /// Destination, in the same syntax as `src_addr`, or `self`. Only rules with `self` apply to traffic addressed to
    /// the node.
    #[serde(default = "any", skip_serializing_if = "is_any")]
    #[schema(max_length = 63)]
    pub dst_addr: String,
    /// Destination port, range or alias. Any port if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "25", max_length = 63)]
    pub dst_port: Option<String>,
    /// Log matching packets, at most 10 per second.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub log: bool,
    /// Stop evaluation on a match. If no quick rule matches, the last matching rule without `quick` applies.
    #[serde(default = "default_true", skip_serializing_if = "crate::is_true")]
    pub quick: bool,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub label: String,
    /// Whether the rule is enabled.
    #[serde(default = "default_true", skip_serializing_if = "crate::is_true")]
    pub enabled: bool,
    /// ID of the schedule during which the rule applies. The rule always applies if this is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 63)]
    pub schedule: Option<String>,
}

impl RuleConfig {
    /// Creates a rule that matches all traffic.
    #[must_use]
    pub fn new(action: RuleAction) -> Self {
        Self {
            priority: PRIORITY_DEFAULT,
            action,
            direction: RuleDirection::Any,
            interface: None,
            ip_version: IpVersion::Both,
            protocol: RuleProtocol::Any,
            src_addr: any(),
            src_port: None,
            dst_addr: any(),
            dst_port: None,
            log: false,
            quick: true,
            label: String::new(),
            enabled: true,
            schedule: None,
        }
    }
}

/// Action of a filter rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuleAction {
    /// Accept the flow, including its replies.
    Pass,
    /// Drop the packet.
    Block,
    /// Same as `block`.
    BlockDrop,
    /// Reject the packet and notify the sender.
    BlockReturn,
}

/// Direction of a packet relative to an interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuleDirection {
    /// Inbound.
    In,
    /// Outbound.
    Out,
    /// Either direction.
    #[default]
    Any,
}

/// IP versions of a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum IpVersion {
    /// IPv4.
    Inet,
    /// IPv6.
    Inet6,
    /// IPv4 and IPv6.
    #[default]
    Both,
}

/// IP protocol to match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuleProtocol {
    /// Any protocol.
    #[default]
    Any,
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// TCP or UDP.
    #[serde(rename = "tcp/udp")]
    TcpUdp,
    /// ICMP.
    Icmp,
    /// ICMPv6.
    Icmp6,
    /// IPsec ESP.
    Esp,
    /// IPsec AH.
    Ah,
    /// GRE.
    Gre,
}

/// A NAT rule for traffic from or to subscribers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NatRuleConfig {
    /// Evaluation order; lower values come first.
    #[serde(default = "priority_default")]
    #[schema(maximum = 1_000_000)]
    pub priority: u32,
    /// Type of translation: `snat`, `dnat` (port forwarding), `masquerade` or `binat` (1:1). `nat64` and `nat46` are
    /// not supported.
    pub nat_type: NatType,
    /// Ingress interface for `dnat`, egress interface for `snat` and `masquerade`, both for `binat`. Same syntax as in
    /// filter rules.
    #[serde(default = "core", skip_serializing_if = "is_core")]
    #[schema(example = "core", max_length = 15)]
    pub interface: String,
    /// IP protocol.
    #[serde(default, skip_serializing_if = "crate::is_default")]
    pub protocol: RuleProtocol,
    /// Source before translation: `any`, an address, a network or an alias. For `binat`, the inside address.
    #[serde(default = "any", skip_serializing_if = "is_any")]
    #[schema(max_length = 63)]
    pub src_addr: String,
    /// Source port, range or alias.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 63)]
    pub src_port: Option<String>,
    /// Destination before translation.
    #[serde(default = "any", skip_serializing_if = "is_any")]
    #[schema(example = "203.0.113.80", max_length = 63)]
    pub dst_addr: String,
    /// Destination port, range or alias.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "8080", max_length = 63)]
    pub dst_port: Option<String>,
    /// Translated address; not allowed for `masquerade`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "100.64.0.9", max_length = 63)]
    pub redirect_addr: Option<String>,
    /// Translated port for `dnat`, or port range for `snat`. Ports are unchanged if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "80", max_length = 11)]
    pub redirect_port: Option<String>,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub label: String,
    /// Whether the rule is enabled.
    #[serde(default = "default_true", skip_serializing_if = "crate::is_true")]
    pub enabled: bool,
}

impl NatRuleConfig {
    /// Creates a rule that matches all flows on the core interface.
    #[must_use]
    pub fn new(nat_type: NatType) -> Self {
        Self {
            priority: PRIORITY_DEFAULT,
            nat_type,
            interface: core(),
            protocol: RuleProtocol::Any,
            src_addr: any(),
            src_port: None,
            dst_addr: any(),
            dst_port: None,
            redirect_addr: None,
            redirect_port: None,
            label: String::new(),
            enabled: true,
        }
    }
}

fn core() -> String {
    "core".to_owned()
}

fn is_core(text: &str) -> bool {
    text == "core"
}

/// Type of a NAT rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum NatType {
    /// Source NAT.
    Snat,
    /// Destination NAT (port forwarding).
    Dnat,
    /// Source NAT to the interface's address.
    Masquerade,
    /// Bidirectional 1:1 NAT.
    Binat,
    /// Not supported: nftables cannot translate between IP versions.
    Nat64,
    /// Not supported, like `nat64`.
    Nat46,
}

/// An alias: a named list of addresses, networks or ports. Its key is the name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AliasConfig {
    /// Type of the entries; `url_table` is not supported.
    pub alias_type: AliasType,
    /// Addresses, networks, or ports and ranges such as `8000-8100`.
    #[serde(default)]
    #[schema(max_items = 10_000)]
    pub entries: Vec<String>,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// Whether the alias is enabled. A disabled alias is empty, so rules that use it match nothing.
    #[serde(default = "default_true", skip_serializing_if = "crate::is_true")]
    pub enabled: bool,
}

/// Type of an alias's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AliasType {
    /// Addresses.
    Host,
    /// Networks and addresses.
    Network,
    /// Ports.
    Port,
    /// Not supported: the gateway does not download rules from the web.
    UrlTable,
}

/// A weekly schedule during which rules apply, in `system.timezone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ScheduleConfig {
    /// Display name; the ID if empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 63)]
    pub name: String,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// Comma-separated time ranges, each excluding its end. A range that crosses midnight belongs to the day on which
    /// it starts.
    #[schema(example = "08:00-12:00,13:00-17:00", max_length = 255)]
    pub time_ranges: String,
    /// Comma-separated weekdays; every day if empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(example = "mon,tue,wed,thu,fri", max_length = 27)]
    pub days_of_week: String,
    /// Whether the schedule is enabled. If not, its blocking rules always apply, and its `pass` rules never.
    #[serde(default = "default_true", skip_serializing_if = "crate::is_true")]
    pub enabled: bool,
}
