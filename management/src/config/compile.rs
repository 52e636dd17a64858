//! Conversion between the configuration tree and the replicated groups and pools.

use api::types::config::{BitRate, FirstPacket, GroupConfig, NatConfig, PoolConfig, ServiceName};
use api::types::{Configuration, FieldError};
use model::{Direction, FirstPacketLogin, Group, GroupId, GroupService, NatPool, Pool};
use raft_store::{Command, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

fn service_name(service: GroupService) -> ServiceName {
    match service {
        GroupService::Pppoe => ServiceName::Pppoe,
        GroupService::Dhcp => ServiceName::Dhcp,
    }
}

/// Returns the replicated groups in configuration form.
pub(super) fn group_configs(state: &State) -> BTreeMap<String, GroupConfig> {
    state.groups().map(|group| (group.name.clone(), group_config(state, group))).collect()
}

fn group_config(state: &State, group: &Group) -> GroupConfig {
    GroupConfig {
        vrid: group.vrid,
        core_address: format!("{}/{}", group.core_address, group.core_prefix_len).into(),
        ac_name: group.ac_name.clone(),
        services: group.services.iter().map(|s| service_name(*s)).collect(),
        preferred: group.preferred.iter().map(|id| state.node_name(*id)).collect(),
        preempt: group.placement.preempt,
        hold_down_s: group.placement.hold_down_s,
        serve: group.served_hosts.as_deref().map(Into::into),
    }
}

/// Returns a pool's rate in configuration form, which omits one that nobody has set.
fn rate_config(pool: &Pool, direction: Direction) -> Option<BitRate> {
    let bps = pool.rate.bps(direction);
    if bps > 0 || pool.options.is_unlimited[direction] { Some(bps.into()) } else { None }
}

/// Returns a pool in configuration form, without its reservations.
pub(super) fn pool_config(state: &State, pool: &Pool) -> PoolConfig {
    PoolConfig {
        group: state
            .group(pool.group)
            .map_or_else(|| pool.group.to_string(), |group| group.name.clone()),
        service: service_name(pool.service),
        range: pool.range.into(),
        extra_ranges: pool.options.extra_ranges.iter().copied().map(Into::into).collect(),
        prefix_len: pool.prefix_len,
        gateway: pool.gateway.into(),
        dns: pool.dns.iter().copied().map(Into::into).collect(),
        lease_s: pool.lease_s,
        nat: pool.nat.as_ref().map(|nat| NatConfig {
            public: nat.public.to_string(),
            ports_per_block: nat.ports_per_block,
            extra_blocks: nat.extra_blocks,
            last_port: nat.last_port,
        }),
        rate_down: rate_config(pool, Direction::Down),
        rate_up: rate_config(pool, Direction::Up),
        reservations: BTreeMap::new(),
        ipv6: pool.ipv6.as_deref().map(Into::into),
        relays: pool.relays.iter().map(|(a, r)| (a.to_string(), r.into())).collect(),
        plan: pool.options.plan.clone(),
        on_request: pool.options.is_on_request,
        restricted: pool.options.is_restricted,
        next: pool.options.next.clone(),
        vlans: if pool.options.vlans.is_empty() {
            String::new()
        } else {
            pool.options.vlans.to_string()
        },
        service_names: pool.options.service_names.clone(),
        realms: pool.options.realms.clone(),
        first_packet: match pool.options.first_packet {
            None => FirstPacket::List,
            Some(FirstPacketLogin::Radius) => FirstPacket::Radius,
            Some(FirstPacketLogin::Dhcp) => FirstPacket::Dhcp,
        },
        line_rate: pool.options.line_share.map(Into::into),
        pppoe: pool.options.has_pppoe,
        beside: pool.options.is_beside,
    }
}

/// Returns a configuration that has only the groups, and the pools without their reservations.
#[must_use]
pub fn groups_and_pools(state: &State) -> Configuration {
    let pools = state.pools().map(|pool| (pool.name.clone(), pool_config(state, pool))).collect();
    Configuration { groups: group_configs(state), pools, ..Configuration::default() }
}

/// Returns the commands that bring the replicated groups and pools in line with `config`, in dependency order. For a
/// pool listed in `removed`, `config` has only the added and changed reservations, and `removed` the deleted ones.
///
/// # Errors
/// Errors that need the state to detect, such as unknown node names.
pub(super) fn commands(
    config: &Configuration,
    removed: &RemovedReservations,
    state: &State,
) -> Result<Vec<Command>, Vec<FieldError>> {
    let (plans, mut pools) = config.plan()?;
    // Release 0.5.0 cannot store that `unlimited` was written.
    if state.level() < raft_store::LEVEL_SAFE_DEFAULTS {
        for pool in &mut pools {
            pool.options.is_unlimited = model::DownAndUp::both(false);
        }
    }
    let mut errors = Vec::new();
    let existing: BTreeMap<&str, &Group> = state.groups().map(|g| (g.name.as_str(), g)).collect();
    let mut free = (1..=u32::MAX).map(GroupId).filter(|id| state.group(*id).is_none());
    let mut ids = Vec::new();
    let mut groups = Vec::new();
    for plan in plans {
        let old = existing.get(plan.name.as_str()).copied();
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
            placement.preempt = set.preempt;
            placement.hold_down_s = set.hold_down_s;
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
            served_hosts: plan.served_hosts,
            owner: old.and_then(|g| g.owner),
            epoch: old.map(|g| g.epoch).unwrap_or_default(),
            revision: old.map(|g| g.revision).unwrap_or_default(),
        };
        if old != Some(&group) {
            groups.push(Command::PutGroup(group));
        }
    }
    errors.extend(pools.iter().filter_map(|pool| sharing_error(pool, &pools)));
    if !errors.is_empty() {
        return Err(errors);
    }
    let pools: Vec<Pool> = pools
        .into_iter()
        .map(|pool| super::pool_order::with_order(with_group_id(pool, &ids), state))
        .collect();
    let names: BTreeSet<&str> = pools.iter().map(|pool| &*pool.name).collect();
    let mut all: Vec<Command> = state
        .pools()
        .filter(|pool| !names.contains(&*pool.name))
        .map(|pool| Command::RemovePool(pool.name.clone()))
        .collect();
    let dropped = state.groups().filter(|g| !config.groups.contains_key(&g.name));
    // A pool may move out of a group that the same commit deletes, so create groups first and remove them last.
    let dropped: Vec<_> = dropped.map(|g| Command::RemoveGroup(g.id)).collect();
    all.extend(groups);
    all.extend(
        pools.into_iter().filter_map(|new| pool_command(state.pool(&new.name), new, removed)),
    );
    all.extend(dropped);
    Ok(all)
}

/// Gives a planned pool the ID of its group. Until then it has the group's position in `ids`, counted from 1.
fn with_group_id(pool: Pool, ids: &[GroupId]) -> Pool {
    let index = usize::try_from(pool.group.0).ok().and_then(|position| position.checked_sub(1));
    match index.and_then(|index| ids.get(index)) {
        Some(&group) => Pool { group, ..pool },
        None => pool,
    }
}

/// Refuses a pool whose public addresses overlap those of an earlier pool, but whose port blocks differ. The state
/// machine would give both pools the same blocks.
fn sharing_error(pool: &Pool, all: &[Pool]) -> Option<FieldError> {
    let nat = pool.nat.as_ref()?;
    let differs = |other: &NatPool| other.public.overlaps(nat.public) && !other.has_blocks_of(nat);
    let mut earlier = all.iter().take_while(|other| other.name != pool.name);
    let other = &earlier.find(|other| other.nat.as_ref().is_some_and(differs))?.name;
    let why = format!(
        "overlaps that of pool {other}: give both the same public, ports_per_block and last_port"
    );
    Some(FieldError::new(api::types::config::path(&["pools", &pool.name, "nat"]), why))
}

/// Addresses of deleted reservations, by pool name.
pub(super) type RemovedReservations = BTreeMap<String, Vec<Ipv4Addr>>;

/// Returns the command that turns `old` into `new`; `None` if they are equal.
fn pool_command(
    old: Option<&Pool>,
    mut new: Pool,
    removed: &RemovedReservations,
) -> Option<Command> {
    let (Some(old), Some(removed)) = (old, removed.get(&new.name)) else {
        // `new` has all of its reservations.
        return if old == Some(&new) { None } else { Some(Command::PutPool(new)) };
    };
    new.reservations = std::mem::take(&mut new.reservations)
        .into_iter()
        .filter(|(address, reservation)| old.reservations.get(address) != Some(reservation))
        .collect();
    let has_same_reservations = new.reservations.is_empty() && removed.is_empty();
    if has_same_reservations && new.has_settings_of(old) {
        return None;
    }
    Some(Command::EditPool { pool: Box::new(new), removed: removed.clone() })
}
