//! Checks that the core router sends each of the groups' networks to its active node.
//!
//! The node hands the router packets between the network's first and last address, which must come back. Nothing leaves the site unless the
//! route is missing.

use config::Configuration;
use config::firewall::{NatRuleConfig, NatType, RuleProtocol};
use context::NodeContext;
use context::announced::{Announced, AnnouncedGroup};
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

/// Returns whether a pool's network leaves only through a source NAT rule, so that the router never sees it.
fn is_hidden(network: &IpNet, state: &State, config: &Configuration) -> bool {
    let covers = |rule: &NatRuleConfig| {
        let source = rule.src_addr.parse::<IpNet>();
        rule.enabled
            && matches!(rule.nat_type, NatType::Snat | NatType::Masquerade)
            && (&*rule.interface, &*rule.dst_addr, rule.protocol)
                == ("core", "any", RuleProtocol::Any)
            && (rule.src_addr == "any" || source.is_ok_and(|source| source.contains(network)))
    };
    config.firewall.nat.values().any(covers)
        && state.pools().any(|pool| network.contains(&IpAddr::V4(pool.range.first)))
}

/// Returns the routes that the core router needs. Those of the groups that are active here are tested.
pub async fn check(context: &NodeContext) -> Vec<CoreRoute> {
    let state = context.store.state();
    let (announced, settings) = (Announced::of(&state, context), running(&state));
    let open = context.lease.status().borrow().open.clone();
    let mut networks = announced.networks(&settings.config);
    // The probes already name some causes.
    let findings = context.eligibility.findings().borrow().clone();
    // The router needs no route to an address on its link.
    let is_on_link = |network: &IpNet, group: &AnnouncedGroup| {
        let core = model::Ipv4Net::around(group.core_address, group.core_prefix_len);
        let has_router =
            core.zip(findings.routes.next_hop).is_some_and(|(core, hop)| core.contains(hop.router));
        let answered =
            findings.core_addresses.iter().chain(has_router.then_some(&group.core_address));
        answered.map(|address| IpNet::from(IpAddr::V4(*address))).any(|host| host == *network)
    };
    networks.retain(|network, group| open.contains_key(&group.id) && !is_on_link(network, group));
    networks.retain(|network, _| !is_hidden(network, &state, &settings.config));
    let is_enabled = context.config.dataplane.as_ref().is_some_and(|plane| plane.test_routes);
    let has_router = findings.silent_core.is_none() && findings.has_router != Some(false);
    let can_send = is_enabled
        && has_router
        && context.has_kernel()
        && settings.config.uplinks.gateways.is_empty();
    let tested: Vec<IpNet> = networks.keys().copied().filter(|_| can_send).collect();
    let arrivals = test(context, &tested).await;
    let route = |(network, group): (&IpNet, &&AnnouncedGroup)| {
        let via = match network {
            IpNet::V4(_) => IpAddr::V4(group.core_address),
            IpNet::V6(_) => IpAddr::V6(group.link_local),
        };
        let return_path = match arrivals.get(network) {
            None => ReturnPath::NotTested,
            Some(None) => ReturnPath::Missing,
            Some(Some(to)) if announced.is_routed || *to == MacAddr::virtual_router(group.vrid) => {
                ReturnPath::Works
            }
            Some(Some(_))
                if network.addr().is_ipv4() && context.has_core_address(group.core_address) =>
            {
                ReturnPath::Works
            }
            Some(Some(_)) => ReturnPath::ToOneNode,
        };
        let via = (!announced.is_routed).then_some(via);
        CoreRoute { group: group.name.clone(), network: network.to_string(), via, return_path }
    };
    networks.iter().map(route).collect()
}

/// Returns the MAC address at which both probes of each network came back. Networks that cannot be tested are left out.
async fn test(context: &NodeContext, networks: &[IpNet]) -> BTreeMap<IpNet, Option<MacAddr>> {
    if networks.is_empty() {
        return BTreeMap::new();
    }
    let arrivals = exchange(context, networks).await;
    let has_any = arrivals.values().any(Option::is_some);
    let is_known = context.eligibility.findings().borrow().router_returns_probes;
    if !has_any && !is_known && !forwards_probes(context).await {
        return BTreeMap::new();
    }
    context.eligibility.update_findings(|findings| findings.router_returns_probes = true);
    let of_network = |network: &IpNet| {
        let (first, last) =
            (arrivals.get(&network.network())?, arrivals.get(&network.broadcast())?);
        Some((*network, first.and(*last)))
    };
    networks.iter().filter_map(of_network).collect()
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
    let (first, last) = (network.network(), network.broadcast());
    let (src, dst) = if is_last { (first, last) } else { (last, first) };
    let is_usable = |own: &&IpAddr| src == dst && **own != dst && own.is_ipv4() == dst.is_ipv4();
    (own.iter().find(is_usable).copied().unwrap_or(src), dst)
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
            let (next_header, hop_limit) = (RETURN_PROBE_PROTOCOL, HOP_LIMIT);
            (ethertype::IPV6, Ipv6 { src, dst, next_header, hop_limit, payload: token }.emit())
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

/// Probes the first and last address of each network, and returns the MAC address at which each probe came back. Networks
/// without a known router are left out.
async fn exchange(context: &NodeContext, networks: &[IpNet]) -> BTreeMap<IpAddr, Option<MacAddr>> {
    let open = |name: &str| Some((name.to_owned(), PacketSocket::open_return_probes(name).ok()?));
    let sockets: BTreeMap<String, PacketSocket> =
        context.config.core().interfaces().filter_map(open).collect();
    let routers = join_all(super::routes::INTERNET.map(host::router_to)).await;
    let token = &[&RETURN_PROBE_MAGIC[..], &rand::random::<[u8; 12]>()].concat();
    let host_addresses = host::addresses();
    let probe = |(network, is_last): (&IpNet, bool)| {
        let (interface, router) = routers[usize::from(network.addr().is_ipv6())].as_ref()?;
        let socket = sockets.get(interface)?;
        let own = host_addresses.iter().filter(|(name, _)| name == interface);
        let own: Vec<IpAddr> = own.map(|(_, net)| net.addr()).collect();
        let (src, dst) = addresses(*network, is_last, &own);
        Some((dst, (socket, frame((src, dst), [socket.mac()?, *router], token)?)))
    };
    let ends = networks.iter().flat_map(|network| [(network, false), (network, true)]);
    let probes: BTreeMap<IpAddr, _> = ends.filter_map(probe).collect();
    let mut arrivals: BTreeMap<IpAddr, _> = probes.keys().map(|dst| (*dst, None)).collect();
    for _ in 0..ATTEMPTS {
        for (socket, frame) in
            probes.iter().filter(|(dst, _)| arrivals[*dst].is_none()).map(|(_, probe)| probe)
        {
            let _ = socket.send(frame);
        }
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
