//! IPv4 pool routes and their gateway addresses.

use crate::config::{GroupConfig, NasAddress, PoolRoute};
use crate::error::DataplaneError;
use crate::sys::mutex::lock;
use crate::sys::rtnl::{
    SocketThread, connect_for_routes, dump, dump_routes, failed, ignore_missing,
};
use netlink_packet_route::address::{
    AddressAttribute, AddressMessage, AddressProtocol, AddressScope,
};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteMetricLock, RouteProtocol,
    RouteScope,
};
use rtnetlink::{Handle, RouteMessageBuilder};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Mutex;
use tracing::info;

/// Protocol number that identifies our pool routes (`/etc/iproute2/rt_protos`).
pub(crate) const ROUTE_PROTOCOL: RouteProtocol = RouteProtocol::Other(182);
/// Marks the gateway addresses (`IFA_PROTO`), so that a release finds them.
pub(crate) const GATEWAY_PROTOCOL: AddressProtocol = AddressProtocol::Other(182);

/// Next hop used when the core address is local to this host: the IPv4 dummy address of RFC 7600.
pub(super) const DUMMY: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
/// Metric of a last-resort route.
const LAST_METRIC: u32 = u32::MAX;

/// Addresses and routes, in the network namespace that the data plane was opened in.
#[derive(Debug)]
pub(crate) struct Routes {
    pub(crate) handle: Handle,
    _thread: SocketThread,
    pub(crate) loopback: u32,
    /// Core addresses that are local to this host, which the kernel rejects as next hops.
    local_core_addresses: Mutex<BTreeSet<Ipv4Addr>>,
}

/// A pool route and the interface that it points at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Via<'a> {
    pub(crate) pool: &'a PoolRoute,
    pub(crate) interface: u32,
}

/// The two kinds of route that each pool has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RouteKind {
    /// The forwarding route, with one next hop for all subscribers. Without it the kernel would keep a neighbour entry
    /// per destination and evict others above 1,024. The hop is never resolved: `access_egress` addresses the frame.
    NextHop,
    /// A link-scope route that carries no traffic. The kernel needs it to accept a subscriber as another route's
    /// gateway.
    Direct,
}

/// The identity of a pool route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RouteKey {
    pub(crate) network: Ipv4Addr,
    pub(crate) prefix_len: u8,
    pub(crate) interface: u32,
    kind: RouteKind,
}

impl Via<'_> {
    /// The two routes of a pool.
    pub(crate) fn route_keys(&self) -> [RouteKey; 2] {
        // Install the forwarding route last: it replaces the route that older releases installed.
        [RouteKind::Direct, RouteKind::NextHop].map(|kind| RouteKey {
            network: self.pool.network,
            prefix_len: self.pool.prefix_len,
            interface: self.interface,
            kind,
        })
    }
}

impl Routes {
    /// Opens a netlink socket and brings the loopback interface up.
    pub(crate) async fn open() -> Result<Self, DataplaneError> {
        let (handle, _thread) = connect_for_routes()?;
        let loopback = crate::interfaces::setup::Links::index("lo")?;
        let up = rtnetlink::LinkUnspec::new_with_ifindex(loopback).up().build();
        handle
            .link()
            .set(up)
            .execute()
            .await
            .map_err(|e| failed("set the loopback interface up".to_owned(), &e))?;
        Ok(Self { handle, _thread, loopback, local_core_addresses: Mutex::default() })
    }

    /// Puts the gateways on the loopback interface and routes each pool to its port.
    pub(crate) async fn put(
        &self,
        group: &GroupConfig,
        vias: &[Via<'_>],
    ) -> Result<(), DataplaneError> {
        for &gateway in &group.gateways {
            let mut add = self.handle.address().replace_ip(self.loopback, gateway.into(), 32);
            add.message_mut().attributes.push(AddressAttribute::Protocol(GATEWAY_PROTOCOL));
            let added = add.execute().await;
            added.map_err(|e| failed(format!("add gateway address {gateway}"), &e))?;
        }
        for via in vias {
            for key in via.route_keys() {
                self.put_route(group, via.pool, key)
                    .await
                    .map_err(|e| failed(format!("route {}", network(via.pool)), &e))?;
            }
        }
        Ok(())
    }

    async fn put_route(
        &self,
        group: &GroupConfig,
        pool: &PoolRoute,
        key: RouteKey,
    ) -> Result<(), rtnetlink::Error> {
        if key.kind == RouteKind::Direct {
            return self
                .replace_pool_route(group, pool, message(key).scope(RouteScope::Link))
                .await;
        }
        let route = via_onlink(message(key), self.next_hop(group));
        match self.replace_pool_route(group, pool, route).await {
            // The kernel rejects a next hop that is one of the host's own addresses.
            Err(rtnetlink::Error::NetlinkError(e)) if e.code == -libc::EINVAL => {
                info!(
                    address = %group.core_address, group = %group.id,
                    "the group's core address is local to this host; using a dummy next hop for its subscribers"
                );
                lock(&self.local_core_addresses).insert(group.core_address);
                self.replace_pool_route(group, pool, via_onlink(message(key), DUMMY)).await
            }
            done => done,
        }
    }

    /// Completes a route with the pool's source address and MTU, and installs it.
    async fn replace_pool_route(
        &self,
        group: &GroupConfig,
        pool: &PoolRoute,
        route: RouteMessageBuilder<Ipv4Addr>,
    ) -> Result<(), rtnetlink::Error> {
        let mut message = route.build();
        if let Some(gateway) = source_of(group, pool) {
            message.attributes.push(RouteAttribute::PrefSource(gateway.into()));
        }
        message.attributes.push(locked_mtu(pool.mtu));
        self.handle.route().replace(message).execute().await
    }

    /// Returns the next hop towards a group's subscribers. Routing daemons that redistribute the routes announce it, so
    /// the core reaches the group at its core address whichever node is active.
    pub(crate) fn next_hop(&self, group: &GroupConfig) -> Ipv4Addr {
        if lock(&self.local_core_addresses).contains(&group.core_address) {
            DUMMY
        } else {
            group.core_address
        }
    }

    /// Removes gateways and pool routes, ignoring missing ones.
    pub(crate) async fn remove(
        &self,
        gateways: &[Ipv4Addr],
        vias: &[Via<'_>],
    ) -> Result<(), DataplaneError> {
        for via in vias {
            for key in via.route_keys() {
                let message = message(key).scope(RouteScope::Nowhere).build();
                let deleted = self.handle.route().del(message).execute().await;
                ignore_missing(deleted)
                    .map_err(|e| failed(format!("remove route {}", network(via.pool)), &e))?;
            }
        }
        for &gateway in gateways {
            let request = self.handle.address().del_ip(self.loopback, gateway.into(), 32);
            let deleted = request.execute().await;
            ignore_missing(deleted)
                .map_err(|e| failed(format!("remove gateway address {gateway}"), &e))?;
        }
        Ok(())
    }

    /// Puts [`NasAddress::LOCAL`] on the loopback interface, or removes it.
    pub(crate) async fn set_nas_stand_in(&self, is_wanted: bool) -> Result<(), DataplaneError> {
        let is_present = self.addresses().await?.contains(&NasAddress::LOCAL);
        if is_wanted == is_present {
            return Ok(());
        }
        if !is_wanted {
            return self.remove(&[NasAddress::LOCAL], &[]).await;
        }
        let mut request =
            self.handle.address().replace_ip(self.loopback, NasAddress::LOCAL.into(), 32);
        // With this scope the kernel never chooses it as a source.
        request.message_mut().header.scope = AddressScope::Host;
        request
            .execute()
            .await
            .map_err(|e| failed(format!("add address {}", NasAddress::LOCAL), &e))
    }

    /// Gives the loopback interface the address of a service, and removes any former one, which its label identifies.
    pub(crate) async fn set_service_address(
        &self,
        service: &str,
        wanted: Option<Ipv4Addr>,
    ) -> Result<(), DataplaneError> {
        let label = AddressAttribute::Label(format!("lo:{service}"));
        let error = |e| failed(format!("set the {service} address"), &e);
        let all = self.loopback_addresses().await?;
        let local = wanted.map(|address| AddressAttribute::Local(address.into()));
        for old in all.into_iter().filter(|message| message.attributes.contains(&label)) {
            if local.as_ref().is_some_and(|local| old.attributes.contains(local)) {
                return Ok(());
            }
            self.handle.address().del(old).execute().await.map_err(error)?;
        }
        let Some(address) = wanted else { return Ok(()) };
        let mut request = self.handle.address().replace_ip(self.loopback, address.into(), 32);
        request.message_mut().header.scope = AddressScope::Host;
        request.message_mut().attributes.push(label);
        request.execute().await.map_err(error)
    }

    /// Lists our pool routes.
    pub(crate) async fn list(&self) -> Result<BTreeSet<RouteKey>, DataplaneError> {
        let query = RouteMessageBuilder::<Ipv4Addr>::new_static().protocol(ROUTE_PROTOCOL).build();
        Ok(dump_routes(&self.handle, query).await?.iter().filter_map(route_key).collect())
    }

    /// Lists the addresses of the loopback interface, of both IP versions.
    pub(crate) async fn loopback_addresses(&self) -> Result<Vec<AddressMessage>, DataplaneError> {
        let listed = dump(|| self.handle.address().dump().match_ifindex(self.loopback).execute());
        listed.await.map_err(|e| failed("list addresses".to_owned(), &e))
    }

    /// Returns the IPv4 addresses of the loopback interface.
    pub(crate) async fn addresses(&self) -> Result<BTreeSet<Ipv4Addr>, DataplaneError> {
        let mut found = BTreeSet::new();
        for message in self.loopback_addresses().await? {
            found.extend(message.attributes.iter().filter_map(|attribute| {
                let AddressAttribute::Address(IpAddr::V4(address)) = attribute else { return None };
                Some(*address)
            }));
        }
        Ok(found)
    }
}

/// Returns a route MTU attribute that path MTU discovery cannot change.
pub(crate) fn locked_mtu(mtu: u16) -> RouteAttribute {
    RouteAttribute::Metrics(vec![
        RouteMetric::Lock(RouteMetricLock::Mtu),
        RouteMetric::Mtu(u32::from(mtu)),
    ])
}

fn message(
    RouteKey { network, prefix_len, interface, kind }: RouteKey,
) -> RouteMessageBuilder<Ipv4Addr> {
    let message = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .destination_prefix(network, prefix_len)
        .output_interface(interface)
        .protocol(ROUTE_PROTOCOL);
    match kind {
        RouteKind::Direct => message.priority(LAST_METRIC),
        RouteKind::NextHop => message,
    }
}

/// Adds an `onlink` next hop, which need not be reachable.
pub(crate) fn via_onlink(
    message: RouteMessageBuilder<Ipv4Addr>,
    next_hop: Ipv4Addr,
) -> RouteMessageBuilder<Ipv4Addr> {
    message.gateway(next_hop).onlink()
}

pub(crate) fn route_key(route: &RouteMessage) -> Option<RouteKey> {
    let mut network = None;
    let mut interface = None;
    let mut kind = RouteKind::Direct;
    for attribute in &route.attributes {
        if let RouteAttribute::Destination(RouteAddress::Inet(address)) = attribute {
            network = Some(*address);
        } else if let RouteAttribute::Oif(index) = attribute {
            interface = Some(*index);
        } else if let RouteAttribute::Gateway(_) = attribute {
            kind = RouteKind::NextHop;
        }
    }
    let prefix_len = route.header.destination_prefix_length;
    Some(RouteKey { network: network?, prefix_len, interface: interface?, kind })
}

/// Returns the source address for packets that the kernel sends to a pool's subscribers, such as ICMP errors.
pub(crate) fn source_of(group: &GroupConfig, pool: &PoolRoute) -> Option<Ipv4Addr> {
    let own = group.gateways.iter().find(|g| contains(pool, **g));
    // A pool behind routers contains none of our gateways.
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
