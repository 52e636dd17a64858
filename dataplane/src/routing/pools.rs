use crate::config::{GroupConfig, PoolRoute};
use crate::error::DataplaneError;
use crate::routing::host_routes::{self, OwnRoutes};
use crate::sys::mutex::lock;
use crate::sys::rtnl::{absent_is_fine, connect_strictly, failed};
use futures::TryStreamExt;
use netlink_packet_route::address::AddressAttribute;
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteProtocol, RouteScope,
};
use rtnetlink::{AddressMessageBuilder, Handle, RouteMessageBuilder};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Mutex;
use tracing::warn;

/// Marks our routes among those of others, as routing daemons do (`/etc/iproute2/rt_protos`).
pub(crate) const ROUTE_PROTOCOL: RouteProtocol = RouteProtocol::Other(182);
/// Bit of `RTAX_MTU` in `RTAX_LOCK`: path MTU discovery must not change it.
const LOCK_MTU: u32 = 1 << 2;

/// Next hop in the place of a core address that this machine has itself: the IPv4 dummy address of RFC 7600, which is nobody's.
const DUMMY: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
/// Metric of a route that comes after all others.
const LAST: u32 = u32::MAX;

/// Addresses and routes, in the network namespace that the data plane was opened in.
#[derive(Debug)]
pub(crate) struct Routes {
    pub(crate) handle: Handle,
    task: tokio::task::JoinHandle<()>,
    pub(crate) loopback: u32,
    /// Core addresses that the kernel does not take as a next hop.
    own: Mutex<BTreeSet<Ipv4Addr>>,
}

impl Drop for Routes {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A pool route and the interface that it points at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Via<'a> {
    pub(crate) pool: &'a PoolRoute,
    pub(crate) interface: u32,
}

/// How a route to a pool leads there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Way {
    /// By one next hop for all subscribers, as all packets go: else the kernel would remember a neighbour for each address that it
    /// sends to, and forget others for it above 1,024. Nobody is asked for that hop: `access_egress` knows where a packet
    /// goes.
    Hop,
    /// Without one. No packet takes it, but the kernel accepts a subscriber as the gateway of somebody's route by it alone.
    Direct,
}

/// Network, prefix length, interface and way of a route.
pub(crate) type Place = (Ipv4Addr, u8, u32, Way);

impl Via<'_> {
    /// The two routes of a pool.
    pub(crate) fn places(&self) -> [Place; 2] {
        // The one that forwards last: it replaces what a former version left in its place.
        [Way::Direct, Way::Hop]
            .map(|way| (self.pool.network, self.pool.prefix_len, self.interface, way))
    }
}

impl Routes {
    /// Opens a netlink socket and brings the loopback interface up.
    pub(crate) async fn open() -> Result<Self, DataplaneError> {
        let (handle, task) = connect_strictly()?;
        let loopback = crate::interfaces::setup::Links::index("lo")?;
        let up = rtnetlink::LinkUnspec::new_with_index(loopback).up().build();
        handle
            .link()
            .set(up)
            .execute()
            .await
            .map_err(|e| failed("set the loopback interface up".to_owned(), &e))?;
        Ok(Self { handle, task, loopback, own: Mutex::default() })
    }

    /// Puts the gateways on the loopback interface and routes each pool to its port.
    pub(crate) async fn put(
        &self,
        group: &GroupConfig,
        vias: &[Via<'_>],
    ) -> Result<(), DataplaneError> {
        for &gateway in &group.gateways {
            self.handle
                .address()
                .add(self.loopback, gateway.into(), 32)
                .replace()
                .execute()
                .await
                .map_err(|e| failed(format!("add gateway address {gateway}"), &e))?;
        }
        for via in vias {
            for place in via.places() {
                self.put_way(group, via.pool, place)
                    .await
                    .map_err(|e| failed(format!("route {}", network(via.pool)), &e))?;
            }
        }
        Ok(())
    }

    async fn put_way(
        &self,
        group: &GroupConfig,
        pool: &PoolRoute,
        place: Place,
    ) -> Result<(), rtnetlink::Error> {
        let put = async |message: RouteMessageBuilder<Ipv4Addr>| {
            let mut message = message.build();
            if let Some(gateway) = source_of(group, pool) {
                message.attributes.push(RouteAttribute::PrefSource(gateway.into()));
            }
            message.attributes.push(locked_mtu(pool.mtu));
            self.handle.route().add(message).replace().execute().await
        };
        match place.3 {
            Way::Direct => put(message(place).scope(RouteScope::Link)).await,
            Way::Hop => match put(by(message(place), self.next_hop(group))).await {
                Err(rtnetlink::Error::NetlinkError(e)) if e.raw_code() == -libc::EINVAL => {
                    warn!(
                        address = %group.core_address, group = %group.id,
                        "the core address of a group is this machine's own; its subscribers are reached all the same"
                    );
                    lock(&self.own).insert(group.core_address);
                    put(by(message(place), DUMMY)).await
                }
                done => done,
            },
        }
    }

    /// The next hop towards all subscribers of a group. Routing daemons that take the routes over announce it: towards the core
    /// the group is behind its core address, whoever owns it.
    pub(crate) fn next_hop(&self, group: &GroupConfig) -> Ipv4Addr {
        if lock(&self.own).contains(&group.core_address) { DUMMY } else { group.core_address }
    }

    /// Removes gateways and pool routes; what is not there is fine.
    pub(crate) async fn remove(
        &self,
        gateways: &[Ipv4Addr],
        vias: &[Via<'_>],
    ) -> Result<(), DataplaneError> {
        for via in vias {
            for place in via.places() {
                let message = message(place).scope(RouteScope::NoWhere).build();
                let deleted = self.handle.route().del(message).execute().await;
                absent_is_fine(deleted)
                    .map_err(|e| failed(format!("remove route {}", network(via.pool)), &e))?;
            }
        }
        for &gateway in gateways {
            let address = AddressMessageBuilder::<Ipv4Addr>::new()
                .index(self.loopback)
                .address(gateway, 32)
                .build();
            let deleted = self.handle.address().del(address).execute().await;
            absent_is_fine(deleted)
                .map_err(|e| failed(format!("remove gateway address {gateway}"), &e))?;
        }
        Ok(())
    }

    /// Returns the places of our routes to pools that the kernel has, and its routes to single subscribers, ours or not.
    pub(crate) async fn there(&self) -> Result<(BTreeSet<Place>, OwnRoutes), DataplaneError> {
        let (mut found, mut own) = (BTreeSet::new(), OwnRoutes::new());
        for protocol in [ROUTE_PROTOCOL, host_routes::PROTOCOL] {
            let query = RouteMessageBuilder::<Ipv4Addr>::new().protocol(protocol).build();
            let mut routes = self.handle.route().get(query).execute();
            while let Some(route) =
                routes.try_next().await.map_err(|e| failed("list routes".to_owned(), &e))?
            {
                // Before Linux 4.20 the kernel lists all.
                if route.header.protocol == ROUTE_PROTOCOL {
                    found.extend(place_of(&route));
                }
                own.extend(host_routes::own(&route));
            }
        }
        Ok((found, own))
    }

    /// Returns the IPv4 addresses of the loopback interface.
    pub(crate) async fn addresses(&self) -> Result<BTreeSet<Ipv4Addr>, DataplaneError> {
        let query = self.handle.address().get().set_link_index_filter(self.loopback);
        let mut listed = query.execute();
        let mut found = BTreeSet::new();
        while let Some(message) =
            listed.try_next().await.map_err(|e| failed("list addresses".to_owned(), &e))?
        {
            found.extend(message.attributes.iter().filter_map(|attribute| {
                let AddressAttribute::Address(IpAddr::V4(address)) = attribute else { return None };
                Some(*address)
            }));
        }
        Ok(found)
    }
}

/// The largest packet of a route, in octets, whatever path MTU discovery finds.
pub(crate) fn locked_mtu(mtu: u16) -> RouteAttribute {
    RouteAttribute::Metrics(vec![RouteMetric::Lock(LOCK_MTU), RouteMetric::Mtu(u32::from(mtu))])
}

fn message((network, prefix_len, interface, way): Place) -> RouteMessageBuilder<Ipv4Addr> {
    let message = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(network, prefix_len)
        .output_interface(interface)
        .protocol(ROUTE_PROTOCOL);
    match way {
        Way::Direct => message.priority(LAST),
        Way::Hop => message,
    }
}

/// Leads a route by a next hop that need not be there.
pub(crate) fn by(
    message: RouteMessageBuilder<Ipv4Addr>,
    next_hop: Ipv4Addr,
) -> RouteMessageBuilder<Ipv4Addr> {
    message.gateway(next_hop).onlink()
}

pub(crate) fn place_of(route: &RouteMessage) -> Option<Place> {
    let (mut network, mut interface, mut way) = (None, None, Way::Direct);
    for attribute in &route.attributes {
        if let RouteAttribute::Destination(RouteAddress::Inet(address)) = attribute {
            network = Some(*address);
        } else if let RouteAttribute::Oif(index) = attribute {
            interface = Some(*index);
        } else if let RouteAttribute::Gateway(_) = attribute {
            way = Way::Hop;
        }
    }
    Some((network?, route.header.destination_prefix_length, interface?, way))
}

/// Returns the source of what the kernel itself tells the subscribers of a pool, such as ICMP errors.
pub(crate) fn source_of(group: &GroupConfig, pool: &PoolRoute) -> Option<Ipv4Addr> {
    let own = group.gateways.iter().find(|g| contains(pool, **g));
    // Behind routers no address is ours.
    own.or(group.gateways.first()).copied()
}

pub(crate) fn contains(pool: &PoolRoute, address: Ipv4Addr) -> bool {
    let shift = 32 - u32::from(pool.prefix_len.min(32));
    let net = |a: Ipv4Addr| u64::from(u32::from(a)) >> shift;
    net(address) == net(pool.network)
}

fn network(pool: &PoolRoute) -> String {
    format!("{}/{}", pool.network, pool.prefix_len)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::PortId;

    #[test]
    fn a_gateway_belongs_to_the_pool_that_contains_it() {
        let pool = |prefix_len| PoolRoute {
            network: Ipv4Addr::new(100, 64, 0, 0),
            prefix_len,
            port: PortId(1),
            mtu: 1492,
            nat: None,
        };
        assert!(contains(&pool(16), Ipv4Addr::new(100, 64, 255, 1)));
        assert!(!contains(&pool(24), Ipv4Addr::new(100, 64, 1, 1)));
        assert!(contains(&pool(0), Ipv4Addr::new(8, 8, 8, 8)));
    }
}
