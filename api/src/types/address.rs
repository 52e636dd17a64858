//! Address pools, DHCP leases and CGNAT subscriber lookup.

use model::{GroupService, MacAddr, SessionId};
use serde::{Deserialize, Serialize};
pub use status::assignments::{LookupPeriod, NatHolder, NatHolders, NatRuleUse};
use std::net::Ipv4Addr;
use utoipa::{IntoParams, ToSchema};

/// An address pool and its utilisation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PoolInfo {
    /// Name.
    pub name: String,
    /// Redundancy group that serves the pool.
    pub group: String,
    /// `pppoe` or `dhcp`.
    #[schema(value_type = String, example = "pppoe")]
    pub service: GroupService,
    /// First and last address.
    #[schema(example = "100.64.0.2-100.64.255.254")]
    pub range: String,
    /// Further ranges.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extra_ranges: Vec<String>,
    /// Prefix length of the network.
    pub prefix_len: u8,
    /// Gateway address.
    #[schema(value_type = String, format = Ipv4)]
    pub gateway: Ipv4Addr,
    /// DNS servers.
    #[schema(value_type = Vec<String>)]
    pub dns: Vec<Ipv4Addr>,
    /// DHCP lease time in seconds.
    pub lease_s: u32,
    /// Default download rate in bits per second; 0 is unlimited.
    pub rate_down: u64,
    /// Default upload rate in bits per second; 0 is unlimited.
    pub rate_up: u64,
    /// Number of addresses in all ranges.
    pub total: u64,
    /// Number of addresses available for dynamic assignment.
    pub free: u64,
    /// Number of sessions that use the pool.
    pub sessions: u64,
    /// CGNAT port block usage; absent without NAT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nat: Option<super::network::CgnatPool>,
    /// Its place, from 1, among the pools that its group and service use for subscribers for whom no pool is named or
    /// selected. Absent if it takes no such subscribers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_order: Option<usize>,
    /// Whether PPPoE subscribers may use this DHCP pool too.
    #[serde(default)]
    pub pppoe: bool,
    /// Like `default_order`, for the PPPoE subscribers of a DHCP pool. They try the PPPoE pools first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pppoe_default_order: Option<usize>,
    /// Whether its sessions are in the walled garden.
    #[serde(default)]
    pub restricted: bool,
}

impl PoolInfo {
    /// Returns all ranges, separated by commas.
    #[must_use]
    pub fn ranges(&self) -> String {
        self.extra_ranges.iter().fold(self.range.clone(), |all, range| all + ", " + range)
    }
}

/// All pools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PoolList {
    /// Pools, sorted by name.
    pub pools: Vec<PoolInfo>,
    /// Number of entries.
    pub count: usize,
}

/// A DHCP lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaseInfo {
    /// Session ID.
    #[schema(value_type = u64)]
    pub id: SessionId,
    /// Leased address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// MAC address of the client.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// Host name sent by the client.
    pub hostname: String,
    /// Expiry time (Unix seconds) unless the lease is renewed.
    pub expires_at: u64,
    /// Access port and VLAN tags.
    pub interface: String,
    /// Redundancy group.
    pub group: String,
    /// Address pool.
    pub pool: String,
}

/// DHCP leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LeaseList {
    /// Leases, sorted by session ID.
    pub leases: Vec<LeaseInfo>,
    /// Number of leases on this page.
    pub count: usize,
    /// Cursor for the next page; pass it as `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub next: Option<SessionId>,
}

/// CGNAT lookup: finds the subscriber behind a public address and port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct NatQuery {
    /// Public port; all subscribers behind the address if absent.
    pub port: Option<u16>,
    /// Time of use: Unix seconds, ISO 8601 with an optional offset or zone name, or as in a mail header or web log. All
    /// of it is searched: `14:05` is a minute, and a date is a day. Running and recent sessions if absent.
    #[param(example = "2026-11-02 14:05 Europe/Berlin")]
    pub at: Option<String>,
    /// Time zone of an `at` that names none; default: `system.timezone`. Without any zone, the request is refused.
    #[param(example = "Europe/Berlin")]
    pub zone: Option<String>,
}

/// An encrypted file of the assignment log. A backup has one on each line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AssignmentArchive {
    /// Its first second, revision and end.
    #[schema(example = "1798502400_5120_1798588800")]
    pub name: String,
    /// The encrypted content, in Base64.
    pub content: String,
}

impl AssignmentArchive {
    /// Largest size as JSON.
    pub const BYTES_MAX: usize = 128 << 20;
}

/// Asks for the next file of the assignment log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AssignmentBackupRequest {
    /// The backup key.
    #[schema(value_type = String)]
    pub key: model::Secret,
    /// The name of the previous file; absent for the first.
    pub after: Option<String>,
}

/// The next file of the assignment log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AssignmentBackup {
    /// Absent after the last.
    pub file: Option<AssignmentArchive>,
}

/// The result of restoring a file of the assignment log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AssignmentsRestored {
    /// False if the node's log already covers the file's time.
    pub stored: bool,
}
