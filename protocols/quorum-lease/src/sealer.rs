//! Sealer: revokes a group's lease from an unresponsive owner before a takeover.

use crate::config::Timing;
use crate::membership::Membership;
use crate::wire::{Message, SealOutcome};
use model::{Epoch, GroupId, NodeId, Tick};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The progress of a takeover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealState {
    /// No quorum has sealed yet.
    Waiting,
    /// A quorum has sealed and its promises have expired: propose `Acquire` at the epoch.
    Ready,
    /// A quorum has sealed; its promises expire at this time.
    WaitUntil(Tick),
    /// A voter has already seen this epoch: retry with a higher one.
    Superseded {
        /// The highest epoch that a voter reported.
        seen: Epoch,
    },
}

/// Revokes one group from an unresponsive owner. Runs on the Raft leader.
///
/// It retransmits its request until it is dropped: eagerly for one quarantine, then at the renewal interval. Safety
/// does not depend on it, only on the voters' promises. It speeds up a takeover and keeps the old owner from returning
/// in the meantime.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sealer {
    group: GroupId,
    epoch: Epoch,
    membership: Membership,
    timing: Timing,
    started_at: Tick,
    first_seq: u64,
    sent: u64,
    due: Tick,
    /// Expiry time, on our clock, of the promise of each voter that has sealed.
    free_at: BTreeMap<NodeId, Tick>,
    seen: Option<Epoch>,
}

impl Sealer {
    /// Starts sealing `group` for a new owner at `epoch`, which must exceed every known epoch.
    ///
    /// `seq` is the first sequence number. It must differ between the sealers of a node.
    #[must_use]
    pub fn new(
        group: GroupId,
        epoch: Epoch,
        membership: Membership,
        seq: u64,
        now: Tick,
        timing: Timing,
    ) -> Self {
        Self {
            group,
            epoch,
            membership,
            timing,
            started_at: now,
            first_seq: seq,
            sent: 0,
            due: now,
            free_at: BTreeMap::new(),
            seen: None,
        }
    }

    /// Returns the request that is due, to be sent to [`Sealer::unanswered`].
    pub fn step(&mut self, now: Tick) -> Vec<Message> {
        if now < self.due || self.unanswered().is_empty() {
            return Vec::new();
        }
        let eager = now < self.started_at + self.timing.quarantine();
        self.due = now + if eager { self.timing.eager() } else { self.timing.renew };
        let seq = self.first_seq.wrapping_add(self.sent);
        self.sent = self.sent.saturating_add(1);
        vec![Message::Seal { seq, group: self.group, epoch: self.epoch }]
    }

    /// Processes a voter's reply. Replies to other requests have no effect.
    pub fn on_ack(&mut self, from: NodeId, msg: &Message, now: Tick) -> SealState {
        if let Message::SealAck { seq, group, epoch, outcome } = msg
            && (*group, *epoch) == (self.group, self.epoch)
            // The sequence number is one that this sealer has sent.
            && seq.wrapping_sub(self.first_seq) < self.sent
            && self.membership.contains(from)
        {
            match *outcome {
                SealOutcome::Sealed { left } => {
                    // The voter's clock may be the slower one.
                    let free_at = now + self.timing.with_drift(left);
                    let earliest = self.free_at.entry(from).or_insert(free_at);
                    *earliest = free_at.min(*earliest);
                }
                SealOutcome::Refused { seen } => self.seen = self.seen.max(Some(seen)),
            }
        }
        self.state(now)
    }

    /// Returns the progress of the takeover.
    #[must_use]
    pub fn state(&self, now: Tick) -> SealState {
        match (self.free_at(), self.seen) {
            (Some(at), _) if at <= now => SealState::Ready,
            (Some(at), _) => SealState::WaitUntil(at),
            (None, Some(seen)) => SealState::Superseded { seen },
            (None, None) => SealState::Waiting,
        }
    }

    /// Returns the earliest time at which the promises of a sealed quorum have expired.
    ///
    /// The old owner's fence also needs a quorum, which includes one of these voters, so it is closed by then.
    fn free_at(&self) -> Option<Tick> {
        // `quorum_best` prefers greater values, and here the earlier time is the better one.
        let best =
            self.membership.quorum_best(|node| self.free_at.get(&node).map(|&at| Reverse(at)));
        best.map(|Reverse(at)| at)
    }

    /// The voters that have not sealed yet.
    #[must_use]
    pub fn unanswered(&self) -> Vec<NodeId> {
        self.membership
            .nodes()
            .into_iter()
            .filter(|node| !self.free_at.contains_key(node))
            .collect()
    }

    /// Returns the group being sealed.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Returns the epoch of the next owner.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Returns when [`Sealer::step`] is next due or [`Sealer::state`] changes by timeout.
    #[must_use]
    pub fn next_wakeup(&self) -> Option<Tick> {
        if self.unanswered().is_empty() {
            return self.free_at();
        }
        match self.free_at() {
            Some(free_at) => Some(free_at.min(self.due)),
            None => Some(self.due),
        }
    }
}

#[cfg(test)]
mod tests;
