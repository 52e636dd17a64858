//! Delta tracking for counter reports: each peer gets what changed since its last acknowledgement. No I/O and no clock.

use context::peer::counters::{Frame, RECORDS_MAX, Record};
use dataplane::Counters;
use model::{Epoch, GroupId, NodeId, Revision, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// The epoch and non-zero session counters of each group that this node owns.
pub type Owned = BTreeMap<GroupId, (Epoch, BTreeMap<SessionId, Counters>)>;

/// A group's latest values, each with the round in which it last changed.
#[derive(Debug)]
struct Rows {
    epoch: Epoch,
    values: BTreeMap<SessionId, (Counters, u64)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    /// The last round that the peer acknowledged.
    confirmed: u64,
    incarnation: Option<u64>,
    busy: bool,
}

/// The frames to send to one peer in one round.
#[derive(Debug, PartialEq, Eq)]
pub struct Pass {
    /// The peer.
    pub to: NodeId,
    /// The round that its acknowledgement covers.
    pub round: u64,
    /// The frames in order. There is at least one per group, so that a peer's restart is detected.
    pub frames: Vec<Frame>,
}

/// The result of a pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All frames were acknowledged, by these incarnations of the peer.
    Confirmed(BTreeSet<u64>),
    /// A frame was not acknowledged.
    Failed,
}

/// The sender's state for all peers.
#[derive(Debug, Default)]
pub struct Outbox {
    round: u64,
    groups: BTreeMap<GroupId, Rows>,
    peers: BTreeMap<NodeId, Peer>,
}

impl Outbox {
    /// Starts a round with the current values of all groups that this node owns.
    pub fn round(&mut self, owned: Owned) {
        self.round += 1;
        self.groups.retain(|group, _| owned.contains_key(group));
        for (group, (epoch, values)) in owned {
            let rows = self.groups.entry(group).or_insert(Rows { epoch, values: BTreeMap::new() });
            if rows.epoch != epoch {
                // Another node may have owned the group in between, so resend everything.
                *rows = Rows { epoch, values: BTreeMap::new() };
            }
            let old = std::mem::take(&mut rows.values);
            rows.values = values
                .into_iter()
                .map(|(id, value)| {
                    let changed_in = match old.get(&id) {
                        Some((was, round)) if *was == value => *round,
                        Some(_) | None => self.round,
                    };
                    (id, (value, changed_in))
                })
                .collect();
        }
    }

    /// Returns a pass for each of `nodes` that has none in flight.
    pub fn passes(&mut self, nodes: &BTreeSet<NodeId>, revision: Revision) -> Vec<Pass> {
        self.peers.retain(|node, _| nodes.contains(node));
        let mut passes = Vec::new();
        if self.groups.is_empty() {
            return passes;
        }
        for &to in nodes {
            let peer = self.peers.entry(to).or_default();
            if peer.busy {
                continue;
            }
            peer.busy = true;
            let mut frames = Vec::new();
            for (&group, rows) in &self.groups {
                let updated = rows.values.iter().filter(|(_, (_, round))| *round > peer.confirmed);
                let records: Vec<Record> =
                    updated.map(|(id, (value, _))| Record::new(*id, *value)).collect();
                frames.extend(frames_of(group, rows.epoch, revision, false, &records));
            }
            passes.push(Pass { to, round: self.round, frames });
        }
        passes
    }

    /// Records the result of a pass.
    pub fn ended(&mut self, to: NodeId, round: u64, outcome: &Outcome) {
        let Some(peer) = self.peers.get_mut(&to) else { return };
        peer.busy = false;
        let Outcome::Confirmed(incarnations) = outcome else { return };
        // A peer that restarted before or during the pass has lost what it acknowledged, and gets everything again.
        let restarted_before =
            peer.incarnation.is_some_and(|was| incarnations.iter().any(|now| *now != was));
        let restarted_during = incarnations.len() > 1;
        peer.confirmed = if restarted_before || restarted_during { 0 } else { round };
        peer.incarnation = if restarted_during { None } else { incarnations.last().copied() };
    }
}

/// Splits records into frames. No records yield one empty frame.
#[must_use]
pub fn frames_of(
    group: GroupId,
    epoch: Epoch,
    revision: Revision,
    last: bool,
    records: &[Record],
) -> Vec<Frame> {
    let frame =
        |records: &[Record]| Frame { group, epoch, revision, last, records: records.to_vec() };
    if records.is_empty() {
        return vec![frame(&[])];
    }
    records.chunks(RECORDS_MAX).map(frame).collect()
}
