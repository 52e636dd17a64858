//! Other members of the cluster, and settings that would lead packets for them elsewhere: it takes a majority to take such settings back.

use super::Refusal;
use dataplane::{Link, host};
use ipnet::IpNet;
use model::{LinkSettings, Node, StaticRoute};
use raft_store::State;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Another member, as this machine reaches it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherMember {
    name: String,
    address: IpAddr,
    /// Prefix length of the network or route that leads to it; `None` when none is known.
    near: Option<u8>,
    /// That network is the machine's own, not one that was set here.
    is_machines: bool,
}

/// The members besides this node. Only networks that the machine is connected to count as ways: a route may be there
/// because it was set here.
pub(super) fn others(state: &State, own: &str, links: &[Link]) -> Vec<OtherMember> {
    let member = |node: &Node| {
        let address = node.raft_addr.ip();
        let way = |by_us: bool| {
            let nets = links.iter().flat_map(|link| &link.addresses);
            let nets = nets.filter(|(net, ours)| **ours == by_us && net.contains(&address));
            nets.map(|(net, _)| net.prefix_len()).max()
        };
        let machines = way(false);
        let (near, is_machines) = (machines.or_else(|| way(true)), machines.is_some());
        OtherMember { name: node.name.clone(), address, near, is_machines }
    };
    state.nodes().filter(|node| node.name != own).map(member).collect()
}

/// The same, with the present ways over routers too.
pub async fn others_with_routes(state: &State, own: &str, links: &[Link]) -> Vec<OtherMember> {
    let mut members = others(state, own, links);
    for member in &mut members {
        if member.near.is_none() {
            // When nobody can tell, it may be the default route.
            member.near = host::way_to(member.address).await.unwrap_or(Some(0));
        }
    }
    members
}

/// Why a static route must not be there, if so.
pub fn diverts(route: &StaticRoute, members: &[OtherMember]) -> Option<String> {
    if route.table != StaticRoute::MAIN {
        return None;
    }
    let len = route.destination.prefix_len();
    // Of two equal routes the older one counts, and the kernel makes that of a network anew when its interface comes up.
    let is_first = |near: u8| len > near || (len == near && len > 0 && route.metric == 0);
    let is_diverted = |member: &&OtherMember| match member.address {
        IpAddr::V4(address) => {
            route.destination.contains(address) && member.near.is_some_and(is_first)
        }
        IpAddr::V6(_) => false,
    };
    members.iter().find(is_diverted).map(OtherMember::elsewhere)
}

/// Takes addresses out of `wanted` that would lead packets for other members elsewhere, and tells it.
pub fn spare(
    wanted: &mut [LinkSettings],
    links: &[Link],
    members: &[OtherMember],
) -> BTreeSet<Refusal> {
    let mut refused = BTreeSet::new();
    for settings in wanted {
        let interface = &settings.name;
        let link = links.iter().find(|link| link.name == *interface);
        settings.addresses.retain(|net| {
            let why = members.iter().find_map(|member| member.lost_by(*net, link));
            if let Some(why) = &why {
                let why = format!("{net} {why}");
                refused.insert(Refusal { interface: interface.clone(), setting: "addresses", why });
            }
            why.is_none()
        });
    }
    refused
}

impl OtherMember {
    /// Why an address must not be on that interface, if so.
    fn lost_by(&self, net: IpNet, link: Option<&Link>) -> Option<String> {
        if net.addr() == self.address {
            return Some(format!("is the address of member {:?}", self.name));
        }
        let len = net.prefix_len();
        let is_way = |net: &IpNet| net.prefix_len() == len && net.contains(&self.address);
        // What was set here while the machine's own interface was down is no way once that is back.
        let counts = |(net, ours): (&IpNet, &bool)| is_way(net) && !(*ours && self.is_machines);
        let leads_there = link.is_some_and(|link| link.addresses.iter().any(counts));
        // A second interface in the same network is asked first once the other one was down.
        let is_first = |near: u8| len > near || (len == near && !leads_there);
        let is_lost = net.contains(&self.address) && self.near.is_some_and(is_first);
        is_lost.then(|| self.elsewhere())
    }

    fn elsewhere(&self) -> String {
        format!("would lead packets for member {:?} at {} elsewhere", self.name, self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn member(name: &str, address: &str, near: Option<u8>) -> OtherMember {
        let (name, address) = (name.into(), address.parse().unwrap());
        OtherMember { name, address, near, is_machines: near.is_some() }
    }

    #[test]
    fn no_static_route_comes_before_the_way_to_another_member() {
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
                gateway: Ipv4Addr::new(10, 0, 0, 9),
                metric,
                interface: None,
                table,
            };
            let why = diverts(&route, &members);
            assert_eq!(why.is_some(), is_refused, "{destination} {metric} {table}: {why:?}");
        }
    }

    #[test]
    fn no_address_takes_the_place_of_another_member_or_of_the_way_to_it() {
        let own: IpNet = "10.255.0.1/24".parse().unwrap();
        let addresses = [(own, false)].into();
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
            let mut wanted = [settings];
            let refused = spare(&mut wanted, std::slice::from_ref(&eth0), &members);
            assert_eq!(refused.len(), usize::from(is_refused), "{interface} {address}");
            assert_eq!(wanted[0].addresses.is_empty(), is_refused, "{interface} {address}");
        }
    }
}
