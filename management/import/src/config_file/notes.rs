//! Notes for the operator about the imported pools.

use super::pools::{Pool, is_within, merged, name};
use super::site::Reason::Access;
use super::site::Site;
use api::types::Configuration;
use api::types::config::{LoginOrder, ServiceName};

/// Whether the group keeps a default pool that would be used before `pool`.
fn follows_existing(site: &Site, pool: &Pool, group: &str, candidate: &Configuration) -> bool {
    let mut kept = candidate.pools.iter().filter(|(name, _)| !site.has(&["pools", name]));
    pool.is_default_everywhere()
        && kept
            .any(|(_, old)| old.group == group && old.service == pool.service && old.is_default())
}

/// Whether another pool continues in `pool`.
fn is_next(pool: &Pool, all: &[&Pool]) -> bool {
    all.iter().any(|other| other.next.as_deref().map(name).as_ref() == Some(&pool.name))
}

/// Whether a pool has neither CGNAT nor a NAT rule in the firewall.
fn is_untranslated(site: &Site, pool: &Pool, by_firewall: &[String]) -> bool {
    !site.has(&["pools", &pool.name, "nat"]) && !by_firewall.contains(&pool.name)
}

fn lacks_nat(site: &Site, pool: &Pool, by_firewall: &[String]) -> bool {
    pool.private_block().is_some() && is_untranslated(site, pool, by_firewall)
}

/// Whether a lack of NAT decides a pool's access. Without any NAT on the old gateway, another router translates, and a
/// restricted pool stays blocked with NAT too.
fn may_be_cut_off(site: &Site, pool: &Pool) -> bool {
    site.has_source_nat && !pool.is_restricted
}

/// Returns `text` with the names of the pools to which it applies, if there are any.
fn about_pools(
    site: &Site,
    pools: &[&Pool],
    text: &str,
    applies: impl Fn(&Site, &Pool) -> bool,
) -> Option<String> {
    let mut names = Vec::new();
    for pool in pools {
        if applies(site, pool) {
            names.push(pool.name.as_str());
        }
    }
    if !names.is_empty() {
        return Some(format!("{text}: {}.", names.join(", ")));
    }
    None
}

fn note_pools(
    site: &mut Site,
    pools: &[&Pool],
    text: &str,
    applies: impl Fn(&Site, &Pool) -> bool,
) {
    if let Some(note) = about_pools(site, pools, text, applies) {
        site.note(note);
    }
}

fn note_access(
    site: &mut Site,
    pools: &[&Pool],
    text: &str,
    applies: impl Fn(&Site, &Pool) -> bool,
) {
    if let Some(note) = about_pools(site, pools, text, applies) {
        site.note_access(note);
    }
}

/// Writes `unlimited` for the new pools without a rate, if the group has pools with rates. A commit demands that there.
/// Returns their names.
fn write_unlimited(
    site: &mut Site,
    pools: &[&Pool],
    group: &str,
    candidate: &Configuration,
) -> Vec<String> {
    let mut existing = candidate.pools.values().filter(|pool| pool.group == group);
    if !existing
        .any(|pool| pool.rate_down.is_some() || pool.rate_up.is_some() || pool.plan.is_some())
    {
        return Vec::new();
    }
    let mut names = Vec::new();
    for pool in
        pools.iter().filter(|pool| !pool.is_restricted && !candidate.pools.contains_key(&pool.name))
    {
        let has_rates = site
            .get(&["pools", &pool.name])
            .is_some_and(|taken| taken.get("rate_down").or(taken.get("plan")).is_some());
        if !has_rates {
            site.require(&["pools", &pool.name, "rate_down"], "unlimited");
            site.require(&["pools", &pool.name, "rate_up"], "unlimited");
            names.push(pool.name.clone());
        }
    }
    names
}

/// Adds the notes about the pools that are taken.
pub(super) fn add(
    site: &mut Site,
    pools: &[Pool],
    by_firewall: &[String],
    group: &str,
    candidate: &Configuration,
) {
    let pools = Vec::from_iter(pools.iter().filter(|pool| site.has(&["pools", &pool.name])));

    let text = "Route these pools to the group's core address, once the old gateway has stopped assigning them";
    note_pools(site, &pools, text, |site, pool| is_untranslated(site, pool, by_firewall));

    let text = "These replace the pools of the same name";
    note_pools(site, &pools, text, |_, pool| candidate.pools.contains_key(&pool.name));

    let text = "The group's existing pools are used before these, with their own rates, unless you delete them or set their `on_request`";
    note_pools(site, &pools, text, |site, pool| follows_existing(site, pool, group, candidate));

    let text = "These pools serve only subscribers for whom RADIUS, a plan or a customer record names the pool or an address";
    note_access(site, &pools, text, |_, pool| !pool.is_default && !is_next(pool, &pools));

    let unlimited = write_unlimited(site, &pools, group, candidate);
    let text =
        "These pools are unlimited for subscribers without a rate or a plan, as on the old gateway";
    note_access(site, &pools, text, |_, pool| unlimited.contains(&pool.name));

    let text = "These pools are restricted to the walled garden, since a firewall rule drops their addresses";
    note_access(site, &pools, text, |_, pool| pool.is_restricted);

    let text = if candidate.dhcp.customers_only {
        "These pools admit only known customers. For every DHCP client, set `dhcp.customers_only` to false"
    } else {
        "These pools admit every DHCP client, on all access ports"
    };
    note_access(site, &pools, text, |site, pool| {
        pool.service == ServiceName::Dhcp && pool.is_default && !site.has(&["radius", "dhcp"])
    });

    let text = "At the cut-over, set `first_packet` to `dhcp` in these pools, so that their clients keep their addresses";
    // Servers behind relays are not taken, so every DHCP pool is directly attached.
    note_pools(site, &pools, text, |_, pool| pool.service == ServiceName::Dhcp);

    let text = "These have no DNS server: set their `dns`";
    note_pools(site, &pools, text, |site, pool| !site.has(&["pools", &pool.name, "dns"]));

    let text = "These name their gateway as DNS server, which needs `dns.enabled`";
    note_pools(site, &pools, text, |_, pool| {
        pool.gateway.is_some_and(|gateway| pool.dns.contains(&gateway.addr().into()))
    });

    let text = "These have private addresses and no NAT. Unless a router behind Tandem translates them, set their `nat`";
    note_pools(site, &pools, text, |site, pool| {
        lacks_nat(site, pool, by_firewall) && !may_be_cut_off(site, pool)
    });
    for pool in &pools {
        if lacks_nat(site, pool, by_firewall) && may_be_cut_off(site, pool) {
            let why = format!(
                "the pool {} gets no NAT, since no converted rule translates all of it. The old gateway may have left debtors \
                 without NAT: restrict them before you set the pool's `nat`",
                pool.name
            );
            site.skip(&pool.origin, Access(why));
        }
    }

    add_general(site, &pools, candidate);
}

/// Adds the notes that are about no single pool.
fn add_general(site: &mut Site, pools: &[&Pool], candidate: &Configuration) {
    if candidate.radius.login != LoginOrder::Radius
        && site.get(&["radius", "login"]).is_some_and(|login| login == "radius")
    {
        site.note_access("Only RADIUS will admit PPPoE logins. To keep local customers, set `radius.login` to `local-then-radius`.");
    }
    if pools.len() > 1 {
        site.note_access(
            "If the old gateway blocked a pool in another way, set that pool's `restricted`.",
        );
    }
    if !pools.is_empty() {
        site.note("Subscribers do not reach your private networks or your RADIUS hosts. Add a `pass` rule for each service there, such as IPTV.");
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
            site.note_access(format!("No pool is taken for {name}. The group needs one, even if RADIUS assigns all addresses."));
        }
    }
}
