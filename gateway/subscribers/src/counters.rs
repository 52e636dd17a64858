//! Session counter replication, so that traffic counters survive a failover.
//!
//! Counters bypass the Raft log. A group's owner sends them to all other nodes every few seconds, and once more after
//! releasing the group, so that the next owner continues from there ([`ledger`]). An unplanned failover loses at most the
//! traffic since the last report.
//!
//! A reader must never see a counter decrease, even if the owner dies right after responding. The owner therefore
//! returns a value only after a quorum has stored it, and merges what that quorum knows. Any two quorums share a node,
//! and a new owner needs a quorum. The witness receives counters too, both for this and for a standby that restarts
//! while the owner fails.
//!
//! If every node loses its memory, the next owner continues from the checkpoints in the Raft log ([`checkpoint`]).
//!
//! The *owner* is a group's active node, and the *epoch* grows with each change of ownership. The *fence* is the gate
//! in the kernel that lets a node forward for a group. It is open only while the owner holds its lease from a quorum. A
//! *witness* votes but has no data plane. A *revision* is an index in the Raft log. `Bug::is_planted` is true only in
//! tests that inject a fault to prove that they detect it.

pub mod checkpoint;
pub mod error;
pub mod last;
pub mod ledger;
pub mod outbox;

use crate::line_history::LineHistory;
use checkpoint::{Inherited, checkpoint_of, is_behind};
use context::NodeContext;
use context::clock::{self, AFTER_MOVE};
use context::peer::counters::{Ack, Frame, RECORDS_MAX, Record};
use context::peer::{RequestError, request};
use dataplane::{Counters, Dataplane};
use error::CounterError;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use last::LastCounts;
use ledger::{FinalReport, Ledger, Ownership, Plane};
use model::{Epoch, GroupId, NodeId, Revision, Session, SessionId};
use outbox::{Outbox, Outcome, Owned, Pass, frames_of};
use raft_store::{Change, ChangeBatch, State};
use status::ReadLevel;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tracing::{debug, info, warn};

/// Interval between an owner's reports, and so the most that an unplanned failover can lose.
pub const INTERVAL: Duration = Duration::from_secs(3);
/// Timeout for one frame.
const FRAME_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a receiver may wait to apply the revision that a frame requires.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
/// How long an outgoing owner waits for its fence to close: one lease of the slowest profile, plus a margin.
const FENCE_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Attempts to deliver an epoch's final report.
const FINAL_REPORT_ATTEMPTS: usize = 5;
const FINAL_REPORT_DELAY: Duration = Duration::from_millis(200);
/// Timeout for a quorum to confirm a value for a reader.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(200);
/// Attempts to confirm a value when peers keep reporting higher ones.
const CONFIRM_ATTEMPTS: usize = 3;
/// How long a read waits for the owner, including a failover, before it falls back to local values.
const READ_TIMEOUT: Duration = Duration::from_millis(1500);
/// Sessions read per lock of the ledger.
const LEDGER_CHUNK: usize = 1000;
/// Delay between attempts to reach the owner.
const READ_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Runs per-session work (up to 100,000 sessions) on a blocking thread, so that it cannot delay a takeover. Returns
/// `None` at shutdown.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    platform::spawn_blocking(work).await.ok()
}

/// The data plane, or `None` on a witness.
struct MaybePlane(Option<Arc<Dataplane>>);

impl Plane for MaybePlane {
    fn total(&self, id: SessionId) -> Option<Counters> {
        self.0.as_ref()?.counters(id)
    }

    fn totals(&self) -> BTreeMap<SessionId, Counters> {
        self.0.as_ref().map(|d| d.all_counters().into_iter().collect()).unwrap_or_default()
    }

    fn raise(&self, id: SessionId, by: Counters) -> bool {
        self.0.as_ref().is_some_and(|d| d.raise_counters(id, by))
    }

    fn resets(&self) -> u64 {
        self.0.as_ref().map_or(0, |d| d.counter_resets())
    }
}

/// The session counters of one node: sends its own, merges those of peers and serves reads.
pub struct Traffic {
    context: NodeContext,
    plane: MaybePlane,
    ledger: Mutex<Ledger>,
    /// The newest revision that an earlier process of this node can have applied.
    restart_revision: Revision,
    /// The revision up to which the ledger knows ownership changes and ended sessions.
    followed: watch::Sender<Revision>,
    /// Groups that this node counts for, or whose final report is outstanding.
    held: watch::Sender<BTreeSet<GroupId>>,
    /// Groups whose final report is being sent.
    finishing: Mutex<BTreeSet<GroupId>>,
    inherited: Inherited,
    /// Final counters of ended sessions, for accounting.
    last: LastCounts,
    /// Derives rates and history from each report.
    line_history: Arc<LineHistory>,
}

impl Traffic {
    /// Starts with the counters that an earlier process left in the kernel.
    #[must_use]
    pub fn start(
        context: NodeContext,
        last: LastCounts,
        line_history: Arc<LineHistory>,
    ) -> Arc<Self> {
        let state = context.store.state();
        let plane = MaybePlane(context.dataplane.clone());
        // The random number identifies this process. When it changes, an owner knows that this node has lost the
        // counters that it had acknowledged.
        let mut ledger = Ledger::new(context.me, rand::random(), &plane);
        for group in state.groups() {
            if let Some(owner) = group.owner {
                ledger.start(group.id, Ownership { owner, epoch: group.epoch });
            }
        }
        // An earlier process may have applied every entry in the local log, not only those that are applied by now. For
        // changes of owner up to this revision, the kernel's counters may already include that owner's reports.
        let restart_revision =
            state.applied().max(Revision(context.store.status().borrow().last_log));
        let this = Arc::new(Self {
            context,
            plane,
            ledger: Mutex::new(ledger),
            restart_revision,
            followed: watch::Sender::new(state.applied()),
            held: watch::Sender::default(),
            finishing: Mutex::default(),
            inherited: Inherited::default(),
            last,
            line_history,
        });
        this.context.tasks.spawn("counters", this.clone(), Self::follow);
        // A witness only receives counters.
        if this.context.dataplane.is_some() {
            this.context.tasks.spawn("counter replication", this.clone(), Self::report);
        }
        this
    }

    /// See [`Ledger::on_forced`].
    pub fn on_forced(&self, group: GroupId) {
        self.ledger().on_forced(group);
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows ownership changes and ended sessions.
    async fn follow(self: Arc<Self>) {
        loop {
            let from = *self.followed.borrow();
            if let Ok(mut feed) = self.context.store.changes(from) {
                while let Ok(batch) = feed.next().await {
                    self.on_changes(&batch).await;
                    self.followed.send_replace(batch.revision);
                }
            }
            if self.context.store.status().has_changed().is_err() {
                return;
            }
            self.catch_up();
        }
    }

    /// Resynchronises with the state after a gap in the change feed.
    fn catch_up(self: &Arc<Self>) {
        let state = self.context.store.state();
        self.ledger().on_feed_gap(state.as_ref(), &self.plane);
        self.line_history.history().retain(|id| state.session(id).is_some());
        for group in state.groups() {
            if let Some(owner) = group.owner {
                let fresh = false; // Reports of this epoch may already have been exchanged.
                self.on_owner(group.id, Ownership { owner, epoch: group.epoch }, fresh, &state);
            }
        }
        self.followed.send_replace(state.applied());
    }

    async fn on_changes(self: &Arc<Self>, batch: &ChangeBatch) {
        for change in &batch.changes {
            match change {
                Change::SessionDown { session, .. } => {
                    self.last.record(session.id, self.known(session.id), false);
                    self.ledger().forget(session.id);
                    self.line_history.history().ended(session.id);
                }
                Change::OwnerChanged { group, owner, epoch, .. } => {
                    let next = Ownership { owner: *owner, epoch: *epoch };
                    let fresh = batch.revision > self.restart_revision;
                    let this = self.clone();
                    let group = *group;
                    let state = self.context.store.state();
                    run_blocking(move || this.on_owner(group, next, fresh, &state)).await;
                }
                Change::SessionUp(_)
                | Change::SessionChanged(_)
                | Change::GroupChanged(_)
                | Change::PoolChanged(_)
                | Change::NodeChanged(_)
                | Change::SubscriberChanged(_)
                | Change::ApiUserChanged(_)
                | Change::DocumentPut { .. }
                | Change::DocumentDeleted { .. }
                | Change::ClusterChanged
                | Change::BanChanged(_) => {}
            }
        }
    }

    /// Passes a change of owner to the ledger, and starts sending the final report if this node has lost the group.
    /// `fresh` means that no earlier process of this node can have seen the change.
    fn on_owner(
        self: &Arc<Self>,
        group: GroupId,
        next: Ownership,
        fresh: bool,
        state: &Arc<State>,
    ) {
        let mut ledger = self.ledger();
        let begins = fresh && next.owner == self.context.me && !ledger.is_counting(group);
        let is_current = state.group(group).is_some_and(|group| group.epoch == next.epoch);
        // A new owner inherits the checkpoints in `state`, unless the group has moved on: later checkpoints may include
        // this node's own traffic.
        let inherited = if begins && is_current { Some(state.clone()) } else { None };
        self.inherited.replace(group, inherited);
        ledger.on_owner_change(group, next, fresh, state.as_ref(), &self.plane);

        // One task per group sends all its final reports.
        if ledger.has_final_report(group) && self.finishing().insert(group) {
            self.context.tasks.spawn("final counters", self.clone(), move |this: Arc<Self>| {
                this.finish_group(group)
            });
        }
    }

    fn finishing(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.finishing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a group's final reports until none is outstanding.
    async fn finish_group(self: Arc<Self>, group: GroupId) {
        loop {
            self.wait_fence_closed(group).await;
            clock::until(Some(clock::now() + AFTER_MOVE)).await;
            let this = self.clone();
            let final_report = run_blocking(move || {
                let state = this.context.store.state();
                let mut ledger = this.ledger();
                ledger.settle(group, state.as_ref(), &this.plane);
                ledger.take_final_report(group)
            });
            if let Some(final_report) = final_report.await.flatten()
                && !platform::Bug::FinalCountersUnsent.is_planted()
            {
                self.send_final_report(group, final_report).await;
            }

            // This node may have gained and lost the group again meanwhile, which leaves another report to send.
            let ledger = self.ledger();
            if !ledger.has_final_report(group) {
                self.finishing().remove(&group);
                if !ledger.is_counting(group) {
                    self.held.send_if_modified(|held| held.remove(&group));
                }
                return;
            }
        }
    }

    /// Waits until the fence of an ended epoch has closed.
    async fn wait_fence_closed(&self, group: GroupId) {
        let Some(ended_epoch) = self.ledger().unsettled_epoch(group) else { return };
        let mut lease = self.context.lease.status();
        let closed =
            lease.wait_for(|s| s.open.get(&group).is_none_or(|epoch| *epoch > ended_epoch));
        // The kernel's fence expires by itself. Traffic after this timeout is not reported.
        let _ = tokio::time::timeout(FENCE_CLOSE_TIMEOUT, closed).await;
    }

    async fn send_final_report(&self, group: GroupId, final_report: FinalReport) {
        let FinalReport { epoch, totals } = final_report;
        let sessions = totals.len();
        let records: Vec<Record> = totals.iter().map(|(id, t)| Record::new(*id, *t)).collect();
        let state = self.context.store.state();
        let frames = frames_of(group, epoch, self.required_revision(&state, group), true, &records);
        let successor = state.group(group).and_then(|g| g.owner);
        let results = self.others().into_iter().map(|to| self.send_final_frames(to, &frames));
        let results: BTreeMap<NodeId, bool> =
            results.collect::<FuturesUnordered<_>>().collect().await;
        if successor.is_some_and(|id| results.get(&id) == Some(&true)) {
            info!(%group, heir = ?successor, %epoch, sessions, "final counters sent");
        } else {
            warn!(event = "TANDEM-COUNTERS-UNSENT", %group, heir = ?successor, %epoch, sessions, "the new owner did not receive the final counters");
        }
    }

    /// Returns the revision that a receiver needs in order to know all sessions of a group.
    fn required_revision(&self, state: &State, group: GroupId) -> Revision {
        let newest = state.sessions_of(group).map(|s| s.created).max();
        (*self.followed.borrow()).max(newest.unwrap_or_default())
    }

    /// Sends the frames of a final report to one node, with retries. Returns the node and whether it has kept them all.
    async fn send_final_frames(&self, to: NodeId, frames: &[Frame]) -> (NodeId, bool) {
        let mut rest = frames;
        for _ in 0..FINAL_REPORT_ATTEMPTS {
            while let Some((frame, after)) = rest.split_first() {
                match self.send(to, frame).await {
                    Ok(Ack::Kept { .. }) => rest = after,
                    // The receiver does not know that epoch, so the unsent counters are lost.
                    Ok(Ack::Stale { .. }) => return (to, false),
                    Err(error) => {
                        debug!(%to, %error, "cannot send the final counters; retrying");
                        break;
                    }
                }
            }
            if rest.is_empty() {
                return (to, true);
            }
            clock::until(Some(clock::now() + FINAL_REPORT_DELAY)).await;
        }
        (to, false)
    }

    /// Waits until this node has sent the final report of a group that it released.
    pub async fn wait_final_report(&self, group: GroupId) {
        // Cannot fail, because `self` holds the sender.
        let _ = self.held.subscribe().wait_for(|held| !held.contains(&group)).await;
    }

    async fn send(&self, to: NodeId, frame: &Frame) -> Result<Ack, RequestError> {
        self.context.request(to, frame, FRAME_TIMEOUT).await
    }

    fn others(&self) -> BTreeSet<NodeId> {
        let me = self.context.me;
        self.context.store.state().nodes().map(|n| n.id).filter(|n| *n != me).collect()
    }

    /// Sends this node's counters right after a takeover and then every [`INTERVAL`].
    async fn report(self: Arc<Self>) {
        let mut lease = self.context.lease.status();
        // A round is one reading of all counters. A pass sends one peer what has changed since the last round that it
        // acknowledged. Each pass is a task of its own, so a slow peer does not delay the others.
        let mut outbox = Outbox::default();
        let mut passes: JoinSet<(NodeId, u64, Outcome)> = JoinSet::new();
        // The groups whose fence is open on this node, each with its epoch.
        let mut open: BTreeMap<GroupId, Epoch> = BTreeMap::new();
        let mut due = clock::now() + INTERVAL;
        loop {
            tokio::select! {
                changed = lease.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let now = lease.borrow_and_update().open.clone();
                    let is_unchanged = now == open;
                    open = now;
                    // With no fence open there is nothing to count. `finish_group` reports on a group that was lost.
                    if is_unchanged || open.is_empty() {
                        continue;
                    }
                    // A fence has opened or closed. Start counting, and send the next report early: the peers'
                    // responses bring any counters that this node has missed. The short delay leaves the CPU to the
                    // takeover.
                    let this = self.clone();
                    let counted = open.clone();
                    run_blocking(move || this.start_counting_all(&counted)).await;
                    due = clock::now() + AFTER_MOVE;
                    continue;
                }
                Some(ended) = passes.join_next(), if !passes.is_empty() => {
                    match ended {
                        Ok((to, round, outcome)) => outbox.ended(to, round, &outcome),
                        Err(error) => warn!(%error, "a counter report was aborted"),
                    }
                    continue;
                }
                () = clock::until(Some(due)) => {}
            }

            let Some(revision) = self.begin_round(&mut outbox, &open).await else {
                // The fence can open before `follow` has passed the change of owner to the ledger. Retry soon.
                due = clock::now() + READ_RETRY_DELAY;
                continue;
            };
            due = clock::now() + INTERVAL;
            for pass in outbox.passes(&self.others(), revision) {
                let this = self.clone();
                passes.spawn(async move { this.send_pass(pass).await });
            }
        }
    }

    /// Starts a round with the current counters. Returns `None` while the ledger lags behind the lease's epoch.
    async fn begin_round(
        self: &Arc<Self>,
        outbox: &mut Outbox,
        open: &BTreeMap<GroupId, Epoch>,
    ) -> Option<Revision> {
        // Later increments go into the next round.
        let this = self.clone();
        let open = open.clone();
        let read = run_blocking(move || {
            if !this.start_counting_all(&open) {
                return None;
            }
            Some(this.read_all(&open))
        });
        let (values, revision) = read.await.flatten()?;
        outbox.round(values);
        Some(revision)
    }

    /// Reads the counters of these groups' sessions, and the revision that receivers need.
    fn read_all(&self, open: &BTreeMap<GroupId, Epoch>) -> (Owned, Revision) {
        for group in open.keys() {
            self.inherit(*group);
        }
        let kernel = self.plane.totals();
        let state = self.context.store.state();
        self.ledger().flush_pending(&self.plane);

        let mut all = Owned::new();
        for (&group, &epoch) in open {
            let sessions: Vec<SessionId> = state.sessions_of(group).map(|s| s.id).collect();
            let behind = sessions.iter().filter(|id| is_behind(&state, **id, kernel.get(id)));
            self.resume(&state, group, epoch, &behind.copied().collect::<Vec<_>>());
            // Even a group without traffic is reported, so that the history sees no gap.
            self.line_history.report(group, []);
            let mut values = Vec::new();
            // Lock the ledger per chunk, so that other tasks are not blocked.
            for part in sessions.chunks(LEDGER_CHUNK) {
                let totals = self.ledger().totals_of(part, &kernel);
                self.line_history.report(group, totals.iter().copied());
                values.extend(totals);
            }
            all.insert(group, (epoch, values.into_iter().collect()));
        }
        let revision = open.keys().map(|group| self.required_revision(&state, *group)).max();
        (all, revision.unwrap_or_default())
    }

    /// Starts counting for these groups. Returns false at the first epoch that the ledger does not know yet.
    fn start_counting_all(&self, open: &BTreeMap<GroupId, Epoch>) -> bool {
        open.iter().all(|(group, epoch)| self.start_counting(*group, *epoch))
    }

    fn start_counting(&self, group: GroupId, epoch: Epoch) -> bool {
        let mut ledger = self.ledger();
        let is_counting = ledger.start_counting(group, epoch);
        if is_counting {
            self.held.send_if_modified(|held| held.insert(group));
        }
        is_counting
    }

    async fn send_pass(&self, pass: Pass) -> (NodeId, u64, Outcome) {
        let mut incarnations = BTreeSet::new();
        for frame in &pass.frames {
            match self.send(pass.to, frame).await {
                Ok(Ack::Kept { incarnation, before, above }) => {
                    incarnations.insert(incarnation);
                    self.merge_ack(&before, &above);
                }
                Ok(Ack::Stale { epoch }) => {
                    debug!(to = %pass.to, group = %frame.group, mine = %frame.epoch, %epoch, "counters refused: the group has another owner");
                    return (pass.to, pass.round, Outcome::Failed);
                }
                Err(error) => {
                    debug!(to = %pass.to, %error, "cannot send counters");
                    return (pass.to, pass.round, Outcome::Failed);
                }
            }
        }
        (pass.to, pass.round, Outcome::Confirmed(incarnations))
    }

    /// Merges the counters in a peer's acknowledgement.
    fn merge_ack(&self, before: &[Record], above: &[Record]) {
        if before.is_empty() && above.is_empty() {
            return;
        }
        let state = self.context.store.state();
        let mut ledger = self.ledger();
        for record in before.iter().take(RECORDS_MAX) {
            ledger.on_before(*record, state.as_ref(), &self.plane);
        }
        for record in above.iter().take(RECORDS_MAX) {
            ledger.on_above(*record, state.as_ref(), &self.plane);
        }
    }

    /// Handles a counter frame from a peer.
    ///
    /// # Errors
    /// The frame is invalid or this node lags behind it. The sender retries.
    pub async fn on_frame(&self, from: NodeId, frame: &Frame) -> Result<Ack, CounterError> {
        let mut followed = self.followed.subscribe();
        let caught_up = followed.wait_for(|at| *at >= frame.revision);
        tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up)
            .await
            .map_err(|_| CounterError::RevisionNotApplied(frame.revision))??;
        // Read the state under the lock, so that a session that ends concurrently is removed afterwards.
        let ack = {
            let mut ledger = self.ledger();
            ledger.on_frame(from, frame, self.context.store.state().as_ref(), &self.plane)?
        };
        if matches!(ack, Ack::Kept { .. }) {
            self.line_history.report(frame.group, frame.records.iter().map(|record| record.read()));
        }
        Ok(ack)
    }

    /// Returns this node's own view of a session: counted on the owner, replicated elsewhere, and at least its
    /// checkpoint.
    #[must_use]
    pub fn known(&self, id: SessionId) -> Counters {
        let checkpoint = checkpoint_of(&self.context.store.state(), id);
        self.ledger().local_total(id, &self.plane).max(checkpoint)
    }

    /// Returns a session's counters for an API reader.
    ///
    /// A linearizable read comes from the owner and never decreases. Without an owner, or with [`ReadLevel::Local`], it
    /// returns this node's own view.
    pub async fn read(&self, session: &Session, level: ReadLevel) -> Counters {
        let deadline = clock::now() + READ_TIMEOUT;
        loop {
            if level == ReadLevel::Local || clock::now() >= deadline {
                return self.known(session.id);
            }
            let owner = self.context.store.state().group(session.group).and_then(|g| g.owner);
            let answer = match owner {
                Some(me) if me == self.context.me => self.confirmed(session.id).await,
                Some(other) => {
                    let request = request::Traffic { session: session.id };
                    let timeout = CONFIRM_TIMEOUT + CONFIRM_TIMEOUT / 2;
                    let record = self.context.request(other, &request, timeout).await;
                    record.map(|r| r.read().1).map_err(CounterError::Request)
                }
                None => Err(CounterError::NoOwner),
            };
            match answer {
                Ok(total) => return total,
                Err(error) => debug!(session = %session.id, %error, "no counters from the owner"),
            }
            clock::until(Some(clock::now() + READ_RETRY_DELAY)).await;
        }
    }

    /// On the owner, returns the current counters after a quorum has stored them.
    ///
    /// # Errors
    /// This node is not the owner, the session has ended, or no quorum confirmed. The caller looks up the owner again.
    pub async fn confirmed(&self, id: SessionId) -> Result<Counters, CounterError> {
        for _ in 0..CONFIRM_ATTEMPTS {
            let state = self.context.store.state();
            let session = state.session(id).ok_or(CounterError::SessionEnded)?;
            let open = self.context.lease.status().borrow().open.get(&session.group).copied();
            let epoch = open.ok_or(CounterError::NotOwner)?;
            if !self.start_counting(session.group, epoch) {
                return Err(CounterError::OwnerNotApplied);
            }
            // Raise the counters to the session's checkpoint, in case every node has lost its memory.
            self.resume(&state, session.group, epoch, &[id]);

            // A value that a quorum has confirmed before needs no new round trip.
            let total = {
                let ledger = self.ledger();
                let total = ledger.local_total(id, &self.plane);
                if ledger.is_confirmed(id, epoch, total) {
                    return Ok(total);
                }
                total
            };
            let frame = Frame {
                group: session.group,
                epoch,
                // A peer waits until it has applied this revision. Otherwise it could skip the session as unknown, and
                // still acknowledge the frame.
                revision: (*self.followed.borrow()).max(session.created),
                // This is not the final report of an epoch.
                last: false,
                records: vec![Record::new(id, total)],
            };
            // If a peer had higher counters, they are merged by now, and the next attempt confirms the new total.
            if self.replicate_to_quorum(&frame).await? {
                self.ledger().set_confirmed(id, epoch, total, state.as_ref());
                return Ok(total);
            }
        }
        Err(CounterError::PeersAhead)
    }

    /// Sends a frame to a quorum. Returns false if a peer had higher counters, which are merged.
    async fn replicate_to_quorum(&self, frame: &Frame) -> Result<bool, CounterError> {
        let voters = context::lease::membership(&self.context.store.status().borrow().membership);
        let mut agreed = BTreeSet::from([self.context.me]);
        let mut peer_had_more = false;
        let peers = voters.nodes().into_iter().filter(|n| *n != self.context.me);
        let mut answers: FuturesUnordered<_> =
            peers.map(|to| async move { (to, self.send(to, frame).await) }).collect();
        let deadline = Some(clock::now() + CONFIRM_TIMEOUT);
        while !voters.has_quorum(|n| agreed.contains(&n)) {
            let answer = tokio::select! {
                answer = answers.next() => answer.ok_or(CounterError::NoQuorum)?,
                () = clock::until(deadline) => return Err(CounterError::QuorumTimeout),
            };
            match answer {
                (to, Ok(Ack::Kept { before, above, .. })) => {
                    agreed.insert(to);
                    peer_had_more |= !before.is_empty() || !above.is_empty();
                    self.merge_ack(&before, &above);
                }
                (to, Ok(Ack::Stale { epoch })) => {
                    return Err(CounterError::StaleEpoch { node: to, epoch });
                }
                (to, Err(error)) => debug!(%to, %error, "counters not confirmed"),
            }
        }
        Ok(!peer_had_more)
    }
}

#[cfg(test)]
mod tests;
