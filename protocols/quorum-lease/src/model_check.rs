//! Exhaustive check of the real [`Holder`] and [`Voter`] with stateright: two fences are never open at once.
//!
//! Two data nodes and a witness run for a few clock ticks. Every order of these is explored: renewals that are
//! reordered, repeated or lost, a node that never learns that it was replaced, a restart, a release, changes of
//! owner, and a hold that is given up or expires. The Raft log is ideal, membership is fixed, clocks do not drift, and a
//! message arrives within its tick or never. The seeded simulations cover membership, drift and longer delays.

mod continuation;

use crate::{Event, HoldGrant, Holder, Membership, Message, Timing, Voter};
use model::{Epoch, GroupId, NodeId, Revision, Tick};
use stateright::{Checker as _, Model, Property};
use std::time::Duration;

const GROUP: GroupId = GroupId(1);
const TICK: Duration = Duration::from_millis(10);
const TIMING: Timing =
    Timing { renew: TICK, lease: Duration::from_millis(20), margin: Duration::ZERO, drift_ppm: 0 };
const HOLD: Duration = Duration::from_millis(40);
const START: Tick = Tick::from_ms(100);
const END: Tick = Tick::from_ms(130);
const EXCLUSIVE: &str = "at most one fence is open";

/// A mistake of the driver that the check must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    NoQuarantine,
    HoldForgottenAtRestart,
    HoldExpiresEarly,
    OwnerChangesDuringHold,
    FenceKeptAfterHold,
    FenceKeptAfterRelease,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct DataNode {
    holder: Holder,
    /// The deadline in the kernel, which outlives the process.
    fence: Tick,
    /// The last renewal or release of this tick. It can reach each voter any number of times.
    sent: Option<Message>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Cluster {
    now: Tick,
    nodes: [DataNode; 2],
    voters: [Voter; 3],
    /// The committed epoch. Node 0 owns the odd ones and node 1 the even ones.
    epoch: Epoch,
    /// Whether the owner has applied its `Acquire`.
    applied: bool,
    /// When the committed hold expires.
    hold: Option<Tick>,
    /// The epoch of the hold in each node's log.
    logged: [Option<Epoch>; 3],
    restarted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick,
    Release(usize),
    Deliver {
        from: usize,
        to: usize,
    },
    Restart(usize),
    ChangeOwner,
    Apply,
    /// The owner commits a hold, with this node as the rest of the majority.
    Hold(usize),
    GiveUpHold,
    ExpireHold,
}

fn id(index: usize) -> NodeId {
    NodeId(index as u64 + 1)
}

fn holder(index: usize, started: Tick) -> Holder {
    let mut holder = Holder::new(id(index), TIMING, Membership::uniform(1, (0..3).map(id)));
    holder.step(started);
    holder
}

impl Cluster {
    fn owner(&self) -> usize {
        usize::from(self.epoch.0.is_multiple_of(2))
    }

    fn deliver(&mut self, from: usize, to: usize) -> Option<()> {
        let message = self.nodes[from].sent.as_ref()?;
        if let Some(ack) = self.voters[to].on_message(id(from), message, self.now) {
            let events = self.nodes[from].holder.on_ack(id(to), &ack, self.now);
            self.nodes[from].move_fence(&events);
        }
        Some(())
    }

    fn renew(&mut self, from: usize) {
        let node = &mut self.nodes[from];
        node.sent = node.holder.step(self.now).pop();
        let events = node.holder.step_holds(self.now);
        node.move_fence(&events);
        self.deliver(from, from);
    }

    fn commit_hold(&mut self, other: usize) {
        let (owner, epoch, now) = (self.owner(), self.epoch, self.now);
        for node in [owner, other] {
            self.logged[node] = Some(epoch);
            self.voters[node].observe_hold(GROUP, epoch, now);
        }
        self.hold = Some(now + HOLD);
        let (revision, duration) = (Revision(1), HOLD);
        let grant = HoldGrant { group: GROUP, epoch, revision, proposed_at: now, duration };
        self.nodes[owner].holder.hold(grant, now);
    }

    fn restart(&mut self, node: usize, bug: Option<Bug>) {
        let skipped = if bug == Some(Bug::NoQuarantine) { TIMING.lease } else { Duration::ZERO };
        self.restarted = true;
        self.voters[node] = Voter::new(self.now - skipped, TIMING);
        if let Some(epoch) = self.logged[node].filter(|_| bug != Some(Bug::HoldForgottenAtRestart))
        {
            self.voters[node].observe_hold(GROUP, epoch, self.now);
        }
        if let Some(data) = self.nodes.get_mut(node) {
            data.holder = holder(node, self.now);
        }
    }
}

impl DataNode {
    fn move_fence(&mut self, events: &[Event]) {
        for event in events {
            if let Event::Deadline { until, .. } = event {
                self.fence = *until;
            }
        }
    }
}

struct Lease {
    bug: Option<Bug>,
    last_epoch: Epoch,
}

impl Lease {
    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

impl Model for Lease {
    type State = Cluster;
    type Action = Action;

    fn init_states(&self) -> Vec<Cluster> {
        let node = |i| DataNode { holder: holder(i, Tick::ZERO), fence: Tick::ZERO, sent: None };
        let mut nodes = [0, 1].map(node);
        nodes[0].holder.acquire(GROUP, Epoch(1), START);
        let mut cluster = Cluster {
            now: START,
            nodes,
            voters: [(); 3].map(|()| Voter::new(Tick::ZERO, TIMING)),
            epoch: Epoch(1),
            applied: true,
            hold: None,
            logged: [None; 3],
            restarted: false,
        };
        cluster.renew(0);
        vec![cluster]
    }

    fn actions(&self, state: &Cluster, actions: &mut Vec<Action>) {
        let mut allow = |action, allowed: bool| actions.extend(allowed.then_some(action));
        allow(Action::Tick, state.now < END);
        for from in 0..2 {
            allow(Action::Release(from), from != state.owner());
            (0..3).for_each(|to| allow(Action::Deliver { from, to }, to != from));
        }
        // In the last tick, neither a hold nor a restart can open a fence any more.
        let may_hold = state.applied && state.logged == [None; 3] && state.now < END;
        for node in 0..3 {
            allow(Action::Restart(node), !state.restarted && state.now < END);
            allow(Action::Hold(node), may_hold && node != state.owner());
        }
        let is_free = state.hold.is_none() || self.has(Bug::OwnerChangesDuringHold);
        allow(Action::ChangeOwner, is_free && state.epoch < self.last_epoch);
        allow(Action::Apply, !state.applied);
        allow(Action::GiveUpHold, state.hold.is_some());
        let early = if self.has(Bug::HoldExpiresEarly) { TICK } else { Duration::ZERO };
        allow(Action::ExpireHold, state.hold.is_some_and(|end| end <= state.now + early));
    }

    fn next_state(&self, state: &Cluster, action: Action) -> Option<Cluster> {
        let (mut next, now, owner) = (state.clone(), state.now, state.owner());
        match action {
            Action::Tick => {
                next.now = now + TICK;
                // Merges states that differ only in what has expired; without this there are too many.
                for node in &mut next.nodes {
                    node.holder.forget_expired(next.now);
                    node.fence = node.fence.max(next.now);
                }
                next.voters.iter_mut().for_each(|voter| voter.forget_expired(next.now));
                next.hold = next.hold.map(|end| end.max(next.now));
                (0..2).for_each(|node| next.renew(node));
            }
            Action::Release(from) => {
                let node = &mut next.nodes[from];
                node.sent = Some(node.holder.release(GROUP, now)?);
                if !self.has(Bug::FenceKeptAfterRelease) {
                    node.fence = Tick::ZERO;
                }
                next.deliver(from, from)?;
            }
            Action::Deliver { from, to } => next.deliver(from, to)?,
            Action::Restart(node) => next.restart(node, self.bug),
            Action::ChangeOwner => (next.epoch, next.applied) = (state.epoch.next(), false),
            Action::Apply => {
                next.applied = next.nodes[owner].holder.acquire(GROUP, state.epoch, now);
                next.renew(owner);
            }
            Action::Hold(other) => next.commit_hold(other),
            Action::GiveUpHold => {
                // A restarted node waits for the fence of its former process to close.
                (state.voters[owner].quarantined_until() <= now).then_some(())?;
                let node = &mut next.nodes[owner];
                node.holder.end_hold(GROUP, Revision(1));
                if !self.has(Bug::FenceKeptAfterHold) {
                    node.fence = node.holder.fence(GROUP);
                }
                next.hold = None;
            }
            Action::ExpireHold => next.hold = None,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let exclusive = |_: &Self, s: &Cluster| s.nodes.iter().any(|node| node.fence <= s.now);
        let by_hold = |_: &Self, s: &Cluster| {
            let has_no_quorum = |node: &DataNode| node.holder.deadline(GROUP) <= Some(s.now);
            s.hold.is_some()
                && !s.restarted
                && s.nodes.iter().any(|n| n.fence > s.now && has_no_quorum(n))
        };
        let mut properties = vec![Property::always(EXCLUSIVE, exclusive)];
        if self.bug.is_none() {
            properties.push(Property::sometimes("a hold keeps a fence open", by_hold));
        }
        properties
    }
}

fn check_until(last_epoch: Epoch) {
    let checked = Lease { bug: None, last_epoch }.checker().spawn_dfs().join();
    println!("{} states", checked.unique_state_count());
    checked.assert_properties();
}

#[test]
fn two_fences_are_never_open_with_one_change_of_owner() {
    check_until(Epoch(2));
}

#[test]
fn long_run_two_fences_are_never_open_with_two_changes_of_owner() {
    check_until(Epoch(3));
}

#[test]
fn long_run_each_planted_bug_opens_two_fences() {
    use Bug::*;
    for bug in [
        NoQuarantine,
        HoldForgottenAtRestart,
        HoldExpiresEarly,
        OwnerChangesDuringHold,
        FenceKeptAfterHold,
        FenceKeptAfterRelease,
    ] {
        let checked = Lease { bug: Some(bug), last_epoch: Epoch(3) }.checker().spawn_dfs().join();
        println!("{bug:?}: {} states", checked.unique_state_count());
        assert!(checked.discovery(EXCLUSIVE).is_some(), "{bug:?} was not found");
    }
}
