//! Replicated queue of RADIUS accounting records that have not been delivered yet.
//!
//! `apply` creates the records in the same entries that start and end sessions, so a node failure cannot separate a
//! session from its record. One node at a time sends them to the servers, and an
//! [`AccountingUpdate`](crate::AccountingUpdate) removes them.
//!
//! Traffic counters live in the data nodes' kernels, not in the Raft log. So a Stop is queued without them, and a later
//! update supplies them. A *service* is a tariff or add-on within a session that has records of its own. A *checkpoint*
//! is a running session's counters, stored so that they survive the loss of every node's memory.
//!
//! The *cluster level* is the version of the replicated format. Every node must reach the same state from the same log,
//! also from entries that an older release applied, so the behaviour of lower levels stays behind tests of
//! `self.level`.

use super::apply::Effects;
use super::config::invalid;
use super::{PastSession, State, evict_oldest};
use crate::command::{
    AccountingUpdate, LEVEL_CUSTOMERS, LEVEL_ENDS_LAST, LEVEL_HISTORY, LEVEL_RETURNING_USERS,
    OpReply, Refusal, proto,
};
use imbl::{OrdMap, OrdSet};
use model::{
    Attachment, Authorisation, DownReason, LateAccount, NatBlock, NodeId, RadiusAnswer,
    RadiusIdentity, ServiceAccount, Session, SessionId, UnixMs, Usage,
};
use prost::Message as _;
use std::ops::Bound;
use std::sync::Arc;

/// Maximum encoded size of a session's authorisation attributes. A RADIUS packet has at most 4096 octets.
const AUTHORISATION_BYTES_MAX: usize = 8192;

/// Accounting that begins within this many seconds of a session's start covers the whole session.
const WHOLE_SESSION_S: u64 = 60;

/// Number of ended sessions whose final counters are cached.
const FINAL_USAGE_MAX: usize = 8192;

/// Identifies an accounting record. Keys sort chronologically; each session and service has one Start and one Stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountingKey {
    /// Time of the event.
    pub at: UnixMs,
    /// The session.
    pub session: SessionId,
    /// Whether this is the Stop record.
    pub is_stop: bool,
    /// The number of the service; 0 for the session itself.
    pub service: u32,
    /// The first port of the block whose return the record reports; otherwise 0.
    pub returned_port: u16,
}

impl AccountingKey {
    /// Returns the key of a session's Stop record.
    #[must_use]
    pub fn end(at: UnixMs, session: SessionId) -> Self {
        Self { at, session, is_stop: true, service: 0, returned_port: 0 }
    }

    /// Returns the key of the Start record of a session, or of one of its services.
    #[must_use]
    pub fn start(session: &Session, service: Option<&ServiceAccount>) -> Self {
        let (at, service) = match service {
            Some(account) => (account.started_at, account.number),
            None => (session.accounted_since(), 0),
        };
        Self { at, session: session.id, is_stop: false, service, returned_port: 0 }
    }
}

/// A queued accounting record: a Start, a Stop, or the Interim-Update that dates the return of a port block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountingRecord {
    /// Time of the event.
    pub at: UnixMs,
    /// The session at that time.
    pub session: Arc<Session>,
    /// The details of a Stop record.
    pub end: Option<SessionEnd>,
    /// The service that the record is about. A service's Stop has the counters of the whole session.
    pub service: Option<ServiceAccount>,
    /// The details of an Interim-Update.
    pub returned: Option<ReturnedBlock>,
}

/// A port block that a running session has returned. Other Interim-Updates are not queued, because the next one
/// supersedes them, but no later record mentions this block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReturnedBlock {
    /// The block.
    pub block: NatBlock,
    /// The session's checkpoint at that time.
    pub usage: Usage,
}

/// The details of a Stop record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionEnd {
    /// The termination cause.
    pub reason: DownReason,
    /// The final counters; `None` until they are reported.
    pub usage: Option<Usage>,
    /// The group's owner when the session ended, which has the most accurate counters.
    pub counted_by: Option<NodeId>,
}

impl AccountingRecord {
    /// Queue capacity. When it is full, the oldest Start records are dropped first, since a Stop carries the same data.
    /// Every node must evict the same records, so changing this needs a new cluster level.
    pub const KEPT: usize = 262_144;

    /// Returns the Start record of a session.
    fn start(at: UnixMs, session: Arc<Session>) -> Self {
        Self { at, session, end: None, service: None, returned: None }
    }

    /// Returns the record's key.
    #[must_use]
    pub fn key(&self) -> AccountingKey {
        let service = self.service.as_ref().map_or(0, |account| account.number);
        AccountingKey {
            at: self.at,
            session: self.session.id,
            is_stop: self.end.is_some(),
            service,
            returned_port: self.returned.map_or(0, |returned| returned.block.first_port),
        }
    }

    /// Returns whether this is a Stop record that still lacks its final counters.
    fn lacks_usage(&self) -> bool {
        self.end.is_some_and(|end| end.usage.is_none())
    }
}

/// A value by which a login finds the Stop of its previous session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StopIndex {
    Host(Attachment),
    User(String),
}

impl StopIndex {
    fn both(host: Attachment, user: &str) -> [Self; 2] {
        [Self::Host(host), Self::User(model::fold_name(user).into_owned())]
    }

    /// Returns the index entries of a record. Only the Stop of an accounted session has any.
    fn entries(record: &AccountingRecord) -> impl Iterator<Item = (Self, AccountingKey)> + use<> {
        let session = &record.session;
        let key = record.key();
        let is_indexed = key.is_stop && key.service == 0 && session.is_accounted();
        let both =
            if is_indexed { Some(Self::both(session.attachment, session.account())) } else { None };
        both.into_iter().flatten().map(move |index| (index, key))
    }
}

/// The queue of undelivered records. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Accounting {
    records: OrdMap<AccountingKey, Arc<AccountingRecord>>,
    starts: OrdSet<AccountingKey>,
    /// Stop records that still lack their final counters.
    uncounted: OrdSet<AccountingKey>,
    /// The Stop records of accounted sessions, by host and by user.
    stops: OrdSet<(StopIndex, AccountingKey)>,
    /// The records of returned port blocks, by session.
    returns: OrdSet<(SessionId, AccountingKey)>,
    /// Number of records dropped since the cluster was created.
    pub(super) dropped: u64,
    /// Final counters of recently ended sessions, for subscriber events. Not included in snapshots.
    final_usage: OrdMap<AccountingKey, Usage>,
}

impl Accounting {
    /// Adds a record and returns whether it is new. `level` is the cluster level.
    pub(super) fn add(&mut self, record: AccountingRecord, level: u32) -> bool {
        let key = record.key();
        if record.returned.is_some() {
            self.returns.insert((key.session, key));
        } else if !key.is_stop {
            self.starts.insert(key);
        }
        self.stops.extend(StopIndex::entries(&record));
        if record.lacks_usage() {
            self.uncounted.insert(key);
        }
        let is_new = self.records.insert(key, Arc::new(record)).is_none();
        while self.records.len() > AccountingRecord::KEPT
            && let Some(key) = self.eviction_candidate(level)
        {
            self.remove(&key);
            self.dropped += 1;
        }
        is_new
    }

    /// Returns the record to drop when the queue is full.
    fn eviction_candidate(&self, level: u32) -> Option<AccountingKey> {
        // A Start is the smaller loss, because the Stop repeats its data.
        if level >= LEVEL_ENDS_LAST
            && let Some(start) = self.starts.get_min()
        {
            return Some(*start);
        }
        self.records.get_min().map(|(key, _)| *key)
    }

    fn remove(&mut self, key: &AccountingKey) {
        if let Some(record) = self.records.remove(key) {
            for entry in StopIndex::entries(&record) {
                self.stops.remove(&entry);
            }
        }
        self.starts.remove(key);
        self.returns.remove(&(key.session, *key));
        self.uncounted.remove(key);
    }

    /// Sets the final counters of a Stop record. Returns the record if it had none before.
    fn count(&mut self, key: &AccountingKey, usage: Usage) -> Option<Arc<AccountingRecord>> {
        self.uncounted.remove(key)?;
        let record = self.records.get_mut(key)?;
        if let Some(end) = &mut Arc::make_mut(record).end {
            end.usage = Some(usage);
        }
        Some(Arc::clone(record))
    }

    /// Returns the key of the newest Stop record of a host or a user.
    fn newest_stop(&self, index: StopIndex) -> Option<AccountingKey> {
        let last = (index, AccountingKey::end(UnixMs(u64::MAX), SessionId(u64::MAX)));
        let (found, key) = self.stops.get_prev(&last)?;
        (*found == last.0).then_some(*key)
    }

    /// Returns the key of a session's oldest record of a returned port block.
    fn oldest_return(&self, session: SessionId) -> Option<AccountingKey> {
        let (found, key) =
            self.returns.get_next(&(session, AccountingKey::end(UnixMs(0), session)))?;
        if *found == session { Some(*key) } else { None }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
        self.records.values()
    }
}

/// Refuses authorisation attributes that are larger than a RADIUS server could have sent.
pub(super) fn check_authorisation(auth: Option<&Authorisation>) -> Result<(), Refusal> {
    let size = auth.map_or(0, |auth| proto::Authorisation::from(auth).encoded_len());
    if size > AUTHORISATION_BYTES_MAX {
        return invalid(format!("a login gives at most {AUTHORISATION_BYTES_MAX} octets"));
    }
    Ok(())
}

impl State {
    /// Queues the Start record of a session that uses accounting.
    pub(super) fn queue_start(&mut self, session: &Arc<Session>) {
        if session.is_accounted() {
            let at = session.accounted_since();
            let services = session.marks.service_accounts.clone();
            let record = AccountingRecord::start(at, Arc::clone(session));
            self.queue_services(&record, services);
            self.accounting.add(record, self.level);
        }
    }

    /// Starts the accounting of a running session, and queues its Start record.
    pub(super) fn start_accounting(
        &mut self,
        session: &Session,
        identity: &RadiusIdentity,
        effects: &mut Effects,
    ) -> Result<OpReply, Refusal> {
        check_authorisation(Some(&Authorisation {
            identity: identity.clone(),
            answer: RadiusAnswer::default(),
        }))?;
        if session.is_accounted() {
            return Ok(OpReply::Done);
        }
        let mut late = LateAccount { started_at: session.started_at, ..LateAccount::default() };
        // A session can be months old, and a server would bill all of its traffic to the day of the first report.
        if self.time > session.started_at.plus_secs(WHOLE_SESSION_S) {
            late.started_at = self.time;
            late.before = self.checkpoint(session.id);
        }

        let mut new = session.clone();
        if let Some(given) = &mut new.authorisation {
            // The server may know the session from its Access-Request, so the identifiers stay.
            given.identity.is_accounted = true;
            given.identity.accounts_services = identity.accounts_services;
        } else {
            let Session { group, attachment, username, .. } = session;
            let port =
                self.free_nas_port(*group, attachment, &session.agent_ids(), username, false);
            late.identity = Some(RadiusIdentity {
                is_accounted: true,
                nas_port: Some(port),
                ..identity.clone()
            });
        }
        new.update_service_accounts(late.started_at, late.before);
        new.marks.late_account = Some(Box::new(late));

        if session.authorisation.is_none() {
            self.index_nas_port(&new);
        }
        if let OpReply::Session(stored) = self.store_version(new, effects) {
            self.queue_start(&stored);
        }
        Ok(OpReply::Done)
    }

    /// Queues a record like `pattern` for each service.
    fn queue_services(&mut self, pattern: &AccountingRecord, services: Vec<ServiceAccount>) {
        for service in services {
            self.accounting
                .add(AccountingRecord { service: Some(service), ..pattern.clone() }, self.level);
        }
    }

    /// Stores a session whose services may have changed, and queues their records. `usage` is its counters.
    pub(super) fn store_with_services(
        &mut self,
        mut new: Session,
        usage: Usage,
        effects: &mut Effects,
    ) {
        let [closed, opened] = new.update_service_accounts(self.time, usage);
        if let OpReply::Session(session) = self.store_version(new, effects) {
            let start = AccountingRecord::start(self.time, session);
            let end =
                SessionEnd { reason: DownReason::AdminReset, usage: Some(usage), counted_by: None };
            self.queue_services(&start, opened);
            self.queue_services(&AccountingRecord { end: Some(end), ..start }, closed);
        }
    }

    /// Queues the Interim-Update for a port block that a session has just returned.
    pub(super) fn queue_return(&mut self, id: SessionId, block: NatBlock) {
        let Some(session) = self.session(id).filter(|session| session.is_accounted()) else {
            return;
        };
        let returned = Some(ReturnedBlock { block, usage: self.checkpoint(id) });
        let record = AccountingRecord {
            returned,
            ..AccountingRecord::start(self.time, Arc::clone(session))
        };
        self.accounting.add(record, self.level);
    }

    /// Records the end of a session. Without RADIUS accounting, the Stop record is kept only until its counters arrive.
    pub(super) fn queue_stop(&mut self, session: &Arc<Session>, reason: DownReason) {
        if self.level >= LEVEL_HISTORY {
            let mut past = PastSession::new(session, reason, self.time);
            if self.level >= LEVEL_RETURNING_USERS {
                past.prefix = session.ipv6.as_ref().and_then(|ipv6| ipv6.delegated);
            }
            self.past_sessions.add(session.account(), past);
        }

        // Daily usage needs the final counters of every session, and they are reported for its Stop record.
        if session.is_accounted() || self.level >= LEVEL_CUSTOMERS {
            let counted_by = self.groups.get(&session.group).and_then(|group| group.owner);
            let end = Some(SessionEnd { reason, usage: None, counted_by });
            let record =
                AccountingRecord { end, ..AccountingRecord::start(self.time, Arc::clone(session)) };
            self.accounting.add(record, self.level);
        }
    }

    /// Applies an [`AccountingUpdate`]. Unknown keys are ignored: the record may have been dropped or acknowledged
    /// already.
    pub(super) fn account(&mut self, update: &AccountingUpdate) -> Result<(), Refusal> {
        let AccountingUpdate { delivered, counted, day, checkpoints } = update;
        // The limit bounds the size of one log entry and the time to apply it. Senders split their updates to fit.
        if delivered.len() + counted.len() + checkpoints.len() > AccountingUpdate::KEYS_MAX {
            let max = AccountingUpdate::KEYS_MAX;
            return invalid(format!("an update has at most {max} records"));
        }

        for (key, usage) in counted {
            // Only the first report for a Stop counts, so that no traffic is booked twice.
            let Some(record) = self.accounting.count(key, *usage) else { continue };
            // The Stops of the services carry the session's final counters, so they are queued only now.
            self.queue_services(&record, record.session.marks.service_accounts.clone());

            // Lower levels keep no daily usage and no history.
            if self.level < LEVEL_CUSTOMERS {
                continue;
            }
            self.accounting.final_usage.insert(*key, *usage);
            evict_oldest(&mut self.accounting.final_usage, FINAL_USAGE_MAX);
            // Book the traffic in the subscriber's daily usage and in the history of ended sessions.
            self.count_ended(&record, *usage, *day);
            self.past_sessions.count(record.session.account(), (key.at, key.session), *usage);

            // No server will acknowledge this Stop. It was queued only to collect the counters.
            if !record.session.is_accounted() {
                self.accounting.remove(key);
            }
        }

        for key in delivered {
            self.accounting.remove(key);
        }
        self.store_checkpoints(checkpoints);
        // Daily usage that is too old is removed a little at a time, with each update.
        self.age_usage();
        self.age_history();
        Ok(())
    }

    /// Returns the undelivered records, oldest first.
    pub fn accounting(&self) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
        self.accounting.iter()
    }

    /// Returns the undelivered records after `key`, oldest first.
    pub fn accounting_after(
        &self,
        key: Option<AccountingKey>,
    ) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
        let from = key.map_or(Bound::Unbounded, Bound::Excluded);
        self.accounting.records.range((from, Bound::Unbounded)).map(|(_, record)| record)
    }

    /// Returns the number of undelivered records.
    #[must_use]
    pub fn accounting_len(&self) -> usize {
        self.accounting.records.len()
    }

    /// Returns the number of records dropped from the full queue since the cluster was created.
    #[must_use]
    pub fn accounting_dropped(&self) -> u64 {
        self.accounting.dropped
    }

    /// Returns whether the record is still queued.
    #[must_use]
    pub fn has_accounting(&self, key: &AccountingKey) -> bool {
        self.accounting.records.contains_key(key)
    }

    /// Returns the newest Stop of a host or a user that no server has acknowledged yet.
    #[must_use]
    pub fn undelivered_stop(&self, host: Attachment, user: &str) -> Option<AccountingKey> {
        StopIndex::both(host, user)
            .into_iter()
            .filter_map(|index| self.accounting.newest_stop(index))
            .max()
    }

    /// Returns the Stop records that still lack their final counters, oldest first.
    pub fn uncounted(&self) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
        self.accounting.uncounted.iter().filter_map(|key| self.accounting.records.get(key))
    }

    /// Returns the final counters of a recently ended session.
    #[must_use]
    pub fn usage_at_end(&self, at: UnixMs, session: SessionId) -> Option<Usage> {
        self.accounting.final_usage.get(&AccountingKey::end(at, session)).copied()
    }

    /// Returns whether a running session has undelivered records, which a newer Interim-Update must not overtake. A server
    /// cannot use an update before the Start, and would replace its counters by those of an older update.
    #[must_use]
    pub fn has_queued_records(&self, session: &Session) -> bool {
        self.has_accounting(&AccountingKey::start(session, None))
            || self.accounting.oldest_return(session.id).is_some()
    }

    /// Returns whether a record can be sent. A Stop needs its counters, and follows its Start. A service's records lie
    /// between those of its session.
    #[must_use]
    pub fn is_ready_to_send(&self, record: &AccountingRecord) -> bool {
        let AccountingRecord { session, end, service, .. } = record;
        let is_start_queued =
            |service| self.has_accounting(&AccountingKey::start(session, service));
        let oldest_return = self.accounting.oldest_return(session.id);
        match (end, service) {
            // The return of a port block.
            (None, None) if record.returned.is_some() => {
                !is_start_queued(None) && oldest_return == Some(record.key())
            }
            // The Start of the session.
            (None, None) => true,
            // The Start of a service.
            (None, Some(_)) => !is_start_queued(None),
            // The Stop of a service.
            (Some(_), Some(service)) => !is_start_queued(Some(service)),
            // The Stop of the session.
            (Some(_), None) => {
                if record.lacks_usage() || self.has_queued_records(session) {
                    return false;
                }
                let is_service_stop_queued = session.marks.service_accounts.iter().any(|account| {
                    self.has_accounting(&AccountingKey { service: account.number, ..record.key() })
                });
                !is_service_stop_queued
            }
        }
    }
}
