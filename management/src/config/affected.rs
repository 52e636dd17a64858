//! Commit warnings about whom a change affects, and when.

use super::commit::{Compiled, compiled};
use super::simulation::pool_of;
use super::tree::Tree;
use crate::subscribers::assignments::deletion_warning;
use api::types::config::{BitRate, RadiusSource, path};
use api::types::{Configuration, FieldError};
use dataplane::Limit;
use model::{Group, GroupService, Ipv4Range, Pool, Session};
use raft_store::{Command, State};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Number of names that a warning lists.
const NAMES_SHOWN: usize = 5;

/// Validates a tree; returns the warnings about affected sessions, and the errors.
pub(super) fn validate(tree: &Tree, state: &State) -> (Vec<FieldError>, Vec<FieldError>) {
    match compiled(tree, state) {
        Ok(compiled) => {
            let mut warnings = affected(state, &compiled.commands);
            warnings.extend(plan_warnings(state, &compiled.after));
            warnings.extend(default_pool_warnings(state, &compiled.after));
            warnings.extend(new_warnings(state, &compiled));
            (warnings, Vec::new())
        }
        Err(errors) => (Vec::new(), errors),
    }
}

/// Returns the warnings about RADIUS, roles, rates, NAT, L2TP and retention that the running configuration does not have.
pub(super) fn new_warnings(state: &State, compiled: &Compiled) -> Vec<FieldError> {
    let Compiled { config, after, .. } = compiled;
    let running = &context::settings::running(state).config;
    let known = setting_warnings(state, running);
    let new =
        setting_warnings(after, config).into_iter().filter(|warning| !known.contains(warning));
    let deletion = deletion_warning(&running.assignment_log, &config.assignment_log);
    let tunnels = super::l2tp::tunnel_warnings(state, after, &config.l2tp);
    let guarantees = super::limits::shortfalls(config, state, after, |_| true);
    new.chain(deletion)
        .chain(core_warnings(state, after))
        .chain(tunnels)
        .chain(guarantees)
        .chain(super::limits::departures(config, state))
        .chain(unknown_clients_warning(state, running, config))
        .chain(lost_nat_warnings(state, after))
        .collect()
}

/// Names the pools of private addresses that lose their CGNAT. That is right only if a router in the core takes it over.
fn lost_nat_warnings(before: &State, after: &State) -> Vec<FieldError> {
    let mut warnings = Vec::new();
    for pool in after.pools().filter(|pool| pool.nat.is_none()) {
        let had_nat = before.pool(&pool.name).is_some_and(|old| old.nat.is_some());
        if had_nat && model::private_block(pool.range.first).is_some() {
            let text = "is gone: the pool's private addresses reach the Internet only if another router translates them";
            warnings.push(pool_warning(pool, "nat", text.to_owned()));
        }
    }
    warnings
}

/// Counts the DHCP clients that go offline because the cluster begins to admit only its own customers.
fn unknown_clients_warning(
    state: &State,
    old: &Configuration,
    new: &Configuration,
) -> Option<FieldError> {
    let [did, does] = [old, new].map(|config| {
        config.dhcp.customers_only && config.radius.dhcp == api::types::config::DhcpLogin::Open
    });
    if did || !does {
        return None;
    }
    let count =
        state.sessions().filter(|session| super::upgrade::is_stranger(session, state)).count();
    if count == 0 {
        return None;
    }
    let text = format!(
        "DHCP clients without a customer record or a reservation go offline when their leases end: {count}"
    );
    Some(FieldError::new("dhcp.customers_only", text))
}

/// Returns the warnings that a configuration has by itself, whatever ran before it.
fn setting_warnings(state: &State, config: &Configuration) -> Vec<FieldError> {
    [
        config.warnings(),
        crate::auth::radius::config_warnings(state, &config.operator_login),
        burst_warnings(config),
        plan_name_warnings(config),
        nas_warnings(state, config),
        on_link_warnings(state),
        missing_pool_warnings(state),
        shared_range_warnings(state),
        super::l2tp::warnings(state, config),
    ]
    .concat()
}

fn core_of(group: &Group) -> Option<ipnet::Ipv4Net> {
    ipnet::Ipv4Net::new(group.core_address, group.core_prefix_len).ok()
}

/// Names the groups whose new core address is in none of the core networks in use.
fn core_warnings(before: &State, after: &State) -> Vec<FieldError> {
    let known = Vec::from_iter(before.groups().filter_map(core_of));
    let Some(first) = known.first() else { return Vec::new() };
    let old = first.trunc();
    let mut warnings = Vec::new();
    for group in after.groups() {
        let Some(new) = core_of(group) else { continue };
        // On a routed core, each group has a /31 of its own.
        let is_routed = new.prefix_len() >= 31;
        if is_routed || known.iter().any(|known| known.contains(&new.addr())) {
            continue;
        }
        let why = format!(
            "is outside the core network {old}: downloads stop unless the core router has an address in {} and routes to it",
            new.trunc()
        );
        warnings.push(FieldError::new(path(&["groups", &group.name, "core_address"]), why));
    }
    warnings
}

/// Warns if CoA requests go to a NAS address for which no node answers ARP. With `radius.source node`, the address may
/// belong to another device, which must keep its traffic.
fn nas_warnings(state: &State, config: &Configuration) -> Vec<FieldError> {
    let radius = &config.radius;
    let needs_route = radius.source == RadiusSource::Node && !radius.coa.senders.is_empty();
    if !needs_route {
        return Vec::new();
    }
    let Some(nas) = radius.nas_address() else { return Vec::new() };
    let cores = Vec::from_iter(state.groups().filter_map(core_of));
    // The active node answers ARP for its group's core address.
    if cores.iter().any(|core| core.addr() == nas) {
        return Vec::new();
    }
    let Some(core) = cores.iter().find(|core| core.contains(&nas)) else { return Vec::new() };
    let via = core.addr();
    let why = format!(
        "gets CoA only if the core router routes it to {via}, or with radius.source nas-address"
    );
    vec![FieldError::new("radius.nas_address", why)]
}

/// Names the pools with CGNAT addresses in the core network, for which nobody answers ARP.
fn on_link_warnings(state: &State) -> Vec<FieldError> {
    let mut warnings = Vec::new();
    for pool in state.pools() {
        let Some(nat) = &pool.nat else { continue };
        let Some(group) = state.group(pool.group) else { continue };
        let via = group.core_address;
        // The active node answers ARP for the core address itself.
        let is_core_address = nat.public == via.into();
        if !is_core_address && nat.public.overlaps(Ipv4Range::around(via, group.core_prefix_len)) {
            let why = format!(
                "is in the core network: downloads stop unless the core router has a more specific route for it to {via}"
            );
            warnings.push(FieldError::new(path(&["pools", &pool.name, "nat", "public"]), why));
        }
    }
    warnings
}

/// Names the groups that offer a service without having a pool for it.
pub(crate) fn missing_pool_warnings(state: &State) -> Vec<FieldError> {
    let mut warnings = Vec::new();
    for group in state.groups() {
        // A group that serves nobody yet needs no pool.
        if group.served_hosts.as_deref() == Some(&model::ServedHosts::default()) {
            continue;
        }
        for &service in &group.services {
            if state.pools_of(group.id, service).next().is_some() {
                continue;
            }
            let why = format!(
                "has {}, but the group has no pool for it, so every login fails, even with an address from RADIUS: add a pool, or remove the service",
                service.label()
            );
            warnings.push(FieldError::new(path(&["groups", &group.name, "services"]), why));
        }
    }
    warnings
}

/// Names the PPPoE pools whose addresses the other gateway may assign too, while a group serves only a share.
fn shared_range_warnings(state: &State) -> Vec<FieldError> {
    let why = "the old gateway may assign these addresses too: give the share a pool of its own with `beside`, and let no plan or RADIUS reply name this one";
    let mut warnings = Vec::new();
    for pool in state.pools() {
        if state.group(pool.group).is_some_and(|group| group.shares_pool(pool)) {
            warnings.push(FieldError::new(path(&["pools", &pool.name]), why));
        }
    }
    warnings
}

/// Names the plans that only letter case tells apart. A customer record or RADIUS can easily name the wrong one.
fn plan_name_warnings(config: &Configuration) -> Vec<FieldError> {
    let mut warnings = Vec::new();
    let mut spellings = BTreeMap::new();
    for name in config.plans.keys() {
        if let Some(other) = spellings.insert(name.to_lowercase(), name) {
            let why =
                format!("and {other} are two plans, because letter case counts in a plan's name");
            warnings.push(FieldError::new(path(&["plans", name]), why));
        }
    }
    warnings
}

/// Names the bursts that are lower or shorter than configured.
pub(super) fn burst_warnings(config: &Configuration) -> Vec<FieldError> {
    let mut warnings = Vec::new();
    for (name, plan) in &config.plans {
        let Some(burst) = &plan.burst else { continue };
        let directions = [
            ("rate_down", &plan.rate_down, &burst.rate_down),
            ("rate_up", &plan.rate_up, &burst.rate_up),
        ];
        for (key, rate, peak) in directions {
            let Some(rate_bps) = rate.as_ref().and_then(BitRate::get) else { continue };
            let Some(peak_bps) = peak.as_ref().and_then(BitRate::get) else { continue };
            let limit = Limit::new(rate_bps, peak_bps, u32::from(burst.seconds) * 1000);
            if rate_bps > 0 && limit.peak_bps() < peak_bps {
                let why =
                    format!("is limited to 255 times the plan's rate: {} bit/s", limit.peak_bps());
                warnings.push(FieldError::new(path(&["plans", name, "burst", key]), why));
            }
            if let Some(lasts) = limit.shortened_by_queue() {
                let why = format!(
                    "lasts {} s instead of {} on nodes with the shaper htb or cake",
                    lasts.as_secs(),
                    burst.seconds
                );
                warnings.push(FieldError::new(path(&["plans", name, "burst", key]), why));
            }
        }
    }
    warnings
}

/// Says whose rate or access changes at once, and which customers a new plan applies to.
fn plan_warnings(before: &State, after: &State) -> Vec<FieldError> {
    // The usernames, by the path of the setting and its effect.
    let mut names: BTreeMap<(String, &str), Vec<&str>> = BTreeMap::new();
    for (old, new) in before.sessions().zip(after.sessions()) {
        // `after` is a copy of `before`, and shares the sessions that the commit leaves alone.
        if !Arc::ptr_eq(old, new) {
            names.entry(session_change(old, new)).or_default().push(&new.username);
        }
    }
    for user in after.subscribers() {
        let existed = before.plans().get(&user.plan).is_some();
        let exists = after.plans().get(&user.plan).is_some();
        let what = match (existed, exists) {
            (false, true) if user.rate.is_some() => {
                "customers who have this plan but keep their own rates"
            }
            (false, true) => "customers who have this plan",
            (false, false) | (true, _) => continue,
        };
        names.entry((path(&["plans", &user.plan]), what)).or_default().push(&user.username);
    }
    let mut warnings = Vec::new();
    for ((place, what), names) in names {
        let count = names.len();
        let shown = names[..count.min(NAMES_SHOWN)].join(", ");
        let more = if count > NAMES_SHOWN { ", …" } else { "" };
        warnings.push(FieldError::new(place, format!("{what}: {count} ({shown}{more})")));
    }
    warnings
}

/// Returns the path of the setting that changes a session, and a description of the sessions with that effect.
fn session_change(old: &Session, new: &Session) -> (String, &'static str) {
    if old.nat != new.nat {
        let what = "sessions that get another public address, which ends their open connections";
        return (path(&["pools", &new.pool, "nat", "public"]), what);
    }
    let place = match new.effective.plan.as_ref().or(old.effective.plan.as_ref()) {
        Some(plan) => path(&["plans", plan]),
        None if old.effective.rate != new.effective.rate => path(&["pools", &new.pool]),
        None => "walled_garden".to_owned(),
    };
    let what = match (old.effective.restriction, new.effective.restriction) {
        (None, Some(_)) => "sessions put in the walled garden at once",
        (Some(_), None) => "sessions let out of the walled garden at once",
        _ if old.effective.rate != new.effective.rate => "sessions whose rate changes at once",
        _ => "sessions that get the change at once and keep their rate",
    };
    (place, what)
}

/// Says which pool takes the subscribers for whom none is named, if that changes or is ambiguous.
fn default_pool_warnings(before: &State, after: &State) -> Vec<FieldError> {
    let mut warnings = Vec::new();
    for group in after.groups() {
        for &service in &group.services {
            let defaults = default_pools(after, group, service);
            let has_several_pools = after.pools_of(group.id, service).nth(1).is_some();
            let former = default_pools(before, group, service);
            // The removal of a later choice surprises nobody.
            let is_as_before = defaults.first() == former.first()
                && defaults.iter().all(|pool| former.contains(pool));
            if !has_several_pools || is_as_before {
                continue;
            }
            let who = format!(
                "{} subscribers of group {} for whom no pool is named",
                service.label(),
                group.name
            );
            let text = match &defaults[..] {
                [] => format!(
                    "{who} will be refused: every pool is on request, has a selector or is the `next` of another"
                ),
                [only] => format!("{who} use pool {only}"),
                [first, rest @ ..] => format!(
                    "{who} use pool {first}, then {}; set on_request to exclude a pool",
                    rest.join(", ")
                ),
            };
            warnings.push(FieldError::new("pools", text));
        }
    }
    warnings
}

/// Returns the names of the pools for subscribers for whom none is named, in the order of use.
fn default_pools(state: &State, group: &Group, service: GroupService) -> Vec<String> {
    let pools = state.pools_for((group.id, service), None, Default::default());
    pools.into_iter().filter(|pool| !pool.is_routed()).map(|pool| pool.name.clone()).collect()
}

/// Returns a warning for each changed pool setting that affects established sessions.
fn affected(state: &State, commands: &[Command]) -> Vec<FieldError> {
    let changed = commands.iter().filter_map(pool_of);
    let existing = changed.filter_map(|new| Some((state.pool(&new.name)?, new)));
    existing.flat_map(|(old, new)| pool_warnings(state, old, new)).collect()
}

fn pool_warnings(state: &State, old: &Pool, new: &Pool) -> Vec<FieldError> {
    let sessions =
        Vec::from_iter(state.sessions_of(old.group).filter(|session| session.pool == old.name));
    let all = sessions.len();
    if all == 0 {
        return Vec::new();
    }
    let mut warnings = Vec::new();
    let outside = sessions
        .iter()
        .filter(|session| old.contains(session.address) && !new.contains(session.address))
        .count();
    if outside > 0 {
        let text = format!("{} keep an address outside the new range", sessions_will(outside));
        warnings.push(pool_warning(old, "range", text));
    }
    // PPP negotiates these at login; DHCP clients renew after half of the lease time.
    let until = match old.service {
        GroupService::Pppoe => "until the next login".to_owned(),
        GroupService::Dhcp => {
            format!("until the next renewal, in {} s at the latest", old.lease_s / 2)
        }
    };
    if old.gateway != new.gateway && old.service == GroupService::Dhcp {
        let text =
            format!("{} use the old gateway, which stays reachable, {until}", sessions_will(all));
        warnings.push(pool_warning(old, "gateway", text));
    }
    if old.dns != new.dns {
        let text = format!("{} use the old DNS servers {until}", sessions_will(all));
        warnings.push(pool_warning(old, "dns", text));
    }
    warnings
}

fn pool_warning(pool: &Pool, setting: &str, text: String) -> FieldError {
    FieldError::new(format!("pools.{}.{setting}", pool.name), text)
}

fn sessions_will(sessions: usize) -> String {
    if sessions == 1 { "1 session will".to_owned() } else { format!("{sessions} sessions will") }
}
