//! Keeps the networks of the imported pools from being announced, since the old gateway serves them until the cut-over.

use super::site::Site;
use api::types::Configuration;
use api::types::config::{AddressRange, GroupConfig, Network, PoolConfig};
use ipnet::{IpNet, Ipv4Subnets};
use model::Ipv4Range;
use serde_json::Value;
use std::collections::BTreeSet;

fn subnets(range: Ipv4Range) -> impl Iterator<Item = IpNet> {
    Ipv4Subnets::new(range.first, range.last, 0).map(IpNet::V4)
}

/// Returns the addresses that a pool gives to subscribers.
fn own_networks(pool: &PoolConfig) -> Vec<IpNet> {
    let ranges = pool.extra_ranges.iter().chain([&pool.range]).filter_map(AddressRange::get);
    let mut networks = Vec::from_iter(ranges.flat_map(subnets));
    if let Some(gateway) = pool.gateway.get()
        && let Ok(network) = IpNet::new(gateway, pool.prefix_len)
    {
        networks.push(network.trunc());
    }
    if let Some(ipv6) = &pool.ipv6 {
        let given = [&ipv6.links, &ipv6.addresses, &ipv6.delegated].into_iter().flatten();
        networks.extend(given.filter_map(Network::get));
    }
    networks
}

fn public_range(pool: &PoolConfig) -> Option<Ipv4Range> {
    pool.nat.as_ref()?.public_range()
}

/// Adds the networks of the pools in `tree`, which has the imported values, to `migration.old_networks`.
pub(super) fn add(site: &mut Site, tree: &Value, group: &GroupConfig, candidate: &Configuration) {
    let core = group.core_address.ipv4().map(|core| Ipv4Range::from(core.addr()));
    let mut new = Vec::new();
    for (name, pool) in tree["pools"].as_object().into_iter().flatten() {
        let Ok(pool) = serde_json::from_value::<PoolConfig>(pool.clone()) else { continue };
        // What the cluster has already may be in service here, as when a file is imported again after the cut-over.
        let known = BTreeSet::from_iter(candidate.pools.get(name).map_or_default(own_networks));
        new.extend(own_networks(&pool).into_iter().filter(|network| !known.contains(network)));
        if let Some(public) = public_range(&pool) {
            let is_known = candidate.pools.values().any(|old| public_range(old) == Some(public));
            if !is_known && Some(public) != core {
                new.extend(subnets(public));
            }
        }
    }
    if new.is_empty() {
        return;
    }
    new.extend(candidate.migration.old_networks.iter().filter_map(Network::get));
    site.require(&["migration", "old_networks"], IpNet::aggregate(&new));
    site.note(
        "BGP and OSPF do not announce the imported networks yet. At the cut-over, run `bngctl config delete migration`.",
    );
}
