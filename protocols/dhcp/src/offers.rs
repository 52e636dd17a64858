//! Bounded table of outstanding offers.

use crate::ClientKey;
use model::{Attachment, Tick};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum number of outstanding offers. A DISCOVER flood evicts the oldest. An offer is only a hint and the Raft log
/// decides who gets the address, so losing one causes at worst a NAK.
pub const MAX_OFFERS: usize = 1024;
/// Time for which an offered address is held for its client.
pub const OFFER_HOLD: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
struct Offer<A> {
    address: A,
    expires_at: Tick,
}

/// Addresses (or prefixes) offered and not yet requested: one per client, one client per address.
#[derive(Debug)]
pub(crate) struct Offers<A> {
    by_client: BTreeMap<ClientKey, Offer<A>>,
    by_address: BTreeMap<A, ClientKey>,
    by_expiry: BTreeSet<(Tick, A)>,
}

impl<A> Default for Offers<A> {
    fn default() -> Self {
        Self { by_client: BTreeMap::new(), by_address: BTreeMap::new(), by_expiry: BTreeSet::new() }
    }
}

impl<A: Copy + Ord> Offers<A> {
    /// Records an offer, replacing the client's previous one and any other offer of the address.
    pub(crate) fn put(&mut self, client: ClientKey, address: A, now: Tick) {
        self.remove(&client);
        if let Some(other) = self.by_address.get(&address).cloned() {
            self.remove(&other);
        }
        if self.by_client.len() >= MAX_OFFERS {
            self.remove_oldest();
        }
        let expires_at = now + OFFER_HOLD;
        self.by_expiry.insert((expires_at, address));
        self.by_address.insert(address, client.clone());
        self.by_client.insert(client, Offer { address, expires_at });
        debug_assert_eq!(self.by_client.len(), self.by_address.len(), "offer indexes agree");
        debug_assert_eq!(self.by_client.len(), self.by_expiry.len(), "offer indexes agree");
    }

    /// Returns the address offered to a client.
    pub(crate) fn address_of(&self, client: &ClientKey) -> Option<A> {
        self.by_client.get(client).map(|offer| offer.address)
    }

    /// Returns the address offered to a host, whichever client identifier it used.
    pub(crate) fn address_at(&self, attachment: Attachment) -> Option<A> {
        // Keys are ordered by attachment first, and the empty identifier is the lowest.
        let (client, offer) =
            self.by_client.range(ClientKey { attachment, client_id: Vec::new() }..).next()?;
        (client.attachment == attachment).then_some(offer.address)
    }

    /// Iterates over the offered addresses, oldest first.
    pub(crate) fn by_age(&self) -> impl Iterator<Item = A> + '_ {
        self.by_expiry.iter().map(|&(_, address)| address)
    }

    /// Returns the client to which an address is offered.
    pub(crate) fn client_of(&self, address: A) -> Option<&ClientKey> {
        self.by_address.get(&address)
    }

    /// Removes a client's offer.
    pub(crate) fn remove(&mut self, client: &ClientKey) {
        if let Some(offer) = self.by_client.remove(client) {
            self.by_address.remove(&offer.address);
            self.by_expiry.remove(&(offer.expires_at, offer.address));
        }
    }

    /// Removes expired offers.
    pub(crate) fn expire(&mut self, now: Tick) {
        while self.deadline().is_some_and(|at| at <= now) {
            self.remove_oldest();
        }
    }

    /// Returns when the oldest offer expires.
    pub(crate) fn deadline(&self) -> Option<Tick> {
        self.by_expiry.first().map(|&(at, _)| at)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_client.len()
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    fn remove_oldest(&mut self) {
        if let Some((_, address)) = self.by_expiry.pop_first()
            && let Some(client) = self.by_address.remove(&address)
        {
            self.by_client.remove(&client);
        }
    }
}
