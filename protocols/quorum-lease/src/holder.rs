//! Lease holder: renews the leases of a node's groups and computes their fence deadlines.
//!
//! A *group* is a set of subscribers that one node, its *owner*, forwards for. Raft chooses the owner, and each change
//! raises the group's *epoch*. The *fence* is a deadline in the owner's kernel, after which it stops forwarding for the
//! group. Each Raft *voter* promises a group to one node at a time, for one lease. The fence advances only as far as
//! the promises of a quorum reach, so two nodes never forward at once. The *membership* is the set of voters, and a
//! *quarantine* is a wait that outlasts any earlier promise.
//!
//! Two things keep a fence open without a quorum. A *hold* is a limited time that the Raft log has granted in advance.
//! *Continuation* is an option, under which the owner goes on while no other data node replies to its *port probes*,
//! the requests that nodes exchange on their forwarding ports.

mod continuation;
mod hold;

use crate::config::{RENEW_MIN, Timing};
use crate::membership::Membership;
use crate::wire::{Answer, GRANTS_MAX, Message};
use continuation::Continuation;
use hold::Hold;
use model::{Epoch, GroupId, NodeId, Revision, Tick};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

pub use continuation::{Others, ProbeRound};
pub use hold::HoldGrant;

/// Maximum number of renewals whose send time is tracked, across all groups. The oldest is evicted first.
pub const SENT_MAX: usize = 4_096;

/// A group without a quorum is renewed eagerly for this many [`Timing::quarantine`] periods after `acquire`. A live
/// quorum agrees within one or two; after that, fast retries do not help.
const EAGER_QUARANTINES: u32 = 3;

/// A group that is due within a quarter of the interval is batched into an outgoing renewal.
const EARLY_DIVISOR: u32 = 4;

/// A state change caused by an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The fence deadline advanced. If the fence was closed, open it.
    Deadline {
        /// The group.
        group: GroupId,
        /// The epoch at which this node owns it.
        epoch: Epoch,
        /// The fence deadline: from this time on, the node must not forward or reply.
        until: Tick,
    },
    /// No quorum will accept this epoch again. Renewals have stopped and the fence will expire.
    Lost {
        /// The group.
        group: GroupId,
        /// The reason.
        reason: LostReason,
    },
}

/// The reason a group was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostReason {
    /// So many voters have seen a newer epoch that the rest cannot form a quorum.
    Superseded {
        /// The highest epoch they have seen.
        seen: Epoch,
    },
}

/// A renewal that a voter granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Granted {
    sent_at: Tick,
    /// The latest fence deadline that the promise covers. See [`Timing`] for the safety argument.
    until: Tick,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Held {
    epoch: Epoch,
    acquired_at: Tick,
    /// The newest renewal that each voter granted.
    acked: BTreeMap<NodeId, Granted>,
    /// Voters that permanently reject this epoch, with the epoch that each has seen.
    refused: BTreeMap<NodeId, Epoch>,
    lost: bool,
    /// The fence deadline that a quorum's promises cover.
    deadline: Option<Tick>,
    due: Tick,
    hold: Option<Hold>,
    /// The fence deadline that the silence of the other data nodes covers.
    continued_until: Tick,
}

impl Held {
    fn is_open(&self, now: Tick) -> bool {
        self.deadline.is_some_and(|until| now < until)
    }

    /// Returns the latest deadline that promises, a hold or continuation cover.
    fn fence(&self) -> Tick {
        let held = self.hold.map_or(Tick::ZERO, |hold| hold.fence);
        self.deadline.unwrap_or(Tick::ZERO).max(held).max(self.continued_until)
    }
}

/// The lease holder of one node, for all groups that it owns.
///
/// `now` must come from the boot clock, which the kernel's fence uses and which keeps running across process restarts.
/// Sequence numbers derive from it, so a reply to an earlier process is never mistaken for a reply to this one.
///
/// The driver must poll [`Holder::next_wakeup`] from the start, even before any group is acquired: a membership's
/// settling time starts with the first call that passes `now`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Holder {
    me: NodeId,
    timing: Timing,
    membership: Membership,
    /// The renewal interval that each voter needs, if it has reported one.
    intervals: BTreeMap<NodeId, Duration>,
    /// Earliest time at which a closed fence may open under this membership; `None` until the next `now`.
    settled_at: Option<Tick>,
    held: BTreeMap<GroupId, Held>,
    /// The newest released or abandoned epoch of each group. It is never renewed again.
    ended: BTreeMap<GroupId, Epoch>,
    /// The revision up to which the holds of each group were given up. They are never used again.
    holds_ended: BTreeMap<GroupId, Revision>,
    /// Sequence number and send time of unexpired renewals, in order.
    sent: VecDeque<(u64, Tick)>,
    last_seq: u64,
    continuation: Option<Continuation>,
}

impl Holder {
    /// Creates a holder that owns no group. `membership` is the newest *committed* one.
    #[must_use]
    pub fn new(me: NodeId, timing: Timing, membership: Membership) -> Self {
        Self {
            me,
            timing,
            membership,
            intervals: BTreeMap::new(),
            settled_at: None,
            held: BTreeMap::new(),
            ended: BTreeMap::new(),
            holds_ended: BTreeMap::new(),
            sent: VecDeque::new(),
            last_seq: 0,
            continuation: None,
        }
    }

    /// Returns this node's ID.
    #[must_use]
    pub fn me(&self) -> NodeId {
        self.me
    }

    /// Returns the membership whose nodes receive renewals and whose acknowledgements count.
    #[must_use]
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Sets the newest *committed* membership. An open fence stays open. A closed one opens only after
    /// [`Timing::quarantine`], since another owner may still act on a membership that shares no voter with this one.
    pub fn set_membership(&mut self, membership: Membership) {
        if membership == self.membership {
            return;
        }
        let older = membership.log_index < self.membership.log_index;
        for held in self.held.values_mut() {
            if older {
                // Some acknowledgements may come from voters that know a newer membership than this one.
                held.acked.clear();
            }
            held.acked.retain(|&node, _| membership.contains(node));
            held.refused.retain(|&node, _| membership.contains(node));
        }
        self.intervals.retain(|&node, _| membership.contains(node));
        self.membership = membership;
        self.settled_at = None;
    }

    /// Starts renewing a group after this node's `Acquire` was applied. Returns `false` if that epoch or a newer one
    /// was already given up.
    ///
    /// If this node's fence is open at an older epoch, it stays open: promises are made to nodes, not to epochs.
    pub fn acquire(&mut self, group: GroupId, epoch: Epoch, now: Tick) -> bool {
        self.start_settling(now);
        if self.ended.get(&group).is_some_and(|&ended| epoch <= ended) {
            return false;
        }
        let previous = self.held.get(&group);
        if let Some(held) = previous
            && epoch <= held.epoch
        {
            return epoch == held.epoch;
        }
        let held = Held {
            epoch,
            acquired_at: now,
            acked: BTreeMap::new(),
            refused: BTreeMap::new(),
            lost: false,
            deadline: previous.and_then(|held| held.deadline),
            due: now,
            hold: None,
            continued_until: previous.map_or(Tick::ZERO, |held| held.continued_until),
        };
        self.held.insert(group, held);
        true
    }

    /// Releases a group and returns the message to send to all voters; `None` if the group is not held.
    ///
    /// The caller must close the fence *first*, and its last frame must have been transmitted.
    pub fn release(&mut self, group: GroupId, now: Tick) -> Option<Message> {
        self.start_settling(now);
        let held = self.held.remove(&group)?;
        self.end(group, held.epoch);
        Some(Message::Release { seq: self.next_seq(now), group, epoch: held.epoch })
    }

    /// Drops a group that a newer `Acquire` gave to another node. The voters' promises are left to expire.
    pub fn abandon(&mut self, group: GroupId) {
        if let Some(held) = self.held.remove(&group) {
            self.end(group, held.epoch);
        }
    }

    fn end(&mut self, group: GroupId, epoch: Epoch) {
        let ended = self.ended.entry(group).or_insert(epoch);
        *ended = epoch.max(*ended);
    }

    /// Returns the renewals that are due, each to be sent to every voter, this node included.
    ///
    /// `now` counts as their send time and must be read before they are sent, never after.
    pub fn step(&mut self, now: Tick) -> Vec<Message> {
        self.start_settling(now);
        // An acknowledgement of a renewal that is a whole lease old could not advance a fence any more.
        while let Some(&(_, sent_at)) = self.sent.front()
            && sent_at + self.timing.lease <= now
        {
            self.sent.pop_front();
        }
        if !self.held.values().any(|held| !held.lost && held.due <= now) {
            return Vec::new();
        }

        // A voter with a shorter lease needs renewals more often, so they follow the shortest interval. Groups that are
        // nearly due join the same message. A lost group is not renewed, since no quorum will accept its epoch again.
        let renew = self.intervals.values().copied().fold(self.timing.renew, Duration::min);
        let early = now + renew / EARLY_DIVISOR;
        let mut due = Vec::new();
        for (&group, held) in &mut self.held {
            if held.lost || held.due > early {
                continue;
            }
            // A newly acquired group is renewed eagerly until a quorum has opened its fence. The fence may also be open
            // from this node's previous epoch, while no voter has granted the new epoch yet.
            let eager_until = held.acquired_at + self.timing.quarantine() * EAGER_QUARANTINES;
            let awaits_quorum = held.acked.is_empty() || !held.is_open(now);
            let pause = if awaits_quorum && now < eager_until {
                Timing { renew, ..self.timing }.eager()
            } else {
                renew
            };
            held.due = now + pause;
            due.push((group, held.epoch));
        }

        // One message has room for `GRANTS_MAX` groups.
        due.chunks(GRANTS_MAX).map(|grants| self.renewal(grants, now)).collect()
    }

    /// Builds one renewal and records its send time, from which the fence deadline will count.
    fn renewal(&mut self, grants: &[(GroupId, Epoch)], now: Tick) -> Message {
        let seq = self.next_seq(now);
        if self.sent.len() >= SENT_MAX {
            self.sent.pop_front();
        }
        debug_assert!(
            self.sent.back().is_none_or(|&(last, _)| last <= seq),
            "`sent` must stay sorted for `on_ack`"
        );
        self.sent.push_back((seq, now));
        Message::Renew { seq, grants: grants.to_vec() }
    }

    /// Processes a voter's acknowledgement. Late, duplicate and unrelated ones have no effect.
    pub fn on_ack(&mut self, from: NodeId, msg: &Message, now: Tick) -> Vec<Event> {
        self.start_settling(now);
        let Message::RenewAck { seq, membership_index, results, terms } = msg else {
            return Vec::new();
        };
        // Without the renewal's send time, its promise cannot be dated. The renewal has expired, was evicted, or was
        // sent by an earlier process.
        let Ok(i) = self.sent.binary_search_by_key(seq, |&(seq, _)| seq) else { return Vec::new() };
        let (_, sent_at) = self.sent[i];
        if !self.membership.contains(from) {
            return Vec::new();
        }

        // A promise counts from the renewal's send time, which is certainly before the voter began to count, and for
        // the shorter of the voter's timing and ours. A voter that reports no terms has our timing.
        let terms = terms.unwrap_or(self.timing.terms());
        let granted =
            Granted { sent_at, until: sent_at + terms.open_for.min(self.timing.open_for()) };
        self.follow_interval(from, terms.renew.max(RENEW_MIN), sent_at);

        // A voter that knows a newer membership may be part of a majority that is disjoint from ours.
        let counts = *membership_index <= self.membership.log_index;
        let settled = self.settled_at.is_some_and(|at| at <= now);
        // Always true without continuation.
        let is_announced = self.is_announced(now);
        let mut events = Vec::new();
        for &(group, epoch, answer) in results {
            let Some(held) = self.held.get_mut(&group) else { continue };
            // The answer belongs to an earlier ownership of the group.
            if held.epoch != epoch || sent_at < held.acquired_at {
                continue;
            }
            match answer {
                Answer::Promised if counts => {
                    // Acknowledgements can arrive out of order, so keep the newest.
                    let newest = held.acked.entry(from).or_insert(granted);
                    *newest = granted.max(*newest);
                    // The latest time that the promises of a whole quorum cover; `None` until a quorum has promised.
                    let until = self.membership.quorum_best(|n| Some(held.acked.get(&n)?.until));
                    let Some(until) = until else { continue };
                    // The quorum's promises have expired, or cover no more than the current deadline.
                    if until <= now || held.deadline >= Some(until) {
                        continue;
                    }
                    // A closed fence stays closed for one quarantine after this node has learned a membership, since
                    // another owner may still act on a membership that shares no voter with ours.
                    if !settled && !held.is_open(now) {
                        continue;
                    }
                    // With continuation, another owner may forward without a quorum. A closed fence stays closed until
                    // this node has answered port probes for long enough to have stopped that owner.
                    let before = held.fence();
                    if !is_announced && before <= now {
                        continue;
                    }

                    held.deadline = Some(until);
                    // A hold takes effect only once a quorum has granted a renewal that was sent after the hold was
                    // committed. Those promises outlast any that an earlier owner could still use.
                    let newest = self.membership.quorum_best(|n| Some(held.acked.get(&n)?.sent_at));
                    if let Some(hold) = &mut held.hold {
                        hold.on_quorum(newest);
                    }
                    // A hold or continuation may have moved the fence further already.
                    if until > before {
                        events.push(Event::Deadline { group, epoch, until });
                    }
                }
                Answer::EpochTooLow { seen } => {
                    // This refusal is final. The group is lost once the remaining voters cannot form a quorum.
                    held.refused.insert(from, seen);
                    let possible = self.membership.has_quorum(|n| !held.refused.contains_key(&n));
                    if !possible && !held.lost {
                        held.lost = true;
                        let seen = held.refused.values().copied().max().unwrap_or(seen);
                        events.push(Event::Lost { group, reason: LostReason::Superseded { seen } });
                    }
                }
                // These refusals are temporary, and a promise under a newer membership does not count.
                Answer::Promised | Answer::HeldByOther | Answer::Quarantined => {}
            }
        }
        events
    }

    /// Renews at least as often as `voter` needs, starting with the renewal after the one sent at `sent_at`.
    fn follow_interval(&mut self, voter: NodeId, interval: Duration, sent_at: Tick) {
        if interval >= self.timing.renew {
            self.intervals.remove(&voter);
        } else if self.intervals.insert(voter, interval) != Some(interval) {
            for held in self.held.values_mut() {
                held.due = held.due.min(sent_at + interval);
            }
        }
    }

    /// Inspects a message for this node's voter before the voter handles it. Returns the held groups that another node
    /// is renewing at a newer epoch. The caller releases these first, so that the voter grants the renewal immediately.
    ///
    /// A `Release` makes the renewal of a group that waits for it due now. A planned switchover therefore waits only
    /// for datagrams, never for a timer.
    pub fn snoop(&mut self, from: NodeId, msg: &Message, now: Tick) -> Vec<GroupId> {
        match msg {
            Message::Renew { grants, .. } if from != self.me => {
                let mut superseded = Vec::new();
                for &(group, epoch) in grants {
                    if self.epoch(group).is_some_and(|own| own < epoch) {
                        superseded.push(group);
                    }
                }
                return superseded;
            }
            Message::Release { group, epoch, .. } => {
                if let Some(held) = self.held.get_mut(group)
                    && held.epoch > *epoch
                    && !held.is_open(now)
                {
                    held.due = held.due.min(now);
                }
            }
            Message::Renew { .. }
            | Message::RenewAck { .. }
            | Message::Seal { .. }
            | Message::SealAck { .. } => {}
        }
        Vec::new()
    }

    /// Returns the deadline that the fence should have.
    #[must_use]
    pub fn fence(&self, group: GroupId) -> Tick {
        self.held.get(&group).map_or(Tick::ZERO, Held::fence)
    }

    /// Returns the fence deadline that a quorum's promises cover.
    #[must_use]
    pub fn deadline(&self, group: GroupId) -> Option<Tick> {
        self.held.get(&group)?.deadline
    }

    /// Returns the voters that have promised nothing for a whole lease, each with the time since which it is silent. A
    /// voter appears once for each group.
    pub fn silent_voters(&self, now: Tick) -> impl Iterator<Item = (NodeId, Tick)> + '_ {
        let last_promises = self.held.values().flat_map(move |held| {
            // A voter that has just joined has had no chance to answer.
            let start = held.acquired_at.max(self.settled_at.unwrap_or(now));
            self.membership.voters.iter().flatten().map(move |node| {
                let last = held.acked.get(node).map_or(start, |granted| granted.sent_at);
                (*node, last)
            })
        });
        last_promises.filter(move |(_, at)| *at + self.timing.lease <= now)
    }

    /// The epoch at which this node holds the group.
    #[must_use]
    pub fn epoch(&self, group: GroupId) -> Option<Epoch> {
        self.held.get(&group).map(|held| held.epoch)
    }

    /// Returns the earliest time at which a closed fence may open; `None` until the first call that passes `now`.
    ///
    /// Before then the node could not serve a group, so it is not yet a good candidate.
    #[must_use]
    pub fn settled_at(&self) -> Option<Tick> {
        self.settled_at
    }

    /// Returns when [`Holder::step`] is next due. A past time means immediately.
    #[must_use]
    pub fn next_wakeup(&self) -> Option<Tick> {
        if self.settled_at.is_none() {
            return Some(Tick::ZERO);
        }
        self.held.values().filter(|held| !held.lost).map(|held| held.due).min()
    }

    /// Starts the quarantine of a new membership, unless it has started already.
    fn start_settling(&mut self, now: Tick) {
        self.settled_at.get_or_insert(now + self.timing.quarantine());
    }

    fn next_seq(&mut self, now: Tick) -> u64 {
        self.last_seq = now.as_ns().max(self.last_seq.saturating_add(1));
        self.last_seq
    }
}

#[cfg(test)]
impl Holder {
    /// Drops the times that have no effect from `now` on, for the model check. Renewals must not be in flight.
    pub(crate) fn forget_expired(&mut self, now: Tick) {
        self.sent.clear();
        self.last_seq = 0;
        self.settled_at = self.settled_at.max(Some(now));
        for held in self.held.values_mut() {
            held.acked.retain(|_, last| now < last.sent_at + self.timing.lease);
            held.deadline = held.deadline.filter(|until| now < *until);
            held.acquired_at = now;
            held.due = now;
        }
    }
}

#[cfg(test)]
mod tests;
