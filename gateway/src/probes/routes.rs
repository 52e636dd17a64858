//! Checks that a data node has a route to the Internet for each IP version that the pools use, and may forward there.

mod firewall;

use context::probe_results::{NextHop, Routes};
use context::settings::running;
use context::{NodeContext, clock};
use dataplane::DataplaneError;
use dataplane::host::{self, HostRoute};
use status::problem::{CheckResult, HealthCheck, Problem};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);
const FORWARDING_INTERVAL: Duration = Duration::from_secs(10);
/// Addresses that stand for the Internet in a route lookup: those of a root name server. Nothing is sent to them.
pub(super) const INTERNET: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(198, 41, 0, 4)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0x503, 0xba3e, 0, 0, 0, 2, 0x30)),
];

/// The host's addresses, each with its interface.
type Addresses = [(String, ipnet::IpNet)];

/// Repeats the checks until the store stops.
pub(super) async fn watch(context: NodeContext) {
    let routes = async {
        while context.store.status().has_changed().is_ok() {
            check_routes(&context).await;
            clock::until(Some(clock::now() + INTERVAL)).await;
        }
    };
    let forwarding = async {
        loop {
            check_forwarding(&context).await;
            clock::until(Some(clock::now() + FORWARDING_INTERVAL)).await;
        }
    };
    tokio::select! {
        () = routes => {}
        () = forwarding => {}
    }
}

/// Runs the checks now, and publishes the results. Does nothing without a kernel data plane.
pub async fn check(context: &NodeContext) {
    tokio::join!(check_routes(context), check_forwarding(context));
}

async fn check_routes(context: &NodeContext) {
    if !context.has_kernel() || context.dataplane.is_none() {
        return;
    }
    let mut results = Vec::new();
    match read_routes(context).await {
        Ok(routes) => context.eligibility.update_probe_results(|results| results.routes = routes),
        // The earlier results stand, so a lookup that fails moves no group.
        Err(error) => {
            results.push(CheckResult::Unknown(format!("the routes cannot be read: {error}")));
        }
    }
    let routes = context.eligibility.probe_results().borrow().routes;
    for (version, is_missing) in [("IPv4", routes.lacks_ipv4), ("IPv6", routes.lacks_ipv6)] {
        if is_missing {
            results.push(CheckResult::Bad(problem(context, version)));
        }
    }
    context.health.record("routes", Duration::ZERO, results);
}

async fn read_routes(context: &NodeContext) -> Result<Routes, DataplaneError> {
    let state = context.store.state();
    // Multi-WAN has routing tables and probes of its own.
    let has_uplinks = !running(&state).config.uplinks.gateways.is_empty();
    let needs_ipv4 = state.pools().next().is_some() && !has_uplinks;
    let needs_ipv6 = state.pools().any(|pool| pool.ipv6.is_some());
    drop(state);
    let addresses = host::addresses();
    let ipv4 = if needs_ipv4 { route_to(context, &addresses, INTERNET[0]).await? } else { None };
    Ok(Routes {
        lacks_ipv4: needs_ipv4 && ipv4.is_none(),
        lacks_ipv6: needs_ipv6 && route_to(context, &addresses, INTERNET[1]).await?.is_none(),
        next_hop: ipv4
            .and_then(|route| next_hop(&route, &addresses, context.config.core().shared()?)),
    })
}

/// Returns the route to an address, unless it leads into the management network, which has no routes to subscribers.
async fn route_to(
    context: &NodeContext,
    own: &Addresses,
    address: IpAddr,
) -> Result<Option<HostRoute>, DataplaneError> {
    let management = own.iter().find(|(_, net)| net.addr() == context.config.raft_addr.ip());
    let management =
        management.map(|(name, _)| name).filter(|name| !context.config.core().has(name));
    let Some(route) = host::lookup_route(address).await? else { return Ok(None) };
    let is_through_management = management.is_some() && route.interface.as_ref() == management;
    Ok(if is_through_management { None } else { Some(route) })
}

/// Checks the IPv6 router and the host's firewall.
async fn check_forwarding(context: &NodeContext) {
    let Some(dataplane) = &context.dataplane else { return };
    if !context.has_kernel() {
        return;
    }
    let (router, firewall) =
        tokio::join!(check_ipv6_router(context), firewall::check(context, dataplane));
    let mut results = firewall.forwarding;
    let is_congested = context.eligibility.probe_results().borrow().is_core_congested;
    match router {
        // A full port loses neighbour discovery too.
        Ok(Some(_)) if is_congested => {
            let why = "the IPv6 router is not tested while the core port is congested";
            results.push(CheckResult::Unknown(why.to_owned()));
        }
        Ok(problem) => results.extend(problem.map(CheckResult::Bad)),
        Err(error) => {
            results.push(CheckResult::Unknown(format!("the IPv6 router is not tested: {error}")));
        }
    }
    context.health.record("forwarding", Duration::ZERO, results);
    context.health.record("host firewall", Duration::ZERO, firewall.services);
    let fault =
        context.health.problems_of("forwarding").into_iter().next().map(|problem| problem.cause);
    context.eligibility.update_probe_results(|results| results.forwarding_fault = fault);
}

async fn check_ipv6_router(context: &NodeContext) -> Result<Option<Problem>, DataplaneError> {
    let needs_ipv6 = context.store.state().pools().any(|pool| pool.ipv6.is_some());
    if !needs_ipv6 {
        return Ok(None);
    }
    let route = route_to(context, &host::addresses(), INTERNET[1]).await?;
    let Some(HostRoute { gateway: Some(router), interface: Some(interface), .. }) = route else {
        return Ok(None);
    };
    if host::resolve(router, &interface).await?.is_some() {
        return Ok(None);
    }
    let cause = format!("The IPv6 router {router} does not answer {}", context.config.name);
    let next_step = "It is the next hop of the IPv6 default route. Check the router and the route.";
    Ok(Some(HealthCheck::Routing.warning(cause, next_step)))
}

/// Returns the router of an IPv4 route and this node's address in its network, if the route leaves by `core`.
fn next_hop(route: &HostRoute, own: &Addresses, core: &str) -> Option<NextHop> {
    if route.interface.as_deref() != Some(core) {
        return None;
    }
    let router = route.gateway?;
    let (_, own) = own.iter().find(|(name, net)| name == core && net.contains(&router))?;
    match (router, own.addr()) {
        (IpAddr::V4(router), IpAddr::V4(own)) => Some(NextHop { router, own }),
        _ => None,
    }
}

fn problem(context: &NodeContext, version: &str) -> Problem {
    let cause = format!("{} has no {version} default route", context.config.name);
    let next_step = format!(
        "Its subscribers get no {version} Internet while it is active. Add a route through the core router; one through the management network does not count."
    );
    let is_active = !context.lease.status().borrow().open.is_empty();
    HealthCheck::Routing.warning(cause, next_step).critical_if(is_active)
}
