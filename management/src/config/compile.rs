//! Between the tree and the replicated groups and pools.

use api::types::config::{GroupConfig, NatConfig, PoolConfig, ServiceName, rate_text};
use api::types::{Configuration, FieldError};
use model::{Group, GroupId, GroupService, Pool};
use raft_store::{Command, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

fn service_name(service: GroupService) -> ServiceName {
    match service {
        GroupService::Pppoe => ServiceName::Pppoe,
        GroupService::Dhcp => ServiceName::Dhcp,
    }
}

/// The groups of the state, as the tree has them.
pub(super) fn show_groups(state: &State) -> BTreeMap<String, GroupConfig> {
    state.groups().map(|group| (group.name.clone(), show_group(state, group))).collect()
}

fn show_group(state: &State, group: &Group) -> GroupConfig {
    let name = |id| state.node(id).map_or_else(|| id.to_string(), |node| node.name.clone());
    GroupConfig {
        vrid: group.vrid,
        core_address: format!("{}/{}", group.core_address, group.core_prefix_len),
        ac_name: group.ac_name.clone(),
        services: group.services.iter().map(|s| service_name(*s)).collect(),
        preferred: group.preferred.iter().map(|id| name(*id)).collect(),
        preempt: group.placement.preempt,
        hold_down_s: group.placement.hold_down_s,
    }
}

/// A pool without its reservations.
pub(super) fn show_pool(state: &State, pool: &Pool) -> PoolConfig {
    let rate = |bps: u64| (bps > 0).then(|| rate_text(bps));
    PoolConfig {
        group: state
            .group(pool.group)
            .map_or_else(|| pool.group.to_string(), |group| group.name.clone()),
        service: service_name(pool.service),
        range: pool.range.to_string(),
        prefix_len: pool.prefix_len,
        gateway: pool.gateway.to_string(),
        dns: pool.dns.iter().map(ToString::to_string).collect(),
        lease_s: pool.lease_s,
        nat: pool.nat.as_ref().map(|nat| NatConfig {
            public: nat.public.to_string(),
            ports_per_block: nat.ports_per_block,
        }),
        rate_down: rate(pool.rate.down_bps),
        rate_up: rate(pool.rate.up_bps),
        reservations: BTreeMap::new(),
        ipv6: pool.ipv6.as_deref().map(Into::into),
        relays: pool.relays.iter().map(|(a, r)| (a.to_string(), r.into())).collect(),
    }
}

/// The commands that make the state's groups and pools those of the configuration, in an order in
/// which each finds what it needs. Of pools in `gone` the configuration has only the reservations that come or change;
/// `gone` has those that go.
///
/// # Errors
/// What the state must know to answer: names of nodes, and free group numbers.
pub(super) fn commands(
    config: &Configuration,
    gone: &ReservationsGone,
    state: &State,
) -> Result<Vec<Command>, Vec<FieldError>> {
    let (plans, pools) = config.plan()?;
    let mut errors = Vec::new();
    let known: BTreeMap<&str, &Group> = state.groups().map(|g| (g.name.as_str(), g)).collect();
    let mut free = (1..=u32::MAX).map(GroupId).filter(|id| state.group(*id).is_none());
    let mut ids = Vec::new();
    let mut groups = Vec::new();
    for plan in plans {
        let old = known.get(plan.name.as_str()).copied();
        let Some(id) = old.map(|g| g.id).or_else(|| free.next()) else { continue };
        ids.push(id);
        let mut preferred = Vec::new();
        for (i, name) in plan.preferred.iter().enumerate() {
            match state.nodes().find(|node| node.name == *name) {
                Some(node) => preferred.push(node.id),
                None => errors.push(FieldError::new(
                    format!("groups.{}.preferred[{i}]", plan.name),
                    format!("there is no member named {name:?}"),
                )),
            }
        }
        let mut placement = old.map(|g| g.placement.clone()).unwrap_or_default();
        if let Some(set) = config.groups.get(&plan.name) {
            (placement.preempt, placement.hold_down_s) = (set.preempt, set.hold_down_s);
        }
        if old.is_some_and(|g| g.preferred != preferred) {
            placement.awaited.clear();
        }
        let group = Group {
            id,
            placement,
            name: plan.name,
            vrid: plan.vrid,
            core_address: plan.core_address,
            core_prefix_len: plan.core_prefix_len,
            preferred,
            ac_name: plan.ac_name,
            services: plan.services,
            owner: old.and_then(|g| g.owner),
            epoch: old.map(|g| g.epoch).unwrap_or_default(),
            revision: old.map(|g| g.revision).unwrap_or_default(),
        };
        if old != Some(&group) {
            groups.push(Command::PutGroup(group));
        }
    }
    if !errors.is_empty() {
        return Err(errors);
    }
    let number = |pool: Pool| {
        let place = usize::try_from(pool.group.0).ok().and_then(|n| n.checked_sub(1));
        let id = place.and_then(|n| ids.get(n)).copied().unwrap_or(pool.group);
        Pool { group: id, ..pool }
    };
    let pools: Vec<Pool> = pools.into_iter().map(number).collect();
    let names: BTreeSet<&str> = pools.iter().map(|pool| &*pool.name).collect();
    let is_dropped = |pool: &&Pool| !names.contains(&*pool.name);
    let mut all: Vec<Command> = state
        .pools()
        .filter(is_dropped)
        .map(|pool| Command::RemovePool(pool.name.clone()))
        .collect();
    let dropped = state.groups().filter(|g| !config.groups.contains_key(&g.name));
    // A pool may move to another group, and a group may go with the move: new groups come first,
    // old ones go last.
    let dropped: Vec<_> = dropped.map(|g| Command::RemoveGroup(g.id)).collect();
    all.extend(groups);
    all.extend(pools.into_iter().filter_map(|new| change_of(state.pool(&new.name), new, gone)));
    all.extend(dropped);
    Ok(all)
}

/// Addresses that are no longer reserved, by pool.
pub(super) type ReservationsGone = BTreeMap<String, Vec<Ipv4Addr>>;

/// What makes a pool another one, if it is.
fn change_of(old: Option<&Pool>, mut new: Pool, gone: &ReservationsGone) -> Option<Command> {
    match (old, gone.get(&new.name)) {
        (Some(old), Some(gone)) => {
            let is_new = |(address, new): &(_, _)| old.reservations.get(address) != Some(new);
            new.reservations =
                std::mem::take(&mut new.reservations).into_iter().filter(is_new).collect();
            let has_same = new.reservations.is_empty() && gone.is_empty();
            let (pool, gone) = (Box::new(new), gone.clone());
            (!has_same || !pool.has_settings_of(old)).then_some(Command::EditPool { pool, gone })
        }
        (old, _) => (old != Some(&new)).then_some(Command::PutPool(new)),
    }
}
