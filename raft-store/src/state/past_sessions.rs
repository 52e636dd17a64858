//! Sessions that have ended, by customer: for whoever asks later what happened.
//!
//! They are made of the entries that end sessions, so that every node has them, whoever forwarded. What a session had carried comes
//! a moment later, when accounting counts it.

use super::State;
use super::snapshot::SnapshotError;
use super::usage::row_of;
use crate::command::{CommandError, proto};
use imbl::OrdMap;
use model::{Attachment, DownReason, Session, SessionId, UnixMs, Usage};
use std::net::Ipv4Addr;
use std::ops::Bound;
use std::sync::Arc;

/// A session that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastSession {
    /// Its id.
    pub id: SessionId,
    /// When it came up.
    pub began_at: UnixMs,
    /// When it ended.
    pub ended_at: UnixMs,
    /// Why.
    pub reason: DownReason,
    /// Octets from the subscriber.
    pub octets_up: u64,
    /// Octets to the subscriber.
    pub octets_down: u64,
    /// Whether somebody has told what it had carried; until then both are 0.
    pub is_counted: bool,
    /// The address that it had.
    pub address: Ipv4Addr,
    /// Where it was attached last.
    pub attachment: Attachment,
    /// The line, as the access network names it; empty where it does not.
    pub circuit_id: Arc<str>,
}

/// The place of a session in the order of their ends.
type End = (UnixMs, SessionId);

impl PastSession {
    /// Sessions that are kept of each customer; the oldest give way.
    pub const KEPT_EACH: usize = 20;
    /// Sessions that are kept of all customers together. In the log's order on every node, so changing either takes a new
    /// replicated level.
    pub const KEPT: usize = 524_288;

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
        }
    }

    /// Its place in the order of all ends.
    #[must_use]
    pub fn end(&self) -> (UnixMs, SessionId) {
        (self.ended_at, self.id)
    }
}

/// Lets neighbours on the same line have its name together: few customers move.
fn share_names(sessions: &mut [PastSession]) {
    for at in 1..sessions.len() {
        if sessions[at].circuit_id == sessions[at - 1].circuit_id {
            sessions[at].circuit_id = Arc::clone(&sessions[at - 1].circuit_id);
        }
    }
}

/// The ended sessions of each customer, in the order of their ends. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct PastSessions {
    customers: OrdMap<Arc<str>, Arc<[PastSession]>>,
    /// Whose they are.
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
        share_names(&mut sessions);
        self.customers.insert(name, sessions.into());
        self.make_room(PastSession::KEPT);
    }

    /// Forgets the oldest ones beyond `kept`.
    pub(super) fn make_room(&mut self, kept: usize) {
        while self.by_end.len() > kept
            && let Some((end, name)) = self.by_end.get_min().cloned()
        {
            self.by_end.remove(&end);
            // The oldest of all is the first one of its customer.
            let sessions = self.customers.get(&name);
            let left = sessions.and_then(|all| all.get(1..)).unwrap_or_default();
            if left.is_empty() {
                self.customers.remove(&name);
            } else {
                let left = Arc::from(left);
                self.customers.insert(name, left);
            }
        }
    }

    /// Enters what a session had carried.
    pub(super) fn count(&mut self, username: &str, end: End, usage: Usage) {
        let Some(sessions) = self.customers.get_mut(username) else { return };
        if let Ok(at) = sessions.binary_search_by_key(&end, PastSession::end) {
            let past = &mut Arc::make_mut(sessions)[at];
            (past.octets_up, past.octets_down) = (usage.octets_up, usage.octets_down);
            past.is_counted = true;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<[PastSession]>)> + '_ {
        self.customers.iter()
    }

    /// Puts back what a snapshot kept of a customer. `kind` is the section.
    pub(super) fn load(
        &mut self,
        kind: u32,
        message: proto::SnapshotPast,
    ) -> Result<(), SnapshotError> {
        let sessions = message.sessions.into_iter().map(PastSession::try_from);
        let sessions: Result<Vec<_>, CommandError> = sessions.collect();
        let mut sessions = sessions.map_err(|source| SnapshotError::Record { kind, source })?;
        share_names(&mut sessions);
        let name: Arc<str> = message.username.into();
        let is_new =
            |past: &PastSession| self.by_end.insert(past.end(), Arc::clone(&name)).is_none();
        let are_sound = !sessions.is_empty()
            && sessions.is_sorted_by(|a, b| a.end() < b.end())
            && sessions.iter().all(is_new);
        if !are_sound || self.customers.insert(Arc::clone(&name), sessions.into()).is_some() {
            let what = format!("the ended sessions of {name:?} contradict each other");
            return Err(SnapshotError::Contradiction(what));
        }
        Ok(())
    }
}

impl State {
    /// The ended sessions of a customer, by what accounting calls it, the newest first.
    pub fn past_sessions_of<'a>(
        &'a self,
        username: &str,
    ) -> impl Iterator<Item = &'a PastSession> + use<'a> {
        let sessions = self.past_sessions.customers.get(username).map(|all| &**all);
        sessions.unwrap_or_default().iter().rev()
    }

    /// The ended sessions of all customers, with their names, the newest first. With `before`, only those that ended before that one: from one
    /// page of a list to the next.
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
