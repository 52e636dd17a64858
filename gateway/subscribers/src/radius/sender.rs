//! Accounting sender: selects the queued records to send to RADIUS and the acknowledged ones to remove from the Raft
//! log. No I/O and no clock.
//!
//! Start and Stop records wait in the replicated state, in chronological order, until a server has acknowledged them.
//! One node is *responsible* for sending them. *Cluster time* is the replicated wall clock, and a `Tick` is this node's
//! monotonic time.

use super::attributes;
use super::client::Outcome;
use crate::counters::checkpoint::checkpoint_of;
use ::radius::{Answer, GiveUp, Request};
use dataplane::Counters;
use model::{NodeId, Tick, UnixMs, Usage};
use raft_store::{AccountingKey, AccountingRecord, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tracing::error;

/// Maximum records in flight.
const IN_FLIGHT_MAX: usize = 512;
/// Maximum records scanned per poll, and removed per Raft log entry.
pub(super) const SCAN_MAX: usize = 2048;
/// Delay before resending a record that no server acknowledged.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long the previous sender may take to finish its requests.
const HANDOVER: Duration = Duration::from_secs(2);
/// How long the forwarding node has to report a session's final counters, in milliseconds of cluster time.
const COUNTERS_TIMEOUT_MS: u64 = 5_000;

/// The delivery state of accounting records on the responsible node.
#[derive(Default)]
pub(super) struct AccountingSender {
    in_flight: BTreeSet<AccountingKey>,
    /// Unacknowledged records and their retry times.
    retry_at: BTreeMap<AccountingKey, Tick>,
    /// Records to remove from the Raft log.
    done: BTreeSet<AccountingKey>,
    /// The queued Stops that have been seen and have not failed, by address.
    stops: BTreeSet<(Ipv4Addr, AccountingKey)>,
    /// The last record scanned. The next poll continues after it, so that failing records do not block others.
    cursor: Option<AccountingKey>,
    /// When this node became responsible.
    active_since: Option<Tick>,
    /// When it stopped being responsible.
    inactive_since: Option<Tick>,
    /// The time of the last poll.
    polled_at: Tick,
}

impl AccountingSender {
    /// Returns when to poll again if no event arrives. The time is in the past if something has become due since the last
    /// poll.
    pub(super) fn wake(&self, state: &State) -> Option<Tick> {
        let now = self.polled_at;
        let mut retry = None;
        let mut more_to_scan = None;
        // At the in-flight limit, only a response can make progress.
        if self.in_flight.len() < IN_FLIGHT_MAX {
            retry = self.retry_at.values().min().copied();
            if self.cursor.is_some() {
                more_to_scan = Some(now);
            }
        }
        let handover =
            self.active_since.map(|active_since| active_since + HANDOVER).filter(|at| *at > now);
        // A Stop that waits for its counters becomes overdue without any event.
        let uncounted =
            if state.uncounted().next().is_some() { Some(now + RETRY_DELAY) } else { None };
        // A node that is no longer responsible abandons its requests in flight after the handover.
        let abandon_at = match self.inactive_since {
            Some(inactive_since) if !self.in_flight.is_empty() => Some(inactive_since + HANDOVER),
            Some(_) | None => None,
        };
        [retry, handover, uncounted, more_to_scan, abandon_at].into_iter().flatten().min()
    }

    /// Drops the state of records that have left the Raft log.
    pub(super) fn follow(&mut self, state: &State) {
        self.done.retain(|key| state.has_accounting(key));
        self.retry_at.retain(|key, _| state.has_accounting(key));
        self.stops.retain(|(_, key)| state.has_accounting(key));
    }

    /// Returns whether this node may send now. After it becomes responsible (`is_responsible`), it waits for the previous sender
    /// to finish.
    pub(super) fn may_send(&mut self, is_responsible: bool, now: Tick) -> bool {
        self.polled_at = now;
        if !is_responsible {
            self.active_since = None;
            return false;
        }
        self.inactive_since = None;
        now.since(*self.active_since.get_or_insert(now)) >= HANDOVER
    }

    /// Winds down after losing responsibility. Returns true once outstanding responses should be abandoned.
    pub(super) fn hand_over(&mut self, now: Tick) -> bool {
        self.retry_at.clear();
        self.cursor = None;
        let is_over = now.since(*self.inactive_since.get_or_insert(now)) >= HANDOVER;
        if is_over {
            self.in_flight.clear();
        }
        is_over
    }

    /// Returns the requests to send now, up to the in-flight limit, and marks their records as in flight. `wall` is
    /// cluster time, the clock of the records' timestamps.
    pub(super) fn next_requests(
        &mut self,
        state: &State,
        now: Tick,
        wall: UnixMs,
    ) -> Vec<(AccountingKey, Request)> {
        let mut out = Vec::new();
        let mut all = state.accounting_after(self.cursor);
        for record in all.by_ref().take(SCAN_MAX) {
            if self.in_flight.len() >= IN_FLIGHT_MAX {
                return out;
            }
            let key = record.key();
            self.cursor = Some(key);
            // This comes before the other tests, because it must also see the Stops that they skip.
            if self.note_stop_or_defer_start(record) {
                continue;
            }
            let is_delayed = self.retry_at.get(&key).is_some_and(|until| *until > now);
            if is_delayed || self.in_flight.contains(&key) || self.done.contains(&key) {
                continue;
            }
            // A Stop waits for its counters and for its Start.
            if !state.is_ready_to_send(record) {
                continue;
            }
            self.retry_at.remove(&key);
            let Some(request) = attributes::from_log(record).map(|record| record.request(wall))
            else {
                // A session without an identity has nothing to report.
                self.done.insert(key);
                continue;
            };
            self.in_flight.insert(key);
            out.push((key, request));
        }
        // At the end of the queue, the next poll starts from the beginning.
        if all.next().is_none() {
            self.cursor = None;
        }
        out
    }

    /// For a Stop, updates `stops` and returns false. For a Start, returns whether it must wait for the Stop of the
    /// address's previous session. A server with its own pools would otherwise free the address while it is in use. A
    /// Start does not wait for a Stop that is being retried after a failure.
    fn note_stop_or_defer_start(&mut self, record: &AccountingRecord) -> bool {
        let address = record.session.address;
        let key = record.key();
        if key.is_stop {
            if self.retry_at.contains_key(&key) || self.done.contains(&key) {
                self.stops.remove(&(address, key));
            } else if !self.in_flight.contains(&key) {
                self.stops.insert((address, key));
            }
            return false;
        }
        let mut earlier =
            self.stops.range(..(address, key)).rev().take_while(|(other, _)| *other == address);
        // Only the Start of the session itself waits, not that of a service.
        key.service == 0 && earlier.next().is_some()
    }

    /// Handles the outcome of a record and returns its counter label.
    pub(super) fn on_outcome(
        &mut self,
        key: AccountingKey,
        outcome: &Outcome,
        now: Tick,
    ) -> &'static str {
        self.in_flight.remove(&key);
        match outcome {
            Ok(Answer::Recorded) => {
                self.done.insert(key);
                "recorded"
            }
            Err(GiveUp::Unsendable(reason)) => {
                // A retry would be just as oversized.
                error!(event = "TANDEM-ACCOUNTING-UNSENDABLE", session = %key.session, %reason, "an accounting record does not fit in a packet and is dropped");
                self.done.insert(key);
                "unsendable"
            }
            Ok(Answer::Accept(_) | Answer::Reject(_) | Answer::Done | Answer::Refused(_)) => {
                self.retry_at.insert(key, now + RETRY_DELAY);
                "unexpected"
            }
            Err(why) => {
                self.retry_at.insert(key, now + RETRY_DELAY);
                why.label()
            }
        }
    }

    /// Returns the acknowledged records, at most one Raft log entry's worth.
    pub(super) fn delivered(&self) -> Vec<AccountingKey> {
        self.done.iter().take(SCAN_MAX).copied().collect()
    }
}

/// Returns the counters to report for a Stop. They are at least the session's checkpoint, which is higher if the session
/// ended before a node could resume from it.
pub(super) fn final_count(
    state: &State,
    record: &AccountingRecord,
    known: Counters,
) -> (AccountingKey, Usage) {
    (record.key(), attributes::usage(known.max(checkpoint_of(state, record.session.id))))
}

/// Returns the Stops without counters for sessions that this node forwarded.
pub(super) fn own_uncounted(
    state: &State,
    me: NodeId,
) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
    state.uncounted().filter(move |record| record.end.is_some_and(|e| e.counted_by == Some(me)))
}

/// Returns the Stops whose counters are overdue.
pub(super) fn overdue(
    state: &State,
    wall: UnixMs,
) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
    state
        .uncounted()
        .take_while(move |record| wall.0.saturating_sub(record.at.0) > COUNTERS_TIMEOUT_MS)
}

#[cfg(test)]
mod tests;
