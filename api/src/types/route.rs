//! Static routes of the configuration.

use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use utoipa::ToSchema;

/// A static route, the same on every data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StaticRouteInfo {
    /// Route ID: the destination with `-` instead of the slash, followed by `@100` for routing table 100.
    #[schema(example = "192.0.2.0-24")]
    pub id: String,
    /// Destination network.
    #[schema(example = "192.0.2.0/24")]
    pub destination: String,
    /// Next hop.
    pub gateway: String,
    /// Linux interface name; if absent, the interface that reaches the next hop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interface: Option<String>,
    /// Kernel routing table; 0 is `main`.
    #[serde(default)]
    pub fib: u32,
    /// Route metric.
    pub metric: u32,
    /// Whether the route is enabled.
    pub enabled: bool,
    /// Free-text description.
    pub description: String,
    /// Whether the route is in the responding node's kernel; absent on a witness and in the response to a change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installed: Option<bool>,
}

/// All static routes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StaticRouteList {
    /// Name of the responding node.
    pub node: String,
    /// Entries, sorted by destination.
    pub routes: Vec<StaticRouteInfo>,
    /// Number of entries.
    pub count: usize,
}

/// Creates or replaces a static route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StaticRouteRequest {
    /// Destination network, or `default`.
    #[schema(example = "192.0.2.0/24")]
    pub destination: String,
    /// Next hop, on a network directly connected to the data nodes.
    #[schema(value_type = String)]
    pub gateway: IpAddr,
    /// Linux interface name, the same on every data node. Default: the interface that reaches the next hop.
    #[serde(default)]
    pub interface: Option<String>,
    /// Kernel routing table; 0 is `main`. The host's policy rules (`ip rule`) select the traffic for other tables.
    #[serde(default)]
    pub fib: u32,
    /// Route metric; the lowest wins among routes to the same destination.
    #[serde(default)]
    pub metric: u32,
    /// Whether the route is enabled.
    #[serde(default = "yes")]
    pub enabled: bool,
    /// Free-text description.
    #[serde(default)]
    #[schema(max_length = 255)]
    pub description: String,
}

fn yes() -> bool {
    true
}
