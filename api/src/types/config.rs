//! The configuration of the whole cluster: one tree, a running and a candidate copy.

mod bgp;
mod change;
mod check;
mod ddns;
mod dns;
mod ipsec;
mod ipv6;
mod node;
mod ntp;
mod options;
mod path;
mod pppoe;
mod radius;
mod relay;
mod reservation;
mod route;
mod typed;
mod understood;
mod updates;
mod uplinks;
mod vpn;

pub use change::{
    ArchiveEntry, ArchiveList, CommitRequest, CommitResponse, CompareResponse, ConfigChange,
    ConfigView, ConfirmPending, DeleteRequest, DiscardResponse, EditResponse, HistoryQuery,
    RollbackRequest, SetRequest,
};

pub use bgp::{BgpConfig, BgpNeighborConfig};
pub use check::rate_text;
pub use ddns::{DdnsConfig, DdnsRecordConfig, DdnsSource, DdnsTypes, TsigAlgorithm, is_within};
pub use dns::{
    BlockAction, BlocklistConfig, BlocklistFormat, DnsAclAction, DnsAclConfig, DnsConfig,
    DnsDomainConfig, DnsHostConfig, DnsRecordType, Upstream, is_domain,
};
pub use ipsec::{IpsecConfig, IpsecTunnelConfig};
pub use ipv6::Ipv6Config;
pub use node::{InterfaceConfig, InterfaceLabel, NodeConfig, VlanConfig};
pub use ntp::{TimeConfig, TimeSourceConfig, network};
pub use options::{DhcpConfig, OptionOctets, option_code, option_key, option_value, plain_option};
pub use path::{PathError, keys, path, text};
pub use pppoe::{
    Beyond, CallLimits, HostLists, PadoDelay, PppAuth, PppoeConfig, SessionBounds, mac_prefix,
};
pub use radius::{
    AccountingConfig, AuthenticationConfig, CoaConfig, CoaSenderConfig, DhcpLogin, LoginOrder,
    RadiusConfig, RadiusServerConfig,
};
pub use relay::RelayConfig;
pub use reservation::ReservationConfig;
pub use route::{RouteConfig, route_key};
pub use typed::{Explanation, explain, paths, typed};
pub use updates::UpdatesConfig;
pub use uplinks::{
    DEFAULT_INSTANCE, InstanceConfig, LeakConfig, LeakDirection, Packets, ProbeKind, Sharing,
    Sticky, UplinkGatewayConfig, UplinkGroupConfig, UplinkMemberConfig, UplinkPolicyConfig,
    UplinkProtocol, UplinksConfig,
};
pub use vpn::{PeerConfig, TunnelConfig, VpnConfig, wireguard_key};

use crate::types::FieldError;
use crate::types::firewall::FirewallConfig;
use model::{Placement, Secret};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use utoipa::ToSchema;

/// Everything that operators configure, the same on all nodes.
///
/// What a machine needs before it can read this (its ports, addresses of the cluster, timers) stands in its own file. Unknown
/// keys are refused; an absent key has its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Configuration {
    /// Words about the system.
    #[serde(skip_serializing_if = "is_default")]
    pub system: SystemConfig,
    /// Redundancy groups by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, GroupConfig>,
    /// Address pools by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pools: BTreeMap<String, PoolConfig>,
    /// Static routes of every data node by destination, such as `192.0.2.0/24`, or `192.0.2.0/24@100` in the
    /// kernel's routing table 100.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: BTreeMap<String, RouteConfig>,
    /// What belongs to one node, by its name.
    #[serde(skip_serializing_if = "node::is_bare")]
    pub nodes: BTreeMap<String, NodeConfig>,
    /// PPPoE and PPP.
    #[serde(skip_serializing_if = "is_default")]
    pub pppoe: PppoeConfig,
    /// What DHCP clients are told besides address, gateway and DNS servers.
    #[serde(skip_serializing_if = "is_default")]
    pub dhcp: DhcpConfig,
    /// RADIUS servers of subscribers.
    #[serde(skip_serializing_if = "is_default")]
    pub radius: RadiusConfig,
    /// Credentials of the dialects that have their own.
    #[serde(skip_serializing_if = "is_default")]
    pub api: ApiConfig,
    /// How webhooks are delivered.
    #[serde(skip_serializing_if = "is_default")]
    pub webhooks: WebhooksConfig,
    /// Former versions of this tree.
    #[serde(skip_serializing_if = "is_default")]
    pub archive: ArchiveConfig,
    /// What may pass, and under which address.
    #[serde(skip_serializing_if = "is_default")]
    pub firewall: FirewallConfig,
    /// The time: whom the nodes ask for it, and who may ask them.
    #[serde(skip_serializing_if = "is_default")]
    pub time: TimeConfig,
    /// Names: what subscribers ask at their gateway.
    #[serde(skip_serializing_if = "is_default")]
    pub dns: DnsConfig,
    /// Names that the cluster keeps up to date in a name server of yours.
    #[serde(skip_serializing_if = "is_default")]
    pub ddns: DdnsConfig,
    /// Tunnels that end at the gateway.
    #[serde(skip_serializing_if = "is_default")]
    pub vpn: VpnConfig,
    /// How the core learns where subscribers are.
    #[serde(skip_serializing_if = "is_default")]
    pub bgp: BgpConfig,
    /// Several ways out, and whose packets take which.
    #[serde(skip_serializing_if = "is_default")]
    pub uplinks: UplinksConfig,
    /// When machines look for updates by themselves.
    #[serde(skip_serializing_if = "is_default")]
    pub updates: UpdatesConfig,
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Words about the system, for people and displays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SystemConfig {
    /// Name of the site or service.
    #[schema(max_length = 63)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Where it stands.
    #[schema(max_length = 255)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub location: String,
    /// Whom to call.
    #[schema(max_length = 255)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub contact: String,
    /// The time zone of schedules and of days in bills, such as `Europe/Berlin`; UTC when empty.
    #[schema(max_length = 63, example = "Europe/Berlin")]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub timezone: String,
    /// Shown before a login.
    #[schema(max_length = 4096)]
    #[serde(skip_serializing_if = "String::is_empty")]
    pub banner: String,
}

/// A redundancy group. Its number is given by the cluster and does not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupConfig {
    /// Virtual router id, unique.
    #[schema(minimum = 1, maximum = 255)]
    pub vrid: u8,
    /// The address on the core network that moves with the group, with its prefix length.
    #[schema(example = "10.0.0.1/24")]
    pub core_address: String,
    /// AC-Name in PADO and PADS.
    #[schema(min_length = 1, max_length = 64)]
    pub ac_name: String,
    /// What the group serves: `pppoe`, `dhcp` or both.
    #[schema(min_items = 1, max_items = 2)]
    pub services: Vec<ServiceName>,
    /// Names of the nodes that should own it, best first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16)]
    pub preferred: Vec<String>,
    /// Whether it goes back to the best of them by itself after a failure. An operator's move is never undone.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preempt: bool,
    /// For how many seconds such a node has to be fit without a break before.
    #[serde(default = "hold_down_s", skip_serializing_if = "is_hold_down")]
    #[schema(minimum = 1, maximum = 86_400)]
    pub hold_down_s: u32,
}

fn hold_down_s() -> u32 {
    Placement::HOLD_DOWN_S
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks so")]
fn is_hold_down(seconds: &u32) -> bool {
    *seconds == Placement::HOLD_DOWN_S
}

/// A protocol that a group serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum ServiceName {
    /// PPPoE.
    Pppoe,
    /// IPoE with DHCPv4.
    Dhcp,
}

/// An address pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PoolConfig {
    /// The group that hands it out.
    pub group: String,
    /// The protocol that draws from it.
    pub service: ServiceName,
    /// First and last address.
    #[schema(example = "100.64.0.2-100.64.255.254")]
    pub range: String,
    /// Prefix length of the network.
    #[schema(minimum = 1, maximum = 32)]
    pub prefix_len: u8,
    /// The gateway, outside the range. With `relays` it is the router's address there, else one of the group's own.
    #[schema(value_type = String, example = "100.64.0.1")]
    pub gateway: String,
    /// DNS servers; PPP clients are told two.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 4)]
    pub dns: Vec<String>,
    /// DHCP lease time in seconds.
    #[serde(default = "lease_default_s")]
    #[schema(minimum = 10, maximum = 2_592_000)]
    pub lease_s: u32,
    /// Translation, for private addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nat: Option<NatConfig>,
    /// Rate towards the subscriber of sessions whose user has none, such as `100mbit`; 0 or absent
    /// is unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "100mbit")]
    pub rate_down: Option<String>,
    /// Rate from the subscriber.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "20mbit")]
    pub rate_up: Option<String>,
    /// Addresses of a DHCP pool's network that only one client gets, by address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub reservations: BTreeMap<String, ReservationConfig>,
    /// IPv6 for the same subscribers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Ipv6Config>,
    /// For a DHCP pool whose network lies behind routers: the relay agents that are trusted there, by the address that
    /// they write into `giaddr`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub relays: BTreeMap<String, RelayConfig>,
}

fn lease_default_s() -> u32 {
    3600
}

/// Port-block NAT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NatConfig {
    /// Public addresses.
    #[schema(example = "203.0.113.0-203.0.113.63")]
    pub public: String,
    /// Ports of one block.
    #[schema(minimum = 16, maximum = 32_768)]
    pub ports_per_block: u16,
}

/// How webhooks are delivered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WebhooksConfig {
    /// Tries until a delivery is given up. The pauses between them are 1, 2, 4 … 60 seconds.
    #[schema(minimum = 1, maximum = 100)]
    pub attempts: u32,
}

impl Default for WebhooksConfig {
    fn default() -> Self {
        Self { attempts: 10 }
    }
}

/// Former versions of the configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ArchiveConfig {
    /// How many are kept; the oldest gives way at the next commit.
    #[schema(minimum = 1, maximum = 50)]
    pub versions: u32,
}

impl Default for ArchiveConfig {
    fn default() -> Self {
        Self { versions: 50 }
    }
}

/// Other products' words for this API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ApiConfig {
    /// The dialect of PureNAS under `/api/{subscriber,ban,unban,system}`.
    #[serde(skip_serializing_if = "is_default")]
    pub purenas: PurenasConfig,
    /// The dialect of django-freeradius under `/api/v1/{authorize,accounting,postauth,batch}`.
    #[serde(skip_serializing_if = "is_default")]
    pub freeradius: FreeradiusConfig,
    /// The words of AiFw for its own web interface and scripts, at another address than the API.
    #[serde(skip_serializing_if = "is_default")]
    pub aifw: AifwConfig,
}

/// The PureNAS dialect. Off until it has a key: unlike its model it never answers without one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PurenasConfig {
    /// The value of `?key=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 15, max_length = 255)]
    pub key: Option<Secret>,
    /// Source networks that may ask; empty allows all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 64)]
    pub allowed: Vec<String>,
}

/// The FreeRADIUS dialect. Off until it has a token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FreeradiusConfig {
    /// The bearer token, or the value of `?token=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, format = Password, min_length = 15, max_length = 255)]
    pub token: Option<Secret>,
    /// Answer a refused user with 401 and `Reject` instead of an empty 200.
    pub authorize_reject: bool,
}

/// Where nodes speak AiFw's own words. Users, permissions and lockout are those of the API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AifwConfig {
    /// Address and port, the same on every node; off when absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "0.0.0.0:8080", max_length = 64)]
    pub address: Option<String>,
    /// Speak TLS there, with the certificate of the API. Without it everybody on the way reads passwords.
    #[serde(skip_serializing_if = "is_default")]
    pub tls: bool,
}

impl AifwConfig {
    /// Where to listen, if anywhere.
    #[must_use]
    pub fn listen(&self) -> Option<SocketAddr> {
        self.address.as_ref()?.parse().ok()
    }
}

impl Configuration {
    /// Reads a tree and checks all of it.
    ///
    /// # Errors
    /// Everything that is wrong, each with its path; at most 100 entries.
    pub fn check(tree: &Value) -> Result<Self, Vec<FieldError>> {
        check::check(tree)
    }

    /// The JSON Schema of the tree (2020-12). A property of the format `password` is a secret.
    #[must_use]
    pub fn schema() -> &'static Value {
        check::schema()
    }
}
