//! The configuration of bgpd.
//!
//! On a shared segment all nodes announce a group's virtual address as next hop, so a failover needs no update. On a
//! routed core each announces its own address, and the MED decides.

use super::policy::{self, Ipv6Match, OWN_TAG, announce, entry, words};
use super::{BFD_PROFILE, router_id};
use crate::site::Site;
use config::{BgpNeighborConfig, Configuration, IpFamily};

const HOLD_S: u16 = 30;
const MAX_PREFIXES: u32 = 2_000_000;

/// Returns the name of a neighbour's route map; `direction` is `FROM` or `TO`.
fn map(direction: &str, family: IpFamily, neighbor: &BgpNeighborConfig) -> String {
    format!("{direction}{}-{}", words(family).1, neighbor.peer())
}

/// Returns a neighbour's route maps. Only tagged routes are sent, so a node is never a transit.
fn route_maps(neighbor: &BgpNeighborConfig, site: &Site, family: IpFamily) -> Vec<String> {
    let preference = Vec::from_iter(
        neighbor.local_preference.map(|value| format!("set local-preference {value}")),
    );
    let mut lines =
        policy::acceptance(&map("FROM", family, neighbor), family, &preference).to_vec();
    let (large, standard): (Vec<&str>, Vec<&str>) = neighbor
        .communities
        .iter()
        .map(String::as_str)
        .partition(|text| text.matches(':').count() == 2);
    let communities = [("community", standard), ("large-community", large)]
        .into_iter()
        .filter(|(_, all)| !all.is_empty());
    let communities: Vec<String> =
        communities.map(|(kind, all)| format!("set {kind} {}", all.join(" "))).collect();
    let groups = site.announced.groups.iter().map(|group| {
        let next_hop = match family {
            IpFamily::Ipv4 => format!("set ip next-hop {}", group.core_address),
            IpFamily::Ipv6 => format!("set ipv6 next-hop local {}", group.link_local),
        };
        (u16::from(group.vrid), Some(next_hop).filter(|_| !site.announced.is_routed))
    });
    for (tag, next_hop) in groups.chain([(OWN_TAG, None)]) {
        let clauses = [format!("match tag {tag}")]
            .into_iter()
            .chain(next_hop)
            .chain(communities.iter().cloned());
        lines.push(entry(&map("TO", family, neighbor), "permit", tag, &Vec::from_iter(clauses)));
    }
    lines
}

/// Returns a neighbour's settings that apply to all families.
fn session(neighbor: &BgpNeighborConfig, config: &Configuration) -> Vec<String> {
    let (asn, hold_s) = (neighbor.asn, neighbor.hold_s.unwrap_or(HOLD_S));
    let mut settings = match (neighbor.address, &neighbor.interface) {
        // Without `v6only`, FRR would peer with the other address of a /30 or /31.
        (None, _) => vec![format!("interface v6only remote-as {asn}")],
        (Some(_), Some(interface)) => {
            vec![format!("remote-as {asn}"), format!("interface {interface}")]
        }
        (Some(_), None) => vec![format!("remote-as {asn}")],
    };
    settings.extend([format!("timers {} {hold_s}", hold_s / 3), "timers connect 5".to_owned()]);
    settings.extend(neighbor.password.as_ref().map(|key| format!("password {}", key.expose())));
    settings.extend(neighbor.source.map(|source| format!("update-source {source}")));
    settings.extend(neighbor.multihop.map(|hops| format!("ebgp-multihop {hops}")));
    if neighbor.address.is_some_and(|address| address.is_ipv6()) && neighbor.carries(IpFamily::Ipv4)
    {
        settings.push("capability extended-nexthop".to_owned());
    }
    if config.bfd.enabled && neighbor.bfd != Some(false) {
        settings.extend(["bfd".to_owned(), format!("bfd profile {BFD_PROFILE}")]);
    }
    settings.iter().map(|setting| format!(" neighbor {} {setting}", neighbor.peer())).collect()
}

fn address_family(
    config: &Configuration,
    site: &Site,
    neighbors: &[&BgpNeighborConfig],
    family: IpFamily,
) -> Vec<String> {
    let (selection, is_routed) = (announce(family), site.announced.is_routed);
    let mut lines = vec![format!(" address-family ipv{} unicast", words(family).1)];
    let networks =
        site.announced.networks(config).into_keys().chain(site.own.iter().copied().map(Into::into));
    let networks = networks.filter(|network| IpFamily::of(network.addr()) == family);
    lines.extend(networks.map(|network| format!("  network {network} route-map {selection}")));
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
            let settings = [
                format!(
                    "maximum-prefix {} restart 1",
                    neighbor.max_prefixes.unwrap_or(MAX_PREFIXES)
                ),
                format!("route-map {} in", map("FROM", family, neighbor)),
                format!("route-map {} out", map("TO", family, neighbor)),
            ];
            let settings =
                settings.into_iter().chain(is_routed.then(|| "next-hop-self".to_owned()));
            lines.extend(settings.map(|setting| format!("  neighbor {peer} {setting}")));
        }
    }
    lines.push(" exit-address-family".to_owned());
    lines
}

/// Returns the configuration without the metrics.
pub(super) fn lines(config: &Configuration, site: &Site) -> Vec<String> {
    let (bgp, is_routed) = (&config.bgp, site.announced.is_routed);
    let neighbors: Vec<_> =
        bgp.neighbors.values().filter(|neighbor| neighbor.is_for(site.name())).collect();
    // By default a new metric is announced after 5 s.
    let mut lines = Vec::from_iter(is_routed.then(|| "bgp route-map delay-timer 1".to_owned()));
    for family in IpFamily::ALL {
        lines.extend(policy::announcement(config, site, family, Ipv6Match::NextHop));
        lines.extend(policy::protected(config, site, family));
        let carrying = neighbors.iter().filter(|neighbor| neighbor.carries(family));
        lines.extend(carrying.flat_map(|neighbor| route_maps(neighbor, site, family)));
    }
    lines.push(format!("router bgp {}", bgp.asn));
    lines.extend(router_id(config, site).map(|id| format!(" bgp router-id {id}")));
    lines.push(" no bgp network import-check".to_owned());
    lines.extend(is_routed.then(|| " bgp bestpath as-path multipath-relax".to_owned()));
    lines.extend(neighbors.iter().flat_map(|neighbor| session(neighbor, config)));
    lines.extend(
        IpFamily::ALL
            .into_iter()
            .flat_map(|family| address_family(config, site, &neighbors, family)),
    );
    lines.push("exit".to_owned());
    lines.extend(bgp.custom.iter().cloned());
    lines
}
