//! Static routes: the operator's, and inter-group routes to subscribers whose group is active on another node.
//!
//! Both have their own protocol numbers, so routes of other software are never changed. If one of those conflicts, the
//! kernel rejects ours.

use crate::config::Drift;
use crate::error::{DataplaneError, chain};
use crate::interfaces::setup::Links;
use crate::sys::rtnl::{STATIC_ROUTE_PROTOCOL, connect_strictly, failed, ignore_missing};
use futures::TryStreamExt as _;
use model::{Ipv4Net, StaticRoute};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteProtocol, RouteType,
};
use netlink_packet_route::rule::{RuleAction, RuleAttribute};
use netlink_packet_route::{AddressFamily, IpProtocol};
use nix::net::if_::if_indextoname;
use rtnetlink::{Handle, RouteMessageBuilder};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// Protocol number of inter-group routes.
const INTERGROUP_PROTOCOL: u8 = 184;
/// Routing table for inter-group routes, and the priority of the policy rules that select it for subscriber traffic.
pub const INTERGROUP_TABLE: u32 = 18_400;

/// Installs static routes in the network namespace where it was opened.
#[derive(Debug)]
pub struct StaticRoutes {
    protocol: u8,
    handle: Handle,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for StaticRoutes {
    fn drop(&mut self) {
        self.task.abort();
    }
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
    pub const NEXT_TABLE: Ipv4Addr = Ipv4Addr::UNSPECIFIED;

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

    /// Adds policy rules that consult [`INTERGROUP_TABLE`] first for packets from these interfaces and for locally
    /// generated ICMP.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn set_rules(&self, access: &[String]) -> Result<(), DataplaneError> {
        let from = access.iter().map(|name| (name.as_str(), None));
        for (name, protocol) in from.chain([("lo", Some(IpProtocol::Icmp))]) {
            let rule = self.handle.rule().add().v4().input_interface(name);
            let rule = rule.table_id(INTERGROUP_TABLE).priority(INTERGROUP_TABLE);
            let mut rule = rule.action(RuleAction::ToTable);
            rule.message_mut().attributes.extend(protocol.map(RuleAttribute::IpProtocol));
            match rule.execute().await {
                Err(rtnetlink::Error::NetlinkError(e)) if e.raw_code() == -libc::EEXIST => {}
                done => done.map_err(|e| failed(format!("add a rule for {name}"), &e))?,
            }
        }
        Ok(())
    }

    fn of(protocol: u8) -> Result<Self, DataplaneError> {
        // There may be many host routes, so let the kernel filter the dumps.
        let (handle, task) = connect_strictly()?;
        Ok(Self { protocol, handle, task })
    }

    /// Replaces this handle's routes. A rejected route does not block the others, and the next call retries it.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`] if the routes cannot be listed.
    pub async fn set(
        &self,
        wanted: &BTreeSet<StaticRoute>,
    ) -> Result<RoutesReport, DataplaneError> {
        let installed = self.list().await?;
        let installed: BTreeSet<_> =
            installed.into_iter().map(|route| normalize(route, wanted)).collect();
        let mut done = RoutesReport::default();
        for route in installed.difference(wanted) {
            // The route was deleted along with its interface.
            let Ok(message) = message(route, self.protocol) else { continue };
            let deleted = self.handle.route().del(message).execute().await;
            ignore_missing(deleted)
                .map_err(|e| failed(format!("remove route {}", route.destination), &e))?;
            done.drift.stale += 1;
        }
        for route in wanted.difference(&installed) {
            match self.add(route).await {
                Ok(()) => done.drift.missing += 1,
                Err(why) => done.refused.push((route.clone(), why)),
            }
        }
        Ok(done)
    }

    async fn add(&self, route: &StaticRoute) -> Result<(), String> {
        let message = message(route, self.protocol).map_err(|e| e.to_string())?;
        self.handle.route().add(message).execute().await.map_err(|e| chain(&e))
    }

    /// Lists this handle's routes in the kernel.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn list(&self) -> Result<BTreeSet<StaticRoute>, DataplaneError> {
        let query = RouteMessageBuilder::<Ipv4Addr>::new()
            .table_id(0) // all
            .protocol(RouteProtocol::Other(self.protocol))
            .build();
        let mut routes = self.handle.route().get(query).execute();
        let mut found = BTreeSet::new();
        while let Some(route) =
            routes.try_next().await.map_err(|e| failed("list routes".to_owned(), &e))?
        {
            found.extend(ours(&route, self.protocol));
        }
        Ok(found)
    }
}

/// Normalizes a kernel route for comparison: drops the interface if `wanted` left its choice to the kernel.
fn normalize(installed: StaticRoute, wanted: &BTreeSet<StaticRoute>) -> StaticRoute {
    let unbound = StaticRoute { interface: None, ..installed.clone() };
    if wanted.contains(&unbound) { unbound } else { installed }
}

fn message(route: &StaticRoute, protocol: u8) -> Result<RouteMessage, DataplaneError> {
    let message = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(route.destination.address(), route.destination.prefix_len())
        .priority(route.metric)
        .table_id(route.table)
        .protocol(RouteProtocol::Other(protocol));
    let message = match route.gateway {
        StaticRoutes::NEXT_TABLE => message.kind(RouteType::Throw),
        gateway => message.gateway(gateway),
    };
    Ok(match &route.interface {
        Some(name) => message.output_interface(Links::index(name)?).build(),
        None => message.build(),
    })
}

/// The route, if it is one of ours.
fn ours(message: &RouteMessage, protocol: u8) -> Option<StaticRoute> {
    let header = &message.header;
    if header.protocol != RouteProtocol::Other(protocol)
        || header.address_family != AddressFamily::Inet
    {
        return None;
    }
    let mut route = StaticRoute {
        destination: Ipv4Net::new(Ipv4Addr::UNSPECIFIED, 0)?,
        gateway: Ipv4Addr::UNSPECIFIED,
        metric: 0,
        interface: None,
        table: header.table.into(),
    };
    for attribute in &message.attributes {
        if let RouteAttribute::Destination(RouteAddress::Inet(address)) = attribute {
            route.destination = Ipv4Net::new(*address, header.destination_prefix_length)?;
        } else if let RouteAttribute::Gateway(RouteAddress::Inet(gateway)) = attribute {
            route.gateway = *gateway;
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
