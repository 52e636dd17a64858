//! Validates and applies changes to groups and pools.
//!
//! A *group* is a set of subscribers that fail over together. One node, its *owner*, forwards for it, and each new
//! owner has a higher *epoch*. The group's *core address* is its virtual address towards the core network, and its VRID
//! determines its virtual MAC address. A *pool* holds a group's subscriber addresses. With CGNAT, each session also
//! gets a *port block* on one of the pool's public addresses.
//!
//! Every node keeps these settings in memory and in its snapshots, so each list and name has a bound.
//!
//! The *cluster level* is the version of the replicated format. Every node must reach the same state from the same log,
//! also from entries that an older release applied, so the behaviour of lower levels stays behind tests of
//! `self.level`.

use super::apply::Effects;
use super::nat::NatSpace;
use super::policy::{check_mac, check_vlans};
use super::pool::PoolState;
use super::ranges::RangeSet;
use super::{SID_MAX, State, reservations};
use crate::change::Change;
use crate::command::{LEVEL_SOURCES, Refusal};
use model::{Group, GroupId, GroupService, Ipv4Range, Ipv6Net, NatPool, Placement, Pool, Session};
use std::net::Ipv4Addr;
use std::sync::Arc;

const POOLS_MAX: usize = 4096;
/// Maximum length of a name in bytes. It fits a PPP user name (RFC 1334 §2.2.1 allows 255).
const NAME_MAX: usize = 255;
/// Maximum length of a list in a group or pool.
const LIST_MAX: usize = 64;
/// Maximum public addresses per CGNAT pool.
const NAT_PUBLIC_MAX: u64 = 65_536;

pub(super) fn invalid<T>(why: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::Invalid(why.into()))
}

/// Checks that a name is non-empty, printable and not too long.
pub(super) fn check_name(name: &str, what: &str) -> Result<(), Refusal> {
    if name.is_empty() || name.len() > NAME_MAX || name.chars().any(char::is_control) {
        return invalid(format!("{what} has 1 to {NAME_MAX} octets and no control characters"));
    }
    Ok(())
}

/// Like [`check_name`], but allows an empty string.
pub(super) fn check_text(text: &str, what: &str) -> Result<(), Refusal> {
    if text.is_empty() { Ok(()) } else { check_name(text, what) }
}

/// Refuses a new object if `max` objects already exist.
pub(super) fn limit(count: usize, exists: bool, max: usize, what: &str) -> Result<(), Refusal> {
    if !exists && count >= max {
        return invalid(format!("there are at most {max} {what}"));
    }
    Ok(())
}

/// Checks that a range contains only unicast addresses.
fn check_unicast(range: Ipv4Range, what: &str) -> Result<(), Refusal> {
    let unicast = Ipv4Addr::new(1, 0, 0, 0)..Ipv4Addr::new(224, 0, 0, 0);
    if range.first > range.last || !unicast.contains(&range.first) || !unicast.contains(&range.last)
    {
        return invalid(format!("{what} {range} is not a range of host addresses"));
    }
    Ok(())
}

fn check_nat(nat: &NatPool) -> Result<(), Refusal> {
    check_unicast(nat.public, "the public range")?;
    if nat.public.count() > NAT_PUBLIC_MAX {
        return invalid(format!("a NAT pool has at most {NAT_PUBLIC_MAX} public addresses"));
    }
    if nat.blocks_per_address() == 0 {
        return invalid(format!("a block of {} ports fits nowhere", nat.ports_per_block));
    }
    if nat.extra_blocks > model::ExtraBlock::MAX {
        return invalid(format!("a session has at most {} extra blocks", model::ExtraBlock::MAX));
    }
    Ok(())
}

/// Validates a pool's own settings, without reference to the state.
fn validate_pool(pool: &Pool) -> Result<(), Refusal> {
    check_name(&pool.name, "the pool's name")?;

    if pool.options.extra_ranges.len() > LIST_MAX {
        return invalid(format!("a pool has at most {LIST_MAX} further ranges"));
    }
    for (i, range) in pool.ranges().enumerate() {
        check_unicast(range, "the range")?;
        // An address is looked up in the range that starts nearest below it, which works only without overlaps.
        if pool.ranges().take(i).any(|earlier| earlier.overlaps(range)) {
            return invalid(format!("the range {range} overlaps another of the same pool"));
        }
    }

    // The shift below relies on this range of the prefix length.
    if !(1..=32).contains(&pool.prefix_len) || pool.dns.len() > LIST_MAX {
        return invalid("the prefix length is 1 to 32, and DNS servers are few");
    }
    // PPP has neither leases nor a subnet.
    if pool.service == GroupService::Dhcp {
        if pool.lease_s == 0 {
            return invalid("a lease lasts at least a second");
        }
        // A DHCP client reaches its gateway directly, so both must be in one subnet.
        let network = |address| u32::from(address) >> (32 - u32::from(pool.prefix_len));
        let gateway_network = network(pool.gateway);
        let is_in_gateway_network = pool.ranges().all(|range| {
            network(range.first) == gateway_network && network(range.last) == gateway_network
        });
        if !is_in_gateway_network {
            return invalid("the gateway's network must hold the whole range");
        }
    }

    reservations::check(pool)?;
    check_relays(pool)?;
    if let Some(ipv6) = &pool.ipv6
        && let Err(wrong) = ipv6.check()
    {
        return invalid(format!("IPv6: {wrong}"));
    }
    if let Some(nat) = &pool.nat {
        check_nat(nat)?;
    }
    Ok(())
}

/// Validates a pool's DHCP relay agents.
fn check_relays(pool: &Pool) -> Result<(), Refusal> {
    let has_links = pool.ipv6.as_ref().is_some_and(|ipv6| ipv6.links.is_some());
    if pool.is_routed() && (pool.service != GroupService::Dhcp || has_links) {
        return invalid("only a DHCP pool without IPv6 link prefixes can be behind routers");
    }
    if pool.relays.len() > LIST_MAX {
        return invalid(format!("a pool has at most {LIST_MAX} relay agents"));
    }
    for relay in pool.relays.values() {
        if let Some(mac) = relay.mac {
            check_mac(mac)?;
        }
        check_vlans(relay.line.vlans)?;
    }
    Ok(())
}

/// Returns whether one of a pool's ranges overlaps `range`.
fn overlaps_range(pool: &Pool, range: Ipv4Range) -> bool {
    pool.ranges().any(|own| own.overlaps(range))
}

/// Returns whether `pool` reserves an address in a range of `other`.
fn reserves_address_of(pool: &Pool, other: &Pool) -> bool {
    other.ranges().any(|range| pool.reservations.range(range.first..=range.last).next().is_some())
}

/// Returns whether the CGNAT public addresses of `pool` overlap a range of `other`.
fn has_public_address_in(pool: &Pool, other: &Pool) -> bool {
    pool.nat.as_ref().is_some_and(|nat| overlaps_range(other, nat.public))
}

/// Returns a pool's IPv6 networks.
fn ipv6_networks(pool: &Pool) -> Vec<Ipv6Net> {
    pool.ipv6.iter().flat_map(|ipv6| ipv6.networks()).collect()
}

/// Checks that two pools do not conflict.
fn check_no_conflict(pool: &Pool, other: &Pool) -> Result<(), Refusal> {
    let clash = |what: &str| invalid(format!("{what} of pool {:?}", other.name));
    if other.ranges().any(|range| overlaps_range(pool, range)) {
        return clash("the range overlaps that");
    }
    if reserves_address_of(pool, other) || reserves_address_of(other, pool) {
        return clash("a reserved address lies in the range");
    }

    let others = ipv6_networks(other);
    if ipv6_networks(pool).iter().any(|net| others.iter().any(|other| other.overlaps(*net))) {
        return clash("IPv6 networks overlap those");
    }

    if has_public_address_in(pool, other) || has_public_address_in(other, pool) {
        return clash("public addresses overlap the range");
    }
    // Identical CGNAT pools share their port blocks, but only within a group, because a public address is routed to one
    // owner.
    if let (Some(a), Some(b)) = (&pool.nat, &other.nat)
        && a.public.overlaps(b.public)
        && (!a.has_blocks_of(b) || pool.group != other.group)
    {
        return clash("the public range overlaps that");
    }
    Ok(())
}

/// Refuses the `new` version of a pool if a running session of the `old` version does not fit it.
fn check_still_fits(session: &Session, old: &PoolState, new: &PoolState) -> Result<(), Refusal> {
    let address_fits = if new.admits(session.address) {
        // A running session can neither gain nor lose CGNAT.
        session.nat.is_some() == new.pool.nat.is_some()
    } else {
        // RADIUS may have assigned an address that was outside the pool all along.
        !old.admits(session.address)
    };
    if !new.pool.serves((session.group, session.kind.service())) || !address_fits {
        return Err(Refusal::InUse(format!("session {} would fall out of it", session.id)));
    }
    Ok(())
}

impl State {
    pub(super) fn put_group(
        &mut self,
        group: &Group,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        check_name(&group.name, "the group's name")?;
        if group.vrid == 0 {
            return invalid("a VRID is 1 to 255"); // RFC 9568 §5.2.3
        }
        if !(1..=32).contains(&group.core_prefix_len) {
            return invalid("the core prefix length is 1 to 32");
        }
        if group.ac_name.len() > NAME_MAX
            || group.preferred.len() > LIST_MAX
            || group.services.len() > LIST_MAX
            || group.placement.awaited.len() > LIST_MAX
        {
            return invalid("a list or name is too long");
        }

        // VRIDs are distinct, so there are at most 255 groups and their number needs no limit of its own.
        for other in self.groups.values().filter(|other| other.id != group.id) {
            if other.name == group.name || other.vrid == group.vrid {
                // Operators select a group by name, and two groups with one VRID would share a virtual MAC address.
                return invalid(format!("group {} has the same name or VRID", other.id));
            }
        }
        // The pool could otherwise assign the core address to a subscriber.
        if let Some(pool) = self.pool_containing(group.core_address) {
            return invalid(format!("the core address lies in pool {:?}", pool.pool.name));
        }

        // The owner, the epoch and how the owner got the group are not settings, so the command cannot change them.
        let old = self.groups.get(&group.id);
        let owner = old.and_then(|old| old.owner);
        let arrival = old.map(|old| old.placement.arrival).unwrap_or_default();
        let placement = Placement { arrival, ..group.placement.clone() };
        let epoch = match old {
            Some(old) => old.epoch,
            // A recreated group continues at its last epoch. The quorum lease voters still remember that epoch, and
            // would refuse an owner with a lower one the lease that it needs to forward.
            None => self.removed_groups.get(&group.id).copied().unwrap_or_default(),
        };

        if old.is_none() {
            self.removed_groups.remove(&group.id);
            // PPPoE session ids are allocated per group, and a new group has all of them free.
            self.free_sids.insert(group.id, RangeSet::span(1, SID_MAX.into()));
        }
        let revision = effects.revision;
        self.groups.insert(group.id, Group { owner, placement, epoch, revision, ..group.clone() });
        effects.push(Change::GroupChanged(group.id));
        Ok(())
    }

    pub(super) fn remove_group(
        &mut self,
        id: GroupId,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let group = self.groups.get(&id).ok_or(Refusal::UnknownGroup)?;
        if let Some(pool) = self.pools().find(|pool| pool.group == id) {
            return Err(Refusal::InUse(format!("pool {:?} belongs to it", pool.name)));
        }
        // Keep the epoch: if the id is reused, the quorum lease voters still remember it.
        self.removed_groups.insert(id, group.epoch);
        self.groups.remove(&id);
        self.free_sids.remove(&id);
        self.remove_tunnels(id);
        effects.push(Change::GroupChanged(id));
        Ok(())
    }

    pub(super) fn put_pool(&mut self, pool: &Pool, effects: &mut Effects) -> Result<(), Refusal> {
        validate_pool(pool)?;
        if !self.groups.contains_key(&pool.group) {
            return Err(Refusal::UnknownGroup);
        }
        limit(self.pools.len(), self.pools.contains_key(&pool.name), POOLS_MAX, "pools")?;

        // The following steps can refuse after they have changed something, so they work on a copy.
        let mut trial = self.clone();
        // Pools that share public addresses are resized together. Otherwise the first change would conflict with the
        // rest.
        let resized = trial.resize_shared_nat(pool)?;
        for other in trial.pools().filter(|other| other.name != pool.name) {
            check_no_conflict(pool, other)?;
        }
        // The pool could otherwise assign that address to a subscriber.
        if let Some(group) = self.groups().find(|group| pool.contains(group.core_address)) {
            return invalid(format!("the range holds the core address of group {:?}", group.name));
        }

        // If the pool moves to other public addresses, its sessions give up their port blocks and get new ones.
        let renumbered = trial.release_blocks(pool);
        let old = trial.detach_pool(&pool.name);
        trial.attach_pool(pool, old.as_ref())?;
        let renumbered = trial.assign_blocks(pool, renumbered)?;
        *self = trial;

        for session in renumbered {
            self.store_version(session, effects);
        }
        if let Some(old) = old {
            // Running sessions follow the pool's options. They follow its rate only from `LEVEL_SOURCES` on. `is_all`
            // makes `apply` derive the rates and filters of every session again.
            let has_new_rate = old.pool.rate != pool.rate && self.level >= LEVEL_SOURCES;
            effects.outdated.is_all |= old.pool.options != pool.options || has_new_rate;
            effects.touch(old.pool.group);
            self.note_former_dns(&old.pool, pool, effects);
        }
        // A node can take over a touched group only after its data plane has this change.
        effects.touch(pool.group);
        for other in resized.into_iter().filter(|name| *name != pool.name) {
            effects.push(Change::PoolChanged(other));
        }
        effects.push(Change::PoolChanged(pool.name.clone()));
        Ok(())
    }

    /// Lets a pool's sessions remember the DNS servers that it loses, so that those stay reachable until the sessions end.
    fn note_former_dns(&mut self, old: &Pool, new: &Pool, effects: &mut Effects) {
        // The servers of a router's login come first, and those matter most.
        const FORMER_DNS_MAX: usize = 8;
        let lost = Vec::from_iter(old.dns.iter().filter(|server| !new.dns.contains(server)));
        if lost.is_empty() || self.level < crate::command::LEVEL_SAFE_DEFAULTS {
            return;
        }
        let sessions =
            Vec::from_iter(self.sessions().filter(|session| session.pool == new.name).cloned());
        for session in sessions {
            self.change(&session, effects, |changed| {
                let former = &mut changed.marks.former_dns;
                for server in &lost {
                    if former.len() < FORMER_DNS_MAX && !former.contains(server) {
                        former.push(**server);
                    }
                }
            });
        }
    }

    pub(super) fn remove_pool(&mut self, name: &str, effects: &mut Effects) -> Result<(), Refusal> {
        let pool = self.pools.get(name).ok_or(Refusal::UnknownPool)?;
        if pool.sessions > 0 {
            return Err(Refusal::InUse(format!("{} sessions draw from it", pool.sessions)));
        }
        if self.has_ipv6_sessions(&pool.pool) {
            return Err(Refusal::InUse("sessions have IPv6 of it".to_owned()));
        }
        if let Some(user) = self.subscribers().find(|user| user.pool.as_deref() == Some(name)) {
            return Err(Refusal::InUse(format!("subscriber {:?} names it", user.username)));
        }
        effects.touch(pool.pool.group);
        self.detach_pool(name);
        self.forget_leases_of_pool(name);
        effects.push(Change::PoolChanged(name.to_owned()));
        Ok(())
    }

    /// Removes a pool and its index entries, but not its sessions.
    fn detach_pool(&mut self, name: &str) -> Option<PoolState> {
        let state = self.pools.remove(name)?;
        let pool = &state.pool;
        for service in pool.services() {
            self.pools_by_use.remove(&(pool.group, service, pool.name.clone()));
        }
        for range in pool.ranges() {
            self.pools_by_first.remove(&range.first);
        }
        for address in pool.reservations.keys() {
            self.reservations_by_address.remove(address);
        }
        self.remove_ipv6_spaces(pool);

        // Pools can share a gateway address and a port block allocator. Each is removed with its last pool.
        if let Some(count) = self.gateways.get_mut(&pool.gateway) {
            *count -= 1;
            if *count == 0 {
                self.gateways.remove(&pool.gateway);
            }
        }
        if let Some(nat) = &pool.nat
            && let Some(space) = self.nat.get_mut(&nat.public.first)
        {
            space.pools -= 1;
            if space.pools == 0 {
                self.nat.remove(&nat.public.first);
            }
        }
        // The gateway address may lie in another pool's range, where it may now be free.
        self.refresh_address(pool.gateway);
        Some(state)
    }

    /// Inserts a pool and re-attaches the sessions of its `old` version, which the caller has detached. A refusal may
    /// leave the state half changed, so the caller must then discard the state.
    pub(super) fn attach_pool(
        &mut self,
        pool: &Pool,
        old: Option<&PoolState>,
    ) -> Result<(), Refusal> {
        // The gateway is the group's own address towards the subscribers, so no subscriber may have it.
        if self.by_address.contains_key(&pool.gateway)
            || self.reservations_by_address.contains_key(&pool.gateway)
        {
            let gateway = pool.gateway;
            return Err(Refusal::InUse(format!("a session holds or has reserved {gateway}")));
        }
        *self.gateways.entry(pool.gateway).or_insert(0) += 1;

        // An allocator that other pools have kept alive still has the sessions' port blocks. A new one is empty, and
        // `retain_nat_blocks` must take them again.
        let mut space_existed = true;
        if let Some(nat) = &pool.nat {
            space_existed = self.nat.contains_key(&nat.public.first);
            let space =
                self.nat.entry(nat.public.first).or_insert_with(|| NatSpace::new(nat.clone()));
            space.pools += 1;
        }
        self.index_reservations(pool)?;
        self.put_ipv6_spaces(pool, old.map(|old| &*old.pool))?;

        let mut state = PoolState::new(Arc::new(pool.clone()));
        for address in pool.ranges().flat_map(|range| self.unavailable_in(range)) {
            state.take(address);
        }

        let mut sessions: Vec<Arc<Session>> = Vec::new();
        if let Some(old) = old {
            // Released addresses keep their place in the reuse queue, so that a change of settings does not make a
            // recently released address the next to be assigned.
            for (revision, address) in old.freed() {
                if state.is_free(address) {
                    state.release(address, revision);
                }
            }

            sessions.extend(
                self.sessions.values().filter(|session| session.pool == pool.name).cloned(),
            );
            for session in &sessions {
                check_still_fits(session, old, &state)?;
            }
        }

        state.sessions = u64::try_from(sessions.len()).unwrap_or(u64::MAX);
        self.pools.insert(pool.name.clone(), state);
        self.pools_by_use
            .extend(pool.services().map(|service| (pool.group, service, pool.name.clone())));
        self.pools_by_first.extend(pool.ranges().map(|range| (range.first, pool.name.clone())));
        // The gateway address may lie in another pool's range, which must no longer assign it.
        self.refresh_address(pool.gateway);

        // The sessions of a pool that has moved to other public addresses have no port blocks to retain. The caller
        // assigns new ones.
        if old.is_some_and(|old| self.is_renumbered(&old.pool, pool)) {
            return Ok(());
        }
        self.retain_nat_blocks(pool, &sessions, space_existed)
    }

    /// Checks or re-reserves the sessions' port blocks in the pool's current allocator.
    fn retain_nat_blocks(
        &mut self,
        pool: &Pool,
        sessions: &[Arc<Session>],
        space_existed: bool,
    ) -> Result<(), Refusal> {
        let blocks =
            sessions.iter().flat_map(|s| s.port_blocks().map(move |(block, _)| (s, block)));
        let Some(space) = self.nat_space_mut(&pool.name) else { return Ok(()) };
        for (session, block) in blocks {
            let kept = if space_existed { space.is_allocated(block) } else { space.take(block) };
            if !kept {
                return Err(Refusal::InUse(format!("session {} would lose its ports", session.id)));
            }
        }
        Ok(())
    }

    /// Returns the addresses in `range` that cannot be allocated dynamically.
    fn unavailable_in(&self, range: Ipv4Range) -> Vec<Ipv4Addr> {
        let all = range.first..=range.last;
        let held = self.by_address.range(all.clone()).map(|(address, _)| *address);
        let fixed = self.fixed_addresses.range(all.clone()).map(|(address, _)| *address);
        let reserved = self.reservations_by_address.range(all.clone()).map(|(address, _)| *address);
        let declined = self.declined.range(all.clone()).map(|(address, _)| *address);
        let kept = self.kept_leases.addresses_in(all.clone());
        let gateways = self.gateways.range(all).map(|(address, _)| *address);
        held.chain(kept).chain(fixed).chain(reserved).chain(declined).chain(gateways).collect()
    }
}
