//! Daily usage per subscriber, and checkpoints of running sessions' counters.
//!
//! A session's counters are reported when it ends, and at the end of each day while it runs. Each running session has a
//! mark with the counters booked so far, and the next report adds the difference.
//!
//! Between reports, a checkpoint stores the counters without booking them. Nodes keep counters only in memory, so a
//! session resumes from its checkpoint after all of them have lost power.

use super::State;
use super::accounting::AccountingRecord;
use super::config::invalid;
use super::names::Spellings;
use crate::command::{AccountingUpdate, CommandError, DayNote, LEVEL_CHECKPOINTS, Refusal, proto};
use imbl::{OrdMap, OrdSet};
use model::{Session, SessionId, UnixMs, Usage};
use std::ops::Bound;
use std::sync::Arc;

/// Seconds per day.
const DAY_S: u64 = 86_400;
/// Maximum records of each kind that one entry removes for their age.
pub(super) const AGED_MAX: usize = 1024;

/// Returns the UTC day, in days since 1970.
fn utc_day(at: UnixMs) -> u32 {
    u32::try_from(at.as_secs() / DAY_S).unwrap_or(u32::MAX)
}

/// Returns the larger of each counter.
fn highest(a: Usage, b: Usage) -> Usage {
    Usage {
        octets_up: a.octets_up.max(b.octets_up),
        packets_up: a.packets_up.max(b.packets_up),
        octets_down: a.octets_down.max(b.octets_down),
        packets_down: a.packets_down.max(b.packets_down),
    }
}

/// A subscriber's usage on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DayUsage {
    /// The local day, in days since 1970.
    pub day: u32,
    /// Bytes uploaded.
    pub octets_up: u64,
    /// Bytes downloaded.
    pub octets_down: u64,
    /// Total session time. Concurrent sessions add up.
    pub seconds: u64,
}

impl DayUsage {
    /// Days kept per subscriber, and the age in days after which they are removed: two months plus one day.
    pub const KEPT: usize = 63;
    /// Subscribers kept; the longest inactive are evicted. Every node must evict the same records, so changing either
    /// limit needs a new cluster level.
    const USERS_MAX: usize = 262_144;

    /// Returns the first day that is kept for every subscriber. Today is one of the [`Self::KEPT`] days.
    #[must_use]
    pub fn first_kept_day(today: u32) -> u32 {
        today.saturating_sub(u32::try_from(Self::KEPT - 1).unwrap_or(u32::MAX))
    }

    /// Adds more usage from the same day.
    pub fn add(&mut self, other: &Self) {
        self.octets_up = self.octets_up.saturating_add(other.octets_up);
        self.octets_down = self.octets_down.saturating_add(other.octets_down);
        self.seconds = self.seconds.saturating_add(other.seconds);
    }
}

/// The counters of a running session that have already been booked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsageMark {
    /// Bytes uploaded.
    pub octets_up: u64,
    /// Bytes downloaded.
    pub octets_down: u64,
    /// Time of the last report.
    pub at: UnixMs,
}

impl UsageMark {
    /// Returns the usage between this mark and the counters `usage` at time `at`.
    #[must_use]
    pub fn since(&self, usage: Usage, at: UnixMs, day: u32) -> DayUsage {
        DayUsage {
            day,
            octets_up: usage.octets_up.saturating_sub(self.octets_up),
            octets_down: usage.octets_down.saturating_sub(self.octets_down),
            seconds: at.0.saturating_sub(self.at.0) / 1000,
        }
    }
}

/// The daily usage of each subscriber, in day order. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct UsageLedger {
    users: OrdMap<Arc<str>, Arc<[DayUsage]>>,
    by_last_day: OrdSet<(u32, Arc<str>)>,
    spellings: Spellings,
    pub(super) marks: OrdMap<SessionId, UsageMark>,
    pub(super) checkpoints: OrdMap<SessionId, Usage>,
}

/// Converts a checkpoint to its snapshot record.
pub(super) fn checkpoint_message((session, usage): (&SessionId, &Usage)) -> proto::SessionUsage {
    proto::SessionUsage { session: session.0, usage: Some(usage.into()) }
}

/// Returns the shared key and a mutable copy of a subscriber's row, which is empty for a new subscriber.
pub(super) fn row_of<T: Clone>(
    users: &OrdMap<Arc<str>, Arc<[T]>>,
    username: &str,
) -> (Arc<str>, Vec<T>) {
    match users.get_key_value(username) {
        Some((name, row)) => (Arc::clone(name), row.to_vec()),
        None => (Arc::from(username), Vec::new()),
    }
}

impl UsageLedger {
    /// Books usage, and removes the subscriber's days before `first_day`.
    fn add(&mut self, username: &str, new: &DayUsage, first_day: u32) {
        let (name, mut days) = row_of(&self.users, username);
        let last = days.last().map(|last| last.day);
        match days.binary_search_by_key(&new.day, |day| day.day) {
            Ok(at) => days[at].add(new),
            Err(at) => days.insert(at, *new),
        }
        // A row is never empty. If its last day is too old, `age` removes it.
        let aged = days.partition_point(|day| day.day < first_day).min(days.len() - 1);
        let excess = days.len().saturating_sub(DayUsage::KEPT);
        days.drain(..aged.max(excess));
        self.put(name, last, days.into());
    }

    /// Removes at most [`AGED_MAX`] subscribers whose last day is before `first_day`.
    fn age(&mut self, first_day: u32) {
        for _ in 0..AGED_MAX {
            let oldest = self.by_last_day.get_min().filter(|(day, _)| *day < first_day);
            let Some(oldest) = oldest.cloned() else { return };
            self.by_last_day.remove(&oldest);
            self.users.remove(&oldest.1);
            self.spellings.remove(&oldest.1);
        }
    }

    /// Restores a checkpoint from a snapshot.
    pub(super) fn load_checkpoint(
        &mut self,
        record: proto::SessionUsage,
    ) -> Result<(), CommandError> {
        let usage = record.usage.ok_or(CommandError::Missing("session_usage.usage"))?;
        self.checkpoints.insert(SessionId(record.session), usage.try_into()?);
        Ok(())
    }

    /// Stores all days of a subscriber. `before` is its previous last day.
    pub(super) fn put(&mut self, name: Arc<str>, before: Option<u32>, days: Arc<[DayUsage]>) {
        let Some(last) = days.last().map(|last| last.day) else { return };
        if before != Some(last) {
            if let Some(before) = before {
                self.by_last_day.remove(&(before, Arc::clone(&name)));
            }
            self.by_last_day.insert((last, Arc::clone(&name)));
        }
        self.spellings.insert(&name);
        self.users.insert(name, days);
        if self.users.len() > DayUsage::USERS_MAX
            && let Some((day, name)) = self.by_last_day.get_min().cloned()
        {
            self.by_last_day.remove(&(day, Arc::clone(&name)));
            self.users.remove(&name);
            self.spellings.remove(&name);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<[DayUsage]>)> + '_ {
        self.users.iter()
    }
}

impl State {
    /// Returns the counters of a session that have already been booked.
    #[must_use]
    pub fn usage_mark(&self, session: &Session) -> UsageMark {
        let begin = UsageMark { at: session.started_at, ..UsageMark::default() };
        self.usage.marks.get(&session.id).copied().unwrap_or(begin)
    }

    /// Returns the highest counters of a session that the log has stored, until its final counters are booked.
    #[must_use]
    pub fn checkpoint(&self, session: SessionId) -> Usage {
        let UsageMark { octets_up, octets_down, .. } =
            self.usage.marks.get(&session).copied().unwrap_or_default();
        let stored = self.usage.checkpoints.get(&session).copied().unwrap_or_default();
        highest(stored, Usage { octets_up, octets_down, ..Usage::default() })
    }

    /// Stores the counters of running sessions. No counter decreases, so late and repeated reports are harmless.
    pub(super) fn store_checkpoints(&mut self, totals: &[(SessionId, Usage)]) {
        for &(id, usage) in totals {
            if self.session(id).is_some() {
                let stored = self.usage.checkpoints.entry(id).or_default();
                *stored = highest(*stored, usage);
            }
        }
    }

    /// Returns the oldest day that is kept. Local days differ from UTC by at most one, so [`DayUsage::KEPT`] days
    /// remain in every time zone.
    fn first_usage_day(&self) -> u32 {
        if self.level < LEVEL_CHECKPOINTS {
            return 0;
        }
        utc_day(self.time).saturating_sub(u32::try_from(DayUsage::KEPT).unwrap_or(u32::MAX))
    }

    /// Removes some of the subscribers whose usage is all too old. The rest wait for the next report.
    pub(super) fn age_usage(&mut self) {
        self.usage.age(self.first_usage_day());
    }

    /// Books the final counters of a session.
    pub(super) fn count_ended(
        &mut self,
        record: &AccountingRecord,
        usage: Usage,
        day: Option<u32>,
    ) {
        let day = day.unwrap_or(utc_day(record.at));
        let mark = self.usage_mark(&record.session);
        self.usage.marks.remove(&record.session.id);
        self.usage.checkpoints.remove(&record.session.id);
        let first_day = self.first_usage_day();
        self.usage.add(record.session.account(), &mark.since(usage, record.at, day), first_day);
    }

    /// Books the counters of running sessions at the end of a day. Ended sessions are booked by their Stop record.
    pub(super) fn note_day(&mut self, note: &DayNote) -> Result<(), Refusal> {
        if note.totals.len() > AccountingUpdate::KEYS_MAX {
            return invalid(format!("a note has at most {} sessions", AccountingUpdate::KEYS_MAX));
        }
        let at = self.time;
        let first_day = self.first_usage_day();
        for (id, usage) in &note.totals {
            let Some(session) = self.session(*id).map(Arc::clone) else { continue };
            let mark = self.usage_mark(&session);
            let new = UsageMark {
                octets_up: mark.octets_up.max(usage.octets_up),
                octets_down: mark.octets_down.max(usage.octets_down),
                at,
            };
            self.usage.marks.insert(*id, new);
            self.usage.add(session.account(), &mark.since(*usage, at, note.day), first_day);
        }
        self.age_usage();
        self.age_history();
        Ok(())
    }

    /// Returns a subscriber's daily usage, oldest first, excluding traffic since the last report.
    #[must_use]
    pub fn usage_of(&self, username: &str) -> &[DayUsage] {
        self.usage.users.get(username).map(|days| &**days).unwrap_or_default()
    }

    /// Returns a [folded](model::fold_name) name, and its spellings that have usage.
    pub fn usage_spellings<'a>(&'a self, folded: &'a str) -> impl Iterator<Item = &'a str> {
        self.usage.spellings.of(folded)
    }

    /// Returns the daily usage under all spellings of a [folded](model::fold_name) name.
    pub fn usage_in_any_spelling<'a>(
        &'a self,
        folded: &'a str,
    ) -> impl Iterator<Item = &'a DayUsage> {
        self.usage_spellings(folded).flat_map(|name| self.usage_of(name))
    }

    /// Returns the daily usage of the subscribers after the pagination cursor `username`, in name order.
    pub fn usage_after<'a>(
        &'a self,
        username: Option<&str>,
    ) -> impl Iterator<Item = (&'a str, &'a [DayUsage])> + 'a {
        let from = username.map_or(Bound::Unbounded, Bound::Excluded);
        self.usage
            .users
            .range::<_, str>((from, Bound::Unbounded))
            .map(|(name, days)| (&**name, &**days))
    }
}
