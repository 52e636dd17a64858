//! Requests to DHCP clients to renew now: FORCERENEW for IPv4, RECONFIGURE for IPv6.
//!
//! Only the owner that a client has told that it takes such a message knows it, so after a takeover a client is asked again from the next
//! message on in which it says so.

use dhcp::Waker;
use model::{Attachment, Pool, Session, SessionId, Tick};
use raft_store::State;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Clients that are asked at a time, and the pause until the next ones: their renewals go through the log.
const PART: usize = 50;
const PAUSE: Duration = Duration::from_millis(100);

/// Clients that can be asked, and those that are next. One engine leaves this to the next of the same owner. `How` is what a message to a client needs, `Told` what a pool's clients are told.
pub(in crate::subscribers::access) struct RenewalRequests<How, Told> {
    clients: BTreeMap<Attachment, How>,
    told: BTreeMap<String, Told>,
    queue: VecDeque<SessionId>,
    next: Option<Tick>,
}

impl<How, Told> Default for RenewalRequests<How, Told> {
    fn default() -> Self {
        let (clients, told) = (BTreeMap::new(), BTreeMap::new());
        Self { clients, told, queue: VecDeque::new(), next: None }
    }
}

impl<How: Copy, Told: PartialEq> RenewalRequests<How, Told> {
    pub(super) fn deadline(&self) -> Option<Tick> {
        self.next.filter(|_| !self.queue.is_empty())
    }

    /// Notes how a client can be asked.
    pub(super) fn note(&mut self, client: Attachment, how: How) {
        self.clients.insert(client, how);
    }

    pub(super) fn forget(&mut self, client: &Attachment) {
        self.clients.remove(client);
    }

    pub(super) fn how(&self, session: &Session) -> Option<How> {
        self.clients.get(&session.attachment).copied()
    }

    /// Notes what the clients of a pool are told from now on. If that is new, those among `sessions` are asked that can be.
    pub(super) fn tell<'a>(
        &mut self,
        pool: &Pool,
        told: Told,
        sessions: impl Iterator<Item = &'a Session>,
        now: Tick,
    ) {
        let is_new = self.told.get(&pool.name).is_some_and(|former| *former != told);
        self.told.insert(pool.name.clone(), told);
        if is_new {
            let asked = sessions.filter(|session| self.clients.contains_key(&session.attachment));
            self.queue.extend(asked.map(|session| session.id));
            self.next = Some(now);
        }
    }

    /// The clients that are due to be asked.
    pub(super) fn due(&mut self, now: Tick) -> Vec<SessionId> {
        if self.deadline().is_none_or(|at| at > now) {
            return Vec::new();
        }
        self.next = Some(now + PAUSE);
        self.queue.drain(..PART.min(self.queue.len())).collect()
    }
}

/// Makes keys of clients from what the cluster has in common.
pub(super) fn waker(state: &State) -> Waker {
    Waker::new(state.cookie_key().copied().unwrap_or_default(), state.time().0)
}
