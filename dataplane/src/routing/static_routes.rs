//! Static routes: the operator's, inter-group routes to subscribers whose group is active on another node, and discard
//! routes for announced networks.
//!
//! Each kind has its own protocol number, so routes of other software are never changed. If one of those conflicts, the
//! kernel rejects ours.

use crate::config::Drift;
use crate::error::{DataplaneError, chain};
use crate::interfaces::setup::Links;
use crate::routing::hairpin::next_hop_entry;
use crate::routing::host_routes::ip;
use crate::routing::pools::DUMMY;
use crate::sys::rtnl::{
    STATIC_ROUTE_PROTOCOL, SocketThread, connect_for_routes, dump_routes, failed, ignore_missing,
};
use ipnet::IpNet;
use model::StaticRoute;
use netlink_packet_route::route::{
    RouteAttribute, RouteFlags, RouteMessage, RouteProtocol, RouteType, RouteVia,
};
use netlink_packet_route::rule::RuleAttribute;
use netlink_packet_route::{AddressFamily, IpProtocol};
use nix::net::if_::if_indextoname;
use rtnetlink::{Handle, RouteMessageBuilder, RuleMessageBuilder};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use tokio::sync::Mutex;

/// Protocol number of inter-group routes.
const INTERGROUP_PROTOCOL: u8 = 184;
/// Protocol number of discard routes.
const DISCARD_PROTOCOL: u8 = 181;
/// Metric of the first core interface's discard routes, which lose against all routes to subscribers.
const DISCARD_METRIC: u32 = 8192;
/// The next hops of discard routes.
const DISCARD_HOPS: [IpAddr; 2] =
    [IpAddr::V4(DUMMY), IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0xc000, 8))];
/// Routing table for inter-group routes, and the priority of the policy rules that select it for subscriber traffic.
pub const INTERGROUP_TABLE: u32 = 18_400;

/// Installs static routes in the network namespace where it was opened.
#[derive(Debug)]
pub struct StaticRoutes {
    protocol: u8,
    handle: Handle,
    _thread: SocketThread,
    /// The routes that may be ours in the kernel; `None` until they have been listed.
    installed: Mutex<Option<BTreeSet<StaticRoute>>>,
}

/// The outcome of [`StaticRoutes::set`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutesReport {
    /// The changes that were needed.
    pub drift: Drift,
    /// Rejected routes with the kernel's error, for example those with an unreachable gateway.
    pub refused: Vec<(StaticRoute, String)>,
}

impl StaticRoutes {
    /// Gateway value for a `throw` route, which continues the lookup in the next table.
    pub const NEXT_TABLE: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

    /// Opens a handle for the operator's routes. Must run in a tokio runtime.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open() -> Result<Self, DataplaneError> {
        Self::of(STATIC_ROUTE_PROTOCOL)
    }

    /// Opens a handle for routes in [`INTERGROUP_TABLE`]; see [`set_rules`](Self::set_rules).
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open_intergroup() -> Result<Self, DataplaneError> {
        Self::of(INTERGROUP_PROTOCOL)
    }

    /// Opens a handle for [`set_discards`](Self::set_discards).
    pub(crate) fn open_discards() -> Result<Self, DataplaneError> {
        Self::of(DISCARD_PROTOCOL)
    }

    /// Adds policy rules that consult [`INTERGROUP_TABLE`] first for packets from these interfaces and for locally
    /// generated ICMP. IPv6 gets rules only `with_ipv6`.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn set_rules(
        &self,
        access: &[String],
        with_ipv6: bool,
    ) -> Result<(), DataplaneError> {
        let mut families = Vec::new();
        if with_ipv6 {
            families.push((AddressFamily::Inet6, IpProtocol::from(libc::IPPROTO_ICMPV6)));
        }
        families.push((AddressFamily::Inet, IpProtocol::Icmp));
        for (family, icmp) in families {
            let from = access.iter().map(|name| (name.as_str(), None));
            for (name, protocol) in from.chain([("lo", Some(icmp))]) {
                let mut rule = RuleMessageBuilder::<IpAddr>::new()
                    .input_interface(name)
                    .table_id(INTERGROUP_TABLE)
                    .priority(INTERGROUP_TABLE)
                    .build();
                rule.header.family = family;
                if let Some(protocol) = protocol {
                    rule.attributes.push(RuleAttribute::IpProtocol(protocol));
                }
                match self.handle.rule().add(rule).execute().await {
                    Err(rtnetlink::Error::NetlinkError(e)) if e.code == -libc::EEXIST => {}
                    done => done.map_err(|e| failed(format!("add a rule for {name}"), &e))?,
                }
            }
        }
        Ok(())
    }

    /// Routes exactly these networks to each core interface, so that FRR can redistribute them. As with hairpin routes,
    /// `core_egress` translates such packets or drops them. An interface that is down is skipped.
    pub(crate) async fn set_discards(
        &self,
        networks: &[IpNet],
        core: &[&str],
    ) -> Result<(), DataplaneError> {
        let mut wanted = BTreeSet::new();
        for (metric, name) in (DISCARD_METRIC..).zip(core) {
            for gateway in DISCARD_HOPS {
                let networks =
                    networks.iter().filter(|net| net.addr().is_ipv4() == gateway.is_ipv4());
                let hop = next_hop_entry(Links::index(name)?, gateway);
                let hop = self.handle.neighbour().replace(hop);
                let has_networks = networks.clone().next().is_some();
                if has_networks && hop.execute().await.is_ok() {
                    wanted.extend(networks.map(|&destination| StaticRoute {
                        destination,
                        gateway,
                        metric,
                        interface: Some((*name).to_owned()),
                        table: StaticRoute::MAIN,
                    }));
                }
            }
        }
        self.set(&wanted).await.map(drop)
    }

    fn of(protocol: u8) -> Result<Self, DataplaneError> {
        let (handle, _thread) = connect_for_routes()?;
        Ok(Self { protocol, handle, _thread, installed: Mutex::default() })
    }

    /// Replaces this handle's routes. A rejected route does not block the others, and the next call retries it.
    ///
    /// Listing the kernel's routes is slow with a full BGP table, so only the first call does it, and one that follows a
    /// failed or cancelled call. Other calls find a missing route by adding it.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`] if the routes cannot be listed, or one cannot be deleted.
    pub async fn set(
        &self,
        wanted: &BTreeSet<StaticRoute>,
    ) -> Result<RoutesReport, DataplaneError> {
        let mut known = self.installed.lock().await;
        // Taking the set leaves `None`, so after an error or a cancellation the next call lists the routes again.
        let mut installed = match known.take() {
            Some(installed) => installed,
            None => self.list().await?.into_iter().map(|route| normalize(route, wanted)).collect(),
        };
        let mut done = RoutesReport::default();
        for route in installed.difference(wanted) {
            // `message` fails only if the interface is gone, and the kernel has then deleted the route with it.
            let Ok(message) = message(route, self.protocol) else { continue };
            let deleted = self.handle.route().del(message).execute().await;
            ignore_missing(deleted)
                .map_err(|e| failed(format!("remove route {}", route.destination), &e))?;
            done.drift.stale += 1;
        }
        installed.retain(|route| wanted.contains(route));
        for route in wanted {
            match self.add(route, installed.contains(route)).await {
                Ok(is_new) => {
                    done.drift.missing += u64::from(is_new);
                    installed.insert(route.clone());
                }
                Err(why) => done.refused.push((route.clone(), why)),
            }
        }
        *known = Some(installed);
        Ok(done)
    }

    /// Adds a route, and returns whether it was missing. Unless it `may_exist`, an existing route is another program's.
    async fn add(&self, route: &StaticRoute, may_exist: bool) -> Result<bool, String> {
        let message = message(route, self.protocol).map_err(|e| e.to_string())?;
        match self.handle.route().add(message).execute().await {
            Err(rtnetlink::Error::NetlinkError(e)) if may_exist && e.code == -libc::EEXIST => {
                Ok(false)
            }
            added => added.map(|()| true).map_err(|e| chain(&e)),
        }
    }

    /// Returns the routes that the last [`set`](Self::set) left in the kernel, or before the first one, lists them.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn installed(&self) -> Result<BTreeSet<StaticRoute>, DataplaneError> {
        match &*self.installed.lock().await {
            Some(installed) => Ok(installed.clone()),
            None => self.list().await,
        }
    }

    /// Lists this handle's routes in the kernel.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn list(&self) -> Result<BTreeSet<StaticRoute>, DataplaneError> {
        let mut found = BTreeSet::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            // Without a table and a type, the query also finds `throw` routes.
            let mut query = RouteMessageBuilder::<Ipv4Addr>::new()
                .protocol(RouteProtocol::Other(self.protocol))
                .build();
            query.header.address_family = family;
            let routes = dump_routes(&self.handle, query).await?;
            found.extend(routes.iter().filter_map(|route| ours(route, self.protocol)));
        }
        Ok(found)
    }
}

/// Normalizes a kernel route for comparison: drops the interface if `wanted` left its choice to the kernel.
fn normalize(installed: StaticRoute, wanted: &BTreeSet<StaticRoute>) -> StaticRoute {
    let unbound = StaticRoute { interface: None, ..installed.clone() };
    if wanted.contains(&unbound) { unbound } else { installed }
}

/// Builds the request that adds or deletes a route. Fails if the route's interface does not exist.
fn message(route: &StaticRoute, protocol: u8) -> Result<RouteMessage, DataplaneError> {
    // The builder's address type only sets the family, which is overwritten below.
    let mut message = RouteMessageBuilder::<Ipv4Addr>::new_static()
        .priority(route.metric)
        .table_id(route.table)
        .protocol(RouteProtocol::Other(protocol))
        .build();
    let header = &mut message.header;
    let attributes = &mut message.attributes;
    let network = route.destination.addr();
    header.address_family =
        if network.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    header.destination_prefix_length = route.destination.prefix_len();
    attributes.push(RouteAttribute::Destination(network.into()));
    match route.gateway {
        StaticRoutes::NEXT_TABLE => header.kind = RouteType::Throw,
        // An IPv4 route with an IPv6 next hop (RFC 8950) needs an attribute that names the hop's family.
        IpAddr::V6(via) if network.is_ipv4() => {
            attributes.push(RouteAttribute::Via(RouteVia::Inet6(via)))
        }
        gateway @ (IpAddr::V4(_) | IpAddr::V6(_)) => {
            attributes.push(RouteAttribute::Gateway(gateway.into()))
        }
    }
    // The dummy next hop of discard routes is in no interface's network, so the kernel would refuse it as unreachable.
    if route.gateway == DUMMY {
        header.flags |= RouteFlags::OnLink;
    }
    if let Some(name) = &route.interface {
        attributes.push(RouteAttribute::Oif(Links::index(name)?));
    }
    Ok(message)
}

/// Parses a kernel route, if it has our protocol number.
fn ours(message: &RouteMessage, protocol: u8) -> Option<StaticRoute> {
    let header = &message.header;
    if header.protocol != RouteProtocol::Other(protocol) {
        return None;
    }
    let is_ipv4 = header.address_family == AddressFamily::Inet;
    let any: IpAddr =
        if is_ipv4 { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // These values stand for absent attributes: a default route has no destination, and a `throw` route no gateway.
    let mut route = StaticRoute {
        destination: IpNet::new(any, 0).ok()?,
        gateway: StaticRoutes::NEXT_TABLE,
        metric: 0,
        interface: None,
        table: header.table.into(),
    };
    for attribute in &message.attributes {
        if let RouteAttribute::Destination(address) = attribute {
            route.destination = IpNet::new(ip(address)?, header.destination_prefix_length).ok()?;
        } else if let RouteAttribute::Gateway(gateway) = attribute {
            route.gateway = ip(gateway)?;
        } else if let RouteAttribute::Via(RouteVia::Inet6(gateway)) = attribute {
            route.gateway = (*gateway).into();
        } else if let RouteAttribute::Priority(metric) = attribute {
            route.metric = *metric;
        } else if let RouteAttribute::Oif(index) = attribute {
            route.interface = if_indextoname(*index).ok().and_then(|name| name.into_string().ok());
        } else if let RouteAttribute::Table(table) = attribute {
            // The header has room for 8 bits only.
            route.table = *table;
        }
    }
    Some(route)
}
