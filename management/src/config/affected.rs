//! Commit warnings about whom a change affects, and when.

use super::commit::{Compiled, compiled};
use super::simulation::pool_of;
use super::tree::Tree;
use crate::subscribers::assignments::deletion_warning;
use api::types::config::{BitRate, RadiusSource, host_bit_warnings, path};
use api::types::firewall::{NatRuleConfig, NatType};
use api::types::{Configuration, FieldError};
use dataplane::Limit;
use model::{Group, GroupService, Ipv4Range, Pool, Session};
use raft_store::{Command, State};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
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
    let all = |state: &State, config: &Configuration| {
        [
            config.warnings(),
            crate::auth::radius::config_warnings(state, &config.operator_login),
            burst_warnings(config),
            source_nat_warnings(state, config),
            nas_warnings(state, config),
            on_link_warnings(state),
            super::l2tp::warnings(state, config),
        ]
        .concat()
    };
    let running = &context::settings::running(state).config;
    let known = all(state, running);
    let new = all(after, config).into_iter().filter(|warning| !known.contains(warning));
    let deletion = deletion_warning(&running.assignment_log, &config.assignment_log);
    let tunnels = super::l2tp::tunnel_warnings(state, after, &config.l2tp);
    let guarantees = super::limits::shortfalls(config, state, after, |_| true);
    new.chain(compiled.widened.iter().cloned())
        .chain(deletion)
        .chain(core_warnings(state, after))
        .chain(tunnels)
        .chain(guarantees)
        .chain(super::limits::departures(config, state))
        .collect()
}

/// Returns the warnings about host bits in `tree`, without those that an earlier commit has given.
pub(super) fn newly_widened(tree: &Value, running: &Tree) -> Vec<FieldError> {
    let mut warnings = host_bit_warnings(tree);
    // Converting a large running tree takes time, and most configurations have no such network.
    if !warnings.is_empty() {
        let known = host_bit_warnings(&Value::from(running));
        let known: BTreeSet<_> = known.iter().map(|old| (&old.path, &old.message)).collect();
        warnings.retain(|new| !known.contains(&(&new.path, &new.message)));
    }
    warnings
}

fn core_of(group: &Group) -> Option<ipnet::Ipv4Net> {
    ipnet::Ipv4Net::new(group.core_address, group.core_prefix_len).ok()
}

/// Names the groups whose new core address is in none of the core networks in use. On a routed core each has its own /31.
fn core_warnings(before: &State, after: &State) -> Vec<FieldError> {
    let known = Vec::from_iter(before.groups().filter_map(core_of));
    let warning = |group: &Group| {
        let new = core_of(group).filter(|new| new.prefix_len() < 31)?;
        let old = known.first()?.trunc();
        known.iter().all(|known| !known.contains(&new.addr())).then(|| {
            let why = format!(
                "is outside the core network {old}: downloads stop unless the core router has an address in {} and routes to it",
                new.trunc()
            );
            FieldError::new(path(&["groups", &group.name, "core_address"]), why)
        })
    };
    after.groups().filter_map(warning).collect()
}

/// Says when nobody answers ARP for the NAS address. It may be that of another device, which must keep its traffic.
fn nas_warnings(state: &State, config: &Configuration) -> Vec<FieldError> {
    let radius = &config.radius;
    let is_passive = radius.source == RadiusSource::Node && !radius.coa.senders.is_empty();
    let Some(nas) = radius.nas_address().filter(|_| is_passive) else { return Vec::new() };
    let cores = || state.groups().filter_map(core_of);
    let core =
        cores().find(|core| core.contains(&nas)).filter(|_| cores().all(|core| core.addr() != nas));
    Vec::from_iter(core.map(|core| {
        let via = core.addr();
        let why = format!(
            "gets CoA only if the core router routes it to {via}, or with radius.source nas-address"
        );
        FieldError::new("radius.nas_address", why)
    }))
}

/// Names the pools with CGNAT addresses in the core network, for which nobody answers ARP.
fn on_link_warnings(state: &State) -> Vec<FieldError> {
    let warning = |pool: &Pool| {
        let (public, group) = (pool.nat.as_ref()?.public, state.group(pool.group)?);
        let via = group.core_address;
        let is_on_link =
            public != via.into() && public.overlaps(Ipv4Range::around(via, group.core_prefix_len));
        let why = format!(
            "is in the core network: downloads stop unless the core router has a more specific route for it to {via}"
        );
        is_on_link.then(|| FieldError::new(path(&["pools", &pool.name, "nat", "public"]), why))
    };
    state.pools().filter_map(warning).collect()
}

/// Names the source NAT rules that share an address with CGNAT, whose port blocks they do not respect.
pub(crate) fn source_nat_warnings(state: &State, config: &Configuration) -> Vec<FieldError> {
    let warning = |(id, rule): (&String, &NatRuleConfig)| {
        let is_source = rule.enabled && matches!(rule.nat_type, NatType::Snat | NatType::Binat);
        let outside = rule.redirect_addr.as_deref().filter(|_| is_source)?;
        let outside = outside.parse().ok()?;
        let pool = &state
            .pools()
            .find(|pool| pool.nat.as_ref().is_some_and(|nat| nat.public.contains(outside)))?
            .name;
        let why = format!(
            "is a CGNAT address of pool {pool}: replies can reach the wrong subscriber, and the assignment log names the wrong one; use an address outside the pools"
        );
        Some(FieldError::new(path(&["firewall", "nat", id, "redirect_addr"]), why))
    };
    config.firewall.nat.iter().filter_map(warning).collect()
}

/// Names the bursts that are lower or shorter than configured.
pub(super) fn burst_warnings(config: &Configuration) -> Vec<FieldError> {
    let mut warnings = Vec::new();
    for (name, plan) in &config.plans {
        let Some(burst) = &plan.burst else { continue };
        let bps = |rate: &Option<BitRate>| rate.as_ref()?.get();
        let directions = [
            ("rate_down", &plan.rate_down, &burst.rate_down),
            ("rate_up", &plan.rate_up, &burst.rate_up),
        ];
        for (key, rate, peak) in directions {
            let Some((rate_bps, peak_bps)) = bps(rate).zip(bps(peak)) else { continue };
            let limit = Limit::new(rate_bps, peak_bps, u32::from(burst.seconds) * 1000);
            let lower = (rate_bps > 0 && limit.peak_bps() < peak_bps).then(|| {
                format!("is limited to 255 times the plan's rate: {} bit/s", limit.peak_bps())
            });
            let shorter = limit.shortened_by_queue().map(|lasts| {
                format!(
                    "lasts {} s instead of {} on nodes with the shaper htb or cake",
                    lasts.as_secs(),
                    burst.seconds
                )
            });
            let place = || path(&["plans", name, "burst", key]);
            warnings
                .extend(lower.into_iter().chain(shorter).map(|why| FieldError::new(place(), why)));
        }
    }
    warnings
}

/// Says whose rate or access changes at once, and which customers a new plan applies to.
fn plan_warnings(before: &State, after: &State) -> Vec<FieldError> {
    let mut names: BTreeMap<(String, &str), Vec<&str>> = BTreeMap::new();
    let of_plan = |plan: &str| path(&["plans", plan]);
    for (old, new) in
        before.sessions().zip(after.sessions()).filter(|(old, new)| !Arc::ptr_eq(old, new))
    {
        let place = match new.policy.plan.as_ref().or(old.policy.plan.as_ref()) {
            _ if old.nat != new.nat => path(&["pools", &new.pool, "nat", "public"]),
            Some(plan) => of_plan(plan),
            None if old.rate != new.rate => path(&["pools", &new.pool]),
            None => "walled_garden".to_owned(),
        };
        let what = match (old.policy.restriction, new.policy.restriction) {
            _ if old.nat != new.nat => {
                "sessions that get another public address, which ends their open connections"
            }
            (None, Some(_)) => "sessions put in the walled garden at once",
            (Some(_), None) => "sessions let out of the walled garden at once",
            _ if old.rate != new.rate => "sessions whose rate changes at once",
            _ => "sessions that get the change at once and keep their rate",
        };
        names.entry((place, what)).or_default().push(&new.username);
    }
    let is_new =
        |plan: &str| before.plans().get(plan).is_none() && after.plans().get(plan).is_some();
    for user in after.subscribers().filter(|user| is_new(&user.plan)) {
        let what = if user.rate.is_some() {
            "customers who have this plan but keep their own rates"
        } else {
            "customers who have this plan"
        };
        names.entry((of_plan(&user.plan), what)).or_default().push(&user.username);
    }
    let is_deleted =
        |plan: &str| before.plans().get(plan).is_some() && after.plans().get(plan).is_none();
    for user in after.subscribers().filter(|user| is_deleted(&user.plan)) {
        let what = "customers who lose the rates and restrictions of this plan";
        names.entry((of_plan(&user.plan), what)).or_default().push(&user.username);
    }
    let warning = |((place, what), names): ((String, &str), Vec<&str>)| {
        let more = if names.len() > NAMES_SHOWN { ", …" } else { "" };
        FieldError::new(
            place,
            format!(
                "{what}: {} ({}{more})",
                names.len(),
                names[..names.len().min(NAMES_SHOWN)].join(", ")
            ),
        )
    };
    names.into_iter().map(warning).collect()
}

/// Says which pool takes the subscribers for whom none is named, if that changes or is ambiguous.
fn default_pool_warnings(before: &State, after: &State) -> Vec<FieldError> {
    let scopes = after
        .groups()
        .flat_map(|group| group.services.iter().map(move |service| (group, *service)));
    let warning = |(group, service): (&model::Group, GroupService)| {
        let defaults = |state: &State| -> Vec<String> {
            let pools = state.pools_for((group.id, service), None, Default::default());
            pools
                .into_iter()
                .filter(|pool| !pool.is_routed())
                .map(|pool| pool.name.clone())
                .collect()
        };
        let (now, who) = (
            defaults(after),
            format!(
                "{} subscribers of group {} for whom no pool is named",
                service.label(),
                group.name
            ),
        );
        let text = match &now[..] {
            _ if now == defaults(before) || after.pools_of(group.id, service).nth(1).is_none() => {
                return None;
            }
            [] => format!("{who} will be refused: every pool is on request or has a selector"),
            [only] => format!("{who} use pool {only}"),
            [first, rest @ ..] => format!(
                "{who} use pool {first}, then {}; set on_request to exclude a pool",
                rest.join(", ")
            ),
        };
        Some(FieldError::new("pools", text))
    };
    scopes.filter_map(warning).collect()
}

/// Returns a warning for each changed pool setting that affects established sessions.
fn affected(state: &State, commands: &[Command]) -> Vec<FieldError> {
    let changed = commands.iter().filter_map(pool_of);
    let existing = changed.filter_map(|new| Some((state.pool(&new.name)?, new)));
    existing.flat_map(|(old, new)| pool_warnings(state, old, new)).collect()
}

fn pool_warnings(state: &State, old: &Pool, new: &Pool) -> Vec<FieldError> {
    let in_pool = |session: &&Arc<Session>| session.pool == old.name;
    let sessions = || state.sessions_of(old.group).filter(in_pool);
    let (all, mut warnings) = (sessions().count(), Vec::new());
    if all == 0 {
        return warnings;
    }
    let mut warn = |setting: &str, text: String| {
        warnings.push(FieldError::new(format!("pools.{}.{setting}", old.name), text));
    };
    let leaves_range =
        |session: &&Arc<Session>| old.contains(session.address) && !new.contains(session.address);
    let outside = sessions().filter(leaves_range).count();
    if outside > 0 {
        let text = "keep an address outside the new range";
        warn("range", format!("{} {text}", sessions_will(outside)));
    }
    // PPP negotiates these at login; DHCP clients renew after half of the lease time.
    let until = match old.service {
        GroupService::Pppoe => "until the next login".to_owned(),
        GroupService::Dhcp => {
            format!("until the next renewal, in {} s at the latest", old.lease_s / 2)
        }
    };
    if old.gateway != new.gateway && old.service == GroupService::Dhcp {
        let text = "use the old gateway, which stays reachable,";
        warn("gateway", format!("{} {text} {until}", sessions_will(all)));
    }
    if old.dns != new.dns {
        warn("dns", format!("{} use the old DNS servers {until}", sessions_will(all)));
    }
    warnings
}

fn sessions_will(sessions: usize) -> String {
    if sessions == 1 { "1 session will".to_owned() } else { format!("{sessions} sessions will") }
}
