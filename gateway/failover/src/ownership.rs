//! Group ownership: the Raft leader selects the active node of each group, and every node applies that decision.
//!
//! Safety depends only on the voters' promises (`quorum_lease`). This module makes failover fast and orderly and
//! selects a good owner.
//!
//! The active node, or owner, forwards only while a majority of the voters promises it a short lease, which it keeps
//! renewing. The epoch counts a group's owners. In a takeover the owner is presumed dead, so the leader first seals the
//! group: a quorum refuses the old epoch from then on, and the leader waits until its promises have expired. In a
//! planned switchover the owner releases the lease itself. A quarantine is the longest time that a promise can last. A
//! hold is an owner's committed right to forward for a while without renewals. A candidate is a node's own report of
//! whether it can serve a group, and on which ports.

mod candidates;
mod lease_feed;
mod outage_reports;
mod placement;
mod preference;
mod replication;

use super::timers::raft_timing;
use crate::hold;
use crate::voters::VoterWatch;
use candidates::{Candidates, collect_candidates, no_candidate, no_successor, pick, refusals};
use context::node_config::Profile;
use context::peer::{self, request};
use context::verdict::{Candidate, Grade, Move, Purpose};
use context::{NodeContext, clock};
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt as _};
use model::{Epoch, Group, GroupId, MoveReason, Node, NodeId, NodeRole, Revision, Tick};
use placement::TransferLimiter;
use quorum_lease::Timing;
use raft_store::{Command, RaftStatus, Role, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tracing::{debug, info, warn};

pub use lease_feed::{feed_lease, follow};
pub use outage_reports::report_gaps;

/// How often the leader checks ownership when no event wakes it.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay after a failed takeover.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Minimum time for a new owner to apply its assignment and request a lease, however short leases are.
const OWNER_GRACE_MIN: Duration = Duration::from_millis(120);
/// The lower bound of [`commit_timeout`], however short the Raft timers are.
const COMMIT_TIMEOUT_MIN: Duration = Duration::from_millis(500);
/// Time for the leader to choose the new owner in a planned switchover.
const CHOICE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum seal attempts per takeover. Each retry goes above the epoch that a voter reported.
const SEAL_ATTEMPTS_MAX: usize = 3;
/// A leader makes no decisions unless a quorum confirmed it within this time.
const QUORUM_FRESH: Duration = Duration::from_secs(1);

/// Error of a switchover or takeover.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwitchError {
    /// Another node is the leader.
    #[error("this node does not lead the cluster")]
    NotLeader,
    /// No such group.
    #[error("no such group")]
    UnknownGroup,
    /// The group is already being moved.
    #[error("the group is already being moved")]
    Busy,
    /// The suspected owner has been replaced or has renewed its lease.
    #[error("the group's owner changed in the meantime")]
    Superseded,
    /// The target node is not eligible.
    #[error("{node} cannot take the group: {why}")]
    NotEligible {
        /// The node's name.
        node: String,
        /// The reason that it gave.
        why: String,
    },
    /// No node is eligible.
    #[error("no other node can take the group: {0}")]
    NoCandidate(String),
    /// The Raft proposal failed or was rejected.
    #[error("the change of owner was not committed: {0}")]
    Propose(String),
    /// The request to the leader failed.
    #[error("{0}")]
    Forwarded(String),
    /// There is no leader to send the request to.
    #[error("no leader")]
    NoLeader,
    /// The request was sent to all other nodes, and failed with these errors.
    #[error("no leader moved the group: {}", .0.join("; "))]
    AllPeersFailed(Vec<String>),
}

/// Returns the timeout for committing a new owner. It allows for an election, because the leadership often moves during
/// a switchover, and the command then waits for the new leader.
fn commit_timeout(profile: Profile) -> Duration {
    raft_timing(profile).election_max.max(COMMIT_TIMEOUT_MIN)
}

/// This node's observation of a group's current epoch.
#[derive(Clone, Copy, Debug)]
struct Observation {
    epoch: Epoch,
    since: Tick,
    promised: bool,
}

/// The ownership manager. Runs on every node but acts only on the leader.
#[derive(Clone)]
pub struct Manager {
    context: NodeContext,
    timing: Timing,
    moving: Arc<Mutex<BTreeSet<GroupId>>>,
    voters: Arc<Mutex<VoterWatch>>,
    /// A leadership transfer is in progress.
    transferring: Arc<AtomicBool>,
    /// Read-locked while this node asks for a move, since the leadership may come here to perform it.
    requesting: Arc<tokio::sync::RwLock<()>>,
}

impl Manager {
    /// Creates a manager for a cluster with the given lease timing.
    #[must_use]
    pub fn new(context: NodeContext, timing: Timing) -> Self {
        Self {
            context,
            timing,
            moving: Arc::default(),
            voters: Arc::default(),
            transferring: Arc::default(),
            requesting: Arc::default(),
        }
    }

    /// Runs until the store stops.
    pub async fn run(self) {
        tokio::select! {
            () = self.clone().watch() => {}
            () = preference::run(&self) => {}
            () = replication::run(&self) => {}
        }
    }

    /// Starts a takeover for each group that has lost its owner, and keeps the leadership on a suitable node.
    async fn watch(self) {
        let mut raft = self.context.store.status();
        let mut lease = self.context.lease.status();
        let mut applied = self.context.store.applied();
        let mut seen: BTreeMap<GroupId, Observation> = BTreeMap::new();
        let mut limiter = TransferLimiter::default();
        loop {
            tokio::select! {
                r = raft.changed() => if r.is_err() { return },
                r = lease.changed() => if r.is_err() { return },
                r = applied.changed() => if r.is_err() { return },
                () = clock::until(Some(clock::now() + POLL_INTERVAL)) => {}
            }
            let status = raft.borrow_and_update().clone();
            applied.borrow_and_update();
            let suspects = self.suspects(&mut seen);
            lease.borrow_and_update();
            // A seal asks only the current voters, so the promises of former voters must have expired first.
            let may_seal =
                self.voters_at(&status).is_older_than(clock::now(), self.timing.quarantine());

            // Every node makes the observations above, so that it can act as soon as it is elected.
            // A leader without a recent quorum may have been replaced, and its seal would disturb a healthy owner.
            if !status.leads_within(QUORUM_FRESH) {
                continue;
            }
            if may_seal {
                for (group, epoch) in suspects {
                    self.spawn_takeover(group, epoch);
                }
            }
            self.place_leader(&status, &mut limiter);
        }
    }

    /// Updates and returns the voter watch.
    fn voters_at(&self, status: &RaftStatus) -> MutexGuard<'_, VoterWatch> {
        let mut voters = self.voters.lock().unwrap_or_else(PoisonError::into_inner);
        voters.observe(&status.membership, status.committed, clock::now());
        voters
    }

    /// Returns when the voter set last changed.
    fn voters_changed_at(&self) -> Option<Tick> {
        let status = self.context.store.status().borrow().clone();
        self.voters_at(&status).changed_at()
    }

    /// Returns the groups whose owner has stopped renewing or that have no owner, each with its current epoch.
    fn suspects(&self, seen: &mut BTreeMap<GroupId, Observation>) -> Vec<(GroupId, Epoch)> {
        let now = clock::now();
        let state = self.context.store.state();
        let lease = self.context.lease.status().borrow().clone();
        let mut suspects = Vec::new();
        for group in state.groups() {
            let fresh = Observation { epoch: group.epoch, since: now, promised: false };
            let entry = seen.entry(group.id).or_insert(fresh);
            if entry.epoch != group.epoch {
                *entry = fresh;
            }
            // A voter that has just started promises nothing, so a missing promise says nothing about the owner.
            if lease.quarantined {
                entry.since = now;
                continue;
            }
            let live = lease.has_promised(group.id, group.epoch);
            entry.promised |= live;
            // Allow 1.5 lease periods for an owner that this voter has not heard from: the owner may have just been
            // appointed, or this node may have just started.
            let grace = self.timing.lease.mul_f32(1.5).max(OWNER_GRACE_MIN);
            let grace_over = now >= entry.since + grace;
            let is_lost = !live && (entry.promised || grace_over || group.owner.is_none());
            // An owner with a hold may be forwarding without renewals, so the hold must end first.
            if is_lost && state.hold(group.id).is_none() {
                suspects.push((group.id, group.epoch));
            }
        }
        suspects
    }

    fn spawn_takeover(&self, group: GroupId, suspected: Epoch) {
        let Some(guard) = self.begin_move(group) else { return };
        let this = self.clone();
        tokio::spawn(async move {
            let started = clock::now();
            match this.take_over(group, suspected).await {
                // A first assignment is not a failover.
                Ok((to, epoch)) if suspected == Epoch(0) => {
                    info!(event = "TANDEM-OWNER-FIRST", %group, %to, %epoch, "first owner assigned to a new group");
                }
                Ok((to, epoch)) => {
                    let took_ms = clock::now().since(started).as_millis();
                    info!(event = "TANDEM-OWNER-FAILED", %group, %to, %epoch, took_ms, "owner lost, group reassigned");
                }
                Err(error) => {
                    debug!(%group, %error, "takeover failed; retrying");
                    clock::until(Some(clock::now() + RETRY_DELAY)).await;
                }
            }
            drop(guard);
        });
    }

    /// Seals the group and assigns it to the best node that responds.
    async fn take_over(
        &self,
        group: GroupId,
        suspected: Epoch,
    ) -> Result<(NodeId, Epoch), SwitchError> {
        self.confirm_leadership().await?;
        let state = self.context.store.state();
        let record = state.group(group).ok_or(SwitchError::UnknownGroup)?;
        // An earlier takeover may have completed since the group became suspect.
        if record.epoch != suspected {
            return Err(SwitchError::Superseded);
        }
        // If this node was the one that stalled, the queued renewals have been processed by now.
        if self.context.lease.status().borrow().has_promised(group, suspected) {
            return Err(SwitchError::Superseded);
        }

        // The reason is recorded for the operator.
        let reason = match record.owner {
            None => MoveReason::NoOwner,
            Some(_) if self.has_released(group, suspected) => MoveReason::GivenUp,
            Some(_) => MoveReason::OwnerLost,
        };
        let voters_since = self.voters_changed_at();
        // The group is not served meanwhile, so the nodes are queried during the seal. The former owner is a candidate
        // too, because it may only have restarted.
        let (sealed, candidates) = tokio::join!(
            self.seal(group, record.epoch),
            self.candidates(&state, record, |node| node.role == NodeRole::Data)
        );
        let epoch = sealed?;

        // A new leader may have taken over and found the owner alive.
        if self.context.store.status().borrow().role != Role::Leader {
            return Err(SwitchError::NotLeader);
        }
        // The seal does not cover the promises of voters that have been added meanwhile.
        if self.voters_changed_at() != voters_since {
            return Err(SwitchError::Propose("the voters changed during the seal".into()));
        }

        let takeover = Move { state: &state, group, purpose: Purpose::Takeover, active: None };
        let Some((target, grade)) = pick(&takeover, record, &candidates) else {
            return Err(no_candidate(&state, &refusals(&takeover, &candidates)));
        };
        if grade == Grade::LastResort {
            let why = no_candidate(&state, &refusals(&takeover, &candidates)).to_string();
            warn!(event = "TANDEM-OWNER-LAST-RESORT", %group, to = %target, why, "no node is eligible; using the best last-resort candidate");
        }
        self.commit(Command::Place { group, node: target, epoch, reason }).await?;
        Ok((target, epoch))
    }

    /// Returns whether this node's voter saw the owner of `epoch` release the group.
    fn has_released(&self, group: GroupId, epoch: Epoch) -> bool {
        self.context.lease.status().borrow().released.get(&group) == Some(&epoch)
    }

    /// Fails unless a quorum still follows this leader. A partitioned or stalled leader may not know that it was
    /// replaced, and its seal would turn voters (at least its own) against a healthy owner.
    async fn confirm_leadership(&self) -> Result<(), SwitchError> {
        let confirmed =
            tokio::time::timeout(self.timing.lease * 3, self.context.store.read_index());
        let has_quorum = matches!(confirmed.await, Ok(Ok(_)));
        if has_quorum && self.context.store.status().borrow().role == Role::Leader {
            Ok(())
        } else {
            Err(SwitchError::NotLeader)
        }
    }

    /// Seals a group at an epoch above the last owner's and above any that voters have seen. Returns that epoch.
    async fn seal(&self, group: GroupId, last: Epoch) -> Result<Epoch, SwitchError> {
        let seen =
            self.context.lease.status().borrow().seen.get(&group).copied().unwrap_or_default();
        let mut epoch = last.max(seen).next();
        for _ in 0..SEAL_ATTEMPTS_MAX {
            // A seal uses the membership at its start. A stuck seal times out and is retried with the current one.
            let sealed = self.context.lease.seal(group, epoch);
            match tokio::time::timeout(self.timing.lease * 3, sealed).await {
                Ok(Ok(())) => return Ok(epoch),
                Ok(Err(higher)) => {
                    self.confirm_leadership().await?;
                    epoch = higher.next();
                }
                Err(_) => return Err(SwitchError::Propose("no quorum answered the seal".into())),
            }
        }
        Err(SwitchError::Propose(format!("voters have already seen epochs near {epoch}")))
    }

    /// Performs a planned switchover. It needs no seal or wait, because the old owner releases the lease when it
    /// applies the entry. A group moved by an operator stays on the target regardless of its preferred nodes.
    ///
    /// # Errors
    /// [`SwitchError`].
    pub async fn switch(
        &self,
        group: GroupId,
        to: Option<NodeId>,
        reason: MoveReason,
    ) -> Result<peer::Failover, SwitchError> {
        self.perform(request::Failover { group, to, reason, force: false }).await
    }

    /// Like [`Self::switch`], for a request that may be forced.
    ///
    /// # Errors
    /// [`SwitchError`].
    pub async fn perform(&self, request: request::Failover) -> Result<peer::Failover, SwitchError> {
        // What the owner serves does not matter if an operator overrules it, or if it stops anyway.
        let asks_owner = !request.force && request.reason != MoveReason::Stopping;
        self.switch_from(request, asks_owner).await
    }

    /// Moves a group away from an owner that is still running. With `asks_owner`, the owner is queried too, so that the
    /// group does not move to a node that serves less of it. Without `to`, the best other data node is chosen. `force`
    /// is an operator's order to accept a node that serves less or has a fault.
    async fn switch_from(
        &self,
        request::Failover { group, to, reason, force }: request::Failover,
        asks_owner: bool,
    ) -> Result<peer::Failover, SwitchError> {
        if self.context.store.status().borrow().role != Role::Leader {
            return Err(SwitchError::NotLeader);
        }
        let state = self.context.store.state();
        let record = state.group(group).ok_or(SwitchError::UnknownGroup)?.clone();
        // The group has reached its preferred node since the move was decided.
        if reason == MoveReason::Preferred && record.owner == to {
            return Err(SwitchError::Superseded);
        }
        let guard = self.begin_move(group).ok_or(SwitchError::Busy)?;

        let owner = async {
            if !asks_owner {
                return None;
            }
            let owner = record.owner?;
            // The timeout is short, because the takeover from an owner that has just failed must not wait for it.
            // With revision 0, the owner responds without waiting for its kernel to catch up with the log.
            let report = self.context.query_candidate(owner, group, Revision(0));
            tokio::time::timeout(self.timing.lease / 2, report).await.ok()?.ok()
        };
        let is_target = |node: &Node| match to {
            Some(to) => node.id == to,
            None => node.role == NodeRole::Data && Some(node.id) != record.owner,
        };
        let (owner, others) = tokio::join!(owner, self.candidates(&state, &record, is_target));
        let purpose = Purpose::of(reason, force);
        let is_repair = purpose == Purpose::Repair;
        let planned = Move { state: &state, group, purpose, active: owner.as_ref() };

        let Some((target, _)) = pick(&planned, &record, &others) else {
            drop(guard);
            // A better node may be cut off only from this leader. A leader that reaches it tries again.
            let unheard = others.iter().find(|(_, candidate)| candidate.connectivity.is_none());
            if is_repair
                && asks_owner
                && let Some((node, _)) = unheard
                && self.transfer_towards(*node).await
            {
                let request = request::Failover { group, to, reason, force };
                return self.request_switch(&request).await;
            }
            return Err(no_successor(&state, to, &refusals(&planned, &others)));
        };

        // A move from an owner whose subscribers have no service is recorded as `GivenUp`.
        let is_down = owner.as_ref().is_some_and(|owner| owner.impaired && owner.is_down());
        // A faulty owner that does not respond may be down as well.
        let is_urgent = is_repair && (is_down || owner.is_none());
        let reason = if is_down && is_repair { MoveReason::GivenUp } else { reason };
        // The failure of an owner that is also the leader adds an election to the failover. But transferring the
        // leadership first would prolong the outage of a group that is not served, so then it follows afterwards.
        if target == self.context.me
            && !is_urgent
            && self.transfer_before_owning(&state, &record).await
        {
            // Let the new leader move the group, so that owner and leader are different nodes.
            drop(guard);
            let request = request::Failover { group, to: Some(target), reason, force };
            return self.request_switch(&request).await;
        }

        // A hold lets the owner forward without the voters, so it must end before another node is assigned.
        hold::release(&self.context, group)
            .await
            .map_err(|error| SwitchError::Propose(error.to_string()))?;
        let seen =
            self.context.lease.status().borrow().seen.get(&group).copied().unwrap_or_default();
        // An abandoned seal may have raised the voters' epoch above that of the log, and they refuse a lower one.
        let epoch = record.epoch.max(seen).next();
        self.commit(Command::Place { group, node: target, epoch, reason }).await?;
        info!(event = "TANDEM-OWNER-SWITCHED", %group, from = ?record.owner, to = %target, %epoch, "planned switch");
        drop(guard);
        Ok(peer::Failover { from: record.owner, to: target, epoch })
    }

    async fn commit(&self, command: Command) -> Result<(), SwitchError> {
        let client = raft_store::RequestId::new(rand::random(), 1);
        let timeout = commit_timeout(self.context.config.profile);
        let proposed = self.context.store.propose_as(command, client, None, timeout).await;
        let committed = proposed.map_err(|error| SwitchError::Propose(error.to_string()))?;
        match committed.accepted() {
            Ok(_) => Ok(()),
            Err(refusal) => Err(SwitchError::Propose(refusal.to_string())),
        }
    }

    /// Queries the nodes that pass `is_included` concurrently for their eligibility.
    async fn candidates(
        &self,
        state: &State,
        group: &Group,
        is_included: impl Fn(&Node) -> bool,
    ) -> Candidates {
        let nodes: Vec<NodeId> =
            state.nodes().filter(|node| is_included(node)).map(|node| node.id).collect();
        let ask = |node| async move {
            let response = self.context.query_candidate(node, group.id, group.revision).await;
            response.unwrap_or_else(|error| Candidate::unreachable(error.to_string()))
        };
        collect_candidates(state, group, &nodes, ask).await
    }

    /// Requests that the leader move one of this node's groups to a better node.
    ///
    /// # Errors
    /// The leader rejected the request or did not respond, or there is no leader.
    pub async fn move_away(
        &self,
        group: GroupId,
        reason: MoveReason,
    ) -> Result<peer::Failover, SwitchError> {
        let _requesting = self.requesting.read().await;
        if self.context.store.status().borrow().leader == Some(self.context.me) {
            return self.switch(group, None, reason).await;
        }
        let request = request::Failover { group, to: None, reason, force: false };
        if self.context.store.failure().is_none() {
            return self.request_switch(&request).await;
        }
        // A node with a failed store does not know the leader. All other nodes reject the request.
        let state = self.context.store.state();
        let others = state.nodes().filter(|node| node.id != self.context.me);
        let timeout = self.switchover_timeout();
        let mut responses: FuturesUnordered<_> =
            others.map(|node| self.context.request(node.id, &request, timeout)).collect();
        let mut errors = Vec::new();
        while let Some(response) = responses.next().await {
            match response {
                Ok(moved) => return Ok(moved),
                Err(error) => errors.push(error.to_string()),
            }
        }
        Err(SwitchError::AllPeersFailed(errors))
    }

    async fn request_switch(
        &self,
        request: &request::Failover,
    ) -> Result<peer::Failover, SwitchError> {
        let leader = self.context.store.status().borrow().leader.ok_or(SwitchError::NoLeader)?;
        self.context
            .request(leader, request, self.switchover_timeout())
            .await
            .map_err(|error| SwitchError::Forwarded(error.to_string()))
    }

    /// Returns the timeout for the leader to complete one planned switchover.
    fn switchover_timeout(&self) -> Duration {
        CHOICE_TIMEOUT + commit_timeout(self.context.config.profile)
    }

    fn moving(&self) -> MutexGuard<'_, BTreeSet<GroupId>> {
        self.moving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn begin_move(&self, group: GroupId) -> Option<MoveGuard> {
        self.moving().insert(group).then(|| MoveGuard { group, set: self.moving.clone() })
    }
}

/// Marks a group as being moved until dropped.
struct MoveGuard {
    group: GroupId,
    set: Arc<Mutex<BTreeSet<GroupId>>>,
}

impl Drop for MoveGuard {
    fn drop(&mut self) {
        self.set.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.group);
    }
}

/// Queries the status of all `nodes` concurrently. Omits nodes that do not respond.
pub async fn statuses(
    context: &NodeContext,
    nodes: Vec<NodeId>,
    within: Duration,
) -> BTreeMap<NodeId, peer::Status> {
    let requests = nodes.into_iter().map(|node| async move {
        let status = if node == context.me {
            Some(context.status())
        } else {
            context.request(node, &request::Status, within).await.ok()
        };
        status.map(|s| (node, s))
    });
    join_all(requests).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_counts_as_healthy_is_fast_enough_for_a_switchover() {
        for profile in [Profile::Fastest, Profile::Fast, Profile::Default, Profile::Wan] {
            assert!(commit_timeout(profile) >= profile.disk_slow(), "{profile}");
        }
    }
}
