//! Static routes.

use super::Configuration;
use super::node::{INVALID_LINK_NAME, is_link_name};
use crate::{Address, FieldError, Section};
use ipnet::IpNet;
use model::{Pool, StaticRoute};
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use utoipa::ToSchema;

pub(crate) const SECTIONS: &[Section] = &[Section {
    is_host_specific: true,
    errors: |config, pools| {
        let mut errors = config.route_errors();
        errors.extend(config.route_pool_conflicts(pools));
        errors
    },
    ..Section::new("routes")
}];

/// Maximum number of static routes; use a routing protocol for more.
const ROUTES_MAX: usize = 1024;
/// Error message for an invalid route key.
const INVALID_DESTINATION: &str = "is not a network such as 192.0.2.0/24 with zero host bits, or 192.0.2.0/24@100 for another routing table";
/// The kernel's `local` routing table.
const LOCAL: u32 = 255;
/// Error message for an address that [`router`] rejects.
pub(super) const INVALID_NEXT_HOP: &str = "is not a valid IPv4 next hop";

/// A static route, installed on every data node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RouteConfig {
    /// Next hop, on a network directly connected to the data nodes. A link-local one needs `interface`.
    #[schema(value_type = String, example = "10.254.0.254")]
    pub gateway: Address,
    /// Linux interface name, the same on every data node. Default: the interface that reaches the next hop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "eth2")]
    pub interface: Option<String>,
    /// Route metric; the lowest wins among routes to the same destination.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub metric: u32,
    /// Whether the route is installed; default true.
    #[serde(default = "yes", skip_serializing_if = "Clone::clone")]
    pub enabled: bool,
    /// Free-text description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schema(max_length = 255)]
    pub description: String,
}

fn yes() -> bool {
    true
}

/// Returns a route's key in the configuration.
#[must_use]
pub fn route_key(destination: IpNet, table: u32) -> String {
    match table {
        StaticRoute::MAIN => destination.to_string(),
        table => format!("{destination}@{table}"),
    }
}

impl Configuration {
    /// Returns the enabled static routes, sorted by key.
    #[must_use]
    pub fn static_routes(&self) -> Vec<StaticRoute> {
        let enabled = self.routes.iter().filter(|(_, route)| route.enabled);
        // The running configuration has been validated.
        enabled.filter_map(|(key, route)| route_of(key, route).ok()).collect()
    }

    /// Reports routes that would divert traffic from a pool's network.
    pub(super) fn route_pool_conflicts(&self, pools: &[Pool]) -> Vec<FieldError> {
        let mut errors = Vec::new();
        for key in self.routes.keys() {
            // A key with `@` does not parse, so only the routes of the main table are checked.
            let Ok(destination) = key.parse::<IpNet>() else { continue };
            let pool =
                pools.iter().find(|pool| pool.ip_networks().any(|net| net.contains(&destination)));
            if let Some(pool) = pool {
                let message = format!("is inside the network of pool {:?}", pool.name);
                errors.push(FieldError::new(super::path(&["routes", key]), message));
            }
        }
        errors
    }

    /// Validates the routes.
    pub(super) fn route_errors(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        if self.routes.len() > ROUTES_MAX {
            errors
                .push(FieldError::new("routes", format!("must have at most {ROUTES_MAX} entries")));
        }
        for (key, route) in &self.routes {
            if let Err((field, message)) = route_of(key, route) {
                let at = match field {
                    Some(field) => super::path(&["routes", key, field]),
                    None => super::path(&["routes", key]),
                };
                errors.push(FieldError::new(at, message));
            }
        }
        errors
    }
}

/// Parses a route's key into its destination and its routing table.
fn parse_route_key(key: &str) -> Option<(IpNet, u32)> {
    let (destination, table) = match key.split_once('@') {
        Some((destination, table)) => (destination, table.parse::<u32>().ok()?),
        None => (key, StaticRoute::MAIN),
    };
    let destination = destination.parse::<IpNet>().ok()?.trunc();
    // Require the canonical form, so that a network has only one key.
    if route_key(destination, table) != key {
        return None;
    }
    Some((destination, table))
}

/// Converts a route to the domain type. The error has the invalid field, or `None` for the key, and the message.
fn route_of(
    key: &str,
    route: &RouteConfig,
) -> Result<StaticRoute, (Option<&'static str>, &'static str)> {
    let (destination, table) = parse_route_key(key).ok_or((None, INVALID_DESTINATION))?;
    // Table 0 means "unspecified", and the kernel keeps the routes to the host's own addresses in `local`.
    if [0, LOCAL].contains(&table) {
        return Err((None, "uses a routing table that the kernel reserves"));
    }
    if route.interface.as_ref().is_some_and(|name| !is_link_name(name)) {
        return Err((Some("interface"), INVALID_LINK_NAME));
    }

    let gateway = match destination {
        IpNet::V4(_) => {
            IpAddr::V4(router(&route.gateway).ok_or((Some("gateway"), INVALID_NEXT_HOP))?)
        }
        IpNet::V6(_) => {
            let Some(gateway) = ipv6_router(&route.gateway) else {
                return Err((Some("gateway"), "is not a valid IPv6 next hop"));
            };
            // The same link-local address can exist on every interface.
            if gateway.is_unicast_link_local() && route.interface.is_none() {
                return Err((Some("interface"), "is required for a link-local next hop"));
            }
            IpAddr::V6(gateway)
        }
    };
    // The kernel gives an IPv6 route with metric 0 its default metric. Using that value here makes the route equal to
    // the one that the kernel reports.
    let metric = if gateway.is_ipv6() && route.metric == 0 {
        StaticRoute::DEFAULT_METRIC6
    } else {
        route.metric
    };
    Ok(StaticRoute { destination, gateway, metric, interface: route.interface.clone(), table })
}

/// Parses the IPv4 address of a next hop.
pub(super) fn router(address: &Address) -> Option<Ipv4Addr> {
    let IpAddr::V4(address) = address.get()? else { return None };
    let is_multicast_or_reserved = address.octets()[0] >= 224;
    if address.is_unspecified() || address.is_loopback() || is_multicast_or_reserved {
        return None;
    }
    Some(address)
}

/// Parses the IPv6 address of a next hop.
fn ipv6_router(address: &Address) -> Option<Ipv6Addr> {
    let IpAddr::V6(address) = address.get()? else { return None };
    if address.is_unspecified() || address.is_loopback() || address.is_multicast() {
        return None;
    }
    Some(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_enabled_routes_are_installed() {
        let tree = json!({"routes": {
            "0.0.0.0/0": {"gateway": "10.0.0.1", "metric": 50},
            "0.0.0.0/0@100": {"gateway": "10.0.0.3", "interface": "eth2"},
            "192.0.2.0/24": {"gateway": "10.0.0.2", "enabled": false},
        }});
        let config = Configuration::check(&tree).expect("valid");
        let routes = config.static_routes();
        assert_eq!((routes.len(), routes[0].metric, routes[0].table), (2, 50, StaticRoute::MAIN));
        assert_eq!((routes[1].interface.as_deref(), routes[1].table), (Some("eth2"), 100));
        assert_eq!(serde_json::to_value(&config).expect("serialisable"), tree);
    }

    #[test]
    fn a_route_inside_a_pool_is_rejected() {
        let tree = json!({
            "groups": {"south": {
                "vrid": 51, "core_address": "10.0.0.1/24", "ac_name": "ac", "services": ["dhcp"]
            }},
            "pools": {"home": {
                "group": "south", "service": "dhcp", "range": "100.64.0.2-100.64.0.250",
                "prefix_len": 24, "gateway": "100.64.0.1"
            }},
            "routes": {
                "100.64.0.128/25": {"gateway": "10.0.0.9"}, "100.64.0.0/10": {"gateway": "10.0.0.9"}
            },
        });
        let errors = Configuration::check(&tree).expect_err("must be refused");
        let paths: Vec<_> = errors.iter().map(|e| e.path.as_str()).collect();
        assert_eq!(paths, ["routes.\"100.64.0.128/25\""]);
    }

    #[test]
    fn route_errors_name_the_destination() {
        let tree = json!({"routes": {
            "192.0.2.1/24": {"gateway": "10.0.0.1"},
            "192.0.2.7": {"gateway": "10.0.0.1"},
            "2001:db8:1::/48": {"gateway": "10.0.0.1"},
            "2001:db8:2::/48": {"gateway": "fe80::1"},
            "2001:db8:3::/48": {"gateway": "fe80::1", "interface": "eth2"},
            "198.51.100.0/24": {"gateway": "127.0.0.1"},
            "198.51.100.0/24@254": {"gateway": "10.0.0.1"},
            "198.51.100.0/24@255": {"gateway": "10.0.0.1"},
            "198.51.100.0/24@7": {"gateway": "10.0.0.1", "interface": "eth 2"},
        }});
        let errors = Configuration::check(&tree).expect_err("must be refused");
        let paths: Vec<_> = errors.iter().map(|e| e.path.as_str()).collect();
        let want = [
            "routes.\"192.0.2.1/24\"",
            "routes.\"192.0.2.7\"",
            "routes.\"198.51.100.0/24\".gateway",
            "routes.\"198.51.100.0/24@254\"",
            "routes.\"198.51.100.0/24@255\"",
            "routes.\"198.51.100.0/24@7\".interface",
            "routes.\"2001:db8:1::/48\".gateway",
            "routes.\"2001:db8:2::/48\".interface",
        ];
        assert_eq!(paths, want);
    }
}
