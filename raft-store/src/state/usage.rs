//! What users have carried, day by day.
//!
//! A session is counted when somebody tells what it had carried: at its end, and at the end of each day while it goes on. What stands in the
//! book of a session that goes on is its mark; the next word on it counts from there.

use super::State;
use super::accounting::AccountingRecord;
use super::config::invalid;
use crate::command::{AccountingUpdate, DayNote, Refusal};
use imbl::{OrdMap, OrdSet};
use model::{Session, SessionId, UnixMs, Usage};
use std::ops::Bound;
use std::sync::Arc;

/// Seconds of a day.
const DAY_S: u64 = 86_400;

/// What a user has carried on one day.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DayUsage {
    /// The day, in days since 1970 as the place has them.
    pub day: u32,
    /// Octets from the subscriber.
    pub octets_up: u64,
    /// Octets to the subscriber.
    pub octets_down: u64,
    /// Seconds for which sessions were up; two at a time count twice.
    pub seconds: u64,
}

impl DayUsage {
    /// Days that are kept of each user: two months and the day before them.
    pub const KEPT: usize = 63;
    /// Users that are kept; those who have carried nothing for longest give way. In the log's order on every node, so changing either takes a
    /// new replicated level.
    const USERS_MAX: usize = 262_144;

    /// Adds what was carried at another time of the same day.
    pub fn add(&mut self, other: &Self) {
        self.octets_up = self.octets_up.saturating_add(other.octets_up);
        self.octets_down = self.octets_down.saturating_add(other.octets_down);
        self.seconds = self.seconds.saturating_add(other.seconds);
    }
}

/// What of a session stands in the book.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsageMark {
    /// Octets from the subscriber.
    pub octets_up: u64,
    /// Octets to the subscriber.
    pub octets_down: u64,
    /// Up to when.
    pub at: UnixMs,
}

impl UsageMark {
    /// What has come since, up to a time at which the session had carried `usage`.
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

/// The days of each user, in their order. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct UsageBook {
    users: OrdMap<Arc<str>, Arc<[DayUsage]>>,
    by_last_day: OrdSet<(u32, Arc<str>)>,
    pub(super) marks: OrdMap<SessionId, UsageMark>,
}

/// What a map has of a user, to be changed: the name that the maps share, and a copy of the row.
pub(super) fn row_of<T: Clone>(
    users: &OrdMap<Arc<str>, Arc<[T]>>,
    username: &str,
) -> (Arc<str>, Vec<T>) {
    match users.get_key_value(username) {
        Some((name, row)) => (Arc::clone(name), row.to_vec()),
        None => (Arc::from(username), Vec::new()),
    }
}

impl UsageBook {
    fn add(&mut self, username: &str, new: &DayUsage) {
        let (name, mut days) = row_of(&self.users, username);
        let last = days.last().map(|last| last.day);
        match days.binary_search_by_key(&new.day, |day| day.day) {
            Ok(at) => days[at].add(new),
            Err(at) => days.insert(at, *new),
        }
        days.drain(..days.len().saturating_sub(DayUsage::KEPT));
        self.put(name, last, days.into());
    }

    /// Enters all days of a user, whose last one was `before`.
    pub(super) fn put(&mut self, name: Arc<str>, before: Option<u32>, days: Arc<[DayUsage]>) {
        let Some(last) = days.last().map(|last| last.day) else { return };
        if before != Some(last) {
            before.map(|before| self.by_last_day.remove(&(before, Arc::clone(&name))));
            self.by_last_day.insert((last, Arc::clone(&name)));
        }
        self.users.insert(name, days);
        if self.users.len() > DayUsage::USERS_MAX
            && let Some((day, name)) = self.by_last_day.get_min().cloned()
        {
            self.by_last_day.remove(&(day, Arc::clone(&name)));
            self.users.remove(&name);
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Arc<[DayUsage]>)> + '_ {
        self.users.iter()
    }
}

impl State {
    /// Up to where a session has been counted.
    #[must_use]
    pub fn usage_mark(&self, session: &Session) -> UsageMark {
        let begin = UsageMark { at: session.started_at, ..UsageMark::default() };
        self.usage.marks.get(&session.id).copied().unwrap_or(begin)
    }

    /// Enters what a session had carried at its end.
    pub(super) fn count_ended(
        &mut self,
        record: &AccountingRecord,
        usage: Usage,
        day: Option<u32>,
    ) {
        let utc = u32::try_from(record.at.as_secs() / DAY_S).unwrap_or(u32::MAX);
        let mark = self.usage_mark(&record.session);
        self.usage.marks.remove(&record.session.id);
        self.usage.add(record.session.account(), &mark.since(usage, record.at, day.unwrap_or(utc)));
    }

    /// Enters what sessions that go on have carried by the end of a day. One that is over is counted by its end.
    pub(super) fn note_day(&mut self, note: &DayNote) -> Result<(), Refusal> {
        if note.totals.len() > AccountingUpdate::KEYS_MAX {
            return invalid(format!("a note has at most {} sessions", AccountingUpdate::KEYS_MAX));
        }
        let at = self.time;
        for (id, usage) in &note.totals {
            let Some(session) = self.session(*id).map(Arc::clone) else { continue };
            let mark = self.usage_mark(&session);
            let new = UsageMark {
                octets_up: mark.octets_up.max(usage.octets_up),
                octets_down: mark.octets_down.max(usage.octets_down),
                at,
            };
            self.usage.marks.insert(*id, new);
            self.usage.add(session.account(), &mark.since(*usage, at, note.day));
        }
        Ok(())
    }

    /// The days of a user, the oldest first, without what its sessions have carried since they were counted last.
    #[must_use]
    pub fn usage_of(&self, username: &str) -> &[DayUsage] {
        self.usage.users.get(username).map(|days| &**days).unwrap_or_default()
    }

    /// Users with their days, by name, from behind one on.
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
