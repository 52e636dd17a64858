//! The counter ledger: one node's traffic totals per session. No I/O and no clock; the kernel is behind [`Plane`].
//!
//! A standby's kernel counts nothing, and reported values are added to its counters. They form the *base*. On the
//! owner, the kernel's total is the base plus its own traffic. A late report from an earlier epoch is therefore
//! compared with the base, not the total, and only the excess is added, so each packet counts exactly once.
//!
//! This works only for reports that exclude what the owner itself has sent since. Each node therefore remembers its
//! values at the start of the owner's *run* (its consecutive epochs). A node that restarts during a run loses them, and
//! the owner then accepts only those of its values that exceed the owner's total.
//!
//! The *owner* is a group's active node, and the *epoch* grows with each change of ownership. A node forwards only
//! while its *fence*, a gate in the kernel, is open. After losing a group, a node *settles* its epoch: its own traffic
//! joins the base, and the totals become its *final report* to the other nodes. A *frame* is one message of a report.

use super::error::CounterError;
use context::peer::counters::{Ack, Frame, RECORDS_MAX, Record};
use dataplane::Counters;
use model::{Epoch, GroupId, NodeId, SessionId};
use raft_store::State;
use std::collections::BTreeMap;

/// Number of ended epochs whose final reports are accepted. A group can move on before such a report arrives.
const ENDED_MAX: usize = 8;

/// The kernel's counters, as the ledger uses them.
pub trait Plane {
    /// Returns a session's total, including added traffic, or `None` if it is not programmed.
    fn total(&self, id: SessionId) -> Option<Counters>;
    /// Returns the totals of all sessions.
    fn totals(&self) -> BTreeMap<SessionId, Counters>;
    /// Adds traffic that other nodes forwarded. Returns false if the session is not programmed.
    fn raise(&self, id: SessionId, by: Counters) -> bool;
    /// Returns a number that grows whenever a session is reprogrammed and loses its added traffic.
    fn resets(&self) -> u64;
}

/// A group's owner and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ownership {
    /// The owner.
    pub owner: NodeId,
    /// Its epoch.
    pub epoch: Epoch,
}

/// The replicated state that reports are checked against.
pub trait SessionIndex {
    /// Returns a session's group, or `None` if it has ended.
    fn group_of(&self, id: SessionId) -> Option<GroupId>;
    /// Returns the sessions of a group.
    fn sessions_of(&self, group: GroupId) -> Vec<SessionId>;
}

impl SessionIndex for State {
    fn group_of(&self, id: SessionId) -> Option<GroupId> {
        self.session(id).map(|s| s.group)
    }

    fn sessions_of(&self, group: GroupId) -> Vec<SessionId> {
        State::sessions_of(self, group).map(|s| s.id).collect()
    }
}

/// The final counters of a group that this node has released.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalReport {
    /// The epoch that ended.
    pub epoch: Epoch,
    /// The final totals.
    pub totals: Vec<(SessionId, Counters)>,
}

#[derive(Clone, Debug)]
struct GroupState {
    current: Ownership,
    /// The earlier ownerships, newest first.
    ended: Vec<Ownership>,
    /// The first epoch of the owner's run; `None` if an earlier process may have received its reports.
    run: Option<Epoch>,
    /// The newest epoch in which this node reported its own traffic, until it is settled.
    counting: Option<Epoch>,
    final_report: Option<FinalReport>,
    /// Whether this node may have forwarded in the current epoch without owning it.
    is_forced: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Total {
    /// Traffic from before this node's ownership; on a standby, all traffic.
    base: Counters,
    /// The part of the base that is not in the kernel yet, because the session was not programmed.
    pending: Counters,
    /// The base at the start of the run that began with this epoch.
    before_run: Option<(Epoch, Counters)>,
    /// The last value that a quorum confirmed for a reader, and its epoch.
    confirmed: Option<(Epoch, Counters)>,
}

impl Total {
    /// Marks as pending what a reprogrammed session has lost from the kernel.
    fn repair(&mut self, in_kernel: Counters) {
        let lost = self.base.above(in_kernel.plus(self.pending));
        self.pending = self.pending.plus(lost);
    }

    /// Returns the session's total, given the kernel's if the session is programmed. It is never below the base.
    fn with_kernel(&self, in_kernel: Option<Counters>) -> Counters {
        match in_kernel {
            Some(in_kernel) => in_kernel.plus(self.pending).max(self.base),
            None => self.base,
        }
    }
}

/// The ledger of one node. Holds at most the live sessions plus those in the kernel at startup.
#[derive(Debug)]
pub struct Ledger {
    me: NodeId,
    incarnation: u64,
    groups: BTreeMap<GroupId, GroupState>,
    totals: BTreeMap<SessionId, Total>,
    /// [`Plane::resets`] at startup; `None` if every group needs a kernel scan.
    resets_at_start: Option<u64>,
    /// [`Plane::resets`] at each group's last kernel scan. While it is unchanged, the ledger matches the kernel.
    resets_at_scan: BTreeMap<GroupId, u64>,
}

impl Ledger {
    /// Creates a ledger from the counters left in the kernel. `incarnation` must differ from that of every earlier
    /// process.
    #[must_use]
    pub fn new(me: NodeId, incarnation: u64, plane: &impl Plane) -> Self {
        let resets_at_start = Some(plane.resets());
        let counted = plane.totals().into_iter().filter(|(_, base)| *base != Counters::default());
        let totals = counted.map(|(id, base)| (id, Total { base, ..Total::default() })).collect();
        Self {
            me,
            incarnation,
            groups: BTreeMap::new(),
            totals,
            resets_at_start,
            resets_at_scan: BTreeMap::new(),
        }
    }

    /// Records a group's ownership at startup. This node does not resume it.
    pub fn start(&mut self, group: GroupId, current: Ownership) {
        self.groups.entry(group).or_insert(GroupState {
            current,
            ended: Vec::new(),
            run: None,
            counting: None,
            final_report: None,
            is_forced: false,
        });
    }

    /// Records that an operator lets this node forward. If it is not counting, its traffic joins the base at the next
    /// change of owner. Otherwise a report or checkpoint that includes this traffic would add it again.
    pub fn on_forced(&mut self, group: GroupId) {
        if let Some(entry) = self.groups.get_mut(&group) {
            entry.is_forced = entry.counting.is_none();
        }
    }

    /// Records a group's next ownership. Call in log order. `fresh` means that no earlier process of this node can have
    /// seen it.
    pub fn on_owner_change(
        &mut self,
        group: GroupId,
        next: Ownership,
        fresh: bool,
        index: &impl SessionIndex,
        plane: &impl Plane,
    ) {
        let is_own = next.owner == self.me;
        if is_own && self.unsettled_epoch(group).is_some() {
            // The group returns before its final report was sent, which must not mix with the new epoch.
            self.settle(group, index, plane);
        }
        // Traffic that this node forwarded without owning the group joins the base, see `on_forced`.
        if self.groups.get(&group).is_some_and(|g| g.is_forced) {
            self.rebase(group, index, plane);
        }

        let old = self.groups.get(&group);
        // The ledger may know this epoch already, from its start or from catching up after a gap in the feed.
        if old.is_some_and(|g| next.epoch <= g.current.epoch) {
            return;
        }
        let mut entry = GroupState {
            current: next,
            ended: Vec::new(),
            // If an earlier process saw this epoch, the base may already include the owner's own reports.
            run: if fresh { Some(next.epoch) } else { None },
            counting: None,
            final_report: None,
            is_forced: false,
        };
        if let Some(old) = old {
            entry.ended =
                std::iter::once(&old.current).chain(&old.ended).copied().take(ENDED_MAX).collect();
            // Consecutive epochs of the same owner form one run.
            if old.current.owner == next.owner {
                entry.run = old.run;
            }
            // No other node counted between two consecutive epochs of this node, so counting goes on in the new epoch.
            entry.counting =
                if is_own && old.counting.is_some() { Some(next.epoch) } else { old.counting };
            // A final report that has not been sent yet stays due.
            entry.final_report.clone_from(&old.final_report);
        }

        // Once this node forwards, the kernel's totals mix the base with its own traffic. This is the last chance to
        // read the base from them.
        let begins = is_own && entry.counting.is_none();
        self.groups.insert(group, entry);
        if begins {
            self.scan_kernel(group, index, plane);
        }
    }

    /// Starts counting for `epoch` once this node's fence has opened. Returns false if the ledger does not know the
    /// epoch yet.
    ///
    /// A log entry alone is not enough, because a restart replays old epochs.
    pub fn start_counting(&mut self, group: GroupId, epoch: Epoch) -> bool {
        let Some(entry) = self.groups.get_mut(&group) else { return false };
        let is_own = entry.current == Ownership { owner: self.me, epoch };
        if is_own {
            entry.counting = Some(epoch);
        }
        is_own
    }

    /// Moves all of this node's own traffic into the base after a gap in the change feed. Epochs may have been missed,
    /// so peers' reports may include that traffic.
    pub fn on_feed_gap(&mut self, index: &impl SessionIndex, plane: &impl Plane) {
        let before = self.totals.len();
        self.totals.retain(|id, _| index.group_of(*id).is_some());
        if self.totals.len() < before {
            // On a node that lost its store, the kernel may be ahead of the Raft log.
            self.resets_at_start = None;
            self.resets_at_scan.clear();
        }
        let counting: Vec<(GroupId, Epoch)> =
            self.groups.iter().filter_map(|(id, g)| Some((*id, g.counting?))).collect();
        for (group, epoch) in counting {
            self.settle_at(group, epoch, index, plane);
            // A group that this node still owns goes on counting, and needs no final report.
            if let Some(entry) = self.groups.get_mut(&group)
                && entry.current.owner == self.me
            {
                entry.counting = Some(epoch);
                entry.final_report = None;
            }
        }
    }

    /// Reconciles the ledger with the kernel before counting starts. Skipped if nothing was reprogrammed, to save CPU
    /// during a takeover.
    fn scan_kernel(&mut self, group: GroupId, index: &impl SessionIndex, plane: &impl Plane) {
        let resets = plane.resets();
        let previous = self.resets_at_scan.insert(group, resets).or(self.resets_at_start);
        if previous == Some(resets) {
            return;
        }
        let kernel = plane.totals();
        for id in index.sessions_of(group) {
            if let Some(&base) = kernel.get(&id) {
                self.totals.entry(id).or_insert(Total { base, ..Total::default() }).repair(base);
            }
        }
        self.flush_pending(plane);
    }

    /// Returns this node's ended epoch of a group, if it is not settled yet.
    #[must_use]
    pub fn unsettled_epoch(&self, group: GroupId) -> Option<Epoch> {
        let entry = self.groups.get(&group)?;
        if entry.current.owner == self.me { None } else { entry.counting }
    }

    /// Stops counting for an ended epoch and makes the kernel's totals the base. The fence must be closed.
    pub fn settle(&mut self, group: GroupId, index: &impl SessionIndex, plane: &impl Plane) {
        if let Some(epoch) = self.unsettled_epoch(group) {
            self.settle_at(group, epoch, index, plane);
        }
    }

    fn settle_at(
        &mut self,
        group: GroupId,
        epoch: Epoch,
        index: &impl SessionIndex,
        plane: &impl Plane,
    ) {
        let totals = self.rebase(group, index, plane);
        if let Some(entry) = self.groups.get_mut(&group) {
            entry.counting = None;
            entry.final_report = Some(FinalReport { epoch, totals });
        }
    }

    /// Makes the kernel's totals the base, and returns those that are not zero.
    fn rebase(
        &mut self,
        group: GroupId,
        index: &impl SessionIndex,
        plane: &impl Plane,
    ) -> Vec<(SessionId, Counters)> {
        let kernel = plane.totals();
        let mut totals = Vec::new();
        for id in index.sessions_of(group) {
            let mut total = self.totals.get(&id).copied().unwrap_or_default();
            if let Some(&in_kernel) = kernel.get(&id) {
                total.repair(in_kernel);
                total.base = in_kernel.plus(total.pending);
            }
            total.confirmed = None;
            if total.base != Counters::default() {
                self.totals.insert(id, total);
                totals.push((id, total.base));
            }
        }
        totals
    }

    /// Returns whether a final report is outstanding.
    #[must_use]
    pub fn has_final_report(&self, group: GroupId) -> bool {
        self.unsettled_epoch(group).is_some()
            || self.groups.get(&group).is_some_and(|g| g.final_report.is_some())
    }

    /// Returns whether this node counts for a group or has an unsettled epoch of it.
    #[must_use]
    pub fn is_counting(&self, group: GroupId) -> bool {
        self.groups.get(&group).is_some_and(|g| g.counting.is_some())
    }

    /// Takes the final report of a settled epoch.
    pub fn take_final_report(&mut self, group: GroupId) -> Option<FinalReport> {
        self.groups.get_mut(&group)?.final_report.take()
    }

    /// Merges a peer's report. The acknowledgement returns counters that the sender may lack: `before` has values from
    /// the start of its run, and `above` has values of unknown age that exceed its report.
    ///
    /// # Errors
    /// The frame is too large or its group has no owner.
    pub fn on_frame(
        &mut self,
        from: NodeId,
        frame: &Frame,
        index: &impl SessionIndex,
        plane: &impl Plane,
    ) -> Result<Ack, CounterError> {
        if frame.records.len() > RECORDS_MAX {
            return Err(CounterError::TooManyRecords(frame.records.len()));
        }
        let Some(&GroupState { current, ref ended, run, counting, .. }) =
            self.groups.get(&frame.group)
        else {
            return Err(CounterError::FrameWithoutOwner(frame.group));
        };
        let sent = Ownership { owner: from, epoch: frame.epoch };
        // Only the current owner may report, except for a final report (`last`), which may arrive after the group has
        // moved on. `Stale` tells a deposed owner that its values are not stored, so it does not return them to a
        // reader.
        let is_late_final_report = frame.last && ended.contains(&sent);
        if sent != current && !is_late_final_report {
            return Ok(Ack::Stale { epoch: current.epoch });
        }
        // A later owner has counted, so this node's fence is closed and its own epoch can be settled. The traffic of an
        // earlier owner just joins this node's own report.
        if counting.is_some_and(|own| own < frame.epoch) {
            self.settle(frame.group, index, plane);
        }

        let has_own_traffic = current.owner == self.me || self.is_counting(frame.group);
        let mut at_run_start = Vec::new();
        let mut above = Vec::new();
        for record in &frame.records {
            let (id, reported) = record.read();
            // Skip a session that has ended or is not in this group.
            if index.group_of(id) != Some(frame.group) {
                continue;
            }
            if has_own_traffic {
                // The kernel's total now includes this node's own traffic, so it must not seed the base. Create the
                // entry with a base of zero before `entry` can do that.
                self.totals.entry(id).or_default();
            }
            let Some(run) = run else {
                // The start of the run is unknown here, so the owner gets only a base that exceeds its report.
                self.add(id, reported, plane);
                let base = self.entry(id, plane).base;
                if base.above(reported) != Counters::default() {
                    above.push(Record::new(id, base));
                }
                continue;
            };

            // The base at a run's first report has none of the owner's own traffic, so it is remembered for the run.
            let total = self.entry(id, plane);
            let (is_first, mut before) = match total.before_run {
                Some((of_run, before)) if of_run == run => (false, before),
                Some(_) | None => (true, total.base),
            };
            // A final report is from an epoch that has ended, so its traffic counts as before the run.
            if frame.last {
                before = before.max(reported);
            }
            total.before_run = Some((run, before));
            self.add(id, reported, plane);

            // The owner may have missed its predecessor's last report, so it gets that value once, even if its own
            // traffic has lifted its report above it. It gets the value again whenever its report is below it.
            let is_new = is_first && before != Counters::default();
            let is_sender_behind = before.above(reported) != Counters::default();
            if is_new || is_sender_behind {
                at_run_start.push(Record::new(id, before));
            }
        }
        Ok(Ack::Kept { incarnation: self.incarnation, before: at_run_start, above })
    }

    /// Returns a session's entry. A new entry starts with the kernel's total as its base.
    fn entry(&mut self, id: SessionId, plane: &impl Plane) -> &mut Total {
        self.totals.entry(id).or_insert_with(|| {
            // While this node counts, `scan_kernel` has already created the entries of sessions with earlier traffic.
            Total { base: plane.total(id).unwrap_or_default(), ..Total::default() }
        })
    }

    /// Raises the base to `reported`.
    fn add(&mut self, id: SessionId, reported: Counters, plane: &impl Plane) {
        let total = self.entry(id, plane);
        let missing = reported.above(total.base);
        if missing != Counters::default() {
            total.base = total.base.plus(missing);
            if !plane.raise(id, missing) {
                total.pending = total.pending.plus(missing);
            }
        }
    }

    /// Merges a peer's value from the start of this node's run.
    pub fn on_before(&mut self, record: Record, index: &impl SessionIndex, plane: &impl Plane) {
        let (id, theirs) = record.read();
        if index.group_of(id).is_some() {
            self.totals.entry(id).or_default();
            self.add(id, theirs, plane);
        }
    }

    /// Merges a peer's value of unknown age. Only fields above this node's total are used, since those cannot be echoes
    /// of its own reports.
    pub fn on_above(&mut self, record: Record, index: &impl SessionIndex, plane: &impl Plane) {
        let (id, theirs) = record.read();
        let total = self.local_total(id, plane);
        let keep = |theirs: u64, total: u64| if theirs > total { theirs } else { 0 };
        let excess = Counters {
            bytes_up: keep(theirs.bytes_up, total.bytes_up),
            packets_up: keep(theirs.packets_up, total.packets_up),
            bytes_down: keep(theirs.bytes_down, total.bytes_down),
            packets_down: keep(theirs.packets_down, total.packets_down),
            dropped_up: keep(theirs.dropped_up, total.dropped_up),
            dropped_down: keep(theirs.dropped_down, total.dropped_down),
        };
        self.on_before(Record::new(id, excess), index, plane);
    }

    /// Merges a session's checkpoint on the owner. The checkpoint must not come from a later owner.
    ///
    /// A checkpoint above the total predates this node's own traffic, which is therefore kept on top of it. Any other
    /// checkpoint may be this node's own, and is ignored.
    pub fn resume(
        &mut self,
        id: SessionId,
        checkpoint: Counters,
        index: &impl SessionIndex,
        plane: &impl Plane,
    ) {
        if checkpoint.above(self.local_total(id, plane)) == Counters::default() {
            return;
        }
        let in_kernel = plane.total(id);
        if let Some(in_kernel) = in_kernel
            && let Some(total) = self.totals.get_mut(&id)
        {
            total.repair(in_kernel);
        }
        self.on_above(Record::new(id, checkpoint), index, plane);
    }

    /// Adds pending traffic to sessions that have since been programmed.
    pub fn flush_pending(&mut self, plane: &impl Plane) {
        let none = Counters::default();
        for (id, total) in self.totals.iter_mut().filter(|(_, t)| t.pending != none) {
            if plane.raise(*id, total.pending) {
                total.pending = none;
            }
        }
    }

    /// Returns this node's own view of a session: counted on the owner, replicated elsewhere.
    #[must_use]
    pub fn local_total(&self, id: SessionId, plane: &impl Plane) -> Counters {
        let total = self.totals.get(&id).copied().unwrap_or_default();
        total.with_kernel(plane.total(id))
    }

    /// Returns the non-zero totals of `sessions`, given a snapshot of the kernel's counters.
    #[must_use]
    pub fn totals_of(
        &self,
        sessions: &[SessionId],
        kernel: &BTreeMap<SessionId, Counters>,
    ) -> Vec<(SessionId, Counters)> {
        let all = sessions.iter().map(|id| {
            let total = self.totals.get(id).copied().unwrap_or_default();
            (*id, total.with_kernel(kernel.get(id).copied()))
        });
        all.filter(|(_, total)| *total != Counters::default()).collect()
    }

    /// Returns whether a quorum has confirmed `value` in `epoch`.
    #[must_use]
    pub fn is_confirmed(&self, id: SessionId, epoch: Epoch, value: Counters) -> bool {
        self.totals.get(&id).is_some_and(|t| t.confirmed == Some((epoch, value)))
    }

    /// Records that a quorum has confirmed `value`.
    pub fn set_confirmed(
        &mut self,
        id: SessionId,
        epoch: Epoch,
        value: Counters,
        index: &impl SessionIndex,
    ) {
        if index.group_of(id).is_some() {
            self.totals.entry(id).or_default().confirmed = Some((epoch, value));
        }
    }

    /// Removes an ended session.
    pub fn forget(&mut self, id: SessionId) {
        self.totals.remove(&id);
    }

    /// Returns the number of sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.totals.len()
    }

    /// Returns whether the ledger has no sessions.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.totals.is_empty()
    }
}
