//! Server-initiated DHCP renewal: FORCERENEW for IPv4 and Reconfigure for IPv6.
//!
//! Client support is not replicated. After a failover, a client can be reached again only once it has advertised
//! support to the new owner.

use dhcp::ReconfigureSigner;
use model::{Attachment, Pool, Session, SessionId, Tick};
use raft_store::State;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Clients per batch. Batches are paced because each renewal goes through the Raft log.
const BATCH_SIZE: usize = 50;
const BATCH_INTERVAL: Duration = Duration::from_millis(100);

/// The clients that support forced renewal, and the queue of those to contact. Passed on when the engine is recreated.
/// `Contact` is what is needed to address a client, and `Settings` is the pool settings that clients receive.
pub(in crate::access) struct RenewalRequests<Contact, Settings> {
    clients: BTreeMap<Attachment, Contact>,
    settings: BTreeMap<String, Settings>,
    queue: VecDeque<SessionId>,
    next: Option<Tick>,
}

impl<Contact, Settings> Default for RenewalRequests<Contact, Settings> {
    fn default() -> Self {
        Self {
            clients: BTreeMap::new(),
            settings: BTreeMap::new(),
            queue: VecDeque::new(),
            next: None,
        }
    }
}

impl<Contact: Copy, Settings: PartialEq> RenewalRequests<Contact, Settings> {
    pub(super) fn deadline(&self) -> Option<Tick> {
        if self.queue.is_empty() { None } else { self.next }
    }

    /// Records that a client supports forced renewal.
    pub(super) fn register(&mut self, client: Attachment, contact: Contact) {
        self.clients.insert(client, contact);
    }

    pub(super) fn forget(&mut self, client: &Attachment) {
        self.clients.remove(client);
    }

    pub(super) fn contact(&self, session: &Session) -> Option<Contact> {
        self.clients.get(&session.attachment).copied()
    }

    /// Records a pool's settings. If they changed, queues all `sessions` that support forced renewal.
    pub(super) fn update_pool<'a>(
        &mut self,
        pool: &Pool,
        settings: Settings,
        sessions: impl Iterator<Item = &'a Session>,
        now: Tick,
    ) {
        let changed = self.settings.get(&pool.name).is_some_and(|previous| *previous != settings);
        self.settings.insert(pool.name.clone(), settings);
        if changed {
            let capable = sessions.filter(|session| self.clients.contains_key(&session.attachment));
            self.queue.extend(capable.map(|session| session.id));
            self.next = Some(now);
        }
    }

    /// Takes the next batch of clients, if it is due.
    pub(super) fn due(&mut self, now: Tick) -> Vec<SessionId> {
        if self.deadline().is_none_or(|at| at > now) {
            return Vec::new();
        }
        self.next = Some(now + BATCH_INTERVAL);
        self.queue.drain(..BATCH_SIZE.min(self.queue.len())).collect()
    }
}

/// Returns the generator of client keys, seeded with the cluster's shared key.
pub(super) fn waker(state: &State) -> ReconfigureSigner {
    ReconfigureSigner::new(state.cookie_key().copied().unwrap_or_default(), state.time().0)
}
