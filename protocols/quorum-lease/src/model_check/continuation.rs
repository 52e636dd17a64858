//! Exhaustive check of continuation: an owner that has lost its quorum, and a standby that has one.
//!
//! In each clock tick, each node makes a round of probes or stalls, in either order. The standby announces itself or not,
//! and the voters promise to it as soon as the owner's promises have expired. A probe arrives within its tick.

use super::{EXCLUSIVE, GROUP, START, TICK, id};
use crate::{Answer, Event, Holder, Membership, Message, Others, ProbeRound, Timing};
use model::{Epoch, Tick};
use stateright::{Checker as _, Model, Property};
use std::time::Duration;

const TIMING: Timing =
    Timing { renew: TICK, lease: Duration::from_millis(50), margin: Duration::ZERO, drift_ppm: 0 };
/// Long enough for the standby to wait, and then to open its fence.
const END: Tick = Tick::from_ms(260);
const OWNER: usize = 0;
const STANDBY: usize = 1;

/// A mistake of the driver, or a broken assumption, that the check must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    StandbyDoesNotWait,
    AnnouncedWithoutReplying,
    ProbesLost,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Pair {
    now: Tick,
    holders: [Holder; 2],
    fences: [Tick; 2],
    /// Whether each node has made its round in this tick.
    has_run: [bool; 2],
    /// Whether the standby's socket holds a request, and the owner's a reply that announces the standby.
    in_socket: [bool; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Tick,
    OwnerRound,
    StandbyRound { is_announced: bool },
    Promise,
}

impl Pair {
    fn move_fence(&mut self, node: usize, events: &[Event]) {
        for event in events {
            if let Event::Deadline { until, .. } = event {
                self.fences[node] = *until;
            }
        }
    }

    fn round(&mut self, node: usize, is_announced: bool, others: Others) {
        let round = ProbeRound { began_at: self.now, ended_at: self.now, is_announced, others };
        let events = self.holders[node].on_probe_round(round, self.now);
        self.move_fence(node, &events);
        self.has_run[node] = true;
    }

    /// Lets the only voter grant the node's renewal.
    fn promise(&mut self, node: usize) -> Option<()> {
        let holder = &mut self.holders[node];
        holder.acquire(GROUP, Epoch(1), self.now);
        let Message::Renew { seq, .. } = holder.step(self.now).pop()? else { return None };
        let results = vec![(GROUP, Epoch(1), Answer::Promised)];
        let ack = Message::RenewAck { seq, membership_index: 1, results, terms: None };
        let events = holder.on_ack(id(2), &ack, self.now);
        self.move_fence(node, &events);
        (!events.is_empty()).then_some(())
    }
}

struct Continuation(Option<Bug>);

impl Model for Continuation {
    type State = Pair;
    type Action = Action;

    fn init_states(&self) -> Vec<Pair> {
        let holders = [OWNER, STANDBY].map(|node| {
            let mut holder = Holder::new(id(node), TIMING, Membership::uniform(1, [id(2)]));
            holder.step(Tick::ZERO);
            holder
        });
        let (fences, has_run, in_socket) = Default::default();
        let mut pair = Pair { now: START, holders, fences, has_run, in_socket };
        pair.promise(OWNER);
        pair.holders[OWNER].enable_continuation();
        if self.0 != Some(Bug::StandbyDoesNotWait) {
            pair.holders[STANDBY].enable_continuation();
        }
        vec![pair]
    }

    fn actions(&self, state: &Pair, actions: &mut Vec<Action>) {
        let mut allow = |action, allowed: bool| actions.extend(allowed.then_some(action));
        // The owner's rounds change nothing that matters once its fence has closed; `holder/tests.rs` checks that.
        allow(Action::Tick, state.now < END && state.now < state.fences[OWNER]);
        allow(Action::OwnerRound, !state.has_run[OWNER]);
        for is_announced in [false, true] {
            allow(Action::StandbyRound { is_announced }, !state.has_run[STANDBY]);
        }
        allow(Action::Promise, state.now >= START + TIMING.lease);
    }

    fn next_state(&self, state: &Pair, action: Action) -> Option<Pair> {
        let mut next = state.clone();
        match action {
            Action::Tick => (next.now, next.has_run) = (state.now + TICK, [false; 2]),
            Action::OwnerRound => {
                let has_reply = std::mem::take(&mut next.in_socket[OWNER]);
                next.round(OWNER, true, if has_reply { Others::Present } else { Others::Silent });
                next.in_socket[STANDBY] = self.0 != Some(Bug::ProbesLost);
            }
            Action::StandbyRound { is_announced } => {
                next.in_socket[OWNER] |=
                    std::mem::take(&mut next.in_socket[STANDBY]) && is_announced;
                let is_misreported = self.0 == Some(Bug::AnnouncedWithoutReplying);
                next.round(STANDBY, is_announced || is_misreported, Others::Present);
            }
            Action::Promise => next.promise(STANDBY)?,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let exclusive = |_: &Self, s: &Pair| s.fences.iter().any(|fence| *fence <= s.now);
        let continues = |_: &Self, s: &Pair| s.now == END && s.fences[OWNER] > END;
        let mut properties = vec![Property::always(EXCLUSIVE, exclusive)];
        if self.0.is_none() {
            properties.push(Property::sometimes("the owner continues to the end", continues));
        }
        properties
    }
}

#[test]
fn an_owner_that_continues_has_stopped_before_the_standby_starts() {
    let checked = Continuation(None).checker().spawn_dfs().join();
    println!("{} states", checked.unique_state_count());
    checked.assert_properties();
}

#[test]
fn each_planted_bug_opens_two_fences() {
    for bug in [Bug::StandbyDoesNotWait, Bug::AnnouncedWithoutReplying, Bug::ProbesLost] {
        let checked = Continuation(Some(bug)).checker().spawn_dfs().join();
        assert!(checked.discovery(EXCLUSIVE).is_some(), "{bug:?} was not found");
    }
}
