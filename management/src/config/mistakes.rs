//! Settings that are valid in form, but known to give a wrong result.
//!
//! A commit refuses those that it would introduce. A stored configuration may have some: it must still load, and they
//! must not block other changes.

use super::stored::{self, CONFIRM, Confirm};
use super::tree::Tree;
use api::types::config::{WalledGardenConfig, host_bit_errors, path};
use api::types::firewall::{FirewallConfig, NatRuleConfig, NatType};
use api::types::{Configuration, FieldError};
use context::settings;
use dataplane::RESERVED_PER_RULE_MAX;
use model::firewall::{
    Addresses, Firewall, Interface, IpNet, NamedSet, NatRule, PortRange, Ports, Protocol,
    Translation,
};
use model::{Collection, Ipv4Range, NatPool, Pool};
use raft_store::State;
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Returns the mistakes that a commit would introduce. `changed` has at least the changed parts of its tree, `config`
/// is its configuration, and `after` the state with its pools.
pub(super) fn new_mistakes(
    changed: &Value,
    config: &Configuration,
    running: &Tree,
    state: &State,
    after: &State,
) -> Vec<FieldError> {
    let mut found = mistakes(changed, &config.firewall, after);
    // Converting a large running tree takes time, and most configurations have no mistake.
    if found.is_empty() {
        return found;
    }
    let mut known = mistakes(&running.into(), &settings::running(state).config.firewall, state);
    // An unconfirmed commit that has corrected a mistake must still roll back.
    if let Ok(Some((pending, _))) = stored::load::<Confirm>(state, Collection::Config, CONFIRM) {
        let previous = Value::from(&pending.previous);
        let firewall = serde_json::from_value(previous["firewall"].clone()).unwrap_or_default();
        known.extend(mistakes(&previous, &firewall, after));
    }
    let known: BTreeSet<_> = known.iter().map(|old| (&old.path, &old.message)).collect();
    found.retain(|new| !known.contains(&(&new.path, &new.message)));
    found
}

fn mistakes(tree: &Value, firewall: &FirewallConfig, state: &State) -> Vec<FieldError> {
    let mut all = host_bit_errors(tree);
    all.extend(schedule_errors(firewall));
    all.extend(cgnat_errors(firewall, state));
    // Syntax errors are reported elsewhere.
    let garden = serde_json::from_value(tree["walled_garden"].clone()).unwrap_or_default();
    all.extend(garden_errors(&garden));
    all.extend(wide_forward_errors(firewall, state));
    all.extend(disabled_filter_errors(firewall, state));
    all
}

/// Names the port forwards for any destination, which also take what the Internet sends to subscribers' public addresses.
fn wide_forward_errors(firewall: &FirewallConfig, state: &State) -> Vec<FieldError> {
    let is_public =
        |pool: &&Pool| pool.nat.is_none() && model::private_block(pool.range.first).is_none();
    let Some(pool) = state.pools().find(is_public) else { return Vec::new() };
    let mut errors = Vec::new();
    for (id, rule) in &firewall.nat {
        if rule.enabled
            && rule.nat_type == NatType::Dnat
            && rule.interface == "core"
            && rule.dst_addr == "any"
        {
            let why = format!(
                "is any, so the rule would also take the traffic for the subscribers of pool {}: name the outside address",
                pool.name
            );
            errors.push(FieldError::new(path(&["firewall", "nat", id, "dst_addr"]), why));
        }
    }
    errors
}

/// Names the disabled aliases that a plan has as a filter. The plan's sessions would lose the rules of the alias.
fn disabled_filter_errors(firewall: &FirewallConfig, state: &State) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (name, _) in firewall.aliases.iter().filter(|(_, alias)| !alias.enabled) {
        if let Some(plan) = state.plans().plans.iter().find(|plan| plan.filters.contains(name)) {
            let why =
                format!("must stay enabled while the plan {} has it in its filters", plan.name);
            errors.push(FieldError::new(path(&["firewall", "aliases", name, "enabled"]), why));
        }
    }
    errors
}

/// Names what lets restricted subscribers out, or keeps them from the payment page.
fn garden_errors(garden: &WalledGardenConfig) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let [allowed, _] = garden.networks();
    if allowed.iter().any(|network| network.prefix_len() == 0) {
        let why = "would give restricted subscribers the whole Internet, and everybody the inside networks";
        errors.push(FieldError::new("walled_garden.allowed", why));
    }
    let url = reqwest::Url::parse(&garden.url).ok();
    let server =
        url.and_then(|url| url.host_str()?.trim_matches(['[', ']']).parse::<IpAddr>().ok());
    if let Some(server) = server
        && !allowed.iter().any(|network| network.contains(&server))
    {
        let why = format!(
            "must list {server}, the server of walled_garden.url, or the redirect would loop"
        );
        errors.push(FieldError::new("walled_garden.allowed", why));
    }
    errors
}

/// Names the rules whose schedule does not exist, because it is mistyped or was deleted.
pub(crate) fn schedule_errors(firewall: &FirewallConfig) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (id, rule) in &firewall.rules {
        if let Some(schedule) = &rule.schedule
            && !firewall.schedules.contains_key(schedule)
        {
            let why = format!(
                "rule {id} needs the schedule {schedule:?}: define or keep that schedule, or change the rule"
            );
            errors.push(FieldError::new(path(&["firewall", "rules", id, "schedule"]), why));
        }
    }
    errors
}

/// Names the NAT rules that use ports which CGNAT gives to subscribers.
pub(crate) fn cgnat_errors(firewall: &FirewallConfig, state: &State) -> Vec<FieldError> {
    let mut errors = Vec::new();
    if firewall.nat.is_empty() {
        return errors;
    }
    for (id, rule) in &firewall.nat {
        let Some(Pool { name, .. }) = pool_sharing_address(state, rule) else { continue };
        let why = format!(
            "is a CGNAT address of pool {name}: replies can reach the wrong subscriber, and the assignment log names the wrong one; use an address outside the pools"
        );
        errors.push(FieldError::new(path(&["firewall", "nat", id, "redirect_addr"]), why));
    }

    // There may be a thousand filter rules, which need not be parsed for this. Syntax errors are reported elsewhere.
    let only_nat = FirewallConfig { rules: Default::default(), ..firewall.clone() };
    let Ok(planned) = only_nat.plan() else { return errors };
    for rule in &planned.nat {
        let takes_ports = |nat: &NatPool| forwards_unreserved_ports(&planned, rule, nat);
        let Some(pool) = state.pools().find(|pool| pool.nat.as_ref().is_some_and(takes_ports))
        else {
            continue;
        };
        let why = format!(
            "covers more than {RESERVED_PER_RULE_MAX} ports of a CGNAT address of pool {}, which subscribers get too; forward fewer ports, or set dst_addr to an address outside the pools",
            pool.name
        );
        errors.push(FieldError::new(path(&["firewall", "nat", &rule.id, "dst_port"]), why));
    }
    errors
}

/// Returns the pool that uses the outside address of an enabled source NAT rule for CGNAT.
fn pool_sharing_address<'a>(state: &'a State, rule: &NatRuleConfig) -> Option<&'a Pool> {
    let is_source_nat = matches!(rule.nat_type, NatType::Snat | NatType::Binat);
    if !rule.enabled || !is_source_nat {
        return None;
    }
    let outside = rule.redirect_addr.as_deref()?.parse().ok()?;
    state.pools().find(|pool| pool.nat.as_ref().is_some_and(|nat| nat.public.contains(outside)))
}

/// Returns whether a port forward covers ports of a pool's CGNAT, and has too many for the data plane to reserve.
fn forwards_unreserved_ports(firewall: &Firewall, rule: &NatRule, nat: &NatPool) -> bool {
    let Translation::Destination(target, _) = rule.translation else { return false };
    let is_from_subscribers = matches!(rule.interface, Interface::Access | Interface::Port(_));
    let protocol = rule.traffic.protocol;
    if target.is_ipv6()
        || is_from_subscribers
        || !(protocol.has_ports() || protocol == Protocol::Any)
    {
        return false;
    }

    let destination = &rule.traffic.destination;
    let is_public = |network: &IpNet| match network {
        IpNet::V4(net) => nat.public.overlaps(Ipv4Range::around(net.addr(), net.prefix_len())),
        IpNet::V6(_) => false,
    };
    let covers_address = match &destination.addresses {
        Addresses::Any | Addresses::Node => true,
        Addresses::Network(network) => is_public(network),
        Addresses::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Networks(all)) => all.iter().any(is_public),
            Some(NamedSet::Ports(_)) | None => false,
        },
    };
    let ranges = match &destination.ports {
        Ports::Any => vec![PortRange { first: 1, last: u16::MAX }],
        Ports::Range(range) => vec![*range],
        Ports::Set(name) => match firewall.sets.get(name) {
            Some(NamedSet::Ports(all)) => all.clone(),
            Some(NamedSet::Networks(_)) | None => Vec::new(),
        },
    };
    let ports: usize = ranges.iter().map(|range| (range.first..=range.last).len()).sum();
    let last_port = nat.last_port.unwrap_or(u16::MAX);
    let covers_blocks =
        ranges.iter().any(|range| range.last >= NatPool::FIRST_PORT && range.first <= last_port);
    covers_address && covers_blocks && ports > RESERVED_PER_RULE_MAX
}
