//! RouterOS's PPPoE servers, and the profiles that become plans.

use super::super::pools::{self, POOLS_MAX};
use super::super::ppp::{Ppp, one_session};
use super::super::site::{INVALID, Origin, PORT, Reason, Site, TUNNEL, parse};
use super::{Entry, Router, make_default, servers};
use crate::syntax::routeros::{DEFAULT_PROFILE, PPPOE_SERVERS, PROFILES};
use api::types::config::plan::PLANS_MAX;
use api::types::config::{BitRate, BurstConfig, PlanConfig, ServiceName};
use ipnet::Ipv4Net;
use model::{DownAndUp, RouterOsRateLimit};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// One direction of a `rate-limit`.
struct Direction {
    rate: BitRate,
    guaranteed: Option<BitRate>,
    peak: Option<BitRate>,
    burst_ms: Option<u32>,
}

impl Direction {
    fn read(text: &str, direction: fn(DownAndUp) -> String) -> Result<Self, Reason> {
        let limit = RouterOsRateLimit::new(text);
        let rate_bps = bps(&direction(limit.rates))?;
        let peak_bps = limit.peaks.map(direction).map_or(Ok(0), |text| bps(&text))?;
        let threshold_bps =
            limit.thresholds.map(direction).map_or(Ok(rate_bps), |text| bps(&text))?;
        let time_s = limit.times.map(direction).map_or(Ok(1), |time| super::seconds(&time))?;
        let burst_ms = RouterOsRateLimit::burst_ms(rate_bps, peak_bps, threshold_bps, time_s);
        let mut guaranteed_bps =
            limit.guaranteed.map(direction).map_or(Ok(0), |text| bps(&text))?;
        if rate_bps > 0 {
            guaranteed_bps = guaranteed_bps.min(rate_bps);
        }
        Ok(Self {
            rate: rate_bps.into(),
            guaranteed: if guaranteed_bps > 0 { Some(guaranteed_bps.into()) } else { None },
            peak: if burst_ms.is_some() { Some(peak_bps.into()) } else { None },
            burst_ms,
        })
    }
}

/// Reads a rate. In RouterOS, a number without a unit is in bits per second, however small.
fn bps(text: &str) -> Result<u64, Reason> {
    text.parse().or_else(|_| model::parse_rate(text)).or(Err(INVALID))
}

/// Converts a `rate-limit`.
fn rates(text: &str) -> Result<PlanConfig, Reason> {
    let down = Direction::read(text, |field| field.down)?;
    let up = Direction::read(text, |field| field.up)?;
    // A plan has one duration for both directions, of at most a minute.
    let burst = down.burst_ms.or(up.burst_ms).map(|ms| BurstConfig {
        rate_down: down.peak,
        rate_up: up.peak,
        seconds: u8::try_from(ms.div_ceil(1000).clamp(1, 60)).unwrap_or(60),
    });
    Ok(PlanConfig {
        rate_down: Some(down.rate),
        rate_up: Some(up.rate),
        guaranteed_down: down.guaranteed,
        guaranteed_up: up.guaranteed,
        burst,
        ..PlanConfig::default()
    })
}

/// Reads the servers. Returns the default profile of each with its origin, and its outer VLAN.
fn read_servers(router: &mut Router, site: &mut Site) -> Vec<(String, Origin, Option<u16>)> {
    let (mut ppp, mut defaults, mut protocol_lists) = (Ppp::default(), Vec::new(), BTreeSet::new());
    for mut server in router.take_servers(site, PPPOE_SERVERS) {
        site.services.insert(ServiceName::Pppoe);
        let profile = server.text("default-profile").unwrap_or_else(|| DEFAULT_PROFILE.to_owned());
        let interface = server.take("interface");
        let vlan = interface.as_ref().and_then(|(_, name)| router.outer_vlan(name));
        defaults.push((
            router.renamed.get(&profile).cloned().unwrap_or(profile),
            server.origin_of("default-profile"),
            vlan,
        ));
        let mut results = Vec::from_iter(interface.map(|(origin, _)| (origin, Err(PORT))));
        match server.take("service-name") {
            Some((origin, name)) => results.push((origin.clone(), ppp.service(&origin, &name))),
            None => ppp.accepts_any_service = true,
        }
        for (origin, bytes) in ["max-mtu", "max-mru"].into_iter().filter_map(|key| server.take(key))
        {
            results.push((
                origin.clone(),
                if bytes == "auto" { Ok(()) } else { ppp.mtu(&origin, &bytes) },
            ));
        }
        let all = (server.origin.clone(), "mschap2,chap,pap".to_owned());
        let (origin, protocols) = server.take("authentication").unwrap_or(all);
        protocol_lists.insert(BTreeSet::from_iter(
            protocols.split(',').filter(|name| *name != "mschap1").take(4).map(str::to_owned),
        ));
        // RouterOS offers the strongest first.
        for name in ["mschap2", "mschap1", "chap", "pap"]
            .into_iter()
            .filter(|name| protocols.split(',').any(|own| own == *name))
        {
            results.push((origin.clone(), ppp.protocol(&origin, name)));
        }
        // One session for each host is our default.
        server.values.retain(|key, value| key != "one-session-per-host" || value != "yes");
        for (origin, result) in results {
            site.or_skip(&origin, result);
        }
        server.skip_rest(site);
    }
    if protocol_lists.len() > 1 {
        site.note("The PPPoE servers differ in their authentication protocols. `pppoe.auth` allows those of all.");
    }
    ppp.finish(site);
    defaults
}

/// Takes a profile's pool with its gateway, DNS servers and IPv6 networks. Returns the pool's name.
fn read_pool(router: &mut Router, site: &mut Site, profile: &mut Entry) -> Option<String> {
    let (origin, name) = profile.take("remote-address")?;
    let gateway =
        profile.text("local-address").and_then(|address| parse::<Ipv4Addr>(&address).ok());
    let dns = profile.convert(site, "dns-server", servers);
    for mut pool in router.take_pools(site, &name, ServiceName::Pppoe) {
        pool.gateway = gateway.map(Ipv4Net::from);
        pool.dns = dns.clone().unwrap_or_else(|| router.dns.clone());
        site.pools.push(pool);
    }
    let Some(at) = site.pools.iter().take(POOLS_MAX).position(|pool| pool.name == name) else {
        return site.or_skip(&origin, Err("is not a pool that is taken"));
    };
    if dns.is_some_and(|dns| dns != site.pools[at].dns) {
        site.skip(
            &profile.origin_of("dns-server"),
            "an earlier profile has set the pool's DNS servers",
        );
    }
    for (property, is_delegated) in [("remote-ipv6-prefix-pool", false), ("dhcpv6-pd-pool", true)] {
        let Some((origin, name)) = profile.take(property).filter(|(_, name)| name != "none") else {
            continue;
        };
        // The profiles of a pool usually name the same IPv6 pools.
        let has_one =
            site.pools[at].ipv6.iter().any(|prefixes| prefixes.is_delegated == is_delegated);
        if !has_one || router.ipv6_pools.contains_key(&name) {
            let prefixes = site.or_skip(&origin, router.take_prefixes(&name, is_delegated));
            site.pools[at].ipv6.extend(prefixes);
        }
    }
    Some(name)
}

/// The settings of a server's default profile.
#[derive(Default)]
struct Profile {
    pool: Option<String>,
    /// Whether it sets rates or blocks.
    has_terms: bool,
}

fn read_profile(
    router: &mut Router,
    site: &mut Site,
    name: &str,
    mut profile: Entry,
    lists: &mut BTreeMap<String, Origin>,
) -> Profile {
    let pool = read_pool(router, site, &mut profile);
    let has_priority = profile
        .get("rate-limit")
        .is_some_and(|text| text.split_whitespace().nth(4).is_some_and(|priority| priority != "8"));
    if has_priority {
        site.skip(&profile.origin_of("rate-limit"), "its priority has no equivalent");
    }
    let has_rates = profile.get("rate-limit").is_some();
    let Some(mut plan) = profile
        .convert(site, "rate-limit", rates)
        .or_else(|| (!has_rates).then(PlanConfig::default))
    else {
        site.note(format!(
            "The profile in line {} has no plan, so its customers get the pool's rate.",
            profile.origin.line
        ));
        return Profile { pool, has_terms: false };
    };
    match profile.take("address-list") {
        Some((origin, list)) if router.blocked_lists.get(&list) == Some(&true) => {
            plan.restricted = true;
            lists.entry(list).or_insert(origin);
        }
        Some((origin, _)) => site.skip(
            &origin,
            "no rule blocks this list outright. If it marks debtors, set the plan's `restricted`",
        ),
        None => {}
    }
    let has_terms = plan != PlanConfig::default();
    site.set(&profile.origin, &["plans", name], plan);
    if let Some(pool) = &pool {
        site.set(&profile.origin, &["plans", name, "pools"], [pools::name(pool)]);
    }
    if let Some((origin, _)) = profile.take("only-one").filter(|(_, value)| value == "yes") {
        let result = one_session(site, &origin, "deny");
        site.or_skip(&origin, result);
        site.note(
            "`only-one` of a profile now applies to all users, as `pppoe.sessions.per_user`.",
        );
    }
    if let Some((origin, _)) = profile.take("parent-queue").filter(|(_, value)| value != "none") {
        site.skip(&origin, "is not converted: add a shared limit with `bngctl limit set`");
    }
    // The MSS is always clamped, and IPv6 follows the pool.
    profile.values.retain(|key, _| key != "change-tcp-mss" && key != "use-ipv6");
    profile.skip_rest(site);
    Profile { pool, has_terms }
}

pub(super) fn read(router: &mut Router, site: &mut Site) {
    let defaults = read_servers(router, site);
    let in_use = BTreeSet::from_iter(defaults.iter().map(|(name, ..)| name));
    let (mut profiles, mut lists) = (BTreeMap::new(), BTreeMap::new());
    let mut entries = router.take(PROFILES);
    // Where profiles share a pool, the server's own decides its gateway and DNS servers.
    entries
        .sort_by_key(|entry| !entry.values.get("name").is_some_and(|name| in_use.contains(name)));
    for mut entry in entries {
        let name = entry.text("name").unwrap_or_default();
        let refusal = if defaults.is_empty() {
            Some("there is no PPPoE server")
        } else if router.tunnel_profiles.contains(&name) && !in_use.contains(&name) {
            Some(TUNNEL)
        } else if name.is_empty()
            || name.len() > 255
            || name.contains(|c: char| c == '"' || c.is_control())
        {
            Some("its name cannot be that of a plan")
        } else {
            (profiles.len() >= PLANS_MAX).then_some("is beyond the limit of 4,096 plans")
        };
        if site.or_skip(&entry.origin, refusal.map_or(Ok(()), Err)).is_some() {
            let profile = read_profile(router, site, &name, entry, &mut lists);
            profiles.insert(name, profile);
        }
    }
    if let Some(origin) = lists.values().next() {
        site.set(origin, &["walled_garden", "filters"], Vec::from_iter(lists.keys()));
    }
    if site.customers > 0 && profiles.values().any(|profile| profile.pool.is_some()) {
        site.note("The plans have their profiles' pools. If the customer import asks, add --column 'profile pool=skip'.");
    }
    let pool_of =
        |name: &String| profiles.get(name).and_then(|profile: &Profile| profile.pool.as_ref());
    let has_one_pool = BTreeSet::from_iter(in_use.iter().map(|name| pool_of(name))).len() == 1;
    let mut first_profiles = BTreeMap::new();
    for (name, origin, vlan) in &defaults {
        let Some(pool) = pool_of(name) else { continue };
        if *first_profiles.entry(pool).or_insert(name) != name {
            site.skip(origin, "its pool has another server's default profile, so its customers need a plan of their own");
        }
        make_default(&mut site.pools, pool, vlan.filter(|_| !has_one_pool));
        // The pools that continue it serve the same subscribers.
        let mut next =
            Some(pool.clone()).filter(|_| first_profiles[pool] == name && profiles[name].has_terms);
        while let Some(pool) = site
            .pools
            .iter_mut()
            .take(POOLS_MAX)
            .find(|own| Some(&own.name) == next.as_ref() && own.plan.is_none())
        {
            pool.plan = Some(name.clone());
            next.clone_from(&pool.next);
        }
    }
}
