//! The request that bootstraps a new cluster.

mod lists;
mod plan;

pub use plan::InitPlan;
pub(in crate::types) use plan::plan_subscriber;

use crate::types::config::{Configuration, Ipv6Config};
use model::Secret;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// Initial settings of a new cluster. `bngctl cluster init` reads the same structure from TOML.
///
/// Addresses, ranges and services are plain strings, so that validation can report all errors at once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct InitRequest {
    /// Display name of the cluster.
    #[schema(example = "south")]
    pub cluster_name: String,
    /// The first API user; gets the role `admin`.
    pub admin: AdminInit,
    /// Initial configuration, in the format of `bngctl config show`: groups, pools, RADIUS servers, firewall and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Configuration>)]
    pub config: Option<Value>,
    /// Redundancy groups, if there is no `config`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<GroupInit>,
    /// Address pools, if there is no `config`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<PoolInit>,
    /// Local users, authenticated without RADIUS.
    #[serde(default)]
    pub subscribers: Vec<SubscriberInit>,
}

/// The first API user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdminInit {
    /// Login name.
    pub username: String,
    /// Password, 8 to 128 characters; only its hash is stored. `bngctl cluster init` generates a missing one.
    #[serde(default)]
    #[schema(value_type = String, format = Password, required = true)]
    pub password: Secret,
}

/// A redundancy group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupInit {
    /// Name.
    pub name: String,
    /// Virtual router ID (VRID), 1 to 255; unique among groups.
    pub vrid: u32,
    /// Virtual IP address on the core network, with prefix length. It moves with the group on failover.
    #[schema(example = "10.0.0.1/24")]
    pub core_address: String,
    /// AC-Name in PADO and PADS.
    pub ac_name: String,
    /// `pppoe`, `dhcp` or both.
    pub services: Vec<String>,
    /// Names of the preferred active nodes, most preferred first.
    #[serde(default)]
    pub preferred: Vec<String>,
}

/// An address pool.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PoolInit {
    /// Name.
    pub name: String,
    /// Redundancy group that serves the pool.
    pub group: String,
    /// `pppoe` or `dhcp`.
    pub service: String,
    /// First and last address.
    #[schema(example = "100.64.0.2-100.64.255.254")]
    pub range: String,
    /// Further ranges. Those of a DHCP pool are in the gateway's network; those of a PPPoE pool may be anywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 16)]
    pub extra_ranges: Vec<String>,
    /// Prefix length of the network.
    pub prefix_len: u32,
    /// The gateway, outside the range.
    #[schema(example = "100.64.0.1")]
    pub gateway: String,
    /// DNS servers.
    #[serde(default)]
    pub dns: Vec<String>,
    /// DHCP lease time in seconds.
    #[serde(default = "lease_default_s")]
    pub lease_s: u32,
    /// CGNAT, for a pool of private addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nat: Option<NatInit>,
    /// Default rate for subscribers without their own; unlimited if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<RateInit>,
    /// IPv6 (dual stack) for the pool's subscribers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Ipv6Config>,
}

fn lease_default_s() -> u32 {
    3600
}

/// CGNAT with port block allocation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NatInit {
    /// Range of public addresses.
    #[schema(example = "203.0.113.0-203.0.113.63")]
    pub public: String,
    /// Number of ports in a subscriber's block, 16 to 32768.
    pub ports_per_block: u32,
    /// Number of further blocks that a subscriber may get when it runs out of ports.
    #[serde(default = "crate::types::config::NatConfig::default_extra_blocks")]
    #[schema(maximum = 3, default = 1)]
    pub extra_blocks: u8,
}

/// Bits per second in each direction, 0 for unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RateInit {
    /// Download rate.
    #[serde(deserialize_with = "super::rate::bps")]
    pub down_bps: u64,
    /// Upload rate.
    #[serde(deserialize_with = "super::rate::bps")]
    pub up_bps: u64,
}

/// A local PPPoE user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SubscriberInit {
    /// PPP user name.
    pub username: String,
    /// Password; stored in recoverable form because CHAP requires it (RFC 1994 §2.2). `bngctl cluster init` generates a
    /// missing one.
    #[serde(default)]
    #[schema(value_type = String, format = Password, required = true)]
    pub password: Secret,
    /// Overrides the pool's rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<RateInit>,
    /// A fixed address, inside a pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// A pool other than the group's first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
}
