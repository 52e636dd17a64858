//! Requests waiting for a Raft commit.

use crate::{ClientKey, Token};
use model::Tick;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of requests waiting for a Raft commit. Further ones are dropped, and their clients retransmit.
pub const MAX_PENDING: usize = 4096;
/// Extra capacity beyond [`MAX_PENDING`] for RELEASE and DECLINE, which free resources for other clients.
pub const RELEASE_RESERVE: usize = 1024;
/// Commit timeout. After it the request is dropped, and the client retransmits.
pub const COMMIT_WAIT_MAX: Duration = Duration::from_secs(10);

/// An operation that is waiting for its Raft commit.
pub(crate) trait Operation {
    /// The leased resource: an address, or in DHCPv6 also a prefix.
    type Address: Copy + Ord;

    /// Whether it ends a lease.
    fn is_end(&self) -> bool;

    /// Returns what is newly granted to the client: at most one address and one prefix.
    fn new_addresses(&self) -> [Option<Self::Address>; 2];
}

#[derive(Debug)]
struct Entry<O> {
    client: ClientKey,
    op: O,
    expires_at: Tick,
}

/// Requests waiting for a Raft commit, at most one per client.
#[derive(Debug)]
pub(crate) struct Pending<O: Operation> {
    /// Ordered by token, hence by age, hence by expiry.
    entries: BTreeMap<Token, Entry<O>>,
    by_client: BTreeMap<ClientKey, Token>,
    /// Addresses that are being granted for the first time.
    new_addresses: BTreeMap<O::Address, ClientKey>,
    /// Never reset, so that a late outcome cannot match a newer request.
    last_token: u64,
}

impl<O: Operation> Default for Pending<O> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            by_client: BTreeMap::new(),
            new_addresses: BTreeMap::new(),
            last_token: 0,
        }
    }
}

impl<O: Operation> Pending<O> {
    /// Records a request, replacing the client's pending one, and returns its token; `None` if full.
    pub(crate) fn insert(&mut self, client: &ClientKey, op: O, now: Tick) -> Option<Token> {
        let limit = MAX_PENDING + if op.is_end() { RELEASE_RESERVE } else { 0 };
        if self.entries.len() >= limit {
            return None;
        }
        if let Some(&token) = self.by_client.get(client) {
            self.remove(token);
        }
        self.last_token += 1;
        let token = Token(self.last_token);
        for address in op.new_addresses().into_iter().flatten() {
            self.new_addresses.insert(address, client.clone());
        }
        self.by_client.insert(client.clone(), token);
        let client = client.clone();
        self.entries.insert(token, Entry { client, op, expires_at: now + COMMIT_WAIT_MAX });
        debug_assert_eq!(self.entries.len(), self.by_client.len(), "one entry per client");
        Some(token)
    }

    /// Returns a client's pending operation.
    pub(crate) fn of_client(&mut self, client: &ClientKey) -> Option<&mut O> {
        let token = self.by_client.get(client)?;
        self.entries.get_mut(token).map(|entry| &mut entry.op)
    }

    /// Returns what is being granted to a client.
    pub(crate) fn new_addresses_of(&self, client: &ClientKey) -> [Option<O::Address>; 2] {
        let entry = self.by_client.get(client).and_then(|token| self.entries.get(token));
        entry.map_or([None; 2], |entry| entry.op.new_addresses())
    }

    /// The client that is being granted an address.
    pub(crate) fn client_of(&self, address: O::Address) -> Option<&ClientKey> {
        self.new_addresses.get(&address)
    }

    /// Removes and returns the operation for a token.
    pub(crate) fn remove(&mut self, token: Token) -> Option<O> {
        let entry = self.entries.remove(&token)?;
        self.by_client.remove(&entry.client);
        for address in entry.op.new_addresses().into_iter().flatten() {
            self.new_addresses.remove(&address);
        }
        Some(entry.op)
    }

    /// Removes requests that have timed out.
    pub(crate) fn expire(&mut self, now: Tick) {
        while let Some((&token, entry)) = self.entries.first_key_value()
            && entry.expires_at <= now
        {
            self.remove(token);
        }
    }

    /// Returns when the oldest request times out.
    pub(crate) fn deadline(&self) -> Option<Tick> {
        self.entries.first_key_value().map(|(_, entry)| entry.expires_at)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn clear(&mut self) {
        *self = Self { last_token: self.last_token, ..Self::default() };
    }
}
