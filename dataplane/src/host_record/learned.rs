//! Addresses and routes that the host has learned from a network, or that other programs have put on a port.

use crate::error::DataplaneError;
use crate::interfaces::settings::Link;
use crate::sys::rtnl::STATIC_ROUTE_PROTOCOL;
use crate::sys::tool::IP;
use ipnet::IpNet;
use serde::Deserialize;
use std::net::IpAddr;

/// An address on the Internet, for a route lookup. Nothing is sent to it.
const INTERNET_HOST: [u8; 4] = [9, 9, 9, 9];

/// The addresses and routes that other programs have configured on an access port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForeignConfig {
    /// The addresses, without link-local ones.
    pub addresses: Vec<IpNet>,
    /// The destinations of default routes, and of routes from DHCP or router advertisements.
    pub routes: Vec<String>,
    /// Whether one of those routes takes the IPv4 traffic to the Internet.
    pub diverts_internet: bool,
}

#[derive(Deserialize)]
struct Route {
    dst: String,
    protocol: Option<String>,
}

pub(super) fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

/// Returns what other programs have configured on an access port.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn foreign_config(port: &Link) -> Result<ForeignConfig, DataplaneError> {
    let mut found = ForeignConfig::default();
    for (address, is_ours) in &port.addresses {
        if !is_ours && !is_link_local(address.addr()) {
            found.addresses.push(*address);
        }
    }
    let to_internet = crate::host::lookup_route(INTERNET_HOST.into()).await?;
    let leads_to_internet =
        to_internet.is_some_and(|route| route.interface.as_ref() == Some(&port.name));
    // A listing visits every route, which is slow with a full BGP table. Without any address, not even a link-local
    // one, a port learns no route.
    if port.addresses.is_empty() && !leads_to_internet {
        return Ok(found);
    }

    let ours = Some(STATIC_ROUTE_PROTOCOL.to_string());
    for [family, key, value] in [
        ["-4", "to", "default"],
        ["-4", "proto", "dhcp"],
        ["-6", "to", "default"],
        ["-6", "proto", "ra"],
    ] {
        let args = ["-json", family, "route", "show", "dev", port.name.as_str(), key, value];
        let listed = IP.run(&args, "").await?;
        for route in serde_json::from_str::<Vec<Route>>(&listed).unwrap_or_default() {
            if route.protocol == ours || found.routes.contains(&route.dst) {
                continue;
            }
            found.diverts_internet |= family == "-4" && leads_to_internet;
            found.routes.push(route.dst);
        }
    }
    Ok(found)
}

/// Returns the IPv4 addresses of an interface that have a lifetime, as those from a DHCP server have.
///
/// # Errors
/// If `ip` is missing or fails.
pub async fn leased_addresses(interface: &str) -> Result<Vec<IpAddr>, DataplaneError> {
    let args = ["-oneline", "-4", "address", "show", "dev", interface, "dynamic"];
    let listed = IP.run(&args, "").await?;
    // The address is the fourth word, after the index, the name and `inet`.
    let words = listed.lines().filter_map(|line| line.split_whitespace().nth(3));
    Ok(words.filter_map(|word| word.split('/').next()?.parse().ok()).collect())
}
