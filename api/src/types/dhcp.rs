//! DHCP in the AiFw dialect, whose subnets are the pools with the service `dhcp`.

use super::FieldError;
use model::{MacAddr, SessionId};
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;
use utoipa::ToSchema;

/// Status of the DHCP server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DhcpStatus {
    /// Whether every group that serves DHCP has an active node.
    pub running: bool,
    /// Version of the daemon.
    pub version: String,
    /// Daemon uptime of the responding node, in seconds.
    pub uptime: u64,
    /// Number of DHCP pools.
    pub total_subnets: usize,
    /// Number of reservations.
    pub total_reservations: usize,
    /// Number of active leases.
    pub active_leases: u64,
    /// High availability status.
    pub ha: DhcpHaStatus,
    /// Utilisation of each pool.
    pub pool_stats: Vec<DhcpPoolStats>,
}

/// DHCP high availability status. Leases are replicated through the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DhcpHaStatus {
    /// Always `raft`.
    #[schema(example = "raft")]
    pub mode: String,
    /// Raft role of the responding node: `leader` or `follower`.
    pub role: String,
    /// Number of reachable members out of the total.
    #[schema(example = "3/3 reachable")]
    pub peer_state: String,
    /// Whether there is a leader and every member is reachable.
    pub healthy: bool,
}

/// The cluster members that replicate the leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DhcpHaConfig {
    /// Always `raft`.
    pub mode: String,
    /// Name of the responding node.
    pub node_id: String,
    /// The other members, by name.
    pub peers: Vec<String>,
}

/// Utilisation of a pool.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DhcpPoolStats {
    /// Pool name.
    pub id: String,
    /// Network of the pool.
    #[schema(example = "100.65.0.0/16")]
    pub subnet: String,
    /// Number of addresses in the range.
    pub total: u64,
    /// Number of addresses that are leased, reserved or in quarantine.
    pub allocated: u64,
    /// Number of addresses available for dynamic assignment.
    pub available: u64,
    /// Allocated addresses, in percent.
    pub utilization: f64,
}

/// Utilisation of all pools.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DhcpPoolStatsList {
    /// Entries, sorted by name.
    pub pools: Vec<DhcpPoolStats>,
    /// Number of entries.
    pub count: usize,
}

/// Settings common to all DHCP pools. An update applies to every pool; absent fields are unchanged, and an empty string
/// or list clears a value.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
pub struct DhcpV4Config {
    /// Whether any group serves DHCP. Change it in `groups.*.services` of the configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Always empty: DHCP listens on all access ports of the groups that serve it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interfaces: Option<Vec<String>>,
    /// Always true: a request for a wrong address gets a DHCPNAK.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub authoritative: Option<bool>,
    /// Always true: relay agents on a pool's network are served, and for a relayed pool those listed in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accept_relayed: Option<bool>,
    /// Always 0: there is no separate rate limit for relay agents.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay_rate_limit_burst: Option<u32>,
    /// Always 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay_rate_limit_pps: Option<f64>,
    /// Lease time in seconds; absent when the pools differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 10, maximum = 2_592_000)]
    pub default_lease_time: Option<u32>,
    /// Always equal to `default_lease_time`: the lease time that a client requests is ignored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_lease_time: Option<u32>,
    /// DNS servers; absent when the pools differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, max_items = 4)]
    pub dns_servers: Option<Vec<Ipv4Addr>>,
    /// Domain name (option 15).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain_name: Option<String>,
    /// Domain search list (option 119).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub domain_search: Option<Vec<String>>,
    /// NTP servers (option 42).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub ntp_servers: Option<Vec<Ipv4Addr>>,
    /// NetBIOS name servers (option 44).
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub wins_servers: Option<Vec<Ipv4Addr>>,
    /// TFTP server address for network boot (option 66 and `siaddr`). A host name set in the configuration is returned
    /// too, and may be sent back unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_server: Option<String>,
    /// Name of the boot file (option 67).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot_filename: Option<String>,
    /// Log level of the responding node, set by `bngd --log`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "info")]
    pub log_level: Option<String>,
    /// `text`, or `json` with `bngd --log-json`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(example = "text")]
    pub log_format: Option<String>,
    /// Port of this API, set in the node's `bngd.toml`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_port: Option<u16>,
    /// Always 1: one worker per group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub workers: Option<u32>,
}

/// Returns whether a field is absent from the request or equal to its current value.
fn is_unchanged<T: PartialEq>(requested: Option<&T>, current: Option<&T>) -> bool {
    requested.is_none() || requested == current
}

/// A condition that a request field must meet.
struct Constraint {
    field: &'static str,
    holds: bool,
    message: &'static str,
}

fn require(field: &'static str, holds: bool, message: &'static str) -> Constraint {
    Constraint { field, holds, message }
}

/// Returns an error for each failed constraint.
fn check_all(constraints: &[Constraint]) -> Result<(), Vec<FieldError>> {
    let failed = constraints.iter().filter(|constraint| !constraint.holds);
    let errors: Vec<_> =
        failed.map(|failed| FieldError::new(failed.field, failed.message)).collect();
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

impl DhcpV4Config {
    /// Rejects changes to read-only fields; `current` holds their current values.
    ///
    /// # Errors
    /// One error for each such field.
    pub fn check(&self, current: &Self) -> Result<(), Vec<FieldError>> {
        macro_rules! read_only {
            ($field:ident, $why:literal) => {
                require(
                    stringify!($field),
                    is_unchanged(self.$field.as_ref(), current.$field.as_ref()),
                    $why,
                )
            };
        }
        let lease = self.default_lease_time.or(current.default_lease_time);
        let server = self.next_server.as_deref().unwrap_or_default();
        // A client may send back the value that it read, so the current value is accepted whatever its form.
        let is_valid_server = server.is_empty()
            || server.parse::<Ipv4Addr>().is_ok()
            || self.next_server == current.next_server;
        check_all(&[
            read_only!(enabled, "add or remove `dhcp` in groups.*.services"),
            read_only!(
                interfaces,
                "is always empty: DHCP listens on all access ports of its groups"
            ),
            read_only!(authoritative, "is always true"),
            read_only!(accept_relayed, "is always true"),
            read_only!(
                relay_rate_limit_burst,
                "is always 0: there is no rate limit for relay agents"
            ),
            read_only!(
                relay_rate_limit_pps,
                "is always 0: there is no rate limit for relay agents"
            ),
            read_only!(log_level, "is set by `bngd --log` on each node"),
            read_only!(log_format, "is set by `bngd --log-json` on each node"),
            read_only!(api_port, "is set in `bngd.toml` on each node"),
            read_only!(workers, "is always 1"),
            require(
                "max_lease_time",
                is_unchanged(self.max_lease_time.as_ref(), lease.as_ref()),
                "is always default_lease_time: every lease lasts that long",
            ),
            require("next_server", is_valid_server, "is not an IPv4 address"),
        ])
    }
}

/// A custom DHCP option of a pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DhcpOption {
    /// Option code.
    #[schema(example = 150)]
    pub code: u8,
    /// Value type: `ip`, `ips`, `string`, `u8`, `u16`, `u32` or `hex`.
    #[schema(example = "ip")]
    pub value_type: String,
    /// The value; separate multiple addresses with commas.
    #[schema(example = "192.0.2.9")]
    pub value: String,
}

/// A DHCP pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DhcpSubnet {
    /// The pool's name.
    pub id: String,
    /// Network of the pool.
    #[schema(example = "100.65.0.0/16")]
    pub network: String,
    /// First address of the range.
    #[schema(value_type = String, format = Ipv4)]
    pub pool_start: Ipv4Addr,
    /// Last address of the range.
    #[schema(value_type = String, format = Ipv4)]
    pub pool_end: Ipv4Addr,
    /// Router and server identifier.
    #[schema(value_type = String, format = Ipv4)]
    pub gateway: Ipv4Addr,
    /// DNS servers.
    #[schema(value_type = Vec<String>)]
    pub dns_servers: Vec<Ipv4Addr>,
    /// Lease time in seconds.
    pub lease_time: u32,
    /// Redundancy group that serves the pool.
    pub group: String,
    /// Whether the group serves DHCP.
    pub enabled: bool,
    /// Number of reservations.
    pub reservations: usize,
    /// Always `address`.
    pub subnet_type: String,
    /// The same as `lease_time`.
    pub max_lease_time: u32,
    /// Renewal time T1 in seconds (option 58).
    pub renewal_time: u32,
    /// Rebinding time T2 in seconds (option 59).
    pub rebinding_time: u32,
    /// Pool-specific domain name (option 15).
    pub domain_name: Option<String>,
    /// Pool-specific NTP servers (option 42).
    #[schema(value_type = Vec<String>)]
    pub ntp_servers: Vec<Ipv4Addr>,
    /// All other pool-specific options.
    pub options: Vec<DhcpOption>,
    /// Free-text description.
    pub description: String,
    /// Trusted relay agents of a relayed pool, from `pools.*.relays` of the configuration. Empty for other pools, where
    /// every relay agent on the network is served.
    pub trusted_relays: Vec<String>,
}

/// All DHCP pools.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DhcpSubnetList {
    /// Entries, sorted by name.
    pub subnets: Vec<DhcpSubnet>,
    /// Number of entries.
    pub count: usize,
}

/// Creates or updates a DHCP pool. Absent fields are unchanged, as are rates, NAT and reservations; an empty string or
/// list clears a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DhcpSubnetRequest {
    /// Name of a new pool; derived from the network if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 64)]
    pub name: Option<String>,
    /// Network of the pool.
    #[schema(example = "100.65.0.0/16")]
    pub network: String,
    /// First address of the range.
    #[schema(value_type = String, format = Ipv4)]
    pub pool_start: Ipv4Addr,
    /// Last address of the range.
    #[schema(value_type = String, format = Ipv4)]
    pub pool_end: Ipv4Addr,
    /// Router and server identifier, outside the range.
    #[schema(value_type = String, format = Ipv4)]
    pub gateway: Ipv4Addr,
    /// DNS servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>, max_items = 4)]
    pub dns_servers: Option<Vec<Ipv4Addr>>,
    /// Lease time in seconds; 3600 if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 10, maximum = 2_592_000)]
    pub lease_time: Option<u32>,
    /// Redundancy group; required if more than one serves DHCP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Renewal time T1 in seconds. 0 selects the global setting or, without one, half the lease time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renewal_time: Option<u32>,
    /// Rebinding time T2 in seconds. 0 selects the global setting or, without one, seven eighths of the lease time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebinding_time: Option<u32>,
    /// Domain name (option 15).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub domain_name: Option<String>,
    /// NTP servers (option 42).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<String>>)]
    pub ntp_servers: Option<Vec<Ipv4Addr>>,
    /// All other options; they replace the existing ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub options: Option<Vec<DhcpOption>>,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 255)]
    pub description: Option<String>,
    /// If given, must equal the lease time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_lease_time: Option<u32>,
    /// If given, must match whether the group serves DHCP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// If given, must be `address`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subnet_type: Option<String>,
    /// If given, must match the pool's relay agents, which are set in `pools.*.relays` of the configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_relays: Option<Vec<String>>,
    /// Must be absent: IPv6 is set in `pools.*.ipv6` of the configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred_time: Option<u32>,
    /// Must be absent, like `preferred_time`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delegated_length: Option<u8>,
}

impl DhcpSubnetRequest {
    /// Rejects read-only fields that differ from the pool's values: its lease time in seconds, whether its group serves
    /// DHCP, and its relay agents.
    ///
    /// # Errors
    /// One error for each such field.
    pub fn check(
        &self,
        lease_time: u32,
        serves: bool,
        relays: &[String],
    ) -> Result<(), Vec<FieldError>> {
        let has_type = self.subnet_type.as_ref().is_none_or(|kind| kind == Self::TYPE);
        let has_relays = self.trusted_relays.as_ref().is_none_or(|all| all.as_slice() == relays);
        check_all(&[
            require(
                "max_lease_time",
                is_unchanged(self.max_lease_time.as_ref(), Some(&lease_time)),
                "is always lease_time: every lease lasts that long",
            ),
            require(
                "enabled",
                is_unchanged(self.enabled.as_ref(), Some(&serves)),
                "follows `dhcp` in groups.*.services; to disable a pool, remove it",
            ),
            require(
                "subnet_type",
                has_type,
                "is always `address`; prefixes are set in pools.*.ipv6",
            ),
            require("trusted_relays", has_relays, "is set in pools.*.relays"),
            require("preferred_time", self.preferred_time.is_none(), "is set in pools.*.ipv6"),
            require("delegated_length", self.delegated_length.is_none(), "is set in pools.*.ipv6"),
        ])
    }

    /// The only supported subnet type.
    pub const TYPE: &str = "address";
}

/// A DHCP reservation: an address assigned to one client only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DhcpReservation {
    /// Reservation ID; equal to the address.
    pub id: String,
    /// Pool name.
    pub subnet_id: String,
    /// Reserved address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// MAC address, if it identifies the client.
    pub mac_address: Option<String>,
    /// Client identifier (option 61), if it identifies the client.
    pub client_id: Option<String>,
    /// Circuit ID (option 82), if it identifies the client.
    pub circuit_id: Option<String>,
    /// Host name, for display.
    pub hostname: String,
    /// Free-text description.
    pub description: String,
    /// `free`, `leased` by the reserved client, or `held` by another client until that one renews.
    #[schema(example = "leased")]
    pub state: String,
}

/// All reservations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DhcpReservationList {
    /// Entries, sorted by pool and address.
    pub reservations: Vec<DhcpReservation>,
    /// Number of entries.
    pub count: usize,
}

/// Creates or replaces a reservation. Exactly one of `mac_address`, `client_id` and `circuit_id` is required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DhcpReservationRequest {
    /// Pool name; default: the pool whose network contains the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subnet_id: Option<String>,
    /// Address to reserve. It must be in the pool's network, but may be outside its range.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// MAC address of the client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, example = "02:00:00:00:00:01")]
    pub mac_address: Option<MacAddr>,
    /// Client identifier (option 61), as text or in hex such as `0x01020000000001`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// Circuit ID (option 82), as text or in hex with the prefix `0x`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub circuit_id: Option<String>,
    /// Host name, for display.
    #[serde(default)]
    #[schema(max_length = 63)]
    pub hostname: String,
    /// Free-text description.
    #[serde(default)]
    #[schema(max_length = 255)]
    pub description: String,
}

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DhcpLease {
    /// Session ID.
    #[schema(value_type = u64)]
    pub session_id: SessionId,
    /// Leased address.
    #[schema(value_type = String, format = Ipv4)]
    pub ip_address: Ipv4Addr,
    /// MAC address of the client.
    #[schema(value_type = String)]
    pub mac_address: MacAddr,
    /// Host name sent by the client, or else the one in its reservation.
    pub hostname: String,
    /// Client identifier (option 61); empty when there is none.
    pub client_id: String,
    /// `active`, or `inactive` while the lease has no session. Expired leases are not listed.
    pub state: String,
    /// Lease time of the pool, in seconds.
    pub lease_time: u32,
    /// Session start time (Unix seconds).
    pub starts: u64,
    /// Expiry time (Unix seconds) unless the lease is renewed.
    pub expires: u64,
    /// Pool name.
    pub subnet: String,
    /// Whether the address is reserved for this client.
    pub reserved: bool,
}

/// A page of leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DhcpLeaseList {
    /// Leases, sorted by session ID.
    pub leases: Vec<DhcpLease>,
    /// Number of entries on this page.
    pub count: usize,
    /// Cursor for the next page; pass it as `after`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>)]
    pub next: Option<SessionId>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn read_only_fields_may_be_sent_back_unchanged() {
        let config = |server: &str| DhcpV4Config {
            next_server: Some(server.to_owned()),
            ..DhcpV4Config::default()
        };
        let current = config("boot.example");
        for (server, is_valid) in
            [("boot.example", true), ("192.0.2.9", true), ("", true), ("other.example", false)]
        {
            assert_eq!(config(server).check(&current).is_ok(), is_valid, "{server:?}");
        }

        let rows: &[(&[&str], bool)] =
            &[(&["100.65.8.1"], true), (&["100.65.8.2"], false), (&[], false)];
        for (relays, is_valid) in rows {
            let request = json!({
                "network": "100.65.8.0/24", "pool_start": "100.65.8.10", "pool_end": "100.65.8.250",
                "gateway": "100.65.8.1", "trusted_relays": relays,
            });
            let request: DhcpSubnetRequest = serde_json::from_value(request).unwrap();
            let checked = request.check(3600, true, &["100.65.8.1".to_owned()]);
            assert_eq!(checked.is_ok(), *is_valid, "{relays:?}");
        }
    }
}
