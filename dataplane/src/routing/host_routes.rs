//! Routes to single subscribers: for addresses and prefixes outside the pools, and for those whose MTU differs from that
//! of their pool route.
//!
//! A route outside the pools is *external*. It has a copy in `SUBSCRIBER_TABLE`, so that one policy rule can exempt all
//! such routes from the multi-WAN policies.

use crate::diff::Difference;
use crate::error::DataplaneError;
use crate::routing::pools::{Routes, locked_mtu};
use crate::routing::uplinks::SUBSCRIBER_TABLE;
use crate::sys::rtnl::{dump_routes, failed, ignore_missing};
use futures::future::join_all;
use ipnet::IpNet;
use model::StaticRoute;
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
};
use rtnetlink::RouteMessageBuilder;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Routes inside the pools use `proto kernel`, which most routing daemons ignore.
const PROTOCOL: RouteProtocol = RouteProtocol::Kernel;
/// The protocol of routes outside the pools, which are announced.
const EXTERNAL_PROTOCOL: RouteProtocol = RouteProtocol::Other(180);
/// The metric of routes outside the pools, so that they never replace one of the host's own.
const EXTERNAL_METRIC: u32 = 4096;
/// Netlink requests in flight at once.
const BATCH_SIZE: usize = 64;

/// A subscriber's host route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HostRoute {
    /// Index of the access port.
    pub(crate) interface: u32,
    /// MTU in bytes.
    pub(crate) mtu: u16,
    /// Same as the pool route's.
    pub(crate) next_hop: IpAddr,
    /// Source address of ICMP errors.
    pub(crate) source: Option<IpAddr>,
    /// Whether no pool route covers it.
    pub(crate) is_external: bool,
}

/// Host routes by destination.
pub(crate) type HostRoutes = BTreeMap<IpNet, HostRoute>;

impl Routes {
    async fn list_in(
        &self,
        table: u32,
        protocol: RouteProtocol,
    ) -> Result<HostRoutes, DataplaneError> {
        let mut routes = HostRoutes::new();
        for query in [
            RouteMessageBuilder::<Ipv4Addr>::new_static()
                .table_id(table)
                .protocol(protocol)
                .build(),
            RouteMessageBuilder::<Ipv6Addr>::new_static()
                .table_id(table)
                .protocol(protocol)
                .build(),
        ] {
            routes.extend(dump_routes(&self.handle, query).await?.iter().filter_map(parse));
        }
        Ok(routes)
    }

    /// Lists all routes that look like host routes. One that differs from its copy has the MTU 0, so that both are repaired.
    pub(crate) async fn list_host_routes(&self) -> Result<HostRoutes, DataplaneError> {
        let mut routes = self.list_in(StaticRoute::MAIN, PROTOCOL).await?;
        let external = self.list_in(StaticRoute::MAIN, EXTERNAL_PROTOCOL).await?;
        let copies = self.list_in(SUBSCRIBER_TABLE, EXTERNAL_PROTOCOL).await?;
        for (net, route) in external.iter().chain(&copies) {
            let mtu = if external.get(net) == copies.get(net) { route.mtu } else { 0 };
            routes.insert(*net, HostRoute { mtu, ..*route });
        }
        Ok(routes)
    }

    /// Updates the routes from `old` to `new`. Returns the first error, after all changes were attempted.
    pub(crate) async fn change_host_routes(
        &self,
        old: &HostRoutes,
        new: &HostRoutes,
    ) -> Result<(), DataplaneError> {
        // `stale` routes are only in `old`. `wrong` ones are missing from `old`, or differ there.
        let Difference { stale, wrong } = Difference::between(old, new);
        let mut done = Ok(());
        for part in stale.chunks(BATCH_SIZE) {
            let requests: Vec<_> = part
                .iter()
                .map(|net| {
                    // The kernel matches the protocol and metric, which depend on `is_external`. `Nowhere` matches any
                    // scope.
                    let is_external = old.get(net).is_some_and(|old| old.is_external);
                    route_to(*net, RouteScope::Nowhere, is_external)
                })
                .flat_map(with_copy)
                .map(|message| self.handle.route().del(message).execute())
                .collect();
            for deleted in join_all(requests).await {
                // The kernel may have deleted a route already, along with its interface or source address.
                done = done.and(ignore_missing(deleted));
            }
        }
        for part in wrong.chunks(BATCH_SIZE) {
            let messages = part.iter().map(|(address, route, _)| route.message(*address));
            let requests: Vec<_> = messages
                .flat_map(with_copy)
                .map(|message| self.handle.route().replace(message).execute())
                .collect();
            for added in join_all(requests).await {
                done = done.and(added);
            }
        }
        done.map_err(|e| failed("change the route to a subscriber".to_owned(), &e))
    }
}

impl HostRoute {
    fn message(&self, net: IpNet) -> RouteMessage {
        let mut message = route_to(net, RouteScope::Universe, self.is_external);
        if self.next_hop.is_ipv4() {
            message.header.flags |= RouteFlags::OnLink;
        }
        message.attributes.push(RouteAttribute::Oif(self.interface));
        message.attributes.push(RouteAttribute::Gateway(self.next_hop.into()));
        if let Some(source) = self.source {
            message.attributes.push(RouteAttribute::PrefSource(source.into()));
        }
        message.attributes.push(locked_mtu(self.mtu));
        message
    }
}

/// Adds the same request for [`SUBSCRIBER_TABLE`], if the route is outside the pools.
fn with_copy(message: RouteMessage) -> impl Iterator<Item = RouteMessage> {
    let is_external = message.attributes.contains(&RouteAttribute::Priority(EXTERNAL_METRIC));
    let copy = if is_external {
        let mut copy = message.clone();
        copy.attributes.push(RouteAttribute::Table(SUBSCRIBER_TABLE));
        Some(copy)
    } else {
        None
    };
    [message].into_iter().chain(copy)
}

fn route_to(net: IpNet, scope: RouteScope, is_external: bool) -> RouteMessage {
    let mut message = match net {
        IpNet::V4(net) => RouteMessageBuilder::<Ipv4Addr>::new_static()
            .destination_prefix(net.addr(), net.prefix_len())
            .build(),
        IpNet::V6(net) => RouteMessageBuilder::<Ipv6Addr>::new_static()
            .destination_prefix(net.addr(), net.prefix_len())
            .build(),
    };
    message.header.scope = scope;
    if is_external {
        message.header.protocol = EXTERNAL_PROTOCOL;
        message.attributes.push(RouteAttribute::Priority(EXTERNAL_METRIC));
    } else {
        message.header.protocol = PROTOCOL;
    }
    message
}

pub(super) fn ip(address: &RouteAddress) -> Option<IpAddr> {
    if let RouteAddress::Inet(address) = address {
        return Some((*address).into());
    }
    let RouteAddress::Inet6(address) = address else { return None };
    Some((*address).into())
}

/// Parses one of our host routes. The kernel's own routes are skipped: with IPv4 they have no MTU, and with IPv6 no next
/// hop.
fn parse(message: &RouteMessage) -> Option<(IpNet, HostRoute)> {
    let mut address = None;
    let mut interface = None;
    let mut mtu = None;
    let mut next_hop = None;
    let mut source = None;
    for attribute in &message.attributes {
        if let RouteAttribute::Destination(to) = attribute {
            address = ip(to);
        } else if let RouteAttribute::Oif(index) = attribute {
            interface = Some(*index);
        } else if let RouteAttribute::PrefSource(from) = attribute {
            source = ip(from);
        } else if let RouteAttribute::Gateway(via) = attribute {
            next_hop = ip(via);
        } else if let RouteAttribute::Metrics(metrics) = attribute {
            mtu = metrics.iter().find_map(mtu_of);
        }
    }
    let net = IpNet::new(address?, message.header.destination_prefix_length).ok()?;
    let is_external = message.attributes.contains(&RouteAttribute::Priority(EXTERNAL_METRIC));
    // Inside the pools, an IPv4 subscriber has only a single address.
    if net.addr().is_ipv4() && !is_external && net.prefix_len() < net.max_prefix_len() {
        return None;
    }
    let next_hop = next_hop?;
    Some((net, HostRoute { interface: interface?, mtu: mtu?, next_hop, source, is_external }))
}

fn mtu_of(metric: &RouteMetric) -> Option<u16> {
    let RouteMetric::Mtu(mtu) = metric else { return None };
    u16::try_from(*mtu).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_route_round_trips_and_kernel_routes_are_skipped() {
        let rows = [
            ("100.64.0.9/32", "192.0.2.1", Some("100.64.0.1")),
            ("100.64.0.9/32", "192.0.2.1", None),
            ("2001:db8:100::/56", "fe80::1", Some("2001:db8::1")),
        ];
        for (net, next_hop, source) in rows {
            let (net, next_hop) = (net.parse().unwrap(), next_hop.parse().unwrap());
            let source = source.map(|source| source.parse().unwrap());
            let route = HostRoute { interface: 7, mtu: 1400, next_hop, source, is_external: false };
            assert_eq!(parse(&route.message(net)), Some((net, route)));
            let mut of_kernel = route_to(net, RouteScope::Link, false);
            of_kernel.attributes.push(RouteAttribute::Oif(7));
            assert_eq!(parse(&of_kernel), None);
        }
    }
}
