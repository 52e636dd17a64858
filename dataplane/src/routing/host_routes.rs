//! Host routes for subscribers whose MTU differs from that of their pool route.

use crate::diff::Difference;
use crate::error::DataplaneError;
use crate::routing::pools::{RouteKey, Routes, locked_mtu, route_key, via_onlink};
use crate::sys::rtnl::{failed, ignore_missing};
use futures::future::join_all;
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
};
use rtnetlink::RouteMessageBuilder;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Host routes use `proto kernel`, so that most routing daemons redistribute only the pool routes.
pub(crate) const PROTOCOL: RouteProtocol = RouteProtocol::Kernel;
/// Prefix length of a single address.
const HOST_LEN: u8 = 32;
/// Netlink requests in flight at once.
const BATCH_SIZE: usize = 64;
/// A subscriber's host route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HostRoute {
    /// Index of the access port.
    pub(crate) interface: u32,
    /// MTU in bytes.
    pub(crate) mtu: u16,
    /// Same as the pool route's. Unspecified in routes left by older releases.
    pub(crate) next_hop: Ipv4Addr,
    /// Source address of ICMP errors.
    pub(crate) source: Option<Ipv4Addr>,
}

/// Host routes by subscriber address.
pub(crate) type HostRoutes = BTreeMap<Ipv4Addr, HostRoute>;

impl Routes {
    /// Updates the routes from `old` to `new`. Returns the first error, after all changes were attempted.
    pub(crate) async fn change_host_routes(
        &self,
        old: &HostRoutes,
        new: &HostRoutes,
    ) -> Result<(), DataplaneError> {
        let Difference { stale, wrong } = Difference::between(old, new);
        let mut done = Ok(());
        for part in stale.chunks(BATCH_SIZE) {
            let requests: Vec<_> = part
                .iter()
                .map(|address| route_to(*address).scope(RouteScope::NoWhere).build())
                .map(|message| self.handle.route().del(message).execute())
                .collect();
            for deleted in join_all(requests).await {
                done = done.and(ignore_missing(deleted));
            }
        }
        for part in wrong.chunks(BATCH_SIZE) {
            let messages = part.iter().map(|(address, route, _)| route.message(*address));
            let requests: Vec<_> = messages
                .map(|message| self.handle.route().add(message).replace().execute())
                .collect();
            for added in join_all(requests).await {
                done = done.and(added);
            }
        }
        done.map_err(|e| failed("change the route to a subscriber".to_owned(), &e))
    }
}

impl HostRoute {
    fn message(&self, address: Ipv4Addr) -> RouteMessage {
        let mut message =
            via_onlink(route_to(address).output_interface(self.interface), self.next_hop).build();
        let source = self.source.map(|source| RouteAttribute::PrefSource(source.into()));
        message.attributes.extend(source);
        message.attributes.push(locked_mtu(self.mtu));
        message
    }
}

fn route_to(address: Ipv4Addr) -> RouteMessageBuilder<Ipv4Addr> {
    RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(address, HOST_LEN).protocol(PROTOCOL)
}

/// Parses one of our host routes. The kernel's own routes are skipped because they have no MTU.
pub(crate) fn parse(message: &RouteMessage) -> Option<(Ipv4Addr, HostRoute)> {
    let RouteKey { network: address, prefix_len: len, interface, .. } = route_key(message)?;
    if message.header.protocol != PROTOCOL || len != HOST_LEN {
        return None;
    }
    let (mut mtu, mut next_hop, mut source) = (None, Ipv4Addr::UNSPECIFIED, None);
    for attribute in &message.attributes {
        if let RouteAttribute::PrefSource(RouteAddress::Inet(address)) = attribute {
            source = Some(*address);
        } else if let RouteAttribute::Gateway(RouteAddress::Inet(address)) = attribute {
            next_hop = *address;
        } else if let RouteAttribute::Metrics(metrics) = attribute {
            mtu = metrics.iter().find_map(mtu_of);
        }
    }
    Some((address, HostRoute { interface, mtu: mtu?, next_hop, source }))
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
        let address = Ipv4Addr::new(100, 64, 0, 9);
        for source in [Some(Ipv4Addr::new(100, 64, 0, 1)), None] {
            let next_hop = Ipv4Addr::new(192, 0, 2, 1);
            let route = HostRoute { interface: 7, mtu: 1400, next_hop, source };
            assert_eq!(parse(&route.message(address)), Some((address, route)));
        }
        assert_eq!(parse(&route_to(address).output_interface(7).build()), None);
    }
}
