//! Accounting records until a server has them.
//!
//! `apply` makes them of the same entries that begin and end sessions, so that no node can die between a session
//! and its record. They are told to servers by one node after the other, and leave by an
//! [`AccountingUpdate`](crate::AccountingUpdate).

use super::apply::Effects;
use super::config::invalid;
use super::{PastSession, State, forget_oldest};
use crate::command::{
    AccountingUpdate, ChangeTerms, LEVEL_CUSTOMERS, LEVEL_ENDS_LAST, LEVEL_HISTORY, Refusal, proto,
};
use imbl::{OrdMap, OrdSet};
use model::{Authorisation, DownReason, NodeId, Session, SessionId, UnixMs, Usage};
use prost::Message as _;
use std::ops::Bound;
use std::sync::Arc;

/// Longest encoding of what a login gives, in octets: a RADIUS packet has 4096.
const AUTHORISATION_OCTETS_MAX: usize = 8192;

/// Ended sessions whose traffic is remembered.
const TOLD_MAX: usize = 8192;

/// Names a record. In the order in which things happened; a session has one beginning and one end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountingKey {
    /// When it happened.
    pub at: UnixMs,
    /// The session.
    pub session: SessionId,
    /// Whether it is the end.
    pub is_stop: bool,
}

impl AccountingKey {
    /// That of a session's end.
    #[must_use]
    pub fn end(at: UnixMs, session: SessionId) -> Self {
        Self { at, session, is_stop: true }
    }
}

/// What accounting servers are to be told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountingRecord {
    /// When it happened.
    pub at: UnixMs,
    /// The session as it was then.
    pub session: Arc<Session>,
    /// How it ended; `None` for a beginning.
    pub end: Option<SessionEnd>,
}

/// How a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionEnd {
    /// Why.
    pub reason: DownReason,
    /// What it had carried; `None` until somebody has told it.
    pub usage: Option<Usage>,
    /// Who forwarded for it at its end, and so knows best.
    pub counted_by: Option<NodeId>,
}

impl AccountingRecord {
    /// Records that are kept; beginnings give way first, the oldest before the others: an end says all that they do. In
    /// the log's order on every node, so changing it takes a new replicated level.
    pub const KEPT: usize = 262_144;

    /// The record's name.
    #[must_use]
    pub fn key(&self) -> AccountingKey {
        let (at, session) = (self.at, self.session.id);
        AccountingKey { at, session, is_stop: self.end.is_some() }
    }

    /// Whether it can be told: nothing is missing, and of its session nothing is older.
    fn misses_usage(&self) -> bool {
        self.end.is_some_and(|end| end.usage.is_none())
    }
}

/// The records that wait. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Accounting {
    records: OrdMap<AccountingKey, Arc<AccountingRecord>>,
    beginnings: OrdSet<AccountingKey>,
    /// Those whose session's traffic is not known yet.
    uncounted: OrdSet<AccountingKey>,
    /// How many gave way since the cluster was made.
    pub(super) dropped: u64,
    /// What the sessions had carried that ended last, for those who tell of it. No part of a snapshot.
    told: OrdMap<AccountingKey, Usage>,
}

impl Accounting {
    /// Adds a record; false when it was there. `level` is the replicated one.
    pub(super) fn add(&mut self, record: AccountingRecord, level: u32) -> bool {
        let key = record.key();
        if !key.is_stop {
            self.beginnings.insert(key);
        }
        if record.misses_usage() {
            self.uncounted.insert(key);
        }
        let is_new = self.records.insert(key, Arc::new(record)).is_none();
        while self.records.len() > AccountingRecord::KEPT
            && let Some(key) = self.least(level)
        {
            self.remove(&key);
            self.dropped += 1;
        }
        is_new
    }

    /// The record that is missed least.
    fn least(&self, level: u32) -> Option<AccountingKey> {
        let beginning = self.beginnings.get_min().filter(|_| level >= LEVEL_ENDS_LAST);
        beginning.or_else(|| self.records.get_min().map(|(key, _)| key)).copied()
    }

    fn remove(&mut self, key: &AccountingKey) {
        self.records.remove(key);
        self.beginnings.remove(key);
        self.uncounted.remove(key);
    }

    /// Enters what a session had carried; the record, if nobody had told it before.
    fn count(&mut self, key: &AccountingKey, usage: Usage) -> Option<Arc<AccountingRecord>> {
        self.uncounted.remove(key)?;
        let record = self.records.get_mut(key)?;
        let counted = Arc::make_mut(record);
        counted.end = counted.end.map(|end| SessionEnd { usage: Some(usage), ..end });
        Some(Arc::clone(record))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
        self.records.values()
    }
}

/// Refuses what no server has given.
pub(super) fn check_authorisation(given: Option<&Authorisation>) -> Result<(), Refusal> {
    let octets = given.map_or(0, |given| proto::Authorisation::from(given).encoded_len());
    if octets > AUTHORISATION_OCTETS_MAX {
        return invalid(format!("a login gives at most {AUTHORISATION_OCTETS_MAX} octets"));
    }
    Ok(())
}

impl State {
    /// Notes that a session began.
    pub(super) fn account_begin(&mut self, session: &Arc<Session>) {
        if session.is_accounted() {
            let (at, session) = (session.started_at, Arc::clone(session));
            self.accounting.add(AccountingRecord { at, session, end: None }, self.level);
        }
    }

    /// Notes that a session ended. One that no server is told of leaves its record when it was counted.
    pub(super) fn account_end(&mut self, session: &Arc<Session>, reason: DownReason) {
        if self.level >= LEVEL_HISTORY {
            let past = PastSession::new(session, reason, self.time);
            self.past_sessions.add(session.account(), past);
        }
        if session.is_accounted() || self.level >= LEVEL_CUSTOMERS {
            let counted_by = self.groups.get(&session.group).and_then(|group| group.owner);
            let end = Some(SessionEnd { reason, usage: None, counted_by });
            let (at, session) = (self.time, Arc::clone(session));
            self.accounting.add(AccountingRecord { at, session, end }, self.level);
        }
    }

    /// Takes in what became of records. One that is gone is no error: it may have given way, or be told twice.
    pub(super) fn account(&mut self, update: &AccountingUpdate) -> Result<(), Refusal> {
        let AccountingUpdate { delivered, counted, day } = update;
        if delivered.len() + counted.len() > AccountingUpdate::KEYS_MAX {
            let max = AccountingUpdate::KEYS_MAX;
            return invalid(format!("an update has at most {max} records"));
        }
        for (key, usage) in counted {
            let Some(record) = self.accounting.count(key, *usage) else { continue };
            if self.level < LEVEL_CUSTOMERS {
                continue;
            }
            self.accounting.told.insert(*key, *usage);
            forget_oldest(&mut self.accounting.told, TOLD_MAX);
            self.count_ended(&record, *usage, *day);
            self.past_sessions.count(record.session.account(), (key.at, key.session), *usage);
            if !record.session.is_accounted() {
                self.accounting.remove(key);
            }
        }
        for key in delivered {
            self.accounting.remove(key);
        }
        Ok(())
    }

    pub(super) fn change_terms(
        &mut self,
        change: &ChangeTerms,
        effects: &mut Effects,
    ) -> Result<(), Refusal> {
        let session = self.session(change.session).map(Arc::clone);
        let session = session.ok_or(Refusal::UnknownSession)?;
        let mut new = Session::clone(&session);
        // Without a login at a server there are no terms.
        let given = new.authorisation.as_mut().ok_or(Refusal::UnknownSession)?;
        given.terms.change(&change.terms);
        check_authorisation(Some(&**given))?;
        new.rate.down_bps = change.down_bps.unwrap_or(new.rate.down_bps);
        new.rate.up_bps = change.up_bps.unwrap_or(new.rate.up_bps);
        if new != *session {
            self.change(&session, effects, |session| *session = new);
        }
        Ok(())
    }

    /// Records that no server has yet, the oldest first.
    pub fn accounting(&self) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
        self.accounting.iter()
    }

    /// The same, from behind a record on.
    pub fn accounting_after(
        &self,
        key: Option<AccountingKey>,
    ) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
        let from = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.accounting.records.range((from, Bound::Unbounded)).map(|(_, record)| record)
    }

    /// How many there are.
    #[must_use]
    pub fn accounting_len(&self) -> usize {
        self.accounting.records.len()
    }

    /// How many gave way to newer ones since the cluster was made.
    #[must_use]
    pub fn accounting_dropped(&self) -> u64 {
        self.accounting.dropped
    }

    /// Whether a record waits.
    #[must_use]
    pub fn has_accounting(&self, key: &AccountingKey) -> bool {
        self.accounting.records.contains_key(key)
    }

    /// Ends of sessions of which nobody has told yet what they had carried, the oldest first.
    pub fn uncounted(&self) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
        self.accounting.uncounted.iter().filter_map(|key| self.accounting.records.get(key))
    }

    /// What a session had carried at its end, if that was not long ago.
    #[must_use]
    pub fn usage_at_end(&self, at: UnixMs, session: SessionId) -> Option<Usage> {
        self.accounting.told.get(&AccountingKey::end(at, session)).copied()
    }

    /// Whether a record may be told now: its traffic is known, and the session's beginning is not older news.
    #[must_use]
    pub fn may_tell(&self, record: &AccountingRecord) -> bool {
        let (at, session) = (record.session.started_at, record.session.id);
        let beginning = AccountingKey { at, session, is_stop: false };
        !record.misses_usage() && (record.end.is_none() || !self.has_accounting(&beginning))
    }
}
