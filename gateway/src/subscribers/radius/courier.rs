//! Which accounting records are told to servers now, and which may leave the log. No I/O and no clock: questions
//! leave as requests, and their outcomes come back.

use super::client::Outcome;
use super::names;
use ::radius::{Answer, GiveUp, Request};
use model::{NodeId, Tick, UnixMs};
use raft_store::{AccountingKey, AccountingRecord, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tracing::error;

/// Records that servers are being told.
const UNDER_WAY_MAX: usize = 512;
/// Records that one look at the queue goes through, and that one entry of the log takes out.
pub(super) const LOOKED_AT_MAX: usize = 2048;
/// Pause after a record that no server took.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a former deliverer may take to finish what it has begun.
const HANDOVER: Duration = Duration::from_secs(2);
/// How long the node that forwarded for a session has to tell its counters, in replicated milliseconds.
const COUNT_WITHIN_MS: u64 = 5_000;

/// Brings records to servers while its node has that duty.
#[derive(Default)]
pub(super) struct Courier {
    under_way: BTreeSet<AccountingKey>,
    /// Records that no server took, and when they are tried again.
    resting: BTreeMap<AccountingKey, Tick>,
    /// Records that are to leave the log.
    done: BTreeSet<AccountingKey>,
    /// The last record that was looked at. The next look goes on behind it, so that records which no server
    /// takes do not keep the others waiting.
    at: Option<AccountingKey>,
    /// Since when this node delivers.
    since: Option<Tick>,
    /// Since when it does not any more.
    left: Option<Tick>,
}

impl Courier {
    /// When to look again though nothing happens.
    pub(super) fn wake(&self, state: &State, now: Tick) -> Option<Tick> {
        // Without room it is an answer that makes some.
        let has_room = self.under_way.len() < UNDER_WAY_MAX;
        let retry = self.resting.values().min().copied().filter(|_| has_room);
        let others = self.at.filter(|_| has_room).map(|_| now);
        let handover = self.since.map(|since| since + HANDOVER).filter(|at| *at > now);
        let uncounted = state.uncounted().next().map(|_| now + RETRY_PAUSE);
        let given_up = self.left.filter(|_| !self.under_way.is_empty()).map(|left| left + HANDOVER);
        [retry, handover, uncounted, others, given_up].into_iter().flatten().min()
    }

    /// Forgets what is no longer in the log.
    pub(super) fn follow(&mut self, state: &State) {
        self.done.retain(|key| state.has_accounting(key));
        self.resting.retain(|key, _| state.has_accounting(key));
    }

    /// Whether this node brings records to servers now. `owns` says whether the duty is its own; what the former deliverer
    /// has begun, it may finish.
    pub(super) fn delivers(&mut self, owns: bool, now: Tick) -> bool {
        if !owns {
            self.since = None;
            return false;
        }
        self.left = None;
        now.since(*self.since.get_or_insert(now)) >= HANDOVER
    }

    /// Finishes what is quickly done, and leaves the rest to the next deliverer. Returns whether answers are nobody's
    /// business from now on.
    pub(super) fn hand_over(&mut self, now: Tick) -> bool {
        self.resting.clear();
        self.at = None;
        let is_over = now.since(*self.left.get_or_insert(now)) >= HANDOVER;
        if is_over {
            self.under_way.clear();
        }
        is_over
    }

    /// What servers are to be told now, as far as there is room. `wall` is the replicated time.
    pub(super) fn tell(
        &mut self,
        state: &State,
        now: Tick,
        wall: UnixMs,
    ) -> Vec<(AccountingKey, Request)> {
        let mut out = Vec::new();
        let mut all = state.accounting_after(self.at);
        for record in all.by_ref().take(LOOKED_AT_MAX) {
            if self.under_way.len() >= UNDER_WAY_MAX {
                return out;
            }
            let key = record.key();
            self.at = Some(key);
            let rests = self.resting.get(&key).is_some_and(|until| *until > now);
            if rests || self.under_way.contains(&key) || self.done.contains(&key) {
                continue;
            }
            if !state.may_tell(record) {
                continue;
            }
            self.resting.remove(&key);
            let Some(request) = names::logged(record).map(|record| record.request(wall)) else {
                self.done.insert(key);
                continue;
            };
            self.under_way.insert(key);
            out.push((key, request));
        }
        if all.next().is_none() {
            self.at = None;
        }
        out
    }

    /// Consumes what became of a record; returns the name under which it is counted.
    pub(super) fn answered(
        &mut self,
        key: AccountingKey,
        outcome: &Outcome,
        now: Tick,
    ) -> &'static str {
        self.under_way.remove(&key);
        match outcome {
            Ok(Answer::Recorded) => {
                self.done.insert(key);
                "recorded"
            }
            Err(GiveUp::Unsendable(reason)) => {
                // It will be no shorter the next time.
                error!(event = "TANDEM-ACCOUNTING-UNSENDABLE", session = %key.session, %reason, "an accounting record fits no packet and is given up");
                self.done.insert(key);
                "unsendable"
            }
            Ok(Answer::Accept(_) | Answer::Reject(_) | Answer::Done | Answer::Refused(_)) => {
                self.resting.insert(key, now + RETRY_PAUSE);
                "unexpected"
            }
            Err(why) => {
                self.resting.insert(key, now + RETRY_PAUSE);
                why.label()
            }
        }
    }

    /// Records that servers have, for one entry of the log.
    pub(super) fn delivered(&self) -> Vec<AccountingKey> {
        self.done.iter().take(LOOKED_AT_MAX).copied().collect()
    }
}

/// Ends without counters of sessions that this node has forwarded for to the last.
pub(super) fn own_uncounted(
    state: &State,
    me: NodeId,
) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
    state.uncounted().filter(move |record| record.end.is_some_and(|e| e.counted_by == Some(me)))
}

/// Ends without counters whose node has not told them in time.
pub(super) fn late(
    state: &State,
    wall: UnixMs,
) -> impl Iterator<Item = &Arc<AccountingRecord>> + '_ {
    let is_late = move |r: &&Arc<AccountingRecord>| wall.0.saturating_sub(r.at.0) > COUNT_WITHIN_MS;
    state.uncounted().take_while(is_late)
}

#[cfg(test)]
mod tests;
