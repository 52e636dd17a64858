//! RouterOS's PPPoE and L2TP servers, and the profiles that become plans.

use super::super::assigned;
use super::super::pools::{self, POOLS_MAX};
use super::super::ppp::{Ppp, one_session};
use super::super::site::Reason::{Access, Other};
use super::super::site::{INVALID, Origin, PORT, Reason, Site, TUNNEL, parse};
use super::{Entry, Router, make_default, servers};
use crate::syntax::routeros::{DEFAULT_PROFILE, PPPOE_SERVERS, PROFILES};
use api::types::config::plan::PLANS_MAX;
use api::types::config::{BitRate, BurstConfig, PlanConfig, ServiceName};
use ipnet::Ipv4Net;
use model::{Direction, RouterOsRateLimit};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

/// One direction of a `rate-limit`.
struct DirectionLimit {
    rate: BitRate,
    guaranteed: Option<BitRate>,
    peak: Option<BitRate>,
    burst_ms: Option<u32>,
}

impl DirectionLimit {
    fn read(text: &str, direction: Direction) -> Result<Self, Reason> {
        let limit = RouterOsRateLimit::new(text);
        let rate_bps = bps(&limit.rates[direction])?;
        let peak_bps = limit.peaks.map_or(Ok(0), |field| bps(&field[direction]))?;
        let threshold_bps =
            limit.thresholds.map_or(Ok(rate_bps), |field| bps(&field[direction]))?;
        let time_s = limit.times.map_or(Ok(1), |field| super::seconds(&field[direction]))?;
        let burst_ms = RouterOsRateLimit::burst_ms(rate_bps, peak_bps, threshold_bps, time_s);
        let mut guaranteed_bps = limit.guaranteed.map_or(Ok(0), |field| bps(&field[direction]))?;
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
    let down = DirectionLimit::read(text, Direction::Down)?;
    let up = DirectionLimit::read(text, Direction::Up)?;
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

/// The default profile of a PPPoE server.
struct DefaultProfile {
    name: String,
    origin: Origin,
    /// The server's outer VLAN.
    vlan: Option<u16>,
    is_l2tp: bool,
}

/// Reads the servers, and returns the default profile of each.
fn read_servers(router: &mut Router, site: &mut Site) -> Vec<DefaultProfile> {
    let mut ppp = Ppp::default();
    let mut defaults = Vec::new();
    let mut protocol_lists = BTreeSet::new();
    let lns = super::l2tp::read(router, site);
    let pppoe_servers = router.take_servers(site, PPPOE_SERVERS);
    let pppoe_count = pppoe_servers.len();
    for (at, mut server) in pppoe_servers.into_iter().chain(lns).enumerate() {
        let is_l2tp = at == pppoe_count;
        site.services.insert(ServiceName::Pppoe);
        let profile = server.text("default-profile").unwrap_or_else(|| DEFAULT_PROFILE.to_owned());
        let interface = server.take("interface");
        let vlan = interface.as_ref().and_then(|(_, name)| router.outer_vlan(name));
        defaults.push(DefaultProfile {
            name: router.renamed.get(&profile).cloned().unwrap_or(profile),
            origin: server.origin_of("default-profile"),
            vlan,
            is_l2tp,
        });

        if let Some((origin, _)) = interface {
            site.skip(&origin, PORT);
        }
        match server.take("service-name") {
            Some((origin, name)) => ppp.service(&origin, &name),
            None if is_l2tp => {}
            None => ppp.accepts_any_service = true,
        }
        for key in ["max-mtu", "max-mru"] {
            if let Some((origin, bytes)) = server.take(key)
                && bytes != "auto"
            {
                site.or_skip(&origin, ppp.mtu(&origin, &bytes));
            }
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
            site.or_skip(&origin, ppp.protocol(&origin, name));
        }
        // One session for each host is our default.
        server.values.retain(|key, value| key != "one-session-per-host" || value != "yes");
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
        site.skip(&origin, Other("is not a pool that is taken"));
        return None;
    };
    if dns.is_some_and(|dns| dns != site.pools[at].dns) {
        site.skip(
            &profile.origin_of("dns-server"),
            Other("an earlier profile has set the pool's DNS servers"),
        );
    }
    for (property, is_delegated) in [("remote-ipv6-prefix-pool", false), ("dhcpv6-pd-pool", true)] {
        let Some((origin, name)) = profile.take(property).filter(|(_, name)| name != "none") else {
            continue;
        };
        // The profiles of a pool usually name the same IPv6 pools.
        let has_one =
            site.pools[at].ipv6.iter().any(|prefixes| prefixes.is_delegated == is_delegated);
        if has_one && !router.ipv6_pools.contains_key(&name) {
            continue;
        }
        if let Some(prefixes) = site.or_skip(&origin, router.take_prefixes(&name, is_delegated)) {
            site.pools[at].ipv6.push(prefixes);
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

/// Converts a profile to a plan. `is_default` is whether it is a server's default profile.
fn read_profile(
    router: &mut Router,
    site: &mut Site,
    name: &str,
    mut profile: Entry,
    is_default: bool,
) -> Profile {
    let pool = read_pool(router, site, &mut profile);
    // The fifth field of a `rate-limit` is the priority, whose default is 8.
    let has_priority = profile
        .get("rate-limit")
        .is_some_and(|text| text.split_whitespace().nth(4).is_some_and(|priority| priority != "8"));
    if has_priority {
        site.skip(&profile.origin_of("rate-limit"), Other("its priority has no equivalent"));
    }
    let plan = if profile.get("rate-limit").is_some() {
        profile.convert(site, "rate-limit", |text| rates(text).map_err(Reason::about_access))
    } else {
        Some(PlanConfig::default())
    };
    // The plan is still needed without its rates, since it may restrict its customers.
    let mut plan = plan.unwrap_or_else(|| {
        let line = profile.origin.line;
        site.note(format!(
            "The profile in line {line} has no rates, so its customers get the pool's rate."
        ));
        PlanConfig::default()
    });
    router.firewall.assign_interfaces(profile.get("interface-list"));
    match profile.take("address-list") {
        Some((_, list)) if router.firewall.assign(&list, is_default) => {
            plan.restricted = true;
            site.note_access(format!("The plan {name:?} is restricted to the walled garden, since the firewall blocks its address list."));
        }
        Some((origin, _)) => site.skip(
            &origin,
            Other("no rule blocks this list outright. If it marks debtors, set the plan's `restricted`"),
        ),
        None => {}
    }
    let has_terms = plan != PlanConfig::default();
    site.set(&profile.origin, &["plans", name], plan);
    if let Some(pool) = &pool {
        site.set(&profile.origin, &["plans", name, "pools"], [pools::name(pool)]);
    }
    if let Some((origin, _)) = profile.take("only-one").filter(|(_, value)| value == "yes") {
        if router.ppp_uses_radius() {
            site.skip(&origin, Other("RouterOS ignores it for RADIUS users, whom `pppoe.sessions.per_user` would limit too"));
        } else {
            let result = one_session(site, &origin, "deny");
            site.or_skip(&origin, result);
            site.note_access(
                "`only-one` of a profile now applies to all users, as `pppoe.sessions.per_user`.",
            );
        }
    }
    if let Some((origin, _)) = profile.take("parent-queue").filter(|(_, value)| value != "none") {
        site.skip(&origin, Access("is not converted: add a shared limit with `bngctl limit set`"));
    }
    // The MSS is always clamped, and IPv6 follows the pool.
    profile.values.retain(|key, _| key != "change-tcp-mss" && key != "use-ipv6");
    profile.skip_rest(site);
    Profile { pool, has_terms }
}

/// Whether a profile's name can be that of a plan.
fn is_plan_name(name: &str) -> bool {
    (1..=255).contains(&name.len()) && !name.contains(|c: char| c == '"' || c.is_control())
}

/// Makes the pool of each server's default profile a default pool, with that profile as its plan.
fn apply_defaults(
    site: &mut Site,
    defaults: &[DefaultProfile],
    profiles: &BTreeMap<String, Profile>,
) {
    let pool_of = |default: &DefaultProfile| profiles.get(&default.name)?.pool.as_ref();
    let pools = defaults.iter().filter(|default| !default.is_l2tp).map(pool_of);
    let pools = BTreeSet::from_iter(pools);
    // If all servers have the same pool, it need not be tied to their VLANs.
    let has_one_pool = pools.len() == 1;

    let mut first_profiles = BTreeMap::new();
    for DefaultProfile { name, origin, vlan, is_l2tp } in defaults {
        let Some(profile) = profiles.get(name) else { continue };
        let Some(pool) = &profile.pool else { continue };
        let is_first = *first_profiles.entry(pool).or_insert(name) == name;
        if !is_first {
            site.skip(origin, Other("its pool has another server's default profile, so its customers need a plan of their own"));
        }
        make_default(&mut site.pools, pool, if has_one_pool { None } else { *vlan });
        // Beside PPPoE, the LACs select a pool of their own by a service name.
        if *is_l2tp
            && !pools.is_empty()
            && !pools.contains(&Some(pool))
            && let Some(lns) = &mut site.lns
            && let Some(own) = site.pools.iter_mut().find(|own| own.name == *pool)
        {
            own.is_for_l2tp = true;
            lns.own_pool = Some(pool.clone());
        }
        if !is_first || !profile.has_terms {
            continue;
        }

        // The pools that continue it serve the same subscribers.
        let mut next = Some(pool.clone());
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

/// Gives the servers' default profiles a pool around their `local-address`, if none of them has a pool.
fn add_assigned_pool(
    router: &mut Router,
    site: &mut Site,
    profiles: &mut [Entry],
    in_use: &BTreeSet<&String>,
) {
    let is_default =
        |profile: &&mut Entry| profile.values.get("name").is_some_and(|name| in_use.contains(name));
    let mut defaults = Vec::from_iter(profiles.iter_mut().filter(is_default));
    if defaults.iter().any(|profile| profile.get("remote-address").is_some()) {
        return;
    }
    let gateway = defaults
        .iter()
        .find_map(|profile| Some((profile.origin_of("local-address"), local_address(profile)?)));
    let Some((origin, gateway)) = gateway else { return };
    let ranges = router
        .pools
        .values()
        .filter_map(|pool| pool.get("ranges"))
        .flat_map(|text| text.split(','));
    let taken = Vec::from_iter(ranges.filter_map(|text| pools::range(text).ok()));
    let Some(range) = assigned::range(site, &taken, gateway) else { return };

    // From here on, the file reads as if it had this pool.
    let values = [("ranges".to_owned(), range.to_string())].into();
    router
        .pools
        .insert(assigned::POOL_NAME.to_owned(), Entry { origin, values, says_enabled: true });
    for profile in &mut defaults {
        profile.values.insert("remote-address".to_owned(), assigned::POOL_NAME.to_owned());
    }
}

fn local_address(profile: &Entry) -> Option<Ipv4Addr> {
    parse(profile.get("local-address")?).ok()
}

/// Takes the pools that nothing in the file names, since they can only be meant for Framed-Pool. They get the gateway
/// and DNS servers of `profile`.
fn add_radius_pools(router: &mut Router, site: &mut Site, profile: &Entry) {
    let unnamed = router.pools.keys().filter(|name| !router.named_pools.contains(*name));
    let dns = profile.get("dns-server").and_then(|text| servers(text).ok());
    for name in Vec::from_iter(unnamed.cloned()) {
        for mut pool in router.take_pools(site, &name, ServiceName::Pppoe) {
            pool.gateway = local_address(profile).map(Ipv4Net::from);
            pool.dns = dns.clone().unwrap_or_else(|| router.dns.clone());
            site.pools.push(pool);
        }
    }
}

pub(super) fn read(router: &mut Router, site: &mut Site) {
    let defaults = read_servers(router, site);
    let in_use = BTreeSet::from_iter(defaults.iter().map(|default| &default.name));
    let mut profiles = BTreeMap::new();
    let mut entries = router.take(PROFILES);
    // Where profiles share a pool, a server's default profile decides its gateway and DNS servers.
    entries
        .sort_by_key(|entry| !entry.values.get("name").is_some_and(|name| in_use.contains(name)));
    add_assigned_pool(router, site, &mut entries, &in_use);
    // The first profile is a server's default, if there is one.
    let first = entries.first().cloned().unwrap_or_default();
    for mut entry in entries {
        let name = entry.text("name").unwrap_or_default();
        if defaults.is_empty() {
            site.skip(&entry.origin, Other("there is no PPPoE server"));
        } else if router.tunnel_profiles.contains(&name) && !in_use.contains(&name) {
            site.skip(&entry.origin, TUNNEL);
        } else if !is_plan_name(&name) {
            site.skip(&entry.origin, Access("its name cannot be that of a plan"));
        } else if profiles.len() >= PLANS_MAX {
            site.skip(&entry.origin, Access("is beyond the limit of 4,096 plans"));
        } else {
            let profile = read_profile(router, site, &name, entry, in_use.contains(&name));
            profiles.insert(name, profile);
        }
    }
    // An export omits a built-in profile that is unchanged, and so has no interface list.
    if in_use.iter().any(|name| !profiles.contains_key(*name)) {
        router.firewall.assign_interfaces(None);
    }
    if !defaults.is_empty() && router.ppp_uses_radius() {
        add_radius_pools(router, site, &first);
    }
    if site.customers > 0 && profiles.values().any(|profile| profile.pool.is_some()) {
        site.note("The plans have their profiles' pools. If the customer import asks, add --column 'profile pool=skip'.");
    }
    apply_defaults(site, &defaults, &profiles);
}
