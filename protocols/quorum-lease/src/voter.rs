//! Lease voter: promises each group to one holder at a time.
//!
//! A *group* is a set of subscribers that one node forwards for. That node, the *holder*, may forward only while a
//! majority of the voters has promised it the group. The Raft log gives each new holder a higher *epoch*. Before a
//! takeover the Raft leader *seals* the new epoch, which makes the voters reject renewals of older ones. A *hold* is a
//! log entry that lets the holder forward without a majority for a limited time. *Quarantine* is the time after a start
//! in which a voter promises nothing.

use crate::config::Timing;
use crate::wire::{Answer, Message, SealOutcome};
use model::{Epoch, GroupId, NodeId, Tick};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of groups that a voter tracks. A cluster has fewer, since the VRID is one octet.
pub const GROUPS_MAX: usize = 1_024;

/// A voter's promise to vote only for `holder` in a group until `expires_at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Promise {
    /// The node that holds the promise.
    pub holder: NodeId,
    /// The newest epoch that the holder requested.
    pub epoch: Epoch,
    /// Expiry time on the voter's clock.
    pub expires_at: Tick,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Slot {
    /// Renewals below this epoch are rejected.
    highest: Epoch,
    /// The highest epoch seen in a renewal.
    /// `seal` refuses such an epoch, because it already has a holder.
    renewed: Option<Epoch>,
    promise: Option<Promise>,
    /// Sequence number of the newest renewal that made or extended the promise.
    promise_seq: u64,
}

impl Slot {
    fn live(&self, now: Tick) -> Option<Promise> {
        self.promise.filter(|p| now < p.expires_at)
    }

    fn observe_epoch(&mut self, epoch: Epoch) {
        self.highest = self.highest.max(epoch);
    }
}

/// The voter of one node. Its state is volatile, so it starts in quarantine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Voter {
    timing: Timing,
    started_at: Tick,
    quarantined_until: Tick,
    membership_index: u64,
    slots: BTreeMap<GroupId, Slot>,
}

impl Voter {
    /// Creates a voter whose process started at `now`. It makes no promise for [`Timing::quarantine`].
    #[must_use]
    pub fn new(now: Tick, timing: Timing) -> Self {
        Self {
            timing,
            started_at: now,
            quarantined_until: now + timing.quarantine(),
            membership_index: 0,
            slots: BTreeMap::new(),
        }
    }

    /// Makes no promise until those of a previous process have expired, whose lease lasted `lease`.
    pub fn extend_quarantine(&mut self, lease: Duration) {
        let until = self.started_at + self.timing.with_drift(lease);
        self.quarantined_until = self.quarantined_until.max(until);
    }

    /// Sets the index of the newest membership in this node's Raft log, committed or not.
    ///
    /// Call this before this node's acknowledgement of the entry can reach the leader, and before the quarantine ends.
    /// The index may decrease when Raft truncates an uncommitted entry.
    pub fn set_membership_index(&mut self, log_index: u64) {
        self.membership_index = log_index;
    }

    /// Rejects epochs below that of a hold in this node's Raft log, committed or not.
    ///
    /// Call this before this node's acknowledgement of the entry can reach the leader, and before the quarantine ends.
    pub fn observe_hold(&mut self, group: GroupId, epoch: Epoch, now: Tick) {
        if let Some(slot) = self.slot(group, now) {
            slot.observe_epoch(epoch);
        }
    }

    /// Handles a message from `from` and returns the reply.
    ///
    /// Replies meant for a holder or sealer are ignored.
    pub fn on_message(&mut self, from: NodeId, msg: &Message, now: Tick) -> Option<Message> {
        match msg {
            Message::Renew { seq, grants } => {
                let mut results = Vec::new();
                for &(group, epoch) in grants {
                    if let Some(answer) = self.renew(from, *seq, group, epoch, now) {
                        results.push((group, epoch, answer));
                    }
                }
                let membership_index = self.membership_index;
                let terms = Some(self.timing.terms());
                Some(Message::RenewAck { seq: *seq, membership_index, results, terms })
            }
            Message::Seal { seq, group, epoch } => {
                let outcome = self.seal(*group, *epoch, now)?;
                Some(Message::SealAck { seq: *seq, group: *group, epoch: *epoch, outcome })
            }
            Message::Release { seq, group, epoch } => {
                self.release(from, *seq, *group, *epoch, now);
                None
            }
            Message::RenewAck { .. } | Message::SealAck { .. } => None,
        }
    }

    /// Handles one grant. Returns `None`, which promises nothing, for a group beyond [`GROUPS_MAX`].
    fn renew(
        &mut self,
        from: NodeId,
        seq: u64,
        group: GroupId,
        epoch: Epoch,
        now: Tick,
    ) -> Option<Answer> {
        let expires_at = now + self.timing.lease;
        let quarantined = now < self.quarantined_until;
        let slot = self.slot(group, now)?;
        if epoch < slot.highest {
            // The sender's epoch has ended. Extending its promise would keep the next holder waiting.
            return Some(Answer::EpochTooLow { seen: slot.highest });
        }

        // The epoch is recorded even if the renewal is rejected below: it was committed, so older epochs have ended.
        slot.observe_epoch(epoch);
        slot.renewed = slot.renewed.max(Some(epoch));

        // A restarted voter may have forgotten a promise that is still live.
        if quarantined {
            return Some(Answer::Quarantined);
        }
        // A voter never has live promises to two nodes, whatever their epochs. Any two majorities share a voter, so
        // this is what keeps two nodes from forwarding at once.
        let live = slot.live(now);
        if live.is_some_and(|p| p.holder != from) {
            return Some(Answer::HeldByOther);
        }

        // `release` accepts only a sequence number above `promise_seq`, so that a delayed release cannot end a newer
        // promise. Renewals may be reordered, so the number must not decrease while the promise is live. An expired
        // promise may have been another node's, whose numbers are unrelated.
        slot.promise_seq = if live.is_some() { slot.promise_seq.max(seq) } else { seq };
        debug_assert!(
            live.is_none_or(|p| p.epoch <= epoch),
            "a live promise's epoch never decreases"
        );
        slot.promise = Some(Promise { holder: from, epoch, expires_at });
        Some(Answer::Promised)
    }

    /// Handles a seal. In quarantine the remaining time is unknown, so the epoch is recorded but no reply is sent.
    fn seal(&mut self, group: GroupId, epoch: Epoch, now: Tick) -> Option<SealOutcome> {
        let quarantined = now < self.quarantined_until;
        let slot = self.slot(group, now)?;
        // A retransmitted seal may repeat the highest epoch, but an epoch that was renewed already has an owner.
        let has_owner = slot.renewed.is_some_and(|renewed| epoch <= renewed);
        if epoch < slot.highest || has_owner {
            return Some(SealOutcome::Refused { seen: slot.highest });
        }
        slot.observe_epoch(epoch);
        if quarantined {
            return None;
        }
        let left = slot.live(now).map_or(Duration::ZERO, |p| p.expires_at.since(now));
        Some(SealOutcome::Sealed { left })
    }

    /// Handles a release: ends the epoch, and expires the sender's promise.
    fn release(&mut self, from: NodeId, seq: u64, group: GroupId, epoch: Epoch, now: Tick) {
        let Some(slot) = self.slot(group, now) else { return };
        // End the epoch, so that a delayed renewal cannot revive the promise.
        slot.observe_epoch(Epoch(epoch.0.saturating_add(1)));
        let promise_seq = slot.promise_seq;
        if let Some(promise) = &mut slot.promise
            && promise.holder == from
            && promise.epoch <= epoch
            // A release that is older than the last renewal comes from an earlier process of the holder.
            && promise_seq < seq
        {
            promise.expires_at = promise.expires_at.min(now);
        }
    }

    /// Returns the group's state. If the table is full, evicts the group whose promise expired first. That group loses
    /// its epoch, as in a restart, which affects ordering but not safety.
    fn slot(&mut self, group: GroupId, now: Tick) -> Option<&mut Slot> {
        if !self.slots.contains_key(&group) && self.slots.len() >= GROUPS_MAX {
            let expired = self.slots.iter().filter(|(_, slot)| slot.live(now).is_none());
            let (_, oldest) = expired
                .map(|(id, slot)| (slot.promise.map_or(Tick::ZERO, |p| p.expires_at), *id))
                .min()?;
            self.slots.remove(&oldest);
        }
        debug_assert!(self.slots.len() <= GROUPS_MAX, "the group table is bounded");
        Some(self.slots.entry(group).or_default())
    }

    /// Returns the group's newest promise, even if expired; `None` if none was ever made.
    ///
    /// A release expires it immediately.
    #[must_use]
    pub fn promise(&self, group: GroupId) -> Option<Promise> {
        self.slots.get(&group)?.promise
    }

    /// Whether this voter has seen no renewal of the group for a whole lease; the Raft leader uses this as its failure
    /// detector. A voter that never promised the group first waits one lease after its quarantine.
    #[must_use]
    pub fn suspects(&self, group: GroupId, now: Tick) -> bool {
        let grace_until = self.quarantined_until + self.timing.lease;
        self.promise(group).map_or(grace_until, |p| p.expires_at) <= now
    }

    /// Returns the earliest time for a promise.
    #[must_use]
    pub fn quarantined_until(&self) -> Tick {
        self.quarantined_until
    }

    /// Returns the process start time.
    #[must_use]
    pub fn started_at(&self) -> Tick {
        self.started_at
    }

    /// The highest epoch seen for the group, whether renewed, sealed or released.
    #[must_use]
    pub fn highest_epoch(&self, group: GroupId) -> Epoch {
        self.slots.get(&group).map_or(Epoch(0), |s| s.highest)
    }
}

#[cfg(test)]
impl Voter {
    /// Drops the times that have no effect from `now` on, for the model check. Renewals must not be in flight.
    pub(crate) fn forget_expired(&mut self, now: Tick) {
        self.started_at = Tick::ZERO;
        self.quarantined_until = self.quarantined_until.max(now);
        for slot in self.slots.values_mut() {
            slot.promise = slot.live(now);
            slot.promise_seq = 0;
        }
    }
}

#[cfg(test)]
mod tests;
