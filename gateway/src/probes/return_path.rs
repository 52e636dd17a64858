//! Checks that the core router sends each of the groups' networks to its active node.
//!
//! The node hands the router packets between the network's first and last address, which must come back. Nothing leaves
//! the site unless the route is missing.
//!
//! A *group* is the unit of failover. On a *shared* core, the router must send the group's networks to its virtual
//! *core address*, whose virtual MAC address follows a failover. On a *routed* core, it learns them by BGP or OSPF.

use config::Configuration;
use config::firewall::{NatRuleConfig, NatType, RuleProtocol};
use context::NodeContext;
use context::announced::{Announced, AnnouncedGroup};
use context::probe_results::ProbeResults;
use context::settings::running;
use dataplane::{PacketSocket, RETURN_PROBE_MAGIC, RETURN_PROBE_PROTOCOL, host};
use ether::{Frame, Ipv4, Ipv6, ethertype};
use futures::future::{join_all, select_all};
use ipnet::IpNet;
use model::{MacAddr, Vlans};
use raft_store::State;
use status::problem::{CoreRoute, ReturnPath};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// A probe is sent this many times, and each time awaited for this long.
const ATTEMPTS: usize = 3;
const TIMEOUT: Duration = Duration::from_millis(400);
/// Enough for the routers of a site.
const HOP_LIMIT: u8 = 8;

/// Returns whether a rule translates the source of all packets that go from `network` to the core.
fn translates_all(rule: &NatRuleConfig, network: &IpNet) -> bool {
    let is_source_nat = matches!(rule.nat_type, NatType::Snat | NatType::Masquerade);
    let matches_all_to_core =
        rule.interface == "core" && rule.dst_addr == "any" && rule.protocol == RuleProtocol::Any;
    let covers_network = rule.src_addr == "any"
        || rule.src_addr.parse::<IpNet>().is_ok_and(|source| source.contains(network));
    rule.enabled && is_source_nat && matches_all_to_core && covers_network
}

/// Returns whether `network` is a single address on the core router's link, to which the router needs no route.
fn is_on_link(network: &IpNet, group: &AnnouncedGroup, results: &ProbeResults) -> bool {
    let IpNet::V4(host) = network else { return false };
    if host.prefix_len() != 32 {
        return false;
    }
    if results.core_addresses.contains(&host.addr()) {
        return true;
    }
    let Some(hop) = results.routes.next_hop else { return false };
    let core = model::Ipv4Net::around(group.core_address, group.core_prefix_len);
    host.addr() == group.core_address && core.is_some_and(|core| core.contains(hop.router))
}

/// Returns whether a pool's network leaves only through a source NAT rule, so that the router never sees it.
fn is_hidden(network: &IpNet, state: &State, config: &Configuration) -> bool {
    config.firewall.nat.values().any(|rule| translates_all(rule, network))
        && state.pools().any(|pool| network.contains(&IpAddr::V4(pool.range.first)))
}

/// Returns the routes that the core router needs for the groups that are active here, each with the result of its test.
pub async fn check(context: &NodeContext) -> Vec<CoreRoute> {
    let state = context.store.state();
    let announced = Announced::of(&state, context);
    let settings = running(&state);
    // The groups for which this node forwards. The probes of any other group would come back to another node.
    let open = context.lease.status().borrow().open.clone();
    let mut networks = announced.networks(&settings.config);
    let results = context.eligibility.probe_results().borrow().clone();
    networks.retain(|network, group| {
        open.contains_key(&group.id) && !is_on_link(network, group, &results)
    });
    networks.retain(|network, _| !is_hidden(network, &state, &settings.config));

    // The operator can forbid test packets. The routes are then listed as not tested.
    let is_enabled = context.config.dataplane.as_ref().is_some_and(|plane| plane.test_routes);
    // The port probes already report a router that does not answer.
    let has_router = results.silent_core.is_none() && results.has_router != Some(false);
    // The test uses the router of the default route, which multi-WAN replaces with routing tables of its own.
    let can_send = is_enabled
        && has_router
        && context.has_kernel()
        && settings.config.uplinks.gateways.is_empty();
    let tested: Vec<IpNet> = if can_send { networks.keys().copied().collect() } else { Vec::new() };
    let arrivals = test(context, &tested).await;

    let mut routes = Vec::new();
    for (network, group) in &networks {
        let via = match network {
            IpNet::V4(_) => IpAddr::V4(group.core_address),
            IpNet::V6(_) => IpAddr::V6(group.link_local),
        };
        // An entry means that the network was tested, and has the MAC address to which its probes came back, if they
        // did.
        let return_path = match arrivals.get(network) {
            None => ReturnPath::NotTested,
            Some(None) => ReturnPath::Missing,
            // On a shared core, only packets to the virtual MAC address follow a failover.
            Some(Some(to)) if announced.is_routed || *to == MacAddr::virtual_router(group.vrid) => {
                ReturnPath::Works
            }
            // The group's core address is this node's own, so the router rightly uses this node's MAC address.
            Some(Some(_))
                if network.addr().is_ipv4() && context.has_core_address(group.core_address) =>
            {
                ReturnPath::Works
            }
            // The route names this node instead of the group, so it works now but would not after a failover.
            Some(Some(_)) => ReturnPath::ToOneNode,
        };
        // On a routed core the next hop depends on which node is active, so none is named.
        let via = if announced.is_routed { None } else { Some(via) };
        routes.push(CoreRoute {
            group: group.name.clone(),
            network: network.to_string(),
            via,
            return_path,
        });
    }
    routes
}

/// Returns the MAC address at which both probes of each network came back. Networks that cannot be tested are left out.
async fn test(context: &NodeContext, networks: &[IpNet]) -> BTreeMap<IpNet, Option<MacAddr>> {
    if networks.is_empty() {
        return BTreeMap::new();
    }
    let arrivals = exchange(context, networks).await;
    let has_any = arrivals.values().any(Option::is_some);
    let is_known = context.eligibility.probe_results().borrow().router_returns_probes;
    // If no probe comes back, the router may filter all of them, and then that says nothing about its routes.
    if !has_any && !is_known && !forwards_probes(context).await {
        return BTreeMap::new();
    }
    context.eligibility.update_probe_results(|results| results.router_returns_probes = true);

    let mut by_network = BTreeMap::new();
    for network in networks {
        if let Some(first) = arrivals.get(&network.network())
            && let Some(last) = arrivals.get(&network.broadcast())
        {
            by_network.insert(*network, first.and(*last));
        }
    }
    by_network
}

/// Returns whether the router returns a probe for this node's own address. Its filters may drop all of them.
async fn forwards_probes(context: &NodeContext) -> bool {
    let own = host::addresses().into_iter().filter(|(name, _)| context.config.core().has(name));
    let own: Vec<IpNet> = own.map(|(_, net)| net.addr().into()).collect();
    exchange(context, &own).await.values().any(Option::is_some)
}

/// Returns the source and destination of the probe for a network's first or last address. Routers drop packets in which the
/// two are equal, so a single address gets its probe from one of `own`, if there is another of its IP version.
fn addresses(network: IpNet, is_last: bool, own: &[IpAddr]) -> (IpAddr, IpAddr) {
    let first = network.network();
    let last = network.broadcast();
    if first == last {
        let other = own.iter().find(|own| **own != last && own.is_ipv4() == last.is_ipv4());
        return (other.copied().unwrap_or(first), last);
    }
    if is_last { (first, last) } else { (last, first) }
}

/// Returns a probe's frame. Its payload is `token`.
fn frame(addresses: (IpAddr, IpAddr), [src, dst]: [MacAddr; 2], token: &[u8]) -> Option<Vec<u8>> {
    let (ethertype, payload) = match addresses {
        (IpAddr::V4(src), IpAddr::V4(dst)) => {
            let packet =
                Ipv4 { src, dst, protocol: RETURN_PROBE_PROTOCOL, ttl: HOP_LIMIT, payload: token };
            (ethertype::IPV4, packet.emit())
        }
        (IpAddr::V6(src), IpAddr::V6(dst)) => {
            let packet = Ipv6 {
                src,
                dst,
                next_header: RETURN_PROBE_PROTOCOL,
                hop_limit: HOP_LIMIT,
                payload: token,
            };
            (ethertype::IPV6, packet.emit())
        }
        (IpAddr::V4(_) | IpAddr::V6(_), _) => return None,
    };
    Some(Frame { dst, src, vlans: Vlans::NONE, s_tag: false, ethertype, payload: &payload }.emit())
}

/// Returns the destination address and destination MAC of a probe that carries `token`.
fn arrival(bytes: &[u8], token: &[u8]) -> Option<(IpAddr, MacAddr)> {
    let frame = Frame::parse(bytes).ok()?;
    let (to, payload) = match frame.ethertype {
        ethertype::IPV4 => Ipv4::parse(frame.payload).map(|ip| (ip.dst.into(), ip.payload)).ok()?,
        _ => Ipv6::parse(frame.payload).map(|ip| (ip.dst.into(), ip.payload)).ok()?,
    };
    (payload == token).then_some((to, frame.dst))
}

/// Probes the first and last address of each network, and returns the MAC address at which each probe came back.
/// Networks without a known router are left out. `None` means that a probe was lost in every attempt.
async fn exchange(context: &NodeContext, networks: &[IpNet]) -> BTreeMap<IpAddr, Option<MacAddr>> {
    let mut sockets: BTreeMap<String, PacketSocket> = BTreeMap::new();
    for name in context.config.core().interfaces() {
        // If an interface cannot be opened, the networks whose router is behind it are left out.
        if let Ok(socket) = PacketSocket::open_return_probes(name) {
            sockets.insert(name.to_owned(), socket);
        }
    }
    // The interface and MAC address of the default router: first for IPv4, then for IPv6.
    let routers = join_all(super::routes::INTERNET.map(host::router_to)).await;
    // By the magic, the data plane keeps the probes from the subscribers that have these addresses. The random part
    // tells this exchange's probes from those of any other.
    let token = &[&RETURN_PROBE_MAGIC[..], &rand::random::<[u8; 12]>()].concat();
    let host_addresses = host::addresses();

    // The socket and the frame of each probe, by its destination.
    let mut probes: BTreeMap<IpAddr, (&PacketSocket, Vec<u8>)> = BTreeMap::new();
    for network in networks {
        let router = &routers[usize::from(network.addr().is_ipv6())];
        let Some((interface, router_mac)) = router else { continue };
        let Some(socket) = sockets.get(interface) else { continue };
        let own = host_addresses.iter().filter(|(name, _)| name == interface);
        let own: Vec<IpAddr> = own.map(|(_, net)| net.addr()).collect();
        for is_last in [false, true] {
            let (src, dst) = addresses(*network, is_last, &own);
            if let Some(own_mac) = socket.mac()
                && let Some(frame) = frame((src, dst), [own_mac, *router_mac], token)
            {
                probes.insert(dst, (socket, frame));
            }
        }
    }

    let mut arrivals: BTreeMap<IpAddr, Option<MacAddr>> =
        probes.keys().map(|dst| (*dst, None)).collect();
    for _ in 0..ATTEMPTS {
        // A probe that cannot be sent counts as lost.
        for (dst, (socket, frame)) in &probes {
            if arrivals[dst].is_none() {
                let _ = socket.send(frame);
            }
        }
        // A probe may come back on another core interface than it left by. `select_all` needs at least one socket, and
        // there is one whenever a probe is awaited.
        let receive = async {
            while arrivals.values().any(Option::is_none) {
                let reads = sockets.values().map(|socket| {
                    Box::pin(async {
                        let mut buf = [0; 128];
                        let len = socket.recv(&mut buf).await.ok()?.len;
                        arrival(&buf[..len], token)
                    })
                });
                let Some((to, mac)) = select_all(reads).await.0 else { continue };
                arrivals.entry(to).and_modify(|at| *at = Some(mac));
            }
        };
        let _ = tokio::time::timeout(TIMEOUT, receive).await;
    }

    // Closing a packet socket waits for an RCU grace period, which would delay Raft's heartbeats on this thread.
    drop(probes);
    tokio::task::spawn_blocking(move || drop(sockets));
    arrivals
}
