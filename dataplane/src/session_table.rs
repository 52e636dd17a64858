//! The table of programmed sessions, and allocation of their kernel indexes.

mod addresses;

pub(crate) use addresses::{Addresses, Holder, mapped};

use crate::config::{Drift, SessionChange, SessionEntry};
use crate::error::DataplaneError;
use model::SessionId;
use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;

/// The size of the kernel's session maps. Index 0 is unused.
pub(crate) const SESSIONS_MAX: u32 = 131_072;
const _: () = assert!(model::SESSIONS_MAX < SESSIONS_MAX as usize);
/// Freed indexes are reused only when more than this many are free, so that no packet in flight still carries one in
/// its mark.
const INDEX_QUARANTINE: usize = 256;

/// A session and its index in the kernel's arrays, which is also the minor number of its HTB classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct IndexedSession {
    pub(crate) entry: SessionEntry,
    pub(crate) index: u32,
}

/// The state of one session before and after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) before: Option<IndexedSession>,
    pub(crate) after: Option<IndexedSession>,
}

/// The sessions that this node has programmed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Table {
    sessions: BTreeMap<SessionId, IndexedSession>,
    by_address: BTreeMap<Ipv4Addr, SessionId>,
    by_index: BTreeMap<u32, SessionId>,
    free: VecDeque<u32>,
    last_index: u32,
    /// The highest session ID seen so far.
    newest: Option<SessionId>,
    /// Number of batches that added a session which may have been in the table before. Such a session starts with
    /// cleared traffic counters. Accounting reads this number as `Dataplane::counter_resets`: while it is unchanged, a
    /// takeover skips reading all counters from the kernel. Counting too often thus costs only that read.
    pub(crate) readded: u64,
}

impl Table {
    /// Rebuilds the table from the sessions that a previous process programmed.
    pub(crate) fn restore(found: impl IntoIterator<Item = IndexedSession>) -> Self {
        let mut table = Self::default();
        for placed in found {
            if let std::collections::btree_map::Entry::Vacant(unused) =
                table.by_index.entry(placed.index)
            {
                unused.insert(placed.entry.id);
                table.by_address.insert(placed.entry.address, placed.entry.id);
                table.sessions.insert(placed.entry.id, placed);
                table.last_index = table.last_index.max(placed.index);
            }
        }
        table.free = (1..table.last_index).filter(|i| !table.by_index.contains_key(i)).collect();
        table.newest = table.sessions.keys().next_back().copied();
        table
    }

    pub(crate) fn get(&self, id: SessionId) -> Option<&IndexedSession> {
        self.sessions.get(&id)
    }

    /// Returns the session that has an address.
    pub(crate) fn at(&self, address: Ipv4Addr) -> Option<&IndexedSession> {
        self.get(*self.by_address.get(&address)?)
    }

    pub(crate) fn with_index(&self, index: u32) -> Option<&IndexedSession> {
        self.get(*self.by_index.get(&index)?)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &IndexedSession> {
        self.sessions.values()
    }

    pub(crate) fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Applies changes in order and returns the old and new state of each affected session.
    ///
    /// # Errors
    /// [`DataplaneError::TooManySessions`]; the table is then unchanged.
    pub(crate) fn apply(&mut self, changes: &[SessionChange]) -> Result<Vec<Step>, DataplaneError> {
        self.check_room(changes)?;
        let mut before: BTreeMap<SessionId, Option<IndexedSession>> = BTreeMap::new();
        for change in changes {
            let entry = match change {
                SessionChange::Put(entry) | SessionChange::Remove(entry) => entry,
            };
            before.entry(entry.id).or_insert_with(|| self.sessions.get(&entry.id).copied());
            if matches!(change, SessionChange::Remove(_)) {
                self.remove(entry.id);
                continue;
            }
            // The kernel finds a session by its address, so only one can have it. The replicated state gives an address
            // to one session at a time, so the other session has lost it, even if its own change has not been applied
            // yet.
            if let Some(other) = self.other_holder_of(entry) {
                before.entry(other).or_insert_with(|| self.sessions.get(&other).copied());
                self.remove(other);
            }
            self.put(*entry)?;
        }
        // Count the batch in `readded` unless all sessions that it added are certainly new. The IDs are in ascending
        // order.
        let mut added = before
            .iter()
            .filter(|(id, was)| was.is_none() && self.sessions.contains_key(*id))
            .map(|(id, _)| *id);
        if let Some(lowest) = added.next() {
            let highest = added.next_back().unwrap_or(lowest);
            // Only a session with an ID above all earlier ones is certain to be here for the first time.
            if self.newest.is_some_and(|newest| lowest <= newest) {
                self.readded += 1;
            }
            self.newest = self.newest.max(Some(highest));
        }
        Ok(before
            .into_iter()
            .map(|(id, before)| Step { before, after: self.sessions.get(&id).copied() })
            .filter(|step| step.before.is_some() || step.after.is_some())
            .collect())
    }

    fn check_room(&self, changes: &[SessionChange]) -> Result<(), DataplaneError> {
        let unused = usize::try_from(SESSIONS_MAX - 1 - self.last_index).unwrap_or(0);
        let mut room = self.free.len() + unused;
        let mut present: BTreeMap<SessionId, bool> = BTreeMap::new();
        for change in changes {
            let (id, stays) = match change {
                SessionChange::Put(entry) => (entry.id, true),
                SessionChange::Remove(entry) => (entry.id, false),
            };
            let was = present.insert(id, stays).unwrap_or_else(|| self.sessions.contains_key(&id));
            match (was, stays) {
                (false, true) => room = room.checked_sub(1).ok_or_else(|| Self::full(id))?,
                (true, false) => room += 1,
                (true, true) | (false, false) => {}
            }
        }
        Ok(())
    }

    fn full(session: SessionId) -> DataplaneError {
        DataplaneError::TooManySessions { session, max: SESSIONS_MAX - 1 }
    }

    /// Returns another session that has the address of `entry` and must be evicted.
    fn other_holder_of(&self, entry: &SessionEntry) -> Option<SessionId> {
        self.by_address.get(&entry.address).copied().filter(|&id| id != entry.id)
    }

    fn put(&mut self, entry: SessionEntry) -> Result<(), DataplaneError> {
        let index = match self.sessions.get(&entry.id) {
            Some(old) => {
                self.by_address.remove(&old.entry.address);
                old.index
            }
            None => self.allocate().ok_or_else(|| Self::full(entry.id))?,
        };
        self.by_address.insert(entry.address, entry.id);
        self.by_index.insert(index, entry.id);
        self.sessions.insert(entry.id, IndexedSession { entry, index });
        Ok(())
    }

    fn remove(&mut self, id: SessionId) {
        if let Some(old) = self.sessions.remove(&id) {
            self.by_address.remove(&old.entry.address);
            self.by_index.remove(&old.index);
            self.free.push_back(old.index);
        }
    }

    /// Index 0 means "no session", so the first is 1.
    fn allocate(&mut self) -> Option<u32> {
        if self.free.len() <= INDEX_QUARANTINE && self.last_index + 1 < SESSIONS_MAX {
            self.last_index += 1;
            return Some(self.last_index);
        }
        self.free.pop_front()
    }
}

/// The changes that turn a table into what is desired.
#[derive(Debug)]
pub(crate) struct Changes {
    pub(crate) changes: Vec<SessionChange>,
    pub(crate) drift: Drift,
}

impl Changes {
    pub(crate) fn diff_to(table: &Table, desired: &[SessionEntry]) -> Self {
        let wanted: BTreeMap<SessionId, &SessionEntry> =
            desired.iter().map(|e| (e.id, e)).collect();
        let mut drift = Drift::default();
        let mut changes = Vec::new();
        for placed in table.iter() {
            if !wanted.contains_key(&placed.entry.id) {
                drift.stale += 1;
                changes.push(SessionChange::Remove(placed.entry));
            }
        }
        for (&id, &entry) in &wanted {
            match table.get(id) {
                Some(placed) if placed.entry == *entry => continue,
                Some(_) => drift.changed += 1,
                None => drift.missing += 1,
            }
            changes.push(SessionChange::Put(*entry));
        }
        Self { changes, drift }
    }
}

#[cfg(test)]
mod tests;
