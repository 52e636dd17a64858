//! The configuration of bgpd.
//!
//! On a shared segment all nodes announce a group's virtual address as next hop, so a failover needs no update. On a
//! routed core each announces its own address, and the MED decides.
//!
//! A group is the set of subscribers that fails over together. The core is the network towards the Internet: either one
//! segment that all nodes share, or routed links. The route map from `policy::announcement` selects the routes to
//! announce. It tags a group's routes with the group's VRID, and this node's own addresses with `OWN_TAG`.

use super::policy::{self, Ipv6Match, OWN_TAG, announce, entry, words};
use super::{BFD_PROFILE, router_id};
use crate::site::Site;
use config::{BgpNeighborConfig, Configuration, IpFamily};
use ipnet::Ipv6Net;
use model::MacAddr;
use std::collections::BTreeSet;
use std::net::IpAddr;

const HOLD_S: u16 = 30;
const MAX_PREFIXES: u32 = 2_000_000;

/// Returns the name of a neighbour's route map; `direction` is `FROM` or `TO`.
fn map(direction: &str, family: IpFamily, neighbor: &BgpNeighborConfig) -> String {
    format!("{direction}{}-{}", words(family).1, neighbor.peer())
}

/// Returns the network of the core segment in which the groups have their global IPv6 next hops for a neighbour: the
/// neighbour's own if possible. It must have room for an interface identifier.
pub(super) fn next_hop_network(
    neighbor: &BgpNeighborConfig,
    core6: &BTreeSet<Ipv6Net>,
) -> Option<Ipv6Net> {
    let mut roomy = core6.iter().copied().filter(|network| network.prefix_len() <= 64);
    if let Some(IpAddr::V6(address)) = neighbor.address
        && core6.iter().any(|network| network.contains(&address))
    {
        return roomy.find(|network| network.contains(&address));
    }
    roomy.next()
}

/// Returns a neighbour's route maps. Only tagged routes are sent, so a node is never a transit.
fn route_maps(neighbor: &BgpNeighborConfig, site: &Site, family: IpFamily) -> Vec<String> {
    let mut preference = Vec::new();
    if let Some(value) = neighbor.local_preference {
        preference.push(format!("set local-preference {value}"));
    }
    // Inbound, routes into the subscriber and management networks are denied, so that a neighbour cannot divert that
    // traffic.
    let mut lines =
        policy::acceptance(&map("FROM", family, neighbor), family, &preference).to_vec();

    // A large community has three numbers (RFC 8092), and a standard community has two.
    let (large, standard): (Vec<&str>, Vec<&str>) = neighbor
        .communities
        .iter()
        .map(String::as_str)
        .partition(|text| text.matches(':').count() == 2);
    let mut communities = Vec::new();
    if !standard.is_empty() {
        communities.push(format!("set community {}", standard.join(" ")));
    }
    if !large.is_empty() {
        communities.push(format!("set large-community {}", large.join(" ")));
    }

    let outbound = map("TO", family, neighbor);
    for group in &site.announced.groups {
        // The tag also serves as the entry's sequence number.
        let tag = u16::from(group.vrid);
        let mut clauses = vec![format!("match tag {tag}")];
        // On a shared segment the next hop is the group's virtual address, so that a failover needs no update.
        if !site.announced.is_routed {
            clauses.push(match family {
                IpFamily::Ipv4 => format!("set ip next-hop {}", group.core_address),
                IpFamily::Ipv6 => format!("set ipv6 next-hop local {}", group.link_local),
            });
            // An IPv6 route has a global next hop too (RFC 2545 §3), by default the node's own address. FRR uses the
            // link-local one, but BIRD and others use the global one.
            if family == IpFamily::Ipv6
                && let Some(network) = next_hop_network(neighbor, &site.core6)
            {
                let address = MacAddr::virtual_router(group.vrid).address_in(network.addr());
                clauses.push(format!("set ipv6 next-hop global {address}"));
            }
        }
        clauses.extend_from_slice(&communities);
        lines.push(entry(&outbound, "permit", tag, &clauses));
    }
    // This node's own addresses never move to another node, so they keep the ordinary next hop.
    let mut clauses = vec![format!("match tag {OWN_TAG}")];
    clauses.extend(communities);
    lines.push(entry(&outbound, "permit", OWN_TAG, &clauses));
    lines
}

/// Returns a neighbour's settings that apply to all families.
fn session(neighbor: &BgpNeighborConfig, config: &Configuration) -> Vec<String> {
    let asn = neighbor.asn;
    let hold_s = neighbor.hold_s.unwrap_or(HOLD_S);
    // A neighbour without an address is unnumbered, and `peer()` is then the name of its interface.
    let mut settings = match (neighbor.address, &neighbor.interface) {
        // Without `v6only`, FRR would peer with the other address of a /30 or /31.
        (None, _) => vec![format!("interface v6only remote-as {asn}")],
        (Some(_), Some(interface)) => {
            vec![format!("remote-as {asn}"), format!("interface {interface}")]
        }
        (Some(_), None) => vec![format!("remote-as {asn}")],
    };
    // The keepalive interval is a third of the hold time. A failed connection is retried after 5 s.
    settings.extend([format!("timers {} {hold_s}", hold_s / 3), "timers connect 5".to_owned()]);
    if let Some(key) = &neighbor.password {
        settings.push(format!("password {}", key.expose()));
    }
    if let Some(source) = neighbor.source {
        settings.push(format!("update-source {source}"));
    }
    if let Some(hops) = neighbor.multihop {
        settings.push(format!("ebgp-multihop {hops}"));
    }
    // IPv4 routes over an IPv6 session have IPv6 next hops (RFC 8950).
    let is_ipv6_session = neighbor.address.is_some_and(|address| address.is_ipv6());
    if is_ipv6_session && neighbor.carries(IpFamily::Ipv4) {
        settings.push("capability extended-nexthop".to_owned());
    }
    // BFD applies to every neighbour, except one that the operator has marked as having none.
    if config.bfd.enabled && neighbor.bfd != Some(false) {
        settings.extend(["bfd".to_owned(), format!("bfd profile {BFD_PROFILE}")]);
    }
    settings.iter().map(|setting| format!(" neighbor {} {setting}", neighbor.peer())).collect()
}

/// Returns the `address-family` block: the networks to announce, and each neighbour's limits and route maps.
fn address_family(
    config: &Configuration,
    site: &Site,
    neighbors: &[&BgpNeighborConfig],
    family: IpFamily,
) -> Vec<String> {
    let selection = announce(family);
    let is_routed = site.announced.is_routed;
    let mut lines = vec![format!(" address-family ipv{} unicast", words(family).1)];
    // The fixed networks are listed, because some, such as the public CGNAT addresses, have no kernel route.
    let networks =
        site.announced.networks(config).into_keys().chain(site.own.iter().copied().map(Into::into));
    let networks = networks.filter(|network| IpFamily::of(network.addr()) == family);
    lines.extend(networks.map(|network| format!("  network {network} route-map {selection}")));
    // Subscribers' addresses and networks outside the pools come and go with their sessions, as kernel routes.
    lines.push(format!("  redistribute kernel route-map {selection}"));

    for neighbor in neighbors {
        let peer = neighbor.peer();
        // IPv4 is active by default.
        match (neighbor.carries(family), family) {
            (false, IpFamily::Ipv4) => lines.push(format!("  no neighbor {peer} activate")),
            (true, IpFamily::Ipv6) => lines.push(format!("  neighbor {peer} activate")),
            (true, IpFamily::Ipv4) | (false, IpFamily::Ipv6) => {}
        }
        if neighbor.carries(family) {
            // A neighbour that exceeds the limit loses its session for one minute.
            let mut settings = vec![
                format!(
                    "maximum-prefix {} restart 1",
                    neighbor.max_prefixes.unwrap_or(MAX_PREFIXES)
                ),
                format!("route-map {} in", map("FROM", family, neighbor)),
                format!("route-map {} out", map("TO", family, neighbor)),
            ];
            // On a routed core each node announces its own address as next hop.
            if is_routed {
                settings.push("next-hop-self".to_owned());
            }
            lines.extend(settings.iter().map(|setting| format!("  neighbor {peer} {setting}")));
        }
    }
    lines.push(" exit-address-family".to_owned());
    lines
}

/// Returns the configuration without the metrics. Those change at a failover, and are sent to the running daemon as
/// commands, so that it needs no reload.
pub(super) fn lines(config: &Configuration, site: &Site) -> Vec<String> {
    let bgp = &config.bgp;
    let is_routed = site.announced.is_routed;
    // All nodes share one configuration, in which a neighbour may be meant for only some of them.
    let neighbors: Vec<_> =
        bgp.neighbors.values().filter(|neighbor| neighbor.is_for(site.name())).collect();
    let mut lines = Vec::new();
    if is_routed {
        // A failover changes the metrics, and by default a new metric is announced only after 5 s.
        lines.push("bgp route-map delay-timer 1".to_owned());
    }
    for family in IpFamily::ALL {
        lines.extend(policy::announcement(config, site, family, Ipv6Match::NextHop));
        lines.extend(policy::protected(config, site, family));
        let carrying = neighbors.iter().filter(|neighbor| neighbor.carries(family));
        lines.extend(carrying.flat_map(|neighbor| route_maps(neighbor, site, family)));
    }

    lines.push(format!("router bgp {}", bgp.asn));
    if let Some(id) = router_id(config, site) {
        lines.push(format!(" bgp router-id {id}"));
    }
    // Otherwise FRR would announce a `network` only if it has a route, and the public CGNAT addresses have none.
    lines.push(" no bgp network import-check".to_owned());
    if is_routed {
        // Spread traffic over routers whose AS paths have the same length but differ.
        lines.push(" bgp bestpath as-path multipath-relax".to_owned());
    }
    lines.extend(neighbors.iter().flat_map(|neighbor| session(neighbor, config)));
    for family in IpFamily::ALL {
        lines.extend(address_family(config, site, &neighbors, family));
    }
    lines.push("exit".to_owned());
    // The operator's own lines come last, so that they can add to or override the generated ones.
    lines.extend(bgp.custom.iter().cloned());
    lines
}
