//! Static routes in this machine's kernel: those of the operator, and those to subscribers whose group another node owns.
//!
//! They carry protocol numbers of their own, so that nobody else's route is ever changed: where another one
//! stands in the place, the kernel refuses ours.

use crate::config::Drift;
use crate::error::{DataplaneError, chain};
use crate::interfaces::setup::Links;
use crate::sys::rtnl::{STATIC_ROUTE_PROTOCOL, absent_is_fine, connect_strictly, failed};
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

/// Marks the routes to subscribers whose group another node owns.
const ELSEWHERE_PROTOCOL: u8 = 184;
/// The routing table for them, which is looked at for packets from access ports alone, and the place of its rules among others.
pub const ELSEWHERE_TABLE: u32 = 18_400;

/// Puts static routes into the kernel of the network namespace that it was opened in.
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

/// What [`StaticRoutes::set`] found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutesSet {
    /// What had to be changed.
    pub drift: Drift,
    /// Routes that the kernel refuses, such as those through a router that no interface leads to, with its
    /// words.
    pub refused: Vec<(StaticRoute, String)>,
}

impl StaticRoutes {
    /// The gateway of what a table leaves to those that are asked after it.
    pub const NEXT_TABLE: Ipv4Addr = Ipv4Addr::UNSPECIFIED;

    /// For the operator's routes. Must run in a tokio runtime.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open() -> Result<Self, DataplaneError> {
        Self::of(STATIC_ROUTE_PROTOCOL)
    }

    /// For routes in [`ELSEWHERE_TABLE`]; see [`set_rules`](Self::set_rules).
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub fn open_elsewhere() -> Result<Self, DataplaneError> {
        Self::of(ELSEWHERE_PROTOCOL)
    }

    /// Makes packets from these interfaces look into [`ELSEWHERE_TABLE`] first, and the machine's own ICMP errors for packets
    /// that came from there.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn set_rules(&self, access: &[String]) -> Result<(), DataplaneError> {
        let from = access.iter().map(|name| (name.as_str(), None));
        for (name, protocol) in from.chain([("lo", Some(IpProtocol::Icmp))]) {
            let rule = self.handle.rule().add().v4().input_interface(name);
            let rule = rule.table_id(ELSEWHERE_TABLE).priority(ELSEWHERE_TABLE);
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
        // There is a route to many a subscriber: the kernel has to leave them out by itself.
        let (handle, task) = connect_strictly()?;
        Ok(Self { protocol, handle, task })
    }

    /// Makes these routes, and no others, those of the operator. One that is refused does not keep the rest
    /// out; repeating the call tries it again.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`] when the kernel's routes cannot be read.
    pub async fn set(&self, wanted: &BTreeSet<StaticRoute>) -> Result<RoutesSet, DataplaneError> {
        let there = self.there().await?;
        let there: BTreeSet<_> = there.into_iter().map(|route| as_wanted(route, wanted)).collect();
        let mut done = RoutesSet::default();
        for route in there.difference(wanted) {
            // With its interface the route went too.
            let Ok(message) = message(route, self.protocol) else { continue };
            let deleted = self.handle.route().del(message).execute().await;
            absent_is_fine(deleted)
                .map_err(|e| failed(format!("remove route {}", route.destination), &e))?;
            done.drift.stale += 1;
        }
        for route in wanted.difference(&there) {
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

    /// Those that the kernel has.
    ///
    /// # Errors
    /// [`DataplaneError::Netlink`].
    pub async fn there(&self) -> Result<BTreeSet<StaticRoute>, DataplaneError> {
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

/// A route of the kernel as `wanted` says it: one for which nobody chose the interface has that of its gateway.
fn as_wanted(there: StaticRoute, wanted: &BTreeSet<StaticRoute>) -> StaticRoute {
    let free = StaticRoute { interface: None, ..there.clone() };
    if wanted.contains(&free) { free } else { there }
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
