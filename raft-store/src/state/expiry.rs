//! Expiry of sessions, and of the quarantine of declined addresses.
//!
//! A *group* is the unit of failover; each pool and each session belongs to one. A *kept lease* is a DHCP lease that is
//! still valid after its session has ended, and keeps its address from other clients.

use super::State;
use super::apply::Effects;
use crate::change::Change;
use crate::command::{OpReply, Refusal};
use model::{DownReason, GroupId, SessionKind, UnixMs};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Maximum sessions, and maximum address quarantines, ended by one `Expire`.
const EXPIRE_MAX: usize = 1024;
/// Quarantine time of a declined address, in which the conflicting host may go away.
const QUARANTINE_S: u64 = 600;
/// Maximum quarantined addresses per pool.
const QUARANTINED_MAX: u64 = 1024;
/// At most one in this many addresses is quarantined, so that a client that declines everything cannot drain the pool.
const QUARANTINED_SHARE: u64 = 4;

impl State {
    /// Handles a DHCPDECLINE: ends the lease and quarantines the address (RFC 2131 §4.3.3).
    pub(super) fn decline(
        &mut self,
        group: GroupId,
        address: Ipv4Addr,
        pool: &str,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        let pool = self.pools.get(pool).map(|state| &state.pool);
        let pool = pool.filter(|pool| pool.group == group).ok_or(Refusal::UnknownPool)?;
        let pool = Arc::clone(pool);

        // An address in use can be declined only as a DHCP lease of this group and pool. An unused address must be one
        // that the pool could allocate.
        match self.session_by_address(address).map(Arc::clone) {
            Some(holder) => {
                let is_lease = matches!(holder.kind, SessionKind::Dhcp(_));
                if !is_lease || holder.group != group || holder.pool != pool.name {
                    return Err(Refusal::UnknownSession);
                }
                self.take_down(holder.id, DownReason::Declined, effects);
            }
            None if pool.contains(address) && !self.gateways.contains_key(&address) => {}
            None => return Err(Refusal::AddressOutsidePool),
        }

        let quarantined =
            pool.ranges().flat_map(|range| self.declined.range(range.first..=range.last)).count();
        let quarantined = u64::try_from(quarantined).unwrap_or(u64::MAX);
        let has_capacity = quarantined < QUARANTINED_MAX.min(pool.size() / QUARANTINED_SHARE);
        // A quarantine matters only for an address that could be given out again: from the pool's ranges, or by a
        // reservation.
        let is_managed =
            pool.contains(address) || self.reservations_by_address.contains_key(&address);
        // An operator's block on a reservation applies to the address. If that address were quarantined, its client
        // would get a dynamic address and escape the block.
        let can_quarantine = has_capacity && is_managed && !self.is_reservation_blocked(address);
        if can_quarantine && !self.declined.contains_key(&address) {
            self.quarantine_until(address, self.time.plus_secs(QUARANTINE_S));
        }
        Ok(OpReply::Done)
    }

    /// Withholds an address from allocation until the given time.
    pub(super) fn quarantine_until(&mut self, address: Ipv4Addr, until: UnixMs) {
        self.declined.insert(address, until);
        self.declined_by_end.insert((until, address));
        self.refresh_address(address);
    }

    /// Ends expired sessions, quarantines, kept leases and join tokens. Every node applies entries one at a time, so
    /// [`EXPIRE_MAX`] bounds how long a mass expiry delays other entries. The rest waits for the next `Expire`.
    pub(super) fn expire(&mut self, effects: &mut Effects) {
        let now = self.time;

        for _ in 0..EXPIRE_MAX {
            let Some(&(ends_at, id)) = self.by_end.get_min() else { break };
            if ends_at > now {
                break;
            }
            // `by_end` lists a DHCP session at the end of its lease, and any other at its RADIUS Session-Timeout.
            let lease_is_over = self.session(id).is_some_and(
                |s| matches!(&s.kind, SessionKind::Dhcp(lease) if lease.expires_at <= now),
            );
            let reason =
                if lease_is_over { DownReason::Expired } else { DownReason::SessionTimeout };
            self.take_down(id, reason, effects);
        }

        for _ in 0..EXPIRE_MAX {
            let Some(&(ends_at, address)) = self.declined_by_end.get_min() else { break };
            if ends_at > now {
                break;
            }
            self.declined_by_end.remove(&(ends_at, address));
            self.declined.remove(&address);
            // The address returns to its pool's free set, unless something else withholds it.
            self.refresh_address(address);
        }

        for _ in 0..EXPIRE_MAX {
            let Some((ends_at, address)) = self.kept_leases.first_end() else { break };
            if ends_at > now {
                break;
            }
            self.forget_lease(address);
        }

        if self.remove_expired_tokens() {
            effects.push(Change::ClusterChanged);
        }
    }
}
