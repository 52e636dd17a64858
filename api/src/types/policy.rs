//! IPoE access policy: allowed subscribers, bindings, bans and unknown hosts awaiting authorisation.

use super::SessionType;
use model::{BanScope, Ipv4Net, MacAddr, Revision, SessionId};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// An IPoE subscriber: static or DHCP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpoeSubscriber {
    /// IP address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// `Static` or `DHCP`.
    #[serde(rename = "type")]
    pub session_type: SessionType,
    /// Session ID; absent while a DHCP client has no lease.
    #[schema(value_type = Option<u64>)]
    pub id: Option<SessionId>,
    /// Redundancy group.
    pub group: String,
    /// Whether its traffic is forwarded; otherwise it is dropped in both directions.
    pub allowed: bool,
    /// The only MAC address that may use this IP address, if bound. A DHCP lease binds the client's.
    #[schema(value_type = Option<String>)]
    pub bound_mac: Option<MacAddr>,
    /// The only access port and VLAN tags on which this address may be used, if bound. A DHCP lease binds the client's.
    #[serde(default)]
    #[schema(example = "port1.200")]
    pub bound_interface: Option<String>,
    /// Last seen or bound MAC address; absent if neither is known.
    #[schema(value_type = Option<String>)]
    pub mac_address: Option<MacAddr>,
    /// Access port and VLAN tags on which it was last seen.
    #[schema(example = "port1.200")]
    pub interface: Option<String>,
    /// Download rate in bits per second; 0 is unlimited.
    pub rate_down: u64,
    /// Upload rate in bits per second; 0 is unlimited.
    pub rate_up: u64,
    /// Packets from the subscriber, as known to the responding node.
    pub packets_in: u64,
    /// `active`, `restricted`, `disallowed`, or `unseen` until it sends traffic or has a lease.
    #[schema(example = "active")]
    pub state: String,
    /// Version for `If-Match`.
    #[serde(default)]
    #[schema(value_type = u64)]
    pub revision: Revision,
}

/// IPoE subscribers, sorted by address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IpoeSubscriberList {
    /// The subscribers.
    pub subscribers: Vec<IpoeSubscriber>,
    /// Number of entries.
    pub count: usize,
}

/// Allows or blocks a subscriber's traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AllowedRequest {
    /// `true` for an unknown address in an IPoE network also creates a static subscriber.
    pub allowed: bool,
}

/// Binds an IP address to a MAC address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BindRequest {
    /// MAC address.
    #[schema(value_type = String, example = "02:00:00:00:00:01")]
    pub mac: MacAddr,
}

/// Binds an IP address to an access line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BindLineRequest {
    /// Access port and VLAN tags, as in `interface` of a session.
    #[schema(example = "port1.200")]
    pub interface: String,
}

/// A removed static subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RemovedStatic {
    /// IP address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
}

/// A banned network. Packets from and to it are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BanInfo {
    /// The network; a single address is a /32.
    #[schema(value_type = String, example = "198.51.100.0/24")]
    pub network: Ipv4Net,
    /// `all` of its packets, or only `icmp`.
    #[schema(value_type = String, example = "all")]
    pub scope: BanScope,
    /// Start of the ban (Unix seconds).
    pub since: u64,
}

/// Bans, sorted by network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BanList {
    /// The bans.
    pub bans: Vec<BanInfo>,
    /// Number of entries.
    pub count: usize,
}

/// Result of adding or lifting a ban.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BanChanged {
    /// The network.
    #[schema(value_type = String, example = "198.51.100.0/24")]
    pub network: Ipv4Net,
    /// `all` of its packets, or only `icmp`.
    #[schema(value_type = String, example = "all")]
    pub scope: BanScope,
    /// Whether the ban is now active.
    pub banned: bool,
}

/// An unknown host: a source address in an IPoE network that belongs to no session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WaitingSource {
    /// Source address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// MAC address.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// Access port and VLAN tags on which it was last seen.
    pub interface: String,
    /// Redundancy group whose active node saw it.
    pub group: String,
    /// First seen (Unix seconds).
    pub first_seen: u64,
    /// Last seen (Unix seconds).
    pub last_seen: u64,
}

/// Unknown hosts awaiting authorisation, sorted by group and address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WaitingList {
    /// The hosts.
    pub sources: Vec<WaitingSource>,
    /// Number of entries.
    pub count: usize,
}
