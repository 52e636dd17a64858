//! Core domain types: nodes, redundancy groups, pools and sessions.

use crate::l2tp::{CallId, TunnelLine};
use crate::placement::Placement;
use crate::{
    Authorisation, Derived, Effective, Epoch, ExtraBlock, GroupId, Ipv4Net, Ipv4Range, Ipv6Net,
    MacAddr, Marks, NatBlock, NatPool, NodeId, Overrides, PoolIpv6, PoolOptions, PortId, Relay,
    Reservation, Revision, Secret, SessionId, SessionIpv6, StaticSession, UnixMs, Vlans,
};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// The role of a node. Both roles vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    /// Has access and core interfaces; may own groups.
    Data,
    /// Votes only: has no data plane and is never active for a group.
    Witness,
}

/// A cluster member, as recorded in the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Raft id, never reused.
    pub id: NodeId,
    /// Operator-assigned name.
    pub name: String,
    /// Data node or witness.
    pub role: NodeRole,
    /// Address of the Raft transport.
    pub raft_addr: SocketAddr,
    /// Address for quorum lease datagrams.
    pub lease_addr: SocketAddr,
    /// Address of the REST API.
    pub api_addr: SocketAddr,
}

/// Bits per second in each direction; 0 means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// Towards the subscriber.
    pub down_bps: u64,
    /// From the subscriber.
    pub up_bps: u64,
}

/// A protocol that a group serves on its ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupService {
    /// PPPoE access concentrator.
    Pppoe,
    /// IPoE with a DHCPv4 server.
    Dhcp,
}

impl GroupService {
    /// The stable name, as in requests and configuration.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Pppoe => "pppoe",
            Self::Dhcp => "dhcp",
        }
    }
}

/// A redundancy group: the unit of failover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// Group ID.
    pub id: GroupId,
    /// The name used in configuration, API and CLI.
    pub name: String,
    /// VRID, which determines the virtual MAC `00:00:5e:00:01:VRID` on access and core ports.
    pub vrid: u8,
    /// Virtual IP address on the core network; the next hop for the group's pools.
    pub core_address: Ipv4Addr,
    /// Network prefix length of `core_address`.
    pub core_prefix_len: u8,
    /// Preferred nodes, best first. If empty, the Raft leader chooses.
    pub preferred: Vec<NodeId>,
    /// Preemption settings.
    pub placement: Placement,
    /// AC-Name in PADO and PADS.
    pub ac_name: String,
    /// Enabled access protocols.
    pub services: Vec<GroupService>,
    /// The hosts that it serves beside another gateway; `None` for all.
    pub served_hosts: Option<Arc<crate::ServedHosts>>,
    /// The active node, if one has been chosen.
    pub owner: Option<NodeId>,
    /// Ownership epoch; increases monotonically.
    pub epoch: Epoch,
    /// Revision of the last change of any session or setting of this group.
    pub revision: Revision,
}

impl Group {
    /// Returns the group's virtual MAC, used on both access and core ports.
    #[must_use]
    pub fn virtual_mac(&self) -> MacAddr {
        MacAddr::virtual_router(self.vrid)
    }
}

/// An address pool for the subscribers of one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// Pool name.
    pub name: String,
    /// The group that allocates from the pool.
    pub group: GroupId,
    /// The access protocol that uses the pool.
    pub service: GroupService,
    /// Subscriber addresses. The gateway address is never allocated.
    pub range: Ipv4Range,
    /// Prefix length of the network, for the DHCP subnet mask.
    pub prefix_len: u8,
    /// Gateway address: the PPP peer address, DHCP router and server identifier. It belongs to the cluster, unless the
    /// pool has [`relays`](Self::relays).
    pub gateway: Ipv4Addr,
    /// DNS servers. PPP clients receive at most two.
    pub dns: Vec<Ipv4Addr>,
    /// DHCP lease time in seconds.
    pub lease_s: u32,
    /// CGNAT settings, for a pool of private addresses.
    pub nat: Option<NatPool>,
    /// Default rate, for users without their own.
    pub rate: Rate,
    /// DHCP reservations in the pool's network, inside or outside the range. There may be thousands, so clones share
    /// them.
    pub reservations: OrdMap<Ipv4Addr, Reservation>,
    /// IPv6 settings for dual stack.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Box<PoolIpv6>>,
    /// DHCP relay agents of a routed network, keyed by `giaddr`. Empty for a directly attached network.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub relays: BTreeMap<Ipv4Addr, Relay>,
    /// Further ranges, which subscribers it takes, and their plan.
    #[serde(skip)]
    pub options: PoolOptions,
}

impl Pool {
    /// Whether the pool gives service in a direction without saying at what rate. Its plan may still say so.
    #[must_use]
    pub fn lacks_own_rate(&self, direction: crate::Direction) -> bool {
        let options = &self.options;
        self.rate.bps(direction) == 0
            && !options.is_unlimited[direction]
            && !options.is_restricted
            && options.line_share.is_none()
    }

    /// Whether two pools are equal, ignoring reservations.
    #[must_use]
    pub fn has_settings_of(&self, other: &Self) -> bool {
        let Self {
            name,
            group,
            service,
            range,
            prefix_len,
            gateway,
            dns,
            lease_s,
            nat,
            rate,
            reservations: _,
            ipv6,
            relays,
            options,
        } = self;
        (name, group, service, range) == (&other.name, &other.group, &other.service, &other.range)
            && (prefix_len, gateway, dns) == (&other.prefix_len, &other.gateway, &other.dns)
            && (lease_s, nat, rate) == (&other.lease_s, &other.nat, &other.rate)
            && (ipv6, relays, options) == (&other.ipv6, &other.relays, &other.options)
    }

    /// Returns all address ranges, starting with [`range`](Self::range).
    pub fn ranges(&self) -> impl Iterator<Item = Ipv4Range> + '_ {
        std::iter::once(self.range).chain(self.options.extra_ranges.iter().copied())
    }

    /// Whether the address is in one of the ranges.
    #[must_use]
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        self.ranges().any(|range| range.contains(address))
    }

    /// Returns the number of addresses in all ranges.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.ranges().map(Ipv4Range::count).sum()
    }

    /// Returns the IPv4 prefixes that are routed to subscribers: the pool's network, and exactly those addresses of
    /// its ranges that are outside it.
    pub fn networks(&self) -> impl Iterator<Item = Ipv4Net> + '_ {
        let own = self.network();
        let prefixes =
            self.ranges().flat_map(|range| ipnet::Ipv4Subnets::new(range.first, range.last, 0));
        let prefixes = prefixes.filter_map(|net| Ipv4Net::around(net.addr(), net.prefix_len()));
        let outside = prefixes.filter(move |net| own.is_none_or(|own| !own.covers(*net)));
        own.into_iter().chain(outside)
    }

    /// Returns the network that contains the first range; `None` if the prefix length exceeds 32.
    #[must_use]
    pub fn network(&self) -> Option<Ipv4Net> {
        Ipv4Net::around(self.range.first, self.prefix_len)
    }

    /// Whether the address is in one of the pool's networks, which every data node routes to subscribers.
    #[must_use]
    pub fn leads_to(&self, address: IpAddr) -> bool {
        match address {
            IpAddr::V4(address) => {
                self.network().is_some_and(|net| net.contains(address)) || self.contains(address)
            }
            IpAddr::V6(address) => {
                self.ipv6.iter().flat_map(|ipv6| ipv6.networks()).any(|net| net.contains(address))
            }
        }
    }
}

/// Returns the default renewal and rebinding times (T1, T2) in seconds: 1/2 and 7/8 of the lease. RFC 2131 §4.4.5.
#[must_use]
pub fn lease_timers(lease_s: u32) -> (u32, u32) {
    (lease_s / 2, lease_s - lease_s.div_ceil(8))
}

/// A local subscriber account, authenticated without RADIUS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscriber {
    /// PPP user name, or the MAC address of an IPoE host.
    pub username: String,
    /// Stored in clear text because CHAP needs it (RFC 1994 §2.2).
    pub password: Secret,
    /// Overrides the pool's rate.
    pub rate: Option<Rate>,
    /// A fixed address.
    pub address: Option<Ipv4Addr>,
    /// Overrides the group's first pool.
    pub pool: Option<String>,
    /// Whether an operator has suspended the account.
    pub is_suspended: bool,
    /// Service plan: the name of a configured plan, or free text.
    pub plan: String,
    /// Operator's note.
    pub note: String,
    /// Whether an operator has put the account in the walled garden.
    #[serde(default)]
    pub is_restricted: bool,
    /// A fixed delegated prefix.
    #[serde(default)]
    pub prefix: Option<Ipv6Net>,
    /// Networks routed to the subscriber.
    #[serde(default)]
    pub routes: Vec<Ipv4Net>,
    /// The name of the person or company.
    #[serde(default)]
    pub full_name: String,
    /// A phone number, as free text.
    #[serde(default)]
    pub phone: String,
    /// An email address, as free text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub email: String,
    /// Where the line ends, as free text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub street_address: String,
    /// How many sessions it may have at a time, if that is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_sessions: Option<u16>,
}

/// Maximum number of sessions in a cluster. Every data node programs all of them into its kernel.
pub const SESSIONS_MAX: usize = 131_071;

/// The attachment point of a subscriber, which identifies it on the access network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Attachment {
    /// Access port.
    pub port: PortId,
    /// VLAN tags.
    pub vlans: Vlans,
    /// The subscriber's MAC address. Also the source of its frames, unless it is behind a router
    /// ([`Session::station`]).
    pub mac: MacAddr,
}

impl fmt::Display for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.l2tp_call().is_some() {
            return f.write_str(&self.line_name());
        }
        write!(f, "port{}.{}/{}", self.port.0, self.vlans, self.mac)
    }
}

/// Access line identifiers inserted by the access node, formatted by [`octets_text`](crate::octets_text). Empty if
/// absent. TR-101 §3.9.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentIds {
    /// Agent Circuit ID: access node, slot and port.
    pub circuit_id: String,
    /// Agent Remote ID: the operator's name of the line.
    pub remote_id: String,
    /// The line's characteristics, as sub-options.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub line: Vec<u8>,
    /// The L2TP tunnel through which the line arrives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<Box<TunnelLine>>,
}

impl AgentIds {
    /// Maximum length of a non-printable ID in bytes; TR-101 §3.9 allows 63.
    const OCTETS_MAX: usize = 125;
    /// Maximum length of an ID as text: the size limit of a RADIUS attribute.
    const TEXT_MAX: usize = 253;

    /// Converts IDs from their wire form, truncating them to the Raft log's limit.
    #[must_use]
    pub fn new(circuit_id: &[u8], remote_id: &[u8]) -> Self {
        Self {
            circuit_id: Self::bounded_text(circuit_id),
            remote_id: Self::bounded_text(remote_id),
            ..Self::default()
        }
    }

    /// Formats an ID. If the text is too long, it formats only as many bytes as fit in hexadecimal.
    fn bounded_text(id: &[u8]) -> String {
        let text = crate::octets_text(id);
        if text.len() <= Self::TEXT_MAX {
            return text;
        }
        crate::octets_text(&id[..id.len().min(Self::OCTETS_MAX)])
    }

    /// Whether both have a circuit ID and the two differ.
    #[must_use]
    pub fn is_other_line(&self, other: &Self) -> bool {
        let are_named = !self.circuit_id.is_empty() && !other.circuit_id.is_empty();
        are_named && self.circuit_id != other.circuit_id
    }

    /// Returns the circuit ID and remote ID in wire form.
    #[must_use]
    pub fn octets(&self) -> [Vec<u8>; 2] {
        [&self.circuit_id, &self.remote_id].map(|text| crate::octets_of(text))
    }
}

/// How the frames of a PPP link travel. It identifies the link in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub enum PppTransport {
    /// Over Ethernet, to the session's attachment.
    Pppoe {
        /// SESSION_ID.
        sid: u16,
    },
    /// In an L2TP call. [`AgentIds::tunnel`] has its LAC.
    L2tp(CallId),
}

/// The replicated state of a PPP session, needed to resume it on another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PppSession {
    /// Its transport.
    #[serde(flatten)]
    pub transport: PppTransport,
    /// Our magic number, in LCP echoes (RFC 1661 §6.4).
    pub local_magic: u32,
    /// The peer's magic number, 0 when it negotiated none.
    pub peer_magic: u32,
    /// MTU towards the peer in bytes: the smaller of its MRU and our own limit.
    pub mtu: u16,
    /// Our negotiated MRU in bytes.
    pub mru: u16,
    /// Circuit ID and remote ID.
    #[serde(default)]
    pub agent: AgentIds,
}

/// The replicated state of a DHCP lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DhcpSession {
    /// Client identifier (option 61); empty if the client is identified by its MAC address.
    pub client_id: Vec<u8>,
    /// Host name (option 12).
    pub hostname: String,
    /// Relay agent information (option 82), as received.
    pub relay_info: Vec<u8>,
    /// Lease expiry time.
    pub expires_at: UnixMs,
    /// MAC address of the router in front of the client, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub router: Option<MacAddr>,
    /// Whether an operator has blocked the client's traffic in both directions.
    #[serde(default)]
    pub disallowed: bool,
}

/// The protocol-specific state of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum SessionKind {
    /// PPP.
    #[serde(rename = "pppoe")]
    Ppp(PppSession),
    /// IPoE with a DHCP lease.
    Dhcp(DhcpSession),
    /// IPoE with a static address.
    Static(StaticSession),
}

impl SessionKind {
    /// Returns the transport of a PPP session.
    #[must_use]
    pub fn ppp_transport(&self) -> Option<PppTransport> {
        match self {
            Self::Ppp(ppp) => Some(ppp.transport),
            Self::Dhcp(_) | Self::Static(_) => None,
        }
    }

    /// Returns the SESSION_ID of a PPPoE session.
    #[must_use]
    pub fn pppoe_sid(&self) -> Option<u16> {
        match self.ppp_transport()? {
            PppTransport::Pppoe { sid } => Some(sid),
            PppTransport::L2tp(_) => None,
        }
    }

    /// Returns the service whose pools supply the address. Static subscribers use DHCP pools.
    #[must_use]
    pub fn service(&self) -> GroupService {
        match self {
            Self::Ppp(_) => GroupService::Pppoe,
            Self::Dhcp(_) | Self::Static(_) => GroupService::Dhcp,
        }
    }

    /// Whether traffic is forwarded. If not, it is dropped in both directions.
    #[must_use]
    pub fn is_allowed(&self) -> bool {
        match self {
            Self::Ppp(_) => true,
            Self::Dhcp(lease) => !lease.disallowed,
            Self::Static(fixed) => fixed.allowed,
        }
    }
}

/// A subscriber session. It is replicated and survives failover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Unique in the cluster.
    pub id: SessionId,
    /// The group that serves it.
    pub group: GroupId,
    /// Attachment point. For a static subscriber, where it was last seen, if anywhere.
    pub attachment: Attachment,
    /// Protocol-specific state.
    pub kind: SessionKind,
    /// PPP user, the MAC address for DHCP, the IP address of a static subscriber.
    pub username: String,
    /// The subscriber's address.
    pub address: Ipv4Addr,
    /// The pool that supplied the address.
    pub pool: String,
    /// CGNAT port block, if the pool uses NAT.
    pub nat: Option<NatBlock>,
    /// When it got `nat`, if that was after its start.
    pub nat_since: Option<UnixMs>,
    /// Further port blocks, which it keeps until it ends.
    pub extra_blocks: Vec<ExtraBlock>,
    /// Its identity towards RADIUS and the server's last answer, if RADIUS has had a part in its login.
    pub authorisation: Option<Box<Authorisation>>,
    /// IPv6 state, if the pool has IPv6.
    pub ipv6: Option<Box<SessionIpv6>>,
    /// The changes by an operator or a CoA.
    pub overrides: Overrides,
    /// The records of its quota, accounting and reauthorisation.
    pub marks: Marks,
    /// Its rates, plan and restriction, which the state machine derives.
    pub effective: Derived<Effective>,
    /// Start time.
    pub started_at: UnixMs,
    /// Revision that created the session.
    pub created: Revision,
    /// Revision that last changed it.
    pub modified: Revision,
}

impl Session {
    /// Returns the name of its access line, such as `port1.100`.
    #[must_use]
    pub fn line_name(&self) -> String {
        self.attachment.line_name()
    }

    /// Returns all its CGNAT port blocks, each with the time at which it got it.
    pub fn port_blocks(&self) -> impl Iterator<Item = (NatBlock, UnixMs)> + '_ {
        let first = self.nat.map(|block| (block, self.nat_since.unwrap_or(self.started_at)));
        let extra = self.extra_blocks.iter().map(|extra| (extra.block, extra.since));
        first.into_iter().chain(extra)
    }
}

/// Numbers of sessions, by access type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionCounts {
    /// PPPoE sessions.
    pub pppoe: u64,
    /// L2TP sessions.
    pub l2tp: u64,
    /// DHCP leases.
    pub dhcp: u64,
    /// Static subscribers.
    pub statics: u64,
}

impl SessionCounts {
    /// Returns the number that counts sessions of this kind.
    pub fn of_kind(&mut self, kind: &SessionKind) -> &mut u64 {
        match kind {
            SessionKind::Ppp(PppSession { transport: PppTransport::Pppoe { .. }, .. }) => {
                &mut self.pppoe
            }
            SessionKind::Ppp(PppSession { transport: PppTransport::L2tp(_), .. }) => &mut self.l2tp,
            SessionKind::Dhcp(_) => &mut self.dhcp,
            SessionKind::Static(_) => &mut self.statics,
        }
    }
}

/// The reason a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DownReason {
    /// The subscriber disconnected (LCP Terminate-Request, PADT, DHCPRELEASE).
    UserRequest,
    /// LCP echoes unanswered.
    LostCarrier,
    /// The DHCP lease expired.
    Expired,
    /// An operator ended it.
    AdminReset,
    /// The client declined the address (DHCPDECLINE).
    Declined,
    /// The same client reconnected, replacing the old session.
    Replaced,
    /// PPP negotiation failed after authentication.
    NegotiationFailed,
    /// Session-Timeout expired.
    SessionTimeout,
    /// Idle-Timeout expired.
    IdleTimeout,
    /// The volume that RADIUS allowed is used up.
    QuotaUsedUp,
    /// An operator ended the DHCP lease. Unlike after [`Self::AdminReset`], the client must request a new one.
    LeaseEnded,
}

impl DownReason {
    /// Returns the stable name used in events and counters.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::UserRequest => "user_request",
            Self::LostCarrier => "lost_carrier",
            Self::Expired => "expired",
            Self::AdminReset => "admin_reset",
            Self::Declined => "declined",
            Self::Replaced => "replaced",
            Self::NegotiationFailed => "negotiation_failed",
            Self::SessionTimeout => "session_timeout",
            Self::IdleTimeout => "idle_timeout",
            Self::QuotaUsedUp => "quota_used_up",
            Self::LeaseEnded => "lease_ended",
        }
    }
}

/// The state of a group's fence on one node, for status output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Fence {
    /// This node forwards traffic and serves subscribers for the group.
    Open,
    /// This node sends nothing for the group.
    Shut,
}
