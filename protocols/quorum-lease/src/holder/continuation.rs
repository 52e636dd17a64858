//! Continuation: an owner keeps an open fence open without a quorum, while no other data node replies to its port
//! probes.
//!
//! The *owner* is the one node that forwards for a group of subscribers. Its *fence* is the deadline up to which its
//! kernel does so, and normally only the promises of a quorum of voters advance it. A node is *announced* while its
//! probe replies say that it may take over. It opens a closed fence only after it has been announced for so long that
//! the old owner has seen a reply or has stalled until its own fence closed. So two fences are never open at once,
//! provided that probes pass between running nodes. The crate documentation has the full argument.

use super::{Event, Holder};
use crate::config::Timing;
use model::Tick;
use std::time::Duration;

/// Whether other data nodes have replied since the previous round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Others {
    /// No data node that may take over has replied, and each would have.
    Silent,
    /// A data node has replied, or it is not known that each data node would reply.
    Present,
}

/// One round of probes, which the driver makes every [`Timing::renew`]: it reads all probes, replies to the requests,
/// and sends its own requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeRound {
    /// A time before the driver began to read.
    pub began_at: Tick,
    /// A time after the driver sent its last frame.
    pub ended_at: Tick,
    /// Whether the driver's replies said that this node may take over.
    pub is_announced: bool,
    /// Whether the driver has read replies from other data nodes.
    pub others: Others,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Continuation {
    /// When the previous round began.
    last_round: Option<Tick>,
    /// Since when this node has announced itself without a gap.
    announced_since: Option<Tick>,
    /// When the oldest request was sent that may have had no reply.
    unanswered_since: Tick,
}

/// Returns the longest time between two rounds for which a node counts as announced.
fn gap_max(timing: &Timing) -> Duration {
    2 * timing.renew
}

/// Returns the time within which an announced node's reply arrives: its gap, and one interval for the network.
fn reply_timeout(timing: &Timing) -> Duration {
    3 * timing.renew
}

impl Continuation {
    /// Returns whether any other node's continuation has ended. That node's next request may be one lease away, and its
    /// fence may stay open for another lease after the timeout.
    pub(super) fn may_open(&self, timing: &Timing, now: Tick) -> bool {
        let wait = timing.with_drift(2 * timing.lease + reply_timeout(timing));
        let has_waited = self.announced_since.is_some_and(|since| since + wait <= now);
        let is_still_replying = self.last_round.is_some_and(|at| now <= at + gap_max(timing));
        has_waited && is_still_replying
    }
}

impl Holder {
    /// Enables continuation. From now on, a closed fence opens only while [`Holder::on_probe_round`] is called in time.
    pub fn enable_continuation(&mut self) {
        self.continuation.get_or_insert_default();
    }

    /// Returns whether a closed fence would open, given a lease. Without continuation it always would.
    #[must_use]
    pub fn is_announced(&self, now: Tick) -> bool {
        self.continuation.is_none_or(|own| own.may_open(&self.timing, now))
    }

    /// Advances the open fences if the other data nodes are silent, and moves them back if they are not.
    pub fn on_probe_round(&mut self, round: ProbeRound, now: Tick) -> Vec<Event> {
        let ProbeRound { began_at, ended_at, is_announced, others } = round;
        let timing = self.timing;
        let Some(own) = &mut self.continuation else { return Vec::new() };
        // The gap runs from the start of the previous round to the end of this one, so it is never underestimated. The
        // first round counts as following a long gap.
        let gap = match own.last_round {
            Some(at) => ended_at.since(at),
            None => Duration::MAX,
        };
        own.last_round = Some(began_at);

        // After a long gap, another owner may have missed our replies, so the announcement starts again.
        if !is_announced {
            own.announced_since = None;
        } else if own.announced_since.is_none() || gap > gap_max(&timing) {
            own.announced_since = Some(ended_at);
        }

        // Silence counts from the last reply. It also starts again after a stall, in which no requests were sent.
        if others == Others::Present || gap > timing.lease {
            own.unanswered_since = ended_at;
        }
        // Silence proves nothing until a reply to the oldest unanswered request would have arrived.
        let is_alone = began_at >= own.unanswered_since + reply_timeout(&timing);

        // A group is lost once so many voters reject its epoch that no quorum is left: another node is taking over.
        let mut events = Vec::new();
        for (&group, held) in self.held.iter_mut().filter(|(_, held)| !held.lost) {
            let before = held.fence();
            // Continuation never opens a closed fence: another node may have taken over since the fence closed.
            let is_open = now < before;
            if is_alone && is_open {
                held.continued_until = began_at + timing.open_for();
            } else if others == Others::Present {
                // Another node may take over, so the fence falls back to the deadline that it has without continuation.
                held.continued_until = Tick::ZERO;
            }
            if is_open && held.fence() != before {
                events.push(Event::Deadline { group, epoch: held.epoch, until: held.fence() });
            }
        }
        events
    }
}
