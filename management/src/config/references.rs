//! Plans and filters that are in use. A commit cannot delete them, and an automatic rollback keeps them.

use super::tree::{self, Tree};
use api::types::config::path;
use api::types::{Configuration, FieldError};
use model::{GroupService, PlanSet, Pool, Subscriber, UnixMs};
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
pub(super) fn stranded_customers(before: &State, after: &State) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for pool in before.pools() {
        let stranded = match after.pool(&pool.name) {
            None => before.subscribers().find(|customer| loses_address(customer, pool, after)),
            Some(new) if serves_pppoe(pool) && !serves_pppoe(new) => {
                before.subscribers().find(|customer| logs_in_by_pppoe(customer, pool))
            }
            Some(_) => None,
        };
        if let Some(customer) = stranded {
            let why = format!(
                "is needed as it is by {}: give that customer another address or pool first",
                customer.username
            );
            errors.push(FieldError::new(path(&["pools", &pool.name]), why));
        }
    }
    errors
}

fn serves_pppoe(pool: &Pool) -> bool {
    pool.serves((pool.group, GroupService::Pppoe))
}

/// Returns whether a customer's fixed address is in a deleted pool, and in none of the remaining ones.
fn loses_address(customer: &Subscriber, deleted: &Pool, after: &State) -> bool {
    let Some(address) = customer.address else { return false };
    deleted.contains(address) && !after.pools().any(|other| other.contains(address))
}

/// Returns whether a customer has a PPP password, and names the pool or has its fixed address there.
fn logs_in_by_pppoe(customer: &Subscriber, pool: &Pool) -> bool {
    let is_in_pool = customer.address.is_some_and(|address| pool.contains(address))
        || customer.pool.as_ref() == Some(&pool.name);
    is_in_pool && !customer.password.expose().is_empty()
}
