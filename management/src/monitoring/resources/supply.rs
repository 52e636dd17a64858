//! The sets of pools from which a new subscriber can get an address.
//!
//! A single pool says little: it is meant to fill up if its `next`, or another pool for the same subscribers, has room.

use model::{GroupService, NatPool, Pool, PoolSelection};
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// The most pools that a problem names.
const NAMED_MAX: usize = 3;
/// No pool's selector has this VLAN ID.
const NO_VLAN: u16 = u16::MAX;

/// Pools that take the same subscribers, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Supply<'a>(pub(super) BTreeSet<&'a str>);

/// A total, and the part of it that is free.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Count {
    pub(super) total: u64,
    pub(super) free: u64,
}

impl Count {
    fn add(&mut self, other: Self) {
        self.total += other.total;
        self.free += other.free;
    }
}

/// The resource that a [`Supply`] has for subscribers.
#[derive(Debug, Default)]
pub(super) struct Capacity<'a> {
    pub(super) addresses: Count,
    /// The subscribers who can have both an address and, where their pool has CGNAT, a port block.
    pub(super) subscribers: Count,
    pub(super) sessions: u64,
    /// The CGNAT settings, once for all pools that share them.
    pub(super) nats: Vec<&'a NatPool>,
}

/// The pools that share the same port blocks.
struct SharedNat<'a> {
    nat: &'a NatPool,
    blocks: Count,
    addresses: Count,
}

impl<'a> Supply<'a> {
    pub(super) fn of(pools: impl IntoIterator<Item = &'a Pool>) -> Self {
        Self(pools.into_iter().map(|pool| pool.name.as_str()).collect())
    }

    /// Returns a pool with the pools that continue it.
    pub(super) fn from_named(state: &'a State, pool: &Pool, service: GroupService) -> Self {
        Self::of(state.pools_for((pool.group, service), Some(&pool.name), PoolSelection::default()))
    }

    /// Returns the name in metrics.
    pub(super) fn label(&self) -> String {
        Vec::from_iter(self.0.iter().copied()).join(",")
    }

    /// Returns `pool a` or `pools a, b`.
    pub(super) fn describe(&self) -> String {
        let names = Vec::from_iter(self.0.iter().copied().take(NAMED_MAX)).join(", ");
        match self.0.len() {
            1 => format!("pool {names}"),
            count if count <= NAMED_MAX => format!("pools {names}"),
            count => format!("pools {names} and {} more", count - NAMED_MAX),
        }
    }

    pub(super) fn capacity(&self, state: &'a State) -> Capacity<'a> {
        let mut capacity = Capacity::default();
        let mut shared: Vec<SharedNat<'_>> = Vec::new();
        for pool in self.0.iter().filter_map(|name| state.pool(name)) {
            let usage = state.pool_usage(&pool.name).unwrap_or_default();
            let addresses = Count { total: usage.total, free: usage.free };
            capacity.addresses.add(addresses);
            capacity.sessions += usage.sessions;
            let Some(nat) = &pool.nat else {
                capacity.subscribers.add(addresses);
                continue;
            };
            if let Some(known) = shared.iter_mut().find(|known| known.nat.has_blocks_of(nat)) {
                known.addresses.add(addresses);
            } else {
                let usage = state.nat_usage(&pool.name).unwrap_or_default();
                let blocks = Count { total: usage.blocks, free: usage.blocks - usage.used };
                shared.push(SharedNat { nat, blocks, addresses });
            }
        }
        for SharedNat { nat, blocks, addresses } in shared {
            let total = blocks.total.min(addresses.total);
            let free = blocks.free.min(addresses.free);
            capacity.subscribers.add(Count { total, free });
            capacity.nats.push(nat);
        }
        capacity
    }
}

impl Capacity<'_> {
    /// Returns the public addresses of its CGNAT.
    pub(super) fn public_addresses(&self) -> String {
        let mut ranges = Vec::new();
        for nat in &self.nats {
            if nat.public.count() == 1 {
                ranges.push(nat.public.first.to_string());
            } else {
                ranges.push(nat.public.to_string());
            }
        }
        ranges.join(", ")
    }
}

/// Returns the pools for each kind of subscriber for whom no pool is named. With a `realm`, only for its subscribers.
pub(super) fn by_selection<'a>(
    state: &'a State,
    service: GroupService,
    realm: Option<&str>,
) -> BTreeSet<Supply<'a>> {
    let username = format!("@{}", realm.unwrap_or_default());
    let mut all = BTreeSet::new();
    for group in state.groups() {
        let scope = (group.id, service);
        let unselected = PoolSelection { vlan: NO_VLAN, service_name: "", username: &username };
        all.extend(split_by_relay(&state.pools_for(scope, None, unselected), service));
        for pool in state.pools_of(group.id, service) {
            let options = &pool.options;
            if options.is_on_request || !options.has_selector() {
                continue;
            }
            // These subscribers stand for all that the pool selects.
            let service_name = options.service_names.first().map_or("", String::as_str);
            let own_realm = options.realms.first().map_or("", String::as_str);
            let username = format!("@{}", realm.unwrap_or(own_realm));
            for vlan in vlans_to_try(pool) {
                let selection = PoolSelection { vlan, service_name, username: &username };
                all.extend(split_by_relay(&state.pools_for(scope, None, selection), service));
            }
        }
    }
    all
}

/// Returns the ends of a pool's VLAN ranges, where the overlap with other pools is most likely to differ.
fn vlans_to_try(pool: &Pool) -> BTreeSet<u16> {
    let mut vlans = BTreeSet::new();
    for (first, last) in pool.options.vlans.ranges() {
        vlans.insert(first);
        vlans.insert(last);
    }
    if vlans.is_empty() {
        vlans.insert(NO_VLAN);
    }
    vlans
}

/// A DHCP client behind a relay agent can use only the pools of that agent, and any other client only the rest.
fn split_by_relay<'a>(pools: &[&'a Pool], service: GroupService) -> Vec<Supply<'a>> {
    let mut by_relay: BTreeMap<_, Supply<'a>> = BTreeMap::new();
    for pool in pools {
        if service == GroupService::Dhcp && pool.is_routed() {
            for relay in pool.relays.keys() {
                by_relay.entry(Some(*relay)).or_default().0.insert(&pool.name);
            }
        } else {
            by_relay.entry(None).or_default().0.insert(&pool.name);
        }
    }
    by_relay.into_values().collect()
}

/// Returns the pools for every kind of subscriber.
pub(super) fn all(state: &State) -> BTreeSet<Supply<'_>> {
    let mut all = by_selection(state, GroupService::Pppoe, None);
    all.extend(by_selection(state, GroupService::Dhcp, None));

    let mut named = BTreeSet::new();
    for plan in &state.plans().plans {
        named.extend(plan.pools.iter().map(String::as_str));
    }
    named.extend(state.customer_counts().filter_map(|(class, _)| class.pool.as_deref()));
    // Nothing here shows which pools RADIUS names. It must be those that no subscriber would reach otherwise.
    let mut reached: BTreeSet<&str> = all.iter().flat_map(|supply| &supply.0).copied().collect();
    reached.extend(state.pools().filter_map(|pool| pool.options.next.as_deref()));
    for pool in state.pools() {
        if named.contains(pool.name.as_str()) || !reached.contains(pool.name.as_str()) {
            all.insert(Supply::from_named(state, pool, pool.service));
        }
    }
    all
}
