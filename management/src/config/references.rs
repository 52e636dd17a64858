//! Plans and filters that are in use. A commit cannot delete them, and an automatic rollback keeps them.

use super::tree::{self, Tree};
use api::types::config::path;
use api::types::{Configuration, FieldError};
use model::{PlanSet, UnixMs};
use raft_store::{NameInUse, State};
use serde_json::Value;
use std::collections::BTreeSet;

const GARDEN_FILTERS: [&str; 2] = ["walled_garden", "filters"];

/// Refuses plans that lack a plan or filter in use, and names one of its users.
pub(super) fn check_deletions(state: &State, new: &PlanSet) -> Result<(), Vec<FieldError>> {
    let mut errors = Vec::new();
    for NameInUse { name, is_plan, user } in state.names_in_use(new) {
        if is_plan {
            let why =
                format!("is in use, for example by {user}: give its users another plan first");
            errors.push(FieldError::new(path(&["plans", name]), why));
            continue;
        }
        let place = if state.plans().restricts(name) {
            path(&GARDEN_FILTERS)
        } else {
            path(&["firewall", "aliases", name])
        };
        let why = format!(
            "RADIUS has given the filter {name:?} to sessions such as that of {user}: add it to radius.ignored in the same commit if it is to mean nothing"
        );
        errors.push(FieldError::new(place, why));
    }
    if errors.is_empty() { Ok(()) } else { Err(errors) }
}

/// Adapts `previous` so that plans and filters in use do not prevent the rollback of the rest. Returns their names.
pub(super) fn keep_names_in_use(
    previous: &mut Tree,
    running: &Tree,
    state: &State,
) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    // The commit reports a tree that cannot be parsed.
    let Ok(config) = serde_json::from_value::<Configuration>((&*previous).into()) else {
        return names;
    };
    let plans = state.storable_plans(config.plans_at(UnixMs(0)));
    let mut filters = BTreeSet::new();
    for NameInUse { name, is_plan, .. } in state.names_in_use(&plans) {
        names.insert(name.to_owned());
        if !is_plan {
            filters.insert(name);
            continue;
        }
        let Some(plan) = state.plans().get(name) else { continue };
        filters.extend(plan.filters.iter().map(String::as_str));
        // The plan's pools come back with it, and take only its sessions.
        for pool in plan.pools.iter().filter(|pool| !config.pools.contains_key(*pool)) {
            copy(running, previous, &["pools", pool]);
            let _ = tree::set(previous, &["pools", pool, "on_request"], Value::from(true).into());
        }
        copy(running, previous, &["plans", name]);
    }

    let mut garden = config.walled_garden.filters.clone();
    for name in filters.into_iter().filter(|name| !config.is_filter(name)) {
        if state.plans().restricts(name) {
            garden.push(name.to_owned());
        } else {
            copy(running, previous, &["firewall", "aliases", name]);
        }
    }
    if garden != config.walled_garden.filters {
        let _ = tree::set(previous, &GARDEN_FILTERS, Value::from(garden).into());
    }
    names
}

/// Copies a subtree. The commit reports what cannot be set.
fn copy(from: &Tree, to: &mut Tree, keys: &[&str]) {
    if let Some(value) = from.at(keys) {
        let _ = tree::set(to, keys, value.clone());
    }
}

/// Refuses to take from a customer the pool in which it has its fixed address, or the pool's service of PPPoE.
pub(super) fn stranded_addresses(before: &State, after: &State) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for pool in before.pools() {
        let new = after.pool(&pool.name);
        let pppoe = (pool.group, model::GroupService::Pppoe);
        let loses_pppoe = pool.serves(pppoe)
            && new.is_some_and(|new| !new.serves((new.group, model::GroupService::Pppoe)));
        if new.is_some() && !loses_pppoe {
            continue;
        }
        let is_stranded = |customer: &&model::Subscriber| {
            let address = customer.address.filter(|address| pool.contains(*address));
            if loses_pppoe {
                let is_in_pool = address.is_some() || customer.pool.as_ref() == Some(&pool.name);
                return is_in_pool && !customer.password.expose().is_empty();
            }
            address.is_some_and(|address| !after.pools().any(|other| other.contains(address)))
        };
        if let Some(customer) = before.subscribers().find(is_stranded) {
            let why = format!(
                "is needed as it is by {}: give that customer another address or pool first",
                customer.username
            );
            errors.push(FieldError::new(path(&["pools", &pool.name]), why));
        }
    }
    errors
}
