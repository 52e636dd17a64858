//! Notes for the operator about the imported pools.

use super::pools::{Pool, is_within, merged, name};
use super::site::Site;
use api::types::Configuration;
use api::types::config::{LoginOrder, PoolConfig, ServiceName};

/// Whether an existing pool serves subscribers for whom nothing names a pool.
fn is_default(pool: &PoolConfig) -> bool {
    let has_selector =
        !(pool.vlans.is_empty() && pool.service_names.is_empty() && pool.realms.is_empty());
    !(pool.on_request || pool.restricted || has_selector)
}

/// A condition, and the note for the pools that meet it.
type Check<'a> = (&'a dyn Fn(&Pool) -> bool, &'a str);

/// Adds the notes about the pools that are taken.
pub(super) fn add(
    site: &mut Site,
    pools: &[Pool],
    masqueraded: &[&str],
    group: &str,
    candidate: &Configuration,
) {
    let pools = Vec::from_iter(pools.iter().filter(|pool| site.has(&["pools", &pool.name])));
    let lacks = |site: &Site, pool: &Pool, key| !site.has(&["pools", &pool.name, key]);
    let is_next = |pool: &Pool| {
        pools.iter().any(|other| other.next.as_deref().map(name).as_ref() == Some(&pool.name))
    };
    let stays_before = |pool: &Pool| {
        let mut existing = candidate.pools.iter().filter(|(name, _)| !site.has(&["pools", name]));
        pool.is_default_everywhere()
            && existing.any(|(_, old)| {
                old.group == group && old.service == pool.service && is_default(old)
            })
    };
    let checks: [Check<'_>; 9] = [
        (
            &|pool| lacks(site, pool, "nat") && !masqueraded.contains(&&*pool.name),
            "Route these pools to the group's core address, once the old gateway has stopped assigning them",
        ),
        (
            &|pool| candidate.pools.contains_key(&pool.name),
            "These replace the pools of the same name",
        ),
        (
            &stays_before,
            "The group's existing pools are used before these, with their own rates, unless you delete them or set their `on_request`",
        ),
        (
            &|pool| !pool.is_default && !is_next(pool),
            "These serve only subscribers for whom RADIUS, a plan or a customer record names the pool or an address",
        ),
        (
            &|pool| pool.is_restricted,
            "These are restricted to the walled garden, since a firewall rule drops their addresses",
        ),
        (
            &|pool| {
                pool.service == ServiceName::Dhcp
                    && pool.is_default
                    && !site.has(&["radius", "dhcp"])
            },
            if candidate.dhcp.customers_only {
                "These admit only known customers. For every DHCP client, delete `dhcp.customers_only`"
            } else {
                "These admit every DHCP client, on all access ports"
            },
        ),
        (&|pool| lacks(site, pool, "dns"), "These have no DNS server: set their `dns`"),
        (
            &|pool| pool.gateway.is_some_and(|gateway| pool.dns.contains(&gateway.addr().into())),
            "These name their gateway as DNS server, which needs `dns.enabled`",
        ),
        (
            &|pool| {
                pool.private_block().is_some()
                    && lacks(site, pool, "nat")
                    && !masqueraded.contains(&&*pool.name)
            },
            "These have private addresses and no NAT. Unless a router behind Tandem translates them, set their `nat`",
        ),
    ];
    let note = |(applies, text): &Check<'_>| {
        let names =
            Vec::from_iter(pools.iter().filter(|pool| applies(pool)).map(|pool| &*pool.name));
        (!names.is_empty()).then(|| format!("{text}: {}.", names.join(", ")))
    };
    let notes = Vec::from_iter(checks.iter().filter_map(note));
    notes.into_iter().for_each(|note| site.note(note));
    add_general(site, &pools, candidate);
}

/// Adds the notes that are about no single pool.
fn add_general(site: &mut Site, pools: &[&Pool], candidate: &Configuration) {
    if candidate.radius.login != LoginOrder::Radius
        && site.get(&["radius", "login"]).is_some_and(|login| login == "radius")
    {
        site.note("Only RADIUS will admit PPPoE logins. To keep local customers, set `radius.login` to `local-then-radius`.");
    }
    if pools.len() > 1 {
        site.note(
            "If the old gateway blocked a pool in another way, set that pool's `restricted`.",
        );
    }
    let ranges = merged(pools.iter().flat_map(|pool| pool.ranges.clone()).collect());
    let outside =
        Vec::from_iter(site.fixed.iter().filter(|address| !is_within(&ranges, (**address).into())));
    if let Some(first) = outside.first() {
        let count = outside.len();
        site.note(format!(
            "Customers' fixed addresses outside these pools: {count}, such as {first}. Before you import the customers, add \
             pools with `on_request` for them."
        ));
    }
    for (service, name) in [(ServiceName::Pppoe, "PPPoE"), (ServiceName::Dhcp, "DHCP")] {
        let serves = |pool: &&Pool| pool.service == service || pool.is_shared;
        if site.services.contains(&service) && !pools.iter().any(serves) {
            site.note(format!("No pool is taken for {name}. The group needs one, even if RADIUS assigns all addresses."));
        }
    }
}
