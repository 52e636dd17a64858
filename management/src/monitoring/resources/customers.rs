//! Compares the number of customers with what their pools can serve, so that a shortage shows before they come online.
//!
//! A record does not say on which group or VLAN its customer is. Each customer therefore counts against all the pools that
//! could take it, which may miss a shortage but never invents one.

use super::pools::MORE_ADDRESSES;
use super::supply::{self, Capacity, Supply};
use super::{Amount, Kind, Resource, signed};
use model::{GroupService, NatPool};
use raft_store::State;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Smaller port blocks are too small for a household, and are not suggested.
const PORTS_MIN: u16 = 256;

pub(super) fn resources(state: &State) -> Vec<Resource> {
    let demand = demand(state);
    let mut supplies: BTreeSet<Supply<'_>> = demand.keys().cloned().collect();
    // Customers of different pools compete for the port blocks that those pools share.
    for nat in state.pools().filter_map(|pool| pool.nat.as_ref()) {
        let sharing = state
            .pools()
            .filter(|pool| pool.nat.as_ref().is_some_and(|own| own.has_blocks_of(nat)));
        supplies.insert(Supply::of(sharing));
    }
    // Of two problems with the same cause the first is shown, which should count all customers concerned.
    let mut supplies = Vec::from_iter(supplies);
    supplies.sort_by_key(|supply| Reverse(supply.0.len()));

    let mut all = Vec::new();
    for supply in &supplies {
        let confined = demand.iter().filter(|(pools, _)| pools.0.is_subset(&supply.0));
        let customers: u64 = confined.map(|(_, count)| count).sum();
        if customers > 0 {
            all.push(compare(state, supply, customers));
        }
    }
    all
}

/// Returns the number of customers by the pools that could take them.
fn demand(state: &State) -> BTreeMap<Supply<'_>, u64> {
    let realms = state.pools().flat_map(|pool| &pool.options.realms);
    let realms: BTreeSet<String> = realms.map(|realm| realm.to_lowercase()).collect();
    // Most plans name no pools, and a record's plan may be free text. Such classes are merged first.
    let mut by_names: BTreeMap<(GroupService, Option<&str>, &[String]), u64> = BTreeMap::new();
    let mut by_pool: BTreeMap<(GroupService, &str), u64> = BTreeMap::new();
    for (class, count) in state.customer_counts() {
        if let Some(pool) = &class.pool {
            *by_pool.entry((class.service, pool.as_str())).or_default() += count;
        } else {
            let names = state.plans().get(&class.plan).map(|plan| plan.pools.as_slice());
            // Any other name says nothing, since the login may have a realm that the record lacks.
            let realm = realms.get(&class.realm).map(String::as_str);
            *by_names.entry((class.service, realm, names.unwrap_or_default())).or_default() +=
                count;
        }
    }

    let mut demand: BTreeMap<Supply<'_>, u64> = BTreeMap::new();
    for ((service, name), count) in by_pool {
        let Some(pool) = state.pool(name) else { continue };
        *demand.entry(Supply::from_named(state, pool, service)).or_default() += count;
    }
    let mut unnamed = BTreeMap::new();
    for ((service, realm, names), count) in by_names {
        let unnamed = unnamed
            .entry((service, realm))
            .or_insert_with(|| supply::by_selection(state, service, realm));
        *demand.entry(pools_of_plan(state, service, names, unnamed)).or_default() += count;
    }
    // Customers without any pool are on a site that is still being set up.
    demand.remove(&Supply::default());
    demand
}

/// Returns, for every group, the first of a plan's pools that fits, or else the group's `unnamed` pools.
fn pools_of_plan<'a>(
    state: &'a State,
    service: GroupService,
    names: &[String],
    unnamed: &BTreeSet<Supply<'a>>,
) -> Supply<'a> {
    let mut all = Supply::default();
    for group in state.groups() {
        let mut named = names.iter().filter_map(|name| state.pool(name));
        if let Some(pool) = named.find(|pool| pool.serves((group.id, service))) {
            all.0.extend(Supply::from_named(state, pool, service).0);
            continue;
        }
        for name in unnamed.iter().flat_map(|supply| &supply.0).copied() {
            if state.pool(name).is_some_and(|pool| pool.group == group.id) {
                all.0.insert(name);
            }
        }
    }
    all
}

fn compare(state: &State, supply: &Supply<'_>, customers: u64) -> Resource {
    let capacity = supply.capacity(state);
    let room = capacity.subscribers.total;
    let pools = supply.describe();
    let mut next_step =
        vec![format!("Only {room} of the {customers} customers of {pools} can be online at once.")];
    let lacks_blocks = room < capacity.addresses.total;
    let cause = if lacks_blocks {
        next_step.push(more_blocks(&capacity, customers));
        format!(
            "The CGNAT of {} has too few port blocks for all customers",
            capacity.public_addresses()
        )
    } else {
        format!("There are more customers than addresses in {pools}")
    };
    if capacity.addresses.total < customers {
        next_step.push(MORE_ADDRESSES.to_owned());
    }
    Resource {
        kind: Kind::Customers,
        name: supply.label(),
        amount: Some(Amount { left: signed(room) - signed(customers), needed: 0 }),
        deadline: None,
        cause,
        next_step: next_step.join(" "),
    }
}

/// Says how to get a port block for every customer.
fn more_blocks(capacity: &Capacity<'_>, customers: u64) -> String {
    let [nat] = capacity.nats[..] else {
        return "Add public addresses to `nat.public`, or lower `nat.ports_per_block`.".to_owned();
    };
    let missing = customers.saturating_sub(capacity.subscribers.total);
    let addresses = nat.public.count() + missing.div_ceil(nat.blocks_per_address().max(1));
    let advice = format!("Give `nat.public` {addresses} public addresses");
    match ports_that_fit(nat, missing) {
        Some(ports) => {
            format!("{advice}, or lower `nat.ports_per_block` to {ports} while nobody is online.")
        }
        None => format!("{advice}."),
    }
}

/// Returns the largest block size, found by halving, that gives `missing` more blocks.
fn ports_that_fit(nat: &NatPool, missing: u64) -> Option<u16> {
    let needed = nat.public.count() * nat.blocks_per_address() + missing;
    let mut smaller = nat.clone();
    while smaller.ports_per_block / 2 >= PORTS_MIN {
        smaller.ports_per_block /= 2;
        if smaller.public.count() * smaller.blocks_per_address() >= needed {
            return Some(smaller.ports_per_block);
        }
    }
    None
}
