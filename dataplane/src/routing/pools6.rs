//! IPv6 pool routes and their gateway addresses.

use crate::config::Ipv6Route;
use crate::error::DataplaneError;
use crate::routing::pools::{GATEWAY_PROTOCOL, ROUTE_PROTOCOL, Routes, locked_mtu};
use crate::sys::rtnl::{dump_routes, failed, ignore_missing};
use model::Ipv6Net;
use netlink_packet_route::address::{AddressAttribute, AddressHeaderFlags};
use netlink_packet_route::route::{RouteAddress, RouteAttribute, RouteMessage};
use rtnetlink::RouteMessageBuilder;
use std::collections::BTreeSet;
use std::net::Ipv6Addr;

/// Dummy next hop for all subscribers; `access_egress` addresses the frame. Without it the kernel would keep a
/// neighbour entry per destination.
pub(crate) const NEXT_HOP: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);

impl Routes {
    /// Adds the gateway address to the loopback interface and routes the pool to its access port.
    pub(crate) async fn put_ipv6(
        &self,
        route: &Ipv6Route,
        interface: u32,
    ) -> Result<(), DataplaneError> {
        let Ipv6Route { network, router, mtu, .. } = *route;
        let mut address = self.handle.address().replace_ip(self.loopback, router.into(), 128);
        // Skip duplicate address detection, so that the address is usable as a source at once.
        address.message_mut().header.flags = AddressHeaderFlags::NoDad;
        address.message_mut().attributes.push(AddressAttribute::Protocol(GATEWAY_PROTOCOL));
        let added = address.execute().await;
        added.map_err(|e| failed(format!("add gateway address {router}"), &e))?;
        let mut message = message(network, interface);
        message.attributes.push(RouteAttribute::PrefSource(router.into()));
        message.attributes.push(locked_mtu(mtu));
        let added = self.handle.route().replace(message).execute().await;
        added.map_err(|e| failed(format!("route {network}"), &e))
    }

    pub(crate) async fn remove_ipv6(
        &self,
        network: Ipv6Net,
        interface: u32,
    ) -> Result<(), DataplaneError> {
        let deleted = self.handle.route().del(message(network, interface)).execute().await;
        ignore_missing(deleted).map_err(|e| failed(format!("remove route {network}"), &e))
    }

    pub(crate) async fn remove_router(&self, router: Ipv6Addr) -> Result<(), DataplaneError> {
        let deleted = self.handle.address().del_ip(self.loopback, router.into(), 128).execute();
        ignore_missing(deleted.await)
            .map_err(|e| failed(format!("remove gateway address {router}"), &e))
    }

    /// Lists our IPv6 routes with their interfaces.
    pub(crate) async fn list_ipv6(&self) -> Result<BTreeSet<(Ipv6Net, u32)>, DataplaneError> {
        let query = RouteMessageBuilder::<Ipv6Addr>::new_static().protocol(ROUTE_PROTOCOL).build();
        Ok(dump_routes(&self.handle, query).await?.iter().filter_map(key_of).collect())
    }
}

fn message(network: Ipv6Net, interface: u32) -> RouteMessage {
    RouteMessageBuilder::<Ipv6Addr>::new_static()
        .destination_prefix(network.address(), network.prefix_len())
        .gateway(NEXT_HOP)
        .output_interface(interface)
        .protocol(ROUTE_PROTOCOL)
        .build()
}

fn key_of(route: &RouteMessage) -> Option<(Ipv6Net, u32)> {
    let len = route.header.destination_prefix_length;
    let network = route.attributes.iter().find_map(|attribute| {
        let RouteAttribute::Destination(RouteAddress::Inet6(address)) = attribute else {
            return None;
        };
        Ipv6Net::around(*address, len)
    });
    let interface = route.attributes.iter().find_map(|attribute| {
        let RouteAttribute::Oif(interface) = attribute else { return None };
        Some(*interface)
    });
    network.zip(interface)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_is_found_by_its_network_and_interface() {
        let network: Ipv6Net = "2001:db8:7000::/40".parse().unwrap();
        assert_eq!(key_of(&message(network, 7)), Some((network, 7)));
        assert_eq!(key_of(&RouteMessageBuilder::<Ipv6Addr>::new_static().build()), None);
    }
}
