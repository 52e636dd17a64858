//! Measures the latency and loss of a group's lines. It probes their sessions in turn, at an even pace.
//!
//! The prober only reports each probe's result, and never ends a session. A probe whose fate is in doubt because of this
//! node has no result at all.

use super::events::EventCounters;
use context::peer::counters::Echo;
use context::settings::running;
use model::{GroupId, SessionCounts, SessionId, Tick};
use raft_store::State;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The most that a node sends in a second, for all groups together.
pub(crate) const PROBES_PER_S_MAX: usize = 2000;
/// A later reply counts as lost.
const REPLY_WITHIN: Duration = Duration::from_secs(2);
/// A reply that has arrived in time may still wait in a queue, so a probe is given up only after this time.
const LOST_AFTER: Duration = Duration::from_secs(3);
/// The shortest and the longest time between two batches. Small batches keep the time of sending exact.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// A batch that is this late shows that the daemon has stalled, and may have left replies unread.
const STALL: Duration = Duration::from_millis(500);
/// After a takeover, the switches need a moment to learn where the group is.
const START_DELAY: Duration = Duration::from_secs(3);

/// A probe that awaits its reply.
struct Probe {
    sent_at: Tick,
    /// The identifier of an LCP echo.
    id: u8,
}

/// The probes of one group. The default sends none.
#[derive(Default)]
pub(super) struct Prober {
    counters: Arc<EventCounters>,
    /// `None` while probes are switched off.
    next_at: Option<Tick>,
    last_at: Tick,
    /// Thousandths of a probe that the last batch has left over.
    credit: u128,
    /// The last session that was probed, and when the present round began.
    cursor: Option<SessionId>,
    round_started_at: Option<Tick>,
    awaited: BTreeMap<SessionId, Probe>,
    /// The awaited probes and some answered ones, oldest first.
    sent: VecDeque<(Tick, SessionId)>,
    /// The number of control frames that this node had dropped at the last batch.
    dropped: u64,
}

impl Prober {
    pub(super) fn new(counters: Arc<EventCounters>, state: &State, now: Tick) -> Self {
        let is_on = running(state).config.line_probes.interval_s > 0;
        Self {
            dropped: counters.frames_shed(),
            counters,
            next_at: if is_on { Some(now + START_DELAY) } else { None },
            last_at: now + START_DELAY,
            credit: 0,
            cursor: None,
            round_started_at: None,
            awaited: BTreeMap::new(),
            sent: VecDeque::new(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Tick> {
        self.next_at
    }

    pub(super) fn is_on(&self) -> bool {
        self.next_at.is_some()
    }

    /// Returns the sessions to probe now. Call [`Self::on_sent`] for each that can be probed.
    pub(super) fn on_time(&mut self, group: GroupId, state: &State, now: Tick) -> Vec<SessionId> {
        let Some(due_at) = self.next_at else { return Vec::new() };
        if now < due_at {
            return Vec::new();
        }
        let dropped = self.counters.frames_shed();
        if dropped != self.dropped || now.since(due_at) > STALL {
            self.counters.add_many("line_probes", "discarded", self.awaited.len() as u64);
            self.awaited.clear();
        }
        self.dropped = dropped;
        self.give_up_old_probes(now);

        let interval = Duration::from_secs(running(state).config.line_probes.interval_s.into());
        let SessionCounts { pppoe, l2tp, dhcp, statics } = state.session_counts(group);
        let sessions = u128::from(pppoe + l2tp + dhcp + statics);
        let share = (PROBES_PER_S_MAX / state.groups().count().max(1)) as u128;
        // The unit is thousandths of a probe for each second.
        let rate = (sessions * 1_000_000 / interval.as_millis().max(1)).min(share * 1000);
        let elapsed = now.since(self.last_at).min(PAUSE_MAX);
        self.credit += rate * elapsed.as_micros() / 1_000_000;
        let count = usize::try_from(self.credit / 1000).unwrap_or(usize::MAX);
        self.credit %= 1000;

        let pause_ms = u64::try_from(1_000_000 / rate.max(1)).unwrap_or(u64::MAX);
        self.next_at = Some(now + Duration::from_millis(pause_ms).clamp(PAUSE_MIN, PAUSE_MAX));
        self.last_at = now;
        self.next_sessions(count, group, state, now)
    }

    /// Returns the next sessions of the round, and begins another round at its end.
    fn next_sessions(
        &mut self,
        count: usize,
        group: GroupId,
        state: &State,
        now: Tick,
    ) -> Vec<SessionId> {
        if self.cursor.is_none() {
            // If many sessions have ended, a round is over early.
            if count == 0 || self.round_started_at.is_some_and(|at| now < at + LOST_AFTER) {
                return Vec::new();
            }
            self.round_started_at = Some(now);
        }
        let mut rest = state.sessions_of_after(group, self.cursor).map(|session| session.id);
        let mut batch = Vec::from_iter(rest.by_ref().take(count));
        self.cursor =
            if rest.next().is_some() { batch.last().copied().or(self.cursor) } else { None };
        batch.retain(|session| !self.awaited.contains_key(session));
        batch
    }

    fn give_up_old_probes(&mut self, now: Tick) {
        while let Some(&(sent_at, session)) = self.sent.front()
            && now >= sent_at + LOST_AFTER
        {
            self.sent.pop_front();
            if self.awaited.get(&session).is_some_and(|probe| probe.sent_at == sent_at) {
                self.awaited.remove(&session);
                self.counters.record_echo(Echo(session, None));
            }
        }
    }

    pub(super) fn on_sent(&mut self, session: SessionId, id: u8, now: Tick) {
        self.awaited.insert(session, Probe { sent_at: now, id });
        self.sent.push_back((now, session));
    }

    /// Handles a reply that has come from a session's own attachment. Only an LCP echo has an identifier.
    pub(super) fn on_reply(&mut self, session: SessionId, id: Option<u8>, arrived_at: Tick) {
        let Some(probe) = self.awaited.get(&session) else { return };
        let round_trip = arrived_at.since(probe.sent_at);
        let is_for_another_request =
            id.is_some_and(|id| id != probe.id) || arrived_at < probe.sent_at;
        if is_for_another_request || round_trip > REPLY_WITHIN {
            return;
        }
        self.awaited.remove(&session);
        let rounded_ms = (round_trip.as_micros() + 500) / 1000;
        self.counters.record_echo(Echo(session, u32::try_from(rounded_ms).ok()));
    }

    /// Continues the round of the engine with the former settings, if both send probes.
    pub(super) fn succeed(&mut self, mut former: Self) {
        if self.is_on() && former.is_on() {
            // No frames were read while the settings changed.
            former.awaited.clear();
            *self = former;
        }
    }
}
