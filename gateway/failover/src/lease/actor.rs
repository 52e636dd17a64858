//! The lease thread: drives the `quorum_lease` state machines and moves the kernel's fence.
//!
//! A node forwards for a subscriber group only while its fence, a deadline in the kernel, lies ahead. The epoch counts
//! the group's owners. Every node plays three roles:
//!
//! - The holder renews the leases of this node's groups. Each quorum of acknowledgements advances the fence.
//! - The voter promises a group to one node at a time, for the length of a lease.
//! - A sealer, on the Raft leader, makes a quorum refuse older epochs and waits out their promises before a takeover.
//!
//! A hold lets the owner forward for a limited time without renewals. The Raft log grants it, or an operator forces it.
//! A planted `Bug` is a deliberate fault with which the simulation tests its own checks; `bngd` never has one.

use super::fence_gaps::FenceGaps;
use super::net::Transport;
use crate::lease::Settings;
use context::clock;
use context::lease::{Command, LeaseStatus};
use model::{Epoch, GroupId, NodeId, Revision, Tick};
use platform::Bug;
use quorum_lease::{Event, Holder, Membership, Message, Promise, SealState, Sealer, Timing, Voter};
use raft_store::LoggedHolds;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{debug, info, warn};

struct Seal {
    sealer: Sealer,
    done: oneshot::Sender<Result<(), Epoch>>,
}

pub(super) struct Actor {
    me: NodeId,
    timing: Timing,
    membership: Membership,
    logged_membership: Arc<AtomicU64>,
    logged_holds: LoggedHolds,
    hold_ended_at: Option<Tick>,
    newest_index: u64,
    voter: Voter,
    holder: Holder,
    seals: BTreeMap<GroupId, Seal>,
    seal_seq: u64,
    open: BTreeMap<GroupId, (Epoch, Tick)>,
    gaps: FenceGaps,
    transport: Transport,
    fence: Arc<dyn Fn(GroupId, Tick) + Send + Sync>,
    publish: watch::Sender<LeaseStatus>,
    groups: BTreeSet<GroupId>,
}

impl Actor {
    pub(super) fn new(
        settings: &Settings,
        transport: Transport,
        publish: watch::Sender<LeaseStatus>,
    ) -> Self {
        // The voters are unknown until the first `Command::Membership`.
        let empty = Membership::default();
        let mut voter = Voter::new(clock::now(), settings.timing);
        // Promises are kept only in memory, so a new voter makes none until those of the previous process have expired.
        // That process may have used a longer lease.
        voter.extend_quarantine(settings.previous_lease);
        let mut holder = Holder::new(settings.me, settings.timing, empty.clone());
        // With `without_quorum = "continue"`, an open fence stays open while the port probes find the other data nodes
        // silent.
        if settings.continues {
            holder.enable_continuation();
        }
        Self {
            me: settings.me,
            timing: settings.timing,
            voter,
            holder,
            membership: empty,
            logged_membership: settings.logged_membership.clone(),
            logged_holds: settings.logged_holds.clone(),
            hold_ended_at: None,
            newest_index: 0,
            seals: BTreeMap::new(),
            // Starting from the clock keeps the numbers apart from those of the previous process.
            seal_seq: clock::now().as_ns(),
            open: BTreeMap::new(),
            gaps: FenceGaps::new(settings.timing),
            transport,
            fence: settings.fence.clone(),
            publish,
            groups: BTreeSet::new(),
        }
    }

    pub(super) async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Command>) {
        loop {
            let wake = self.next_wakeup();
            tokio::select! {
                biased;
                datagram = self.transport.recv() => match datagram {
                    Some((from, bytes)) => self.on_datagram(from, &bytes),
                    None => return,
                },
                command = inbox.recv() => match command {
                    Some(command) => self.on_command(command),
                    None => return,
                },
                () = clock::until(wake) => {}
            }
            self.on_time();
            self.publish();
        }
    }

    fn on_command(&mut self, command: Command) {
        let now = clock::now();
        match command {
            Command::Peers(peers) => self.transport.set_peers(&peers),
            Command::Membership { newest_index, committed } => {
                // Quorums are counted in the committed membership. The voter reports the index of the newest one,
                // committed or not. A holder with an older one then discounts the vote, because the new voters could
                // form a majority that is disjoint from its own.
                self.newest_index = newest_index;
                self.holder.set_membership(committed.clone());
                self.membership = committed;
            }
            Command::Groups(groups) => {
                // `gaps` measures how long each group was not served during a change of owner, for the outage reports.
                self.gaps.retain(&groups);
                self.groups = groups;
            }
            Command::Acquire { group, epoch } => {
                // A released epoch is never resumed, because another node may have been promised the group since.
                if !self.holder.acquire(group, epoch, now) {
                    debug!(%group, %epoch, "this epoch was already released");
                }
            }
            Command::Release { group } => self.release(group, now),
            Command::Hold(grant) => self.holder.hold(grant, now),
            Command::ProbeRound(round) => {
                for event in self.holder.on_probe_round(round, now) {
                    self.on_event(event);
                }
            }
            Command::ForceHold { group, epoch, until, done } => {
                // The caller may have stopped waiting.
                let _ = done.send(self.force_hold(group, epoch, until, now));
            }
            Command::EndHold { group, revision, done } => {
                let _ = done.send(self.end_hold(group, revision, now));
            }
            Command::Seal { group, epoch, done } => {
                // The sequence number tells this seal's acknowledgements from those of an earlier one.
                self.seal_seq += 1;
                let sealer = Sealer::new(
                    group,
                    epoch,
                    self.membership.clone(),
                    self.seal_seq,
                    now,
                    self.timing,
                );
                // This replaces an earlier seal of the group, whose caller sees its channel close.
                self.seals.insert(group, Seal { sealer, done });
            }
            // The caller may have stopped waiting.
            Command::Ping { done } => drop(done.send(())),
        }
    }

    fn on_datagram(&mut self, from: NodeId, bytes: &[u8]) {
        match Message::decode(bytes) {
            Ok(mut message) => {
                if let Message::RenewAck { terms: Some(terms), .. } = &mut message
                    && Bug::ProfilesAssumedEqual.is_planted()
                {
                    terms.open_for = self.timing.open_for();
                }
                self.on_message(from, &message);
            }
            Err(error) => warn!(%from, label = error.label(), %error, "lease datagram refused"),
        }
    }

    /// Passes a message to this node's voter, holder or sealer. `from` may be this node.
    fn on_message(&mut self, from: NodeId, message: &Message) {
        let now = clock::now();
        match message {
            Message::Renew { .. } | Message::Seal { .. } | Message::Release { .. } => {
                // `snoop` returns this node's groups that another node renews at a newer epoch. Releasing them first
                // frees this node's voter to grant that renewal at once.
                for group in self.holder.snoop(from, message, now) {
                    self.release(group, now);
                }

                // The voter must know every membership and hold that this node has acknowledged to Raft, even if the
                // entry is not applied yet: the acknowledgement may have committed it, and other nodes then act on it.
                let logged = self.logged_membership.load(Ordering::Acquire);
                self.voter.set_membership_index(logged.max(self.newest_index));
                for (group, epoch) in self.logged_holds.epochs().iter() {
                    self.voter.observe_hold(*group, *epoch, now);
                }

                // The outage is measured from the previous owner's promise, which this node's renewal replaces.
                if let Message::Renew { grants, .. } = message
                    && from == self.me
                {
                    self.gaps.before_renewal(&self.voter, grants);
                }
                let reply = self.voter.on_message(from, message, now);
                if let Message::Release { group, .. } = message {
                    self.gaps.after_release(&self.voter, *group, now);
                }
                if let Some(reply) = reply {
                    self.deliver(from, &reply);
                }
            }
            Message::RenewAck { .. } => {
                for event in self.holder.on_ack(from, message, now) {
                    self.on_event(event);
                }
            }
            Message::SealAck { group, .. } => {
                // An acknowledgement may arrive after its seal has ended.
                if let Some(seal) = self.seals.get_mut(group) {
                    seal.sealer.on_ack(from, message, now);
                }
            }
        }
    }

    fn on_event(&mut self, event: Event) {
        match event {
            // The holder has earned the right to forward until `until`.
            Event::Deadline { group, epoch, until } => {
                debug_assert_eq!(
                    self.holder.epoch(group),
                    Some(epoch),
                    "a fence opens only under this node's quorum lease"
                );
                debug_assert!(
                    until <= clock::now() + self.timing.lease,
                    "a fence never outlasts its quorum lease"
                );
                debug_assert!(
                    self.open.get(&group).is_none_or(|(open, _)| *open <= epoch),
                    "the epoch of an open fence only grows"
                );
                (self.fence)(group, until);
                if Bug::FenceOutlastsLease.is_planted() {
                    (self.fence)(group, until + self.timing.lease);
                }
                // Most deadlines only extend a fence that is already open at this epoch.
                let previous = self.open.insert(group, (epoch, until));
                if previous.is_none_or(|(previous_epoch, _)| previous_epoch != epoch) {
                    self.gaps.opened(group, epoch, clock::now());
                    info!(%group, %epoch, "fence open");
                }
            }
            Event::Lost { group, reason } => {
                info!(%group, ?reason, "quorum lease lost");
                // Release now, so that the next owner need not wait for the promises to expire.
                self.release(group, clock::now());
            }
        }
    }

    /// Closes the fence, then releases the promises.
    fn release(&mut self, group: GroupId, now: Tick) {
        self.close_fence(group);
        if let Some(release) = self.holder.release(group, now) {
            self.broadcast(&release);
        }
    }

    /// Opens the fence without a quorum. Refuses while this node's voter has a promise to another node.
    fn force_hold(&mut self, group: GroupId, epoch: Epoch, until: Tick, now: Tick) -> bool {
        if self.promises(now).any(|(id, promise)| id == group && promise.holder != self.me) {
            return false;
        }
        // An epoch that this process has not been assigned must not pass for the owner's once the quorum is back.
        let seen = epoch.max(self.voter.highest_epoch(group));
        let epoch = if self.holder.epoch(group) == Some(seen) { seen } else { seen.next() };
        self.holder.acquire(group, epoch, now);
        self.holder.force_hold(group, until, now)
    }

    /// Gives up a hold, and moves the fence back to what the voters have promised.
    fn end_hold(&mut self, group: GroupId, revision: Revision, now: Tick) -> Revision {
        let ended = self.holder.end_hold(group, revision);
        if let Some((_, until)) = self.open.get_mut(&group) {
            *until = self.holder.fence(group);
            (self.fence)(group, *until);
        }
        self.hold_ended_at = Some(now);
        ended
    }

    /// Sends due messages and handles expired seals and fences.
    fn on_time(&mut self) {
        let now = clock::now();
        let renewals = self.holder.step(now);
        if !renewals.is_empty() {
            for event in self.holder.step_holds(now) {
                self.on_event(event);
            }
        }
        for message in renewals {
            self.broadcast(&message);
        }

        let mut messages = Vec::new();
        for seal in self.seals.values_mut() {
            messages.extend(seal.sealer.step(now));
        }
        for message in messages {
            self.broadcast(&message);
        }
        self.finish_seals(now);

        // The kernel closes an expired fence by itself, so only the record is dropped here.
        self.open.retain(|group, (epoch, until)| {
            if *until <= now {
                warn!(event = "TANDEM-FORWARDING-STOPPED", %group, %epoch, "fence closed: no quorum acknowledged a renewal in time");
            }
            *until > now
        });
    }

    /// Reports the results of the seals that have ended, and drops the seals that nobody waits for.
    fn finish_seals(&mut self, now: Tick) {
        let finished: Vec<(GroupId, Result<(), Epoch>)> = self
            .seals
            .iter()
            .filter_map(|(group, seal)| match seal.sealer.state(now) {
                // Nobody receives this result, so its epoch does not matter.
                SealState::Waiting | SealState::WaitUntil(_) if seal.done.is_closed() => {
                    Some((*group, Err(Epoch(0))))
                }
                SealState::Waiting | SealState::WaitUntil(_) => None,
                SealState::Ready => Some((*group, Ok(()))),
                SealState::Superseded { seen } => Some((*group, Err(seen))),
            })
            .collect();
        for (group, result) in finished {
            if let Some(seal) = self.seals.remove(&group)
                && seal.done.send(result).is_err()
            {
                debug!(%group, "the seal was abandoned");
            }
        }
    }

    fn close_fence(&mut self, group: GroupId) {
        if !Bug::ReleaseWithOpenFence.is_planted() {
            (self.fence)(group, Tick::ZERO);
        }
        self.open.remove(&group);
    }

    fn broadcast(&mut self, message: &Message) {
        let voters: Vec<NodeId> = self.membership.nodes().into_iter().collect();
        for to in voters {
            self.deliver(to, message);
        }
    }

    fn deliver(&mut self, to: NodeId, message: &Message) {
        if to == self.me {
            self.on_message(to, message);
        } else {
            self.transport.send(to, message.encode());
        }
    }

    /// Returns the unexpired promises of this node's voter.
    fn promises(&self, now: Tick) -> impl Iterator<Item = (GroupId, Promise)> + '_ {
        let promises =
            self.groups.iter().filter_map(move |group| Some((*group, self.voter.promise(*group)?)));
        promises.filter(move |(_, promise)| now < promise.expires_at)
    }

    /// Returns when a message is next due, or the published status changes through the passing of time.
    fn next_wakeup(&self) -> Option<Tick> {
        let now = clock::now();
        let promises = self.promises(now).map(|(_, p)| p.expires_at).min();
        let quarantine = Some(self.voter.quarantined_until()).filter(|at| *at > now);
        let settled = self.holder.settled_at().filter(|at| *at > now);
        let seals = self.seals.values().filter_map(|s| s.sealer.next_wakeup()).min();
        let fences = self.open.values().map(|(_, until)| *until).min();
        let all = [self.holder.next_wakeup(), promises, quarantine, settled, seals, fences];
        all.into_iter().flatten().min()
    }

    fn publish(&mut self) {
        let now = clock::now();
        let status = LeaseStatus {
            promises: self.promises(now).map(|(g, p)| (g, (p.holder, p.epoch))).collect(),
            open: self.open.iter().map(|(g, (e, _))| (*g, *e)).collect(),
            seen: self.groups.iter().map(|g| (*g, self.voter.highest_epoch(*g))).collect(),
            released: self.gaps.released.clone(),
            gaps: self.gaps.measured.clone(),
            silent: self.holder.silent_voters(now).collect(),
            holds: self.holder.holds().collect(),
            forced: self.holder.forced_holds().collect(),
            is_announcing: !self.holder.is_announced(now),
            hold_ended_at: self.hold_ended_at,
            quarantined: self.voter.quarantined_until() > now,
            settled: self.holder.settled_at().is_some_and(|at| at <= now),
        };
        self.publish.send_if_modified(|old| {
            let changed = *old != status;
            if changed {
                *old = status;
            }
            changed
        });
    }
}
