//! The resources that a new subscriber needs: a session, an address, a port block and IPv6 prefixes.

use super::supply::{self, Supply};
use super::{Amount, Kind, Resource};
use model::{Ipv6Use, Pool, SESSIONS_MAX};
use raft_store::{SID_MAX, State};

/// The next step when addresses are short.
pub(super) const MORE_ADDRESSES: &str =
    "Enlarge the pool's `range`, or add a pool and name it in its `next`.";

pub(super) fn resources(state: &State) -> Vec<Resource> {
    let mut all = sessions(state);
    for supply in supply::all(state) {
        all.extend(addresses_and_blocks(state, &supply));
    }
    for pool in state.pools() {
        all.extend(prefixes(state, pool));
    }
    all
}

fn sessions(state: &State) -> Vec<Resource> {
    let total = SESSIONS_MAX as u64;
    let used = state.sessions().len() as u64;
    let mut all = vec![Resource {
        kind: Kind::Sessions,
        name: "cluster".to_owned(),
        amount: Some(Amount::of_total(total.saturating_sub(used), total)),
        deadline: None,
        cause: "The cluster's sessions are nearly used up".to_owned(),
        next_step: format!(
            "{used} of {total} are in use. Further subscribers need another cluster."
        ),
    }];
    for group in state.groups() {
        let total = u64::from(SID_MAX);
        let used = state.session_counts(group.id).pppoe;
        all.push(Resource {
            kind: Kind::PppoeSessionIds,
            name: group.name.clone(),
            amount: Some(Amount::of_total(total.saturating_sub(used), total)),
            deadline: None,
            cause: format!("The PPPoE session IDs of group {} are nearly used up", group.name),
            next_step: format!("{used} of {total} are in use. Move access ports to another group."),
        });
    }
    all
}

fn addresses_and_blocks(state: &State, supply: &Supply<'_>) -> Vec<Resource> {
    let capacity = supply.capacity(state);
    let pools = supply.describe();
    let addresses = capacity.addresses;
    let mut amount = Amount::of_total(addresses.free, addresses.total);
    // Pools without sessions that have no free address hold only reservations.
    if capacity.sessions == 0 {
        amount = amount.without_warning();
    }
    let mut all = vec![Resource {
        kind: Kind::Addresses,
        name: supply.label(),
        amount: Some(amount),
        deadline: None,
        cause: format!("The addresses of {pools} are nearly used up"),
        next_step: format!("{} of {} are free. {MORE_ADDRESSES}", addresses.free, addresses.total),
    }];
    if capacity.nats.is_empty() {
        return all;
    }

    let subscribers = capacity.subscribers;
    let mut amount = Amount::of_total(subscribers.free, subscribers.total);
    // If there is a block for every free address, more blocks would not help.
    if subscribers.free == addresses.free {
        amount = amount.without_warning();
    }
    all.push(Resource {
        kind: Kind::PortBlocks,
        name: supply.label(),
        amount: Some(amount),
        deadline: None,
        cause: format!("The CGNAT port blocks of {} are nearly used up", capacity.public_addresses()),
        next_step: format!(
            "{} more subscribers can come online in {pools}. Add public addresses to `nat.public`, or lower `nat.ports_per_block`.",
            subscribers.free
        ),
    });
    all
}

/// A session takes its prefixes from the pool of its IPv4 address, so other pools do not help.
fn prefixes(state: &State, pool: &Pool) -> Vec<Resource> {
    let name = &pool.name;
    let room = Supply::of([pool]).capacity(state).subscribers.free;
    let mut all = Vec::new();
    for usage in state.ipv6_usage(name) {
        let mut amount = Amount::of_total(usage.free, usage.total);
        // The prefixes suffice if the pool is full before they run out.
        if usage.free >= room {
            amount = amount.without_warning();
        }
        let (what, setting) = match usage.purpose {
            Ipv6Use::Link => ("IPv6 link prefixes", "links"),
            Ipv6Use::Address => ("IPv6 addresses", "addresses"),
            Ipv6Use::Delegated => ("delegated IPv6 prefixes", "delegated"),
        };
        all.push(Resource {
            kind: Kind::Prefixes,
            name: format!("{name} {}", usage.purpose.label()),
            amount: Some(amount),
            deadline: None,
            cause: format!("The {what} of pool {name} are nearly used up"),
            next_step: format!(
                "{} of {} are free. Enlarge `pools.{name}.ipv6.{setting}`.",
                usage.free, usage.total
            ),
        });
    }
    all
}
