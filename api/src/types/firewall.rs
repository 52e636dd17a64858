//! The packet filter as it stands in the configuration: rules, address translation, aliases, schedules.

mod country;
mod named;
mod nat;
mod observed;
mod plan;
mod resource;
mod rule;

pub use country::{CountryAction, CountryLookup, CountryRule, CountryRuleList, CountryRuleRequest};
pub use named::{Alias, AliasRequest, Schedule, ScheduleRequest};
pub use nat::{NatItem, NatRedirect, NatRedirectRequest, NatRequest};
pub use observed::{
    LoggedList, LoggedPacket, LoggedQuery, RuleHit, RuleHitList, StateTable, StateTableRequest,
};
pub(crate) use plan::port_range;
pub use resource::{Item, RuleOrder, RuleStatus, item_id};
pub use rule::{Rule, RuleMatch, RuleMatchRequest, RuleRequest, StateOptions, StateTracking};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Items of one kind by id. Copies share what they have in common, so a change of one in a thousand copies and compares only that one.
pub type ById<T> = imbl::OrdMap<String, T>;

/// Where a rule stands when nobody says.
pub(crate) const PRIORITY_DEFAULT: u32 = 100;

/// The packet filter of every data node. What no rule matches passes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FirewallConfig {
    /// Log what any rule blocks, not only what rules with `log` match.
    #[serde(skip_serializing_if = "super::config::is_default")]
    pub block_logging: bool,
    /// The most connections that the kernel of a data node keeps track of for rules; when absent, as many as an eighth of its memory holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1000, maximum = 16_777_216)]
    pub max_states: Option<u32>,
    /// The file on each data node that says where addresses are, in MaxMind's format; `/var/lib/GeoIP/GeoLite2-Country.mmdb` when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^/", max_length = 255)]
    pub countries_file: Option<String>,
    /// Filter rules by id, evaluated by `priority` and then by id; the first that matches decides.
    #[serde(skip_serializing_if = "ById::is_empty")]
    #[schema(value_type = BTreeMap<String, RuleConfig>)]
    pub rules: ById<RuleConfig>,
    /// Address translation by id, in the same order.
    #[serde(skip_serializing_if = "ById::is_empty")]
    #[schema(value_type = BTreeMap<String, NatRuleConfig>)]
    pub nat: ById<NatRuleConfig>,
    /// Named addresses, networks and ports.
    #[serde(skip_serializing_if = "ById::is_empty")]
    #[schema(value_type = BTreeMap<String, AliasConfig>)]
    pub aliases: ById<AliasConfig>,
    /// Times of the week by id.
    #[serde(skip_serializing_if = "ById::is_empty")]
    #[schema(value_type = BTreeMap<String, ScheduleConfig>)]
    pub schedules: ById<ScheduleConfig>,
}

fn priority_default() -> u32 {
    PRIORITY_DEFAULT
}

fn yes() -> bool {
    true
}

fn any() -> String {
    "any".to_owned()
}

fn is_any(text: &str) -> bool {
    text == "any"
}

fn is_yes(value: &bool) -> bool {
    *value
}

/// A filter rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RuleConfig {
    /// Rules with a lower one come first.
    #[serde(default = "priority_default")]
    #[schema(maximum = 1_000_000)]
    pub priority: u32,
    /// What becomes of a packet.
    pub action: RuleAction,
    /// On which side of `interface` the packet is seen.
    #[serde(default, skip_serializing_if = "super::config::is_default")]
    pub direction: RuleDirection,
    /// `access` for all access ports, `port1` for one of them, `core`, or the name of a Linux interface. Any when
    /// absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "access", max_length = 15)]
    pub interface: Option<String>,
    /// IP version.
    #[serde(default, skip_serializing_if = "super::config::is_default")]
    pub ip_version: IpVersion,
    /// What the packet carries.
    #[serde(default, skip_serializing_if = "super::config::is_default")]
    pub protocol: RuleProtocol,
    /// `any`, an address, a network, an alias, or a country such as `country:NZ`.
    #[serde(default = "any", skip_serializing_if = "is_any")]
    #[schema(example = "100.64.0.0/10", max_length = 63)]
    pub src_addr: String,
    /// A port, a range such as `8000-8100`, or an alias. Any when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 63)]
    pub src_port: Option<String>,
    /// As `src_addr`, or `self`: only such rules are about packets to the node itself.
    #[serde(default = "any", skip_serializing_if = "is_any")]
    #[schema(max_length = 63)]
    pub dst_addr: String,
    /// As `src_port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "25", max_length = 63)]
    pub dst_port: Option<String>,
    /// Log what it matches, at most 10 lines a second.
    #[serde(default, skip_serializing_if = "super::config::is_default")]
    pub log: bool,
    /// Decides at once. Of the others the last that matches decides, if none with `quick` does.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub quick: bool,
    /// Words about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub label: String,
    /// Whether it is in force.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub enabled: bool,
    /// Id of the schedule by which it is in force; always when absent, or when there is no such schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 63)]
    pub schedule: Option<String>,
}

impl RuleConfig {
    /// A rule that matches everything.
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

/// What a rule does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuleAction {
    /// Let the flow pass, answers included.
    Pass,
    /// Drop the packet.
    Block,
    /// The same.
    BlockDrop,
    /// Drop it and tell the sender.
    BlockReturn,
}

/// The way of a packet through an interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuleDirection {
    /// Coming in.
    In,
    /// Going out.
    Out,
    /// One of both.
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
    /// One of both.
    #[default]
    Both,
}

/// What a packet carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum RuleProtocol {
    /// Anything.
    #[default]
    Any,
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
    /// One of both.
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

/// A rule of address translation, for what subscribers send and what is sent to them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NatRuleConfig {
    /// Rules with a lower one come first.
    #[serde(default = "priority_default")]
    #[schema(maximum = 1_000_000)]
    pub priority: u32,
    /// What is translated.
    pub nat_type: NatType,
    /// Where a flow enters (`dnat`) or leaves (`snat`, `masquerade`); for `binat` both. Written as in filter rules.
    #[serde(default = "core", skip_serializing_if = "is_core")]
    #[schema(example = "core", max_length = 15)]
    pub interface: String,
    /// What the flow carries.
    #[serde(default, skip_serializing_if = "super::config::is_default")]
    pub protocol: RuleProtocol,
    /// Source before translation: `any`, an address, a network, or an alias. For `binat` the inner address.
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
    /// The address that takes the place of the other; `masquerade` has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "100.64.0.9", max_length = 63)]
    pub redirect_addr: Option<String>,
    /// The port for `dnat`, or ports for `snat`, that take the place of the other; as it was when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "80", max_length = 11)]
    pub redirect_port: Option<String>,
    /// Words about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub label: String,
    /// Whether it is in force.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub enabled: bool,
}

impl NatRuleConfig {
    /// A rule for every flow through the core port.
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

/// Kinds of address translation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum NatType {
    /// Another source address.
    Snat,
    /// Another destination address: a port forward.
    Dnat,
    /// The address of the interface as source.
    Masquerade,
    /// One address for another in both directions.
    Binat,
    /// Refused: nftables does not translate between IP versions.
    Nat64,
    /// Refused likewise.
    Nat46,
}

/// Addresses, networks or ports under one name, which is the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AliasConfig {
    /// What the entries are.
    pub alias_type: AliasType,
    /// Addresses, networks, or ports and ranges such as `8000-8100`.
    #[serde(default)]
    #[schema(max_items = 10_000)]
    pub entries: Vec<String>,
    /// Words about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// When not, it has no entries: rules that name it match nothing.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub enabled: bool,
}

/// What an alias stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum AliasType {
    /// Addresses.
    Host,
    /// Networks and addresses.
    Network,
    /// Ports.
    Port,
    /// Refused: a gateway does not fetch its rules from the web.
    UrlTable,
}

/// Times of the week at which rules are in force, by `system.timezone`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ScheduleConfig {
    /// What people call it; the id when empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 63)]
    pub name: String,
    /// Words about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
    /// Ranges, separated by commas, their ends excluded. One that passes midnight belongs to the day on which it
    /// begins.
    #[schema(example = "08:00-12:00,13:00-17:00", max_length = 255)]
    pub time_ranges: String,
    /// Days, separated by commas; all when empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(example = "mon,tue,wed,thu,fri", max_length = 27)]
    pub days_of_week: String,
    /// When not, rules that name it are always in force.
    #[serde(default = "yes", skip_serializing_if = "is_yes")]
    pub enabled: bool,
}

/// Whether everything that a rule blocks is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BlockLogging {
    /// Whether it is.
    pub enabled: bool,
}

/// Filter rules in the order of their evaluation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RuleList {
    /// All of them.
    pub rules: Vec<Rule>,
    /// How many.
    pub count: usize,
}

/// Rules of address translation in the order of their evaluation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatList {
    /// All of them.
    pub nat: Vec<NatItem>,
    /// How many.
    pub count: usize,
}

/// Aliases by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AliasList {
    /// All of them.
    pub aliases: Vec<Alias>,
    /// How many.
    pub count: usize,
}

/// Schedules by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScheduleList {
    /// All of them.
    pub schedules: Vec<Schedule>,
    /// How many.
    pub count: usize,
}

/// Rules as nftables text, each behind the name of its chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RenderedRules {
    /// The lines.
    pub lines: Vec<String>,
    /// How many.
    pub count: usize,
}
