//! Session history: the most recent ended sessions of each customer.
//!
//! A record is created by the entry that ends the session, so every node has it. Its counters are filled in shortly
//! afterwards, when accounting reports them. It is personal data, so it ages out, and ends with its customer.

use super::State;
use super::names::Spellings;
use super::snapshot::SnapshotError;
use super::usage::{AGED_MAX, row_of};
use crate::command::{CommandError, LEVEL_SAFE_DEFAULTS, proto};
use imbl::OrdMap;
use model::{
    Attachment, DownReason, Ipv6Net, MacAddr, Session, SessionId, Subscriber, UnixMs, Usage,
    fold_name,
};
use std::net::Ipv4Addr;
use std::ops::Bound;
use std::sync::Arc;

/// An ended session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastSession {
    /// Its id.
    pub id: SessionId,
    /// When it started.
    pub began_at: UnixMs,
    /// When it ended.
    pub ended_at: UnixMs,
    /// The termination cause.
    pub reason: DownReason,
    /// Bytes uploaded.
    pub octets_up: u64,
    /// Bytes downloaded.
    pub octets_down: u64,
    /// Whether the final counters have been reported. Until then both are 0.
    pub is_counted: bool,
    /// Its IPv4 address.
    pub address: Ipv4Addr,
    /// Its last attachment.
    pub attachment: Attachment,
    /// Circuit ID of the access line; empty if unknown.
    pub circuit_id: Arc<str>,
    /// Its delegated IPv6 prefix, which its customer gets again while that is free.
    pub prefix: Option<Ipv6Net>,
}

/// Sort key that orders sessions by end time.
type End = (UnixMs, SessionId);

impl PastSession {
    /// Sessions kept per customer; the oldest are evicted.
    pub const KEPT_EACH: usize = 20;
    /// Sessions kept in total. Every node must evict the same records, so changing either limit needs a new cluster
    /// level.
    pub const KEPT: usize = 524_288;
    /// Days after its end for which a session is kept. Daily usage is kept for as long.
    pub const KEPT_DAYS: u64 = 63;

    pub(super) fn new(session: &Session, reason: DownReason, ended_at: UnixMs) -> Self {
        Self {
            id: session.id,
            began_at: session.started_at,
            ended_at,
            reason,
            octets_up: 0,
            octets_down: 0,
            is_counted: false,
            address: session.address,
            attachment: session.attachment,
            circuit_id: session.agent_ids().circuit_id.into(),
            prefix: None,
        }
    }

    /// Returns the key that orders sessions by end time.
    #[must_use]
    pub fn end(&self) -> (UnixMs, SessionId) {
        (self.ended_at, self.id)
    }
}

/// Shares one allocation between equal consecutive circuit IDs, since customers rarely change lines.
fn share_circuit_ids(sessions: &mut [PastSession]) {
    for at in 1..sessions.len() {
        if sessions[at].circuit_id == sessions[at - 1].circuit_id {
            sessions[at].circuit_id = Arc::clone(&sessions[at - 1].circuit_id);
        }
    }
}

/// The ended sessions of each customer, ordered by end time. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct PastSessions {
    customers: OrdMap<Arc<str>, Arc<[PastSession]>>,
    spellings: Spellings,
    /// The customer of each session, ordered by end time.
    pub(super) by_end: OrdMap<End, Arc<str>>,
}

impl PastSessions {
    pub(super) fn add(&mut self, username: &str, new: PastSession) {
        let (name, mut sessions) = row_of(&self.customers, username);
        self.by_end.insert(new.end(), Arc::clone(&name));
        let at = sessions.partition_point(|past| past.end() < new.end());
        sessions.insert(at, new);
        if sessions.len() > PastSession::KEPT_EACH {
            self.by_end.remove(&sessions.remove(0).end());
        }
        share_circuit_ids(&mut sessions);
        self.spellings.insert(&name);
        self.customers.insert(name, sessions.into());
        self.evict(PastSession::KEPT);
    }

    /// Evicts the oldest sessions until at most `kept` remain.
    pub(super) fn evict(&mut self, kept: usize) {
        while self.by_end.len() > kept
            && let Some((end, name)) = self.by_end.get_min().cloned()
        {
            self.by_end.remove(&end);
            // The oldest session overall is also its customer's first.
            let sessions = self.customers.get(&name);
            let left = sessions.and_then(|all| all.get(1..)).unwrap_or_default();
            if left.is_empty() {
                self.customers.remove(&name);
                self.spellings.remove(&name);
            } else {
                let left = Arc::from(left);
                self.customers.insert(name, left);
            }
        }
    }

    /// Removes at most [`AGED_MAX`] sessions that ended before `oldest_kept`.
    fn age(&mut self, oldest_kept: UnixMs) {
        let aged = self.by_end.keys().take_while(|(ended_at, _)| *ended_at < oldest_kept);
        let count = aged.take(AGED_MAX).count();
        self.evict(self.by_end.len() - count);
    }

    /// Removes the sessions that are kept under exactly this name.
    fn remove(&mut self, name: &str) {
        let Some(sessions) = self.customers.remove(name) else { return };
        for past in sessions.iter() {
            self.by_end.remove(&past.end());
        }
        self.spellings.remove(name);
    }

    /// Stores a session's final counters.
    pub(super) fn count(&mut self, username: &str, end: End, usage: Usage) {
        let Some(sessions) = self.customers.get_mut(username) else { return };
        if let Ok(at) = sessions.binary_search_by_key(&end, PastSession::end) {
            let past = &mut Arc::make_mut(sessions)[at];
            past.octets_up = usage.octets_up;
            past.octets_down = usage.octets_down;
            past.is_counted = true;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<[PastSession]>)> + '_ {
        self.customers.iter()
    }

    /// Restores a customer's sessions from a snapshot. `kind` is the section kind, for errors.
    pub(super) fn load(
        &mut self,
        kind: u32,
        message: proto::SnapshotPast,
    ) -> Result<(), SnapshotError> {
        let sessions = message.sessions.into_iter().map(PastSession::try_from);
        let sessions: Result<Vec<_>, CommandError> = sessions.collect();
        let mut sessions = sessions.map_err(|source| SnapshotError::Record { kind, source })?;
        share_circuit_ids(&mut sessions);

        let name: Arc<str> = message.username.into();
        let inconsistent = || {
            SnapshotError::Contradiction(format!("the ended sessions of {name:?} are inconsistent"))
        };
        if sessions.is_empty() || !sessions.is_sorted_by(|a, b| a.end() < b.end()) {
            return Err(inconsistent());
        }

        // Neither a session nor a customer may appear twice.
        for past in &sessions {
            if self.by_end.insert(past.end(), Arc::clone(&name)).is_some() {
                return Err(inconsistent());
            }
        }
        if self.customers.insert(Arc::clone(&name), sessions.into()).is_some() {
            return Err(inconsistent());
        }
        self.spellings.insert(&name);
        Ok(())
    }
}

/// Returns whether a record only suspends or restricts somebody whom a RADIUS server admits. A record that is named by
/// a MAC address is a customer even without other fields, since it admits a DHCP client.
fn is_only_a_block(record: &Subscriber) -> bool {
    let bare = Subscriber {
        username: record.username.clone(),
        is_suspended: record.is_suspended,
        is_restricted: record.is_restricted,
        ..Subscriber::default()
    };
    let is_blocked = record.is_suspended || record.is_restricted;
    is_blocked && *record == bare && record.username.parse::<MacAddr>().is_err()
}

impl State {
    /// Removes some of the ended sessions and returned port blocks that are too old. The rest wait for the next call.
    pub(super) fn age_history(&mut self) {
        if self.level < LEVEL_SAFE_DEFAULTS {
            return;
        }
        let oldest_kept = UnixMs(self.time.0.saturating_sub(PastSession::KEPT_DAYS * 86_400_000));
        self.past_sessions.age(oldest_kept);
        self.nat_log.age(oldest_kept);
    }

    /// Removes the history of a customer whose record has just been removed, in every spelling of its name.
    pub(super) fn forget_past_sessions(&mut self, removed: &Subscriber) {
        // Lifting a block removes its record, but the customer stays.
        if self.level < LEVEL_SAFE_DEFAULTS || is_only_a_block(removed) {
            return;
        }
        let folded = fold_name(&removed.username);
        let names: Vec<String> =
            self.past_sessions.spellings.of(&folded).map(str::to_owned).collect();
        for name in names {
            // Another spelling may belong to a customer who stays.
            if name == removed.username || self.customer(&name).is_none() {
                self.past_sessions.remove(&name);
            }
        }
    }

    /// Returns the ended sessions for an accounting user name, newest first.
    pub fn past_sessions_of<'a>(
        &'a self,
        username: &str,
    ) -> impl Iterator<Item = &'a PastSession> + use<'a> {
        let sessions = self.past_sessions.customers.get(username).map(|all| &**all);
        sessions.unwrap_or_default().iter().rev()
    }

    /// Returns the ended sessions of a user in any spelling of its name, each with that spelling, newest first.
    #[must_use]
    pub fn past_sessions_of_user(&self, username: &str) -> Vec<(&str, &PastSession)> {
        let mut all = Vec::new();
        for name in self.past_sessions.spellings.of(&fold_name(username)) {
            if let Some((name, sessions)) = self.past_sessions.customers.get_key_value(name)
                && self.is_same_user(username, name)
            {
                all.extend(sessions.iter().map(|past| (&**name, past)));
            }
        }
        all.sort_by_key(|(_, past)| std::cmp::Reverse(past.end()));
        all
    }

    /// Returns the ended sessions of all customers with their names, newest first. `before` is the pagination cursor.
    pub fn past_sessions(
        &self,
        before: Option<(UnixMs, SessionId)>,
    ) -> impl Iterator<Item = (&str, &PastSession)> + '_ {
        let to = before.map_or(Bound::Unbounded, Bound::Excluded);
        let ends = self.past_sessions.by_end.range((Bound::Unbounded, to)).rev();
        ends.filter_map(|(end, name)| {
            let sessions = self.past_sessions.customers.get(name)?;
            let at = sessions.binary_search_by_key(end, PastSession::end).ok()?;
            Some((&**name, &sessions[at]))
        })
    }
}
