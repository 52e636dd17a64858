//! The prefix lists and route maps that decide what is announced and what is accepted.
//!
//! A group is the set of subscribers that fails over together, and its VRID is a number from 1 to 255 that identifies
//! it. Its subscribers get their addresses from pools. BGP chooses a route's next hop by the tag that is set here, and
//! `metrics` adds each group's metric to its entries.

use crate::site::Site;
use config::{Configuration, IpFamily};
use context::announced::AnnouncedGroup;
use ipnet::IpNet;
use std::collections::BTreeSet;

/// The prefix list of the networks into which no learned route may lead.
pub(super) const PROTECTED: &str = "OURS";
/// The route tag of this node's own addresses. A group's routes have its VRID.
pub(super) const OWN_TAG: u16 = 1000;
/// Sequence numbers in the route map [`announce`]: a group's networks have its VRID, and its subscribers' routes this
/// plus its VRID.
const SUBSCRIBER_ROUTES: u16 = 2000;

/// How a daemon identifies the group of a subscriber's IPv6 route.
#[derive(Clone, Copy)]
pub(super) enum Ipv6Match {
    NextHop,
    /// By the group's first access interface. ospf6d cannot match next hops.
    Interface,
}

/// Returns the first word of a family's commands, and the suffix of its route maps.
pub(super) fn words(family: IpFamily) -> (&'static str, u8) {
    match family {
        IpFamily::Ipv4 => ("ip", 4),
        IpFamily::Ipv6 => ("ipv6", 6),
    }
}

/// Returns the name of the route map that selects and tags the routes to announce.
pub(super) fn announce(family: IpFamily) -> String {
    format!("ANNOUNCE{}", words(family).1)
}

/// Returns a route map entry.
pub(super) fn entry(map: &str, action: &str, sequence: u16, clauses: &[String]) -> String {
    let clauses: String = clauses.iter().map(|clause| format!(" {clause}\n")).collect();
    format!("route-map {map} {action} {sequence}\n{clauses}exit")
}

/// Returns a prefix list of the networks in a family, optionally `with_subnets`.
fn list(
    name: &str,
    family: IpFamily,
    networks: impl Iterator<Item = IpNet>,
    with_subnets: bool,
) -> Vec<String> {
    let networks: BTreeSet<IpNet> =
        networks.filter(|net| IpFamily::of(net.addr()) == family).collect();
    let mut lines = Vec::new();
    for net in networks {
        let max = net.max_prefix_len();
        let subnets = if with_subnets && net.prefix_len() < max {
            format!(" le {max}")
        } else {
            String::new()
        };
        lines.push(format!("{} prefix-list {name} permit {net}{subnets}", words(family).0));
    }
    lines
}

fn matches(family: IpFamily, list: &str) -> String {
    format!("match {} address prefix-list {list}", words(family).0)
}

/// Returns the route map [`announce`] with its prefix lists.
///
/// FRR evaluates the entries by sequence number, not in the order written: the groups' networks, this node's own
/// addresses, the denial of the pools, and the routes of single subscribers. All other routes are denied.
pub(super) fn announcement(
    config: &Configuration,
    site: &Site,
    family: IpFamily,
    ipv6: Ipv6Match,
) -> Vec<String> {
    let map = announce(family);
    let networks = site.announced.networks(config);
    let mut lines = list("OWN", family, site.own.iter().copied().map(IpNet::from), false);
    lines.push(entry(
        &map,
        "permit",
        OWN_TAG,
        &[matches(family, "OWN"), format!("set tag {OWN_TAG}")],
    ));
    // Routes inside the pools have the same next hops as those of single subscribers, so the last entries would match
    // them. They must not: a public pool is announced as a whole, and a pool behind CGNAT not at all.
    lines.extend(list("POOLS", family, site.subscribers.iter().copied(), true));
    lines.push(entry(&map, "deny", OWN_TAG + 1, &[matches(family, "POOLS")]));

    for group @ AnnouncedGroup { vrid, core_address, link_local, .. } in &site.announced.groups {
        let name = format!("GROUP-{vrid}");
        let tag = format!("set tag {vrid}");
        let own = networks.iter().filter(|(_, of)| of.id == group.id).map(|(network, _)| *network);
        lines.extend(list(&name, family, own, false));
        lines.push(entry(&map, "permit", (*vrid).into(), &[matches(family, &name), tag.clone()]));
        // A subscriber's address or network outside the pools is a kernel route, which comes and goes with the session.
        // No fixed prefix list can name it, so its next hop or interface identifies the group.
        let of_group = match (family, ipv6, group.access.first()) {
            (IpFamily::Ipv4, ..) => {
                lines.push(format!("ip prefix-list HOP-{vrid} permit {core_address}/32"));
                format!("match ip next-hop prefix-list HOP-{vrid}")
            }
            (IpFamily::Ipv6, Ipv6Match::Interface, Some(port)) => format!("match interface {port}"),
            (IpFamily::Ipv6, ..) => format!("match ipv6 next-hop address {link_local}"),
        };
        lines.push(entry(&map, "permit", SUBSCRIBER_ROUTES + u16::from(*vrid), &[of_group, tag]));
    }
    lines
}

/// Returns the commands that give each group's routes their metric on a routed core. Only they change at a failover.
pub(super) fn metrics(site: &Site, families: &[IpFamily]) -> Vec<String> {
    let mut lines = Vec::new();
    if !site.announced.is_routed {
        return lines;
    }
    for group in &site.announced.groups {
        let metric = [format!("set metric {}", group.metric)];
        for map in families.iter().copied().map(announce) {
            lines.extend(
                [0, SUBSCRIBER_ROUTES]
                    .map(|base| entry(&map, "permit", base + u16::from(group.vrid), &metric)),
            );
        }
    }
    lines
}

/// Returns the prefix list [`PROTECTED`].
pub(super) fn protected(config: &Configuration, site: &Site, family: IpFamily) -> Vec<String> {
    let networks = site.announced.networks(config).into_keys();
    let networks = networks.chain(site.subscribers.iter().chain(&site.management).copied());
    list(PROTECTED, family, networks, true)
}

/// Returns a route map that denies [`PROTECTED`], and applies `clauses` to all other routes.
pub(super) fn acceptance(map: &str, family: IpFamily, clauses: &[String]) -> [String; 2] {
    [entry(map, "deny", 1, &[matches(family, PROTECTED)]), entry(map, "permit", 2, clauses)]
}
