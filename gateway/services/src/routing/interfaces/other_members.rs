//! Rejects routes and addresses that would divert traffic to other cluster members. Undoing such a change would need
//! the quorum that it breaks.

use super::Refusal;
use dataplane::{Link, host};
use ipnet::IpNet;
use model::{LinkSettings, StaticRoute};
use raft_store::State;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The metric of a connected IPv6 network.
const CONNECTED_METRIC6: u32 = 256;

/// Another member and this machine's route to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherMember {
    name: String,
    address: IpAddr,
    /// Prefix length of the connected network or route that reaches it, if any.
    route_len: Option<u8>,
    /// Whether the host configured that network, rather than this daemon.
    is_host_network: bool,
}

/// Returns the other members, considering only connected networks. A route does not count, since this daemon may have
/// installed it.
pub(super) fn others(state: &State, node_name: &str, links: &[Link]) -> Vec<OtherMember> {
    let mut members = Vec::new();
    for node in state.nodes().filter(|node| node.name != node_name) {
        let address = node.raft_addr.ip();
        let host_len = connected_len(links, address, false);
        members.push(OtherMember {
            name: node.name.clone(),
            address,
            route_len: host_len.or_else(|| connected_len(links, address, true)),
            is_host_network: host_len.is_some(),
        });
    }
    members
}

/// Returns the longest prefix of a connected network that contains `address`. It considers the networks that this
/// daemon added if `is_managed`, and otherwise the host's own.
fn connected_len(links: &[Link], address: IpAddr, is_managed: bool) -> Option<u8> {
    let nets = links.iter().flat_map(|link| &link.addresses);
    let nets = nets.filter(|(net, ours)| **ours == is_managed && net.contains(&address));
    nets.map(|(net, _)| net.prefix_len()).max()
}

/// Like `others`, but also considers the current routes through gateways.
pub async fn others_with_routes(
    state: &State,
    node_name: &str,
    links: &[Link],
) -> Vec<OtherMember> {
    let mut members = others(state, node_name, links);
    for member in &mut members {
        if member.route_len.is_none() {
            // If the lookup fails, assume the default route.
            member.route_len = host::route_prefix_len(member.address).await.unwrap_or(Some(0));
        }
    }
    members
}

/// Returns the reason if `route` would divert traffic to a member.
pub fn diverts(route: &StaticRoute, members: &[OtherMember]) -> Option<String> {
    if route.table != StaticRoute::MAIN {
        return None;
    }
    let len = route.destination.prefix_len();
    let connected_metric = if route.destination.addr().is_ipv4() { 0 } else { CONNECTED_METRIC6 };
    for member in members {
        let Some(route_len) = member.route_len else { continue };
        // The older of two equal routes wins, and the kernel recreates a connected route when its interface comes up.
        let wins_tie = len == route_len && len > 0 && route.metric <= connected_metric;
        let takes_precedence = len > route_len || wins_tie;
        if takes_precedence && route.destination.contains(&member.address) {
            return Some(member.diversion_message());
        }
    }
    None
}

/// Removes addresses that would divert traffic to other members from `desired`, and returns them.
pub fn remove_diverting_addresses(
    desired: &mut [LinkSettings],
    links: &[Link],
    members: &[OtherMember],
) -> BTreeSet<Refusal> {
    let mut refused = BTreeSet::new();
    for settings in desired {
        let interface = &settings.name;
        let link = links.iter().find(|link| link.name == *interface);
        settings.addresses.retain(|net| {
            let why = members.iter().find_map(|member| member.diverted_by(*net, link));
            let Some(why) = why else { return true };
            let why = format!("{net} {why}");
            refused.insert(Refusal { interface: interface.clone(), setting: "addresses", why });
            false
        });
    }
    refused
}

impl OtherMember {
    /// Returns the reason if address `net` on `link` would divert traffic to this member.
    fn diverted_by(&self, net: IpNet, link: Option<&Link>) -> Option<String> {
        if net.addr() == self.address {
            return Some(format!("is the address of member {:?}", self.name));
        }
        if !net.contains(&self.address) {
            return None;
        }
        let len = net.prefix_len();
        let route_len = self.route_len?;
        // A second interface in the same subnet takes precedence after the first interface flaps.
        let wins_tie = len == route_len && !link.is_some_and(|link| self.is_reached_by(link, len));
        if len > route_len || wins_tie { Some(self.diversion_message()) } else { None }
    }

    /// Returns whether this member is already reached through a network of `link` with the prefix length `len`.
    fn is_reached_by(&self, link: &Link, len: u8) -> bool {
        link.addresses.iter().any(|(net, ours)| {
            // A managed address that was added while the host's own interface was down does not count once that
            // interface is back.
            let is_superseded = *ours && self.is_host_network;
            net.prefix_len() == len && net.contains(&self.address) && !is_superseded
        })
    }

    fn diversion_message(&self) -> String {
        format!("would divert traffic to member {:?} at {}", self.name, self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn member(name: &str, address: &str, route_len: Option<u8>) -> OtherMember {
        let (name, address) = (name.into(), address.parse().unwrap());
        OtherMember { name, address, route_len, is_host_network: route_len.is_some() }
    }

    #[test]
    fn static_route_cannot_override_the_route_to_a_member() {
        let members = [
            member("bng2", "10.255.0.2", Some(24)),
            member("witness", "192.0.2.77", Some(0)),
            member("away", "198.51.100.7", None),
        ];
        for (destination, metric, table, is_refused) in [
            ("10.255.0.0/25", 5, StaticRoute::MAIN, true),
            ("10.255.0.2/32", 0, StaticRoute::MAIN, true),
            ("10.255.0.0/24", 0, StaticRoute::MAIN, true),
            ("10.255.0.0/24", 5, StaticRoute::MAIN, false),
            ("10.255.0.0/25", 0, 100, false),
            ("10.255.0.128/25", 0, StaticRoute::MAIN, false),
            ("10.0.0.0/8", 0, StaticRoute::MAIN, false),
            ("0.0.0.0/0", 0, StaticRoute::MAIN, false),
            ("192.0.2.0/24", 0, StaticRoute::MAIN, true),
            ("198.51.100.0/24", 0, StaticRoute::MAIN, false),
        ] {
            let route = StaticRoute {
                destination: destination.parse().unwrap(),
                gateway: Ipv4Addr::new(10, 0, 0, 9).into(),
                metric,
                interface: None,
                table,
            };
            let why = diverts(&route, &members);
            assert_eq!(why.is_some(), is_refused, "{destination} {metric} {table}: {why:?}");
        }
    }

    #[test]
    fn address_cannot_duplicate_or_divert_a_member() {
        let address: IpNet = "10.255.0.1/24".parse().unwrap();
        let addresses = [(address, false)].into();
        let eth0 = Link { name: "eth0".into(), addresses, ..Link::default() };
        let members =
            [member("bng2", "10.255.0.2", Some(24)), member("away", "198.51.100.7", None)];
        for (interface, address, is_refused) in [
            ("eth0", "10.255.0.9/24", false),
            ("eth0", "10.255.0.9/25", true),
            ("eth0", "10.255.0.2/24", true),
            ("eth3", "10.255.0.9/24", true),
            ("eth3", "10.255.0.9/16", false),
            ("eth3", "10.255.0.200/25", false),
            ("eth3", "198.51.100.7/32", true),
            ("eth3", "198.51.100.8/24", false),
        ] {
            let addresses = vec![address.parse().unwrap()];
            let settings =
                LinkSettings { name: interface.into(), addresses, ..LinkSettings::default() };
            let mut desired = [settings];
            let refused =
                remove_diverting_addresses(&mut desired, std::slice::from_ref(&eth0), &members);
            assert_eq!(refused.len(), usize::from(is_refused), "{interface} {address}");
            assert_eq!(desired[0].addresses.is_empty(), is_refused, "{interface} {address}");
        }
    }
}
