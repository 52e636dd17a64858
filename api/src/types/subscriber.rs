//! Subscriber sessions: queries, summaries, details and rate changes.

use super::FieldError;
use crate::error::ApiError;
use model::{Ipv6Net, MacAddr, RATE_BPS_MAX, Revision, SessionId, SessionKind};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use utoipa::{IntoParams, ToSchema};

/// Session type, as spelled in responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum SessionType {
    /// PPPoE.
    #[serde(rename = "PPPoE")]
    Pppoe,
    /// IPoE with a DHCP lease.
    #[serde(rename = "DHCP")]
    Dhcp,
    /// IPoE with a static address.
    Static,
    /// PPP in an L2TP tunnel.
    #[serde(rename = "L2TP")]
    L2tp,
}

impl SessionType {
    /// Whether the session runs PPP.
    #[must_use]
    pub fn is_ppp(self) -> bool {
        matches!(self, Self::Pppoe | Self::L2tp)
    }
}

impl From<&SessionKind> for SessionType {
    fn from(kind: &SessionKind) -> Self {
        match kind {
            SessionKind::Ppp(ppp) => match ppp.transport {
                model::PppTransport::Pppoe { .. } => Self::Pppoe,
                model::PppTransport::L2tp(_) => Self::L2tp,
            },
            SessionKind::Dhcp(_) => Self::Dhcp,
            SessionKind::Static(_) => Self::Static,
        }
    }
}

impl fmt::Display for SessionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pppoe => "PPPoE",
            Self::Dhcp => "DHCP",
            Self::Static => "Static",
            Self::L2tp => "L2TP",
        })
    }
}

/// Session list query; all conditions must match.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct SubscriberQuery {
    /// Only sessions of this kind: `pppoe`, `l2tp`, `dhcp` or `static`.
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>, example = "pppoe")]
    pub service: Option<TypeFilter>,
    /// Maximum number of sessions, 1 to 1000; default 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(minimum = 1, maximum = 1000)]
    pub limit: Option<u32>,
    /// Return only sessions with a greater ID; use `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<u64>)]
    pub after: Option<SessionId>,
    /// Only sessions of this user, by login name or accounting username.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// Only the session with this address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>, example = "100.64.0.2")]
    pub ip: Option<Ipv4Addr>,
    /// Only the session whose link prefix, DHCPv6 address or delegated prefix contains this IPv6 address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>, example = "2001:db8:7001:100::1")]
    pub ipv6: Option<Ipv6Addr>,
    /// Only sessions with this MAC address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>, example = "02:00:00:00:00:01")]
    pub mac: Option<MacAddr>,
    /// Free-form search: a session ID, an address with an optional public port, a network, a MAC address in any
    /// notation, a username prefix, an interface such as `l2tp.7`, or part of a circuit ID or calling number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(example = "203.0.113.17:40123")]
    pub search: Option<String>,
    /// Let `search` match any part of a username, a MAC address, or a customer's contact details, plan or note.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
    /// Only sessions whose hosts are not in their group's `serve` any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unserved: bool,
    /// Sort by `username` or `address`, or with the highest first by `rate` (current traffic), `download`, `upload` or
    /// `since`. Pages are then selected by `offset` instead of `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[param(value_type = Option<String>, example = "rate")]
    pub order: Option<SubscriberOrder>,
    /// Reverse `order`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reverse: bool,
    /// With `order`, the number of sessions to skip.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<usize>,
}

/// A session type as a query parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TypeFilter {
    /// PPPoE.
    Pppoe,
    /// IPoE with a DHCP lease.
    Dhcp,
    /// IPoE with a static address.
    Static,
    /// PPP in an L2TP tunnel.
    L2tp,
}

impl From<TypeFilter> for SessionType {
    fn from(filter: TypeFilter) -> Self {
        match filter {
            TypeFilter::Pppoe => Self::Pppoe,
            TypeFilter::Dhcp => Self::Dhcp,
            TypeFilter::Static => Self::Static,
            TypeFilter::L2tp => Self::L2tp,
        }
    }
}

/// Sort order of sessions other than by ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SubscriberOrder {
    /// By current rate, highest first.
    Rate,
    /// By downloaded bytes, highest first.
    Download,
    /// By uploaded bytes, highest first.
    Upload,
    /// Newest first.
    Since,
    /// By username.
    Username,
    /// By IPv4 address.
    Address,
}

impl SubscriberQuery {
    /// Default page size.
    pub const LIMIT_DEFAULT: u32 = 100;
    /// Maximum page size.
    pub const LIMIT_MAX: u32 = 1000;

    /// Returns the page size.
    #[must_use]
    pub fn limit(&self) -> u32 {
        self.limit.unwrap_or(Self::LIMIT_DEFAULT).clamp(1, Self::LIMIT_MAX)
    }
}

/// One session in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriberSummary {
    /// Session ID, unique in the cluster.
    #[schema(value_type = u64)]
    pub id: SessionId,
    /// `PPPoE`, `L2TP`, `DHCP` or `Static`.
    #[serde(rename = "type")]
    pub session_type: SessionType,
    /// PPP user, the MAC address for DHCP, the IP address of a static subscriber.
    pub username: String,
    /// The User-Name of an IPoE host in RADIUS accounting, such as its circuit ID; absent if it is `username`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// The subscriber's address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// The subscriber's MAC address; all zeros for a static subscriber that is `unseen`. For L2TP, it is derived from
    /// the tunnel and session IDs.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// Access port and VLAN tags, or `l2tp.TUNNEL.SESSION`.
    #[schema(example = "port1.200.20")]
    pub interface: String,
    /// Redundancy group.
    pub group: String,
    /// Download rate in bits per second; 0 is unlimited.
    pub rate_down: u64,
    /// Upload rate in bits per second; 0 is unlimited.
    pub rate_up: u64,
    /// `active` with full service, and `restricted` in the walled garden. An IPoE subscriber may be `disallowed`; a static
    /// one is `unseen` until it sends traffic.
    #[schema(example = "active")]
    pub state: String,
    /// Start time (Unix seconds).
    pub started_at: u64,
    /// Bytes from the subscriber, as known to the responding node; up to three seconds old.
    #[serde(default)]
    pub bytes_in: u64,
    /// Bytes to the subscriber; up to three seconds old.
    #[serde(default)]
    pub bytes_out: u64,
    /// Upload rate over the last few seconds, in bits per second.
    #[serde(default)]
    pub bps_in: u64,
    /// Download rate over the last few seconds, in bits per second.
    #[serde(default)]
    pub bps_out: u64,
    /// Name of the person or company, if the local customer record has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_name: Option<String>,
    /// The plan in effect, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// What has put the session in the walled garden; absent if it is not restricted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restricted: Option<String>,
}

impl SubscriberSummary {
    /// Returns the name that a list shows: the one by which billing knows the subscriber.
    #[must_use]
    pub fn name(&self) -> &str {
        self.account.as_deref().unwrap_or(&self.username)
    }
}

/// A page of sessions, sorted by ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriberList {
    /// The sessions.
    pub sessions: Vec<SubscriberSummary>,
    /// Number of entries on this page.
    pub count: usize,
    /// The `after` of the next page; absent when this page was not full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub next: Option<SessionId>,
}

/// Session counts by type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriberTotals {
    /// All sessions.
    pub total: u64,
    /// PPPoE.
    pub pppoe: u64,
    /// L2TP.
    #[serde(default)]
    pub l2tp: u64,
    /// IPoE with a DHCP lease.
    pub dhcp: u64,
    /// IPoE with a static address.
    #[serde(rename = "static", default)]
    pub statics: u64,
}

/// The CGNAT port block of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NatBlockInfo {
    /// Public address.
    #[schema(value_type = String, format = Ipv4)]
    pub public: Ipv4Addr,
    /// First port of the block.
    pub first_port: u16,
    /// Last port of the block.
    pub last_port: u16,
}

impl From<model::NatBlock> for NatBlockInfo {
    fn from(model::NatBlock { public, first_port, last_port }: model::NatBlock) -> Self {
        Self { public, first_port, last_port }
    }
}

/// IPv6 assignments of a session. They are kept until the session ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Ipv6Info {
    /// Link prefix for SLAAC.
    #[schema(value_type = Option<String>, example = "2001:db8:100:5::/64")]
    pub link: Option<Ipv6Net>,
    /// DHCPv6 address, once requested.
    #[schema(value_type = Option<String>, format = Ipv6)]
    pub address: Option<Ipv6Addr>,
    /// Delegated prefix, once requested by DHCPv6.
    #[schema(value_type = Option<String>, example = "2001:db8:7001:100::/56")]
    pub delegated: Option<Ipv6Net>,
    /// Expiry time of the DHCPv6 lease (Unix seconds).
    pub lease_expires_at: Option<u64>,
    /// Link-local address of a PPP subscriber, while IPV6CP is open.
    #[schema(value_type = Option<String>, format = Ipv6)]
    pub link_local: Option<Ipv6Addr>,
}

/// The sources of a session's terms: `line`, `quota`, `session` (set for this session), `service`, `coa`, `radius`, `customer`, `plan` or `pool`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TermSources {
    /// The source of the download rate.
    pub rate_down: String,
    /// The source of the upload rate.
    pub rate_up: String,
    /// Who has named the plan, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The download rate that the access node reports for the line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line_down_bps: Option<u64>,
    /// The same for the upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line_up_bps: Option<u64>,
}

impl TermSources {
    /// Returns the source of both rates, or of each.
    #[must_use]
    pub fn rates(&self) -> String {
        let Self { rate_down, rate_up, .. } = self;
        if rate_down == rate_up {
            rate_down.clone()
        } else {
            format!("{rate_down} down, {rate_up} up")
        }
    }
}

/// Details of one session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SubscriberDetail {
    /// Session ID, unique in the cluster.
    #[schema(value_type = u64)]
    pub id: SessionId,
    /// `PPPoE`, `L2TP`, `DHCP` or `Static`.
    pub session_type: SessionType,
    /// `active` with full service, and `restricted` in the walled garden. An IPoE subscriber may be `disallowed`; a static
    /// one is `unseen` until it sends traffic.
    pub state: String,
    /// PPP user, the MAC address for DHCP, the IP address of a static subscriber.
    pub username: String,
    /// The subscriber's MAC address; all zeros for a static subscriber that is `unseen`. For L2TP, it is derived from
    /// the tunnel and session IDs.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// The subscriber's address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// Gateway address.
    #[schema(value_type = Option<String>, format = Ipv4)]
    pub gateway: Option<Ipv4Addr>,
    /// Access port and VLAN tags, or `l2tp.TUNNEL.SESSION`.
    #[schema(example = "port1.200.20")]
    pub access_interface: String,
    /// Always null: sessions have no network device of their own.
    pub ppp_interface: Option<String>,
    /// Download rate limit in bits per second; 0 is unlimited.
    pub rate_down_bps: u64,
    /// Upload rate limit in bits per second; 0 is unlimited.
    pub rate_up_bps: u64,
    /// Rate limiter on the active node: `cake`, `htb` or `policer`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "cake")]
    pub shaper: Option<String>,
    /// Name of the overhead profile, if per-packet overhead is counted.
    pub overhead_profile: Option<String>,
    /// Use of the fast path on the active node: `fast` for all packets that do not need the IP stack, `connections` for
    /// CGNAT flows that the firewall has accepted, `stack` for none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "fast")]
    pub forwarding: Option<String>,
    /// Packets dropped on the active node because the CGNAT port block was exhausted.
    #[serde(default)]
    pub refused_packets: u64,
    /// Packets dropped on the active node because the session had used up its share of the flow table.
    #[serde(default)]
    pub flow_limit_packets: u64,
    /// ESP and GRE packets dropped on the active node because another subscriber on the same public address had a tunnel
    /// to their server.
    #[serde(default)]
    pub tunnel_conflict_packets: u64,
    /// Always false: translation happens on the node itself.
    pub vrf_steered: bool,
    /// Acct-Session-Id; the same on every node for the life of the session.
    #[schema(example = "tandem-1700000000-42")]
    pub acct_session_id: String,
    /// Start time (Unix seconds).
    pub started_at: u64,
    /// Bytes from the subscriber.
    pub bytes_in: u64,
    /// Bytes to the subscriber.
    pub bytes_out: u64,
    /// Packets from the subscriber.
    pub packets_in: u64,
    /// Packets to the subscriber.
    pub packets_out: u64,
    /// Packets from the subscriber that were dropped because they exceeded its rate.
    #[serde(default)]
    pub dropped_in: u64,
    /// Packets to the subscriber that were dropped because they exceeded its rate.
    #[serde(default)]
    pub dropped_out: u64,
    /// Redundancy group.
    pub group: String,
    /// Active node of the group.
    pub node: Option<String>,
    /// Address pool.
    pub pool: String,
    /// Outer VLAN id, 0 when untagged.
    pub vlan_outer: u16,
    /// Inner VLAN id, 0 when not double-tagged.
    pub vlan_inner: u16,
    /// PPPoE session id.
    pub pppoe_session_id: Option<u16>,
    /// Tunnel and call of an L2TP session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub l2tp: Option<super::l2tp::L2tpCall>,
    /// Expiry time of the DHCP lease (Unix seconds).
    pub lease_expires_at: Option<u64>,
    /// Host name sent by the DHCP client.
    pub hostname: Option<String>,
    /// Agent Circuit ID from TR-101 or option 82.
    #[serde(default)]
    #[schema(example = "olt1 0/3/7")]
    pub circuit_id: Option<String>,
    /// Agent Remote ID from TR-101 or option 82.
    #[serde(default)]
    pub remote_id: Option<String>,
    /// MAC address of the router that the subscriber is behind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub router_mac: Option<MacAddr>,
    /// CGNAT port block, if the pool has NAT.
    pub nat: Option<NatBlockInfo>,
    /// Further port blocks that the session got when it ran out of ports.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_blocks: Vec<NatBlockInfo>,
    /// The plan in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The latency and loss of its line, if they are measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quality: Option<super::quality::LineQuality>,
    /// Its shared limit, and whether that slows it now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_limit: Option<super::limits::SessionLimit>,
    /// Why the session is in the walled garden, if it is: `reject`, `customer`, `filter`, `plan`, `pool`, `quota`,
    /// `unusable` or `no_service`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restricted: Option<String>,
    /// Whether its quota is used up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub over_quota: bool,
    /// Where the rates and the plan come from. Absent below cluster level 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sources: Option<TermSources>,
    /// The networks that are routed to it, from RADIUS and from its customer's record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<String>,
    /// What the session should have but has not, and settings that have no effect on it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Authorisation attributes, if the session is accounted or was authorised by RADIUS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authorisation: Option<AuthorisationInfo>,
    /// IPv6 assignments, if the pool has IPv6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Ipv6Info>,
    /// Revision that created the session.
    #[schema(value_type = u64)]
    pub created_revision: Revision,
    /// Revision that last changed it.
    #[schema(value_type = u64)]
    pub modified_revision: Revision,
}

/// Authorisation attributes and accounting username of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorisationInfo {
    /// User-Name in accounting.
    pub username: String,
    /// Whether RADIUS accounting is sent for the session.
    pub accounted: bool,
    /// Session-Timeout in seconds.
    pub session_timeout_s: Option<u32>,
    /// When the Session-Timeout ends the session or has it authorised again (Unix seconds).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_at: Option<u64>,
    /// The traffic that RADIUS allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeInfo>,
    /// Idle-Timeout in seconds.
    pub idle_timeout_s: Option<u32>,
    /// Acct-Interim-Interval in seconds, if the login set one.
    pub interim_s: Option<u32>,
    /// Firewall aliases that the session is in, if they exist.
    pub filters: Vec<String>,
    /// Networks routed to the subscriber.
    pub routes: Vec<String>,
    /// Active services with their parameters, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub services: Vec<String>,
}

/// The values of a session's byte counters at which its volume is used up. An absent one has no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeInfo {
    /// Limit on `bytes_in` and `bytes_out` together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total_bytes: Option<u64>,
    /// Limit on `bytes_out`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub down_bytes: Option<u64>,
    /// Limit on `bytes_in`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub up_bytes: Option<u64>,
}

impl std::fmt::Display for VolumeInfo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all = [(self.total_bytes, "in all"), (self.down_bytes, "down"), (self.up_bytes, "up")];
        let set =
            all.iter().filter_map(|(bytes, what)| Some(format!("{} bytes {what}", (*bytes)?)));
        f.write_str(&set.collect::<Vec<_>>().join(", "))
    }
}

/// A terminated session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Disconnected {
    /// Session ID.
    #[schema(value_type = u64)]
    pub id: SessionId,
    /// Recorded termination reason.
    #[schema(example = "admin_reset")]
    pub reason: String,
}

/// New rates for a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RateRequest {
    /// Download rate in bits per second; 0 is unlimited.
    #[serde(deserialize_with = "super::rate::bps")]
    #[schema(example = 100_000_000)]
    pub rate_down: u64,
    /// Upload rate in bits per second; 0 is unlimited.
    #[serde(deserialize_with = "super::rate::bps")]
    #[schema(example = 20_000_000)]
    pub rate_up: u64,
}

impl RateRequest {
    /// Rejects implausibly high rates, which are usually typos.
    pub fn check(self) -> Result<(), ApiError> {
        let errors = self.errors();
        ApiError::check(errors)
    }

    /// Returns an error for each rate above the maximum.
    pub(super) fn errors(self) -> Vec<FieldError> {
        [("rate_down", self.rate_down), ("rate_up", self.rate_up)]
            .into_iter()
            .filter(|(_, bps)| *bps > RATE_BPS_MAX)
            .map(|(field, bps)| {
                FieldError::new(field, format!("{bps} is more than {RATE_BPS_MAX} bits per second"))
            })
            .collect()
    }
}

/// The rates now in effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RateChanged {
    /// Session ID; absent for a reserved address whose DHCP client has no lease.
    #[schema(value_type = Option<u64>)]
    pub id: Option<SessionId>,
    /// Download rate in bits per second; 0 is unlimited.
    pub rate_down: u64,
    /// Upload rate in bits per second; 0 is unlimited.
    pub rate_up: u64,
}
