//! Free address tracking for one IPv4 pool.

use super::ranges::RangeSet;
use imbl::{OrdMap, OrdSet};
use model::{DhcpClient, Pool, ReservationKey, Revision};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Utilisation of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PoolUsage {
    /// Addresses in the pool's ranges.
    pub total: u64,
    /// Addresses available for dynamic allocation.
    pub free: u64,
    /// Sessions in the pool, including those with a fixed address outside its range.
    pub sessions: u64,
}

/// A pool and its free addresses.
///
/// An address in the range is free unless it is held by a session, fixed or reserved, quarantined, or a gateway. Each
/// free address is in exactly one of `fresh` and `freed`.
#[derive(Clone, Debug)]
pub(super) struct PoolState {
    pub(super) pool: Arc<Pool>,
    /// Number of sessions in this pool.
    pub(super) sessions: u64,
    /// Free and never used.
    fresh: RangeSet,
    /// Free and previously used, least recently released first. This order keeps an address available for its returning
    /// client as long as possible, and keeps late packets from reaching the next holder.
    freed: OrdSet<(Revision, Ipv4Addr)>,
    freed_at: OrdMap<Ipv4Addr, Revision>,
    /// Reserved addresses by client.
    clients: OrdMap<ReservationKey, Ipv4Addr>,
}

fn number(address: Ipv4Addr) -> u64 {
    u64::from(u32::from(address))
}

/// Inverse of [`number`]. It succeeds for every value that [`number`] returns.
fn address(number: u64) -> Option<Ipv4Addr> {
    u32::try_from(number).ok().map(Ipv4Addr::from)
}

impl PoolState {
    /// Returns a pool whose addresses are all free.
    pub(super) fn new(pool: Arc<Pool>) -> Self {
        let mut fresh = RangeSet::default();
        for range in pool.ranges() {
            fresh.add_span(number(range.first), number(range.last));
        }
        let clients = pool
            .reservations
            .iter()
            .map(|(address, reservation)| (reservation.client.clone(), *address))
            .collect();
        Self { pool, sessions: 0, fresh, freed: OrdSet::new(), freed_at: OrdMap::new(), clients }
    }

    /// Returns the address reserved for a client.
    pub(super) fn reserved_for(&self, client: &DhcpClient<'_>) -> Option<Ipv4Addr> {
        if self.clients.is_empty() {
            return None;
        }
        client.reservation_keys().find_map(|key| self.clients.get(&key).copied())
    }

    /// Removes a client's reservation.
    pub(super) fn remove_reservation(&mut self, client: &ReservationKey) {
        self.clients.remove(client);
    }

    /// Reserves an address for a client. Returns false if the client already has a reservation.
    pub(super) fn add_reservation(&mut self, client: &ReservationKey, address: Ipv4Addr) -> bool {
        self.clients.insert(client.clone(), address).is_none()
    }

    pub(super) fn usage(&self) -> PoolUsage {
        PoolUsage {
            total: self.pool.size(),
            free: self.fresh.count() + u64::try_from(self.freed.len()).unwrap_or(u64::MAX),
            sessions: self.sessions,
        }
    }

    pub(super) fn is_free(&self, address: Ipv4Addr) -> bool {
        self.fresh.contains(number(address)) || self.freed_at.contains_key(&address)
    }

    /// Removes an address from the free set.
    pub(super) fn take(&mut self, address: Ipv4Addr) {
        if let Some(revision) = self.freed_at.remove(&address) {
            self.freed.remove(&(revision, address));
        } else {
            self.fresh.remove(number(address));
        }
    }

    /// Frees an address and puts it at the back of the reuse queue.
    pub(super) fn release(&mut self, address: Ipv4Addr, revision: Revision) {
        self.take(address);
        self.freed_at.insert(address, revision);
        self.freed.insert((revision, address));
    }

    /// Returns the next address to allocate: the lowest unused one, or else the least recently released.
    pub(super) fn next_free(&self, skip: &dyn Fn(Ipv4Addr) -> bool) -> Option<Ipv4Addr> {
        let fresh = self.fresh.iter().filter_map(address);
        let freed = self.freed.iter().map(|&(_, address)| address);
        fresh.chain(freed).find(|&address| !skip(address))
    }

    /// Returns the released addresses in reuse order.
    pub(super) fn freed(&self) -> impl Iterator<Item = (Revision, Ipv4Addr)> + '_ {
        self.freed.iter().copied()
    }

    /// Returns whether `address` is a valid host address in the pool's subnet.
    pub(super) fn admits(&self, address: Ipv4Addr) -> bool {
        admits(&self.pool, address)
    }
}

/// Returns whether `address` is a valid host address in the subnet of `pool`.
pub(super) fn admits(pool: &Pool, address: Ipv4Addr) -> bool {
    if pool.contains(address) {
        return true;
    }
    let host_bits = 32_u32.saturating_sub(pool.prefix_len.into());
    let mask = u32::MAX.checked_shl(host_bits).unwrap_or(0);
    let address = u32::from(address);
    let is_in_subnet = address & mask == u32::from(pool.gateway) & mask;
    let is_network_or_broadcast = address & !mask == 0 || address | mask == u32::MAX;
    // A /31 or /32 has no network or broadcast address.
    is_in_subnet && (host_bits < 2 || !is_network_or_broadcast)
}
