//! Raft membership changes: the leader reconciles voters and learners with the replicated node list.
//!
//! A joining node becomes a learner, then a voter once it has caught up. A removed node is dropped. Changes are made
//! one at a time. Two changes of the voters are separated by the quarantine of the slowest timer profile in use.
//!
//! Two voters would stop when either fails. So of two members only one votes: the one that is active.
//!
//! The active node forwards for a group of subscribers only while a majority of these same voters promises it a short
//! lease, which it keeps renewing. The quarantine is the longest time that such a promise can last. It depends on the
//! node's timer profile, and a voter that has just started promises nothing for that long.

use crate::ownership;
use crate::voters::VoterWatch;
use context::{NodeContext, clock};
use model::{NodeId, Tick};
use quorum_lease::Timing;
use raft_store::{DiskProblem, MemberError, Membership, RaftStatus, State};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use tracing::{debug, info};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout for a learner to show that it runs.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum lag, in log entries, at which a learner is promoted.
const LAG_MAX: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    AddLearner(NodeId),
    SetAddress(NodeId, SocketAddr),
    Promote(NodeId),
    Remove(NodeId),
    Demote(NodeId),
    TransferLeadership(NodeId),
}

impl Step {
    fn changes_voters(self, status: &RaftStatus) -> bool {
        match self {
            Self::AddLearner(_) | Self::SetAddress(..) | Self::TransferLeadership(_) => false,
            Self::Promote(_) | Self::Demote(_) => true,
            Self::Remove(id) => !status.membership.learners.contains(&id),
        }
    }

    /// Returns whether the step waits until every active node can learn of it. An active node discounts the promises of
    /// voters whose membership is newer than its own, even if that only adds a learner.
    fn awaits_active_nodes(self) -> bool {
        match self {
            Self::AddLearner(_) | Self::Promote(_) | Self::Remove(_) | Self::Demote(_) => true,
            // The new address may be the only way to reach an active node, and a transfer writes no membership.
            Self::SetAddress(..) | Self::TransferLeadership(_) => false,
        }
    }
}

/// Runs until the store stops.
pub async fn run(context: NodeContext) {
    let mut voters = VoterWatch::default();
    let mut up_since = BTreeMap::new();
    loop {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        if context.store.status().has_changed().is_err() {
            return;
        }
        let mut status = context.store.status().borrow().clone();
        // Followers observe too, so that a new leader knows how long ago the voters changed.
        voters.observe(&status.membership, status.committed, clock::now());
        // If the stores fail at a membership, the voters know it but nobody commits it. The active node would then
        // discount all promises until a store works again.
        let is_read_only = context.store.disk_problem() == Some(DiskProblem::ReadOnly);
        if !may_change_members(&status) || is_read_only {
            continue;
        }

        let state = context.store.state();
        let desired: BTreeSet<NodeId> = state.nodes().map(|n| n.id).collect();
        let only_voter = if has_one_voter(&state) {
            // Unless one node renews the leases of all groups, the vote stays with this leader.
            Some(active_node(&context, &state).unwrap_or(context.me))
        } else {
            None
        };
        // The learners are queried only when a promotion is due. Without its replication progress, a learner that is
        // not ready does not count as caught up below.
        if let Some(Step::Promote(_)) = next_step(&desired, only_voter, &status) {
            let ready = ready_learners(&context, &status, only_voter, &mut up_since).await;
            status.peers.retain(|id, _| ready.contains(id));
        } else {
            up_since.clear();
        }

        let step =
            moved_member(&state, &status).or_else(|| next_step(&desired, only_voter, &status));
        let Some(step) = step else { continue };
        // Leases rest on the voters' promises, so the promises from before the last change must have expired.
        if step.changes_voters(&status) && !is_settled(&context, &voters, &status).await {
            continue;
        }
        if step.awaits_active_nodes() && !active_nodes_follow(&context, &state).await {
            continue;
        }

        let result = match step {
            Step::AddLearner(id) => match state.node(id) {
                Some(node) => context.store.add_learner(id, node.raft_addr).await,
                None => Ok(()),
            },
            Step::SetAddress(id, addr) => context.store.set_address(id, addr).await,
            Step::Promote(id) => context.store.promote(id).await,
            Step::Remove(id) => context.store.remove(id).await,
            Step::Demote(id) => context.store.demote(id).await,
            Step::TransferLeadership(id) => context
                .store
                .transfer_leader(id)
                .await
                .map_err(|e| MemberError::Refused(e.to_string())),
        };
        match result {
            Ok(()) => info!(?step, "membership changed"),
            Err(error) => debug!(?step, %error, "membership change failed; retrying"),
        }
    }
}

/// Returns whether this node is a leader that may act. A leader that has not caught up would remove the nodes that have
/// joined since its state, itself included. A leader that has removed itself keeps its role for a moment.
fn may_change_members(status: &RaftStatus) -> bool {
    status.is_caught_up_leader() && status.membership.addresses.contains_key(&status.node)
}

/// Returns the learners whose vote would not cost the quorum. A learner that has died still looks caught up for a
/// while, and a learner that has just started promises no lease yet. `up_since` has the time since which each responds.
async fn ready_learners(
    context: &NodeContext,
    status: &RaftStatus,
    active: Option<NodeId>,
    up_since: &mut BTreeMap<NodeId, Tick>,
) -> BTreeSet<NodeId> {
    let learners = status.membership.learners.iter().copied().collect();
    let mut up = ownership::statuses(context, learners, STATUS_TIMEOUT).await;
    up.retain(|_, status| status.store_failure.is_none());
    let now = clock::now();
    let profile = context.config.profile;
    *up_since = up.keys().map(|id| (*id, up_since.get(id).copied().unwrap_or(now))).collect();

    // With two voters every renewal needs both. So a second voter must have left its quarantine, unless it is the
    // active node, to which the only vote of a pair is moving.
    let is_second = status.membership.voters.iter().any(|set| set.len() == 1);
    up.retain(|id, status| {
        // For a learner with another timer profile, assume the longest quarantine.
        let is_alike = status.profile == Some(profile.to_string());
        let timing = if is_alike { profile.lease_timing() } else { Timing::WAN };
        !is_second || active == Some(*id) || now >= up_since[id] + timing.quarantine()
    });
    up.into_keys().collect()
}

/// Returns whether the cluster is a pair, in which only one member votes.
#[must_use]
pub fn has_one_voter(state: &State) -> bool {
    state.nodes().count() == 2
}

/// Returns whether this node is in a pair whose other node has all groups. It has no vote then, or is about to lose it.
#[must_use]
pub fn is_standby_of_pair(context: &NodeContext) -> bool {
    let state = context.store.state();
    let owners: BTreeSet<NodeId> = state.groups().filter_map(|group| group.owner).collect();
    has_one_voter(&state)
        && !owners.is_empty()
        && !owners.contains(&context.me)
        && context.store.has_leader()
}

/// Returns the node that renews the leases of all groups.
fn active_node(context: &NodeContext, state: &State) -> Option<NodeId> {
    let lease = context.lease.status();
    let lease = lease.borrow();
    let mut active = None;
    for group in state.groups() {
        let Some(owner) = group.owner else { continue };
        if !lease.has_promised(group.id, group.epoch) || active.is_some_and(|node| node != owner) {
            return None;
        }
        active = Some(owner);
    }
    active
}

/// Returns whether the promises from before the last change of voters have expired.
async fn is_settled(context: &NodeContext, voters: &VoterWatch, status: &RaftStatus) -> bool {
    if voters.is_older_than(clock::now(), Timing::WAN.quarantine()) {
        return true;
    }
    if !voters.is_older_than(clock::now(), context.config.profile.lease_timing().quarantine()) {
        return false;
    }
    // This node's shorter quarantine is enough only if every member confirms that it has the same profile.
    let nodes: Vec<NodeId> = status.membership.addresses.keys().copied().collect();
    let count = nodes.len();
    let own = Some(context.config.profile.to_string());
    let statuses = ownership::statuses(context, nodes, POLL_INTERVAL).await;
    statuses.values().filter(|status| status.profile == own).count() == count
}

/// Returns whether every node that renews a lease can store a new membership. Otherwise it would have to stop forwarding.
async fn active_nodes_follow(context: &NodeContext, state: &State) -> bool {
    let lease = context.lease.status().borrow().clone();
    let renewed = state.groups().filter(|group| lease.has_promised(group.id, group.epoch));
    let owners: BTreeSet<NodeId> = renewed.filter_map(|group| group.owner).collect();
    let up = ownership::statuses(context, owners.iter().copied().collect(), STATUS_TIMEOUT).await;
    owners.iter().all(|id| up.get(id).is_some_and(|status| status.store_failure.is_none()))
}

/// Returns the change for a member whose address on record is not the one that Raft uses.
fn moved_member(state: &State, status: &RaftStatus) -> Option<Step> {
    let Membership { addresses, voters, .. } = &status.membership;
    if voters.len() != 1 {
        // Another change of the voters is under way.
        return None;
    }
    let node = state.nodes().find(|node| {
        addresses.get(&node.id).is_some_and(|used| *used != node.raft_addr.to_string())
    })?;
    Some(Step::SetAddress(node.id, node.raft_addr))
}

/// Returns whether a learner has replicated nearly all of the log.
fn is_caught_up(status: &RaftStatus, learner: NodeId) -> bool {
    let matched = status.peers.get(&learner).copied().flatten().unwrap_or(0);
    matched > 0 && status.last_log.saturating_sub(matched) <= LAG_MAX
}

/// Returns the next change. `only_voter` is the node that should vote in a pair.
///
/// `desired` has the members on record, and `only_voter` is `None` unless there are exactly two.
fn next_step(
    desired: &BTreeSet<NodeId>,
    only_voter: Option<NodeId>,
    status: &RaftStatus,
) -> Option<Step> {
    // Do nothing during joint consensus. An empty node list means that the state is not loaded yet.
    // Joint consensus has two sets of voters, and means that the previous change is not complete.
    if desired.is_empty() || status.membership.voters.len() != 1 {
        return None;
    }
    let voters = &status.membership.voters[0];
    let learners = &status.membership.learners;

    let ready: Vec<NodeId> = learners
        .iter()
        .copied()
        .filter(|id| desired.contains(id) && is_caught_up(status, *id))
        .collect();
    // The voters that are not about to be removed.
    let staying = voters.intersection(desired).count();
    for &id in &ready {
        let should_vote = match only_voter {
            // The standby of a pair gets a vote only if no voter would remain without it.
            Some(only) => only == id || staying == 0,
            // With two voters, the failure of either costs the quorum. So a single voter waits for two ready learners
            // if a third member is on record.
            None => {
                let has_single_voter = staying == 1 && voters.len() == 1;
                let awaits_third = has_single_voter && ready.len() == 1 && desired.len() >= 3;
                !awaits_third
            }
        };
        if should_vote {
            return Some(Step::Promote(id));
        }
    }

    // Remove before adding, because the new node may reuse the address of the one it replaces.
    if let Some(id) = voters.iter().chain(learners).find(|id| !desired.contains(id)) {
        return Some(Step::Remove(*id));
    }
    if let Some(id) = desired.iter().find(|id| !voters.contains(id) && !learners.contains(id)) {
        return Some(Step::AddLearner(*id));
    }

    // A pair with two voters keeps only one. That node becomes the leader first, and then demotes the other.
    let only = only_voter?;
    // While `only` is still a learner that has not caught up, the present voters stay.
    if voters.len() <= 1 || !voters.contains(&only) {
        return None;
    }
    if only != status.node {
        return Some(Step::TransferLeadership(only));
    }
    voters.iter().find(|id| **id != only).map(|id| Step::Demote(*id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_store::Role;

    fn set(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn only_a_leader_that_has_caught_up_and_is_a_member_changes_members() {
        // role, node, applied index, expected result
        let rows = [
            (Role::Leader, 1, 900, true),
            (Role::Leader, 1, 899, false),
            (Role::Leader, 2, 900, false),
            (Role::Follower, 1, 900, false),
        ];
        for (role, node, applied, want) in rows {
            let addresses = [(NodeId(1), "192.0.2.1:7400".to_owned())].into();
            let status = RaftStatus {
                role,
                node: NodeId(node),
                applied,
                last_log: 1_000,
                last_log_at_election: 900,
                membership: Membership { addresses, ..Membership::default() },
                ..RaftStatus::default()
            };
            assert_eq!(may_change_members(&status), want, "{role:?} {node} {applied}");
        }
    }

    #[test]
    fn members_follow_the_list_of_nodes_one_step_at_a_time() {
        // desired nodes, voters, learners, their matched index, expected step
        type Row<'a> = (&'a [u64], &'a [&'a [u64]], &'a [u64], u64, Option<Step>);
        let rows: &[Row<'_>] = &[
            (&[], &[&[1]], &[], 0, None),
            (&[1], &[&[1]], &[], 0, None),
            (&[1, 2], &[&[1]], &[], 0, Some(Step::AddLearner(NodeId(2)))),
            (&[1, 2], &[&[1]], &[2], 0, None),
            (&[1, 2], &[&[1]], &[2], 1, None),
            (&[1, 2], &[&[1]], &[2], 950, Some(Step::Promote(NodeId(2)))),
            (&[1, 2], &[&[1], &[1, 2]], &[], 950, None),
            (&[1], &[&[1, 2]], &[], 950, Some(Step::Remove(NodeId(2)))),
            (&[1, 3], &[&[1, 2]], &[], 950, Some(Step::Remove(NodeId(2)))),
            (&[1, 3], &[&[1]], &[2], 950, Some(Step::Remove(NodeId(2)))),
        ];
        for (desired, voters, learners, matched, want) in rows {
            let status = RaftStatus {
                last_log: 1_000,
                membership: Membership {
                    voters: voters.iter().map(|v| set(v)).collect(),
                    learners: set(learners),
                    ..Membership::default()
                },
                peers: learners.iter().map(|l| (NodeId(*l), Some(*matched))).collect(),
                ..RaftStatus::default()
            };
            assert_eq!(
                next_step(&set(desired), None, &status),
                *want,
                "{desired:?} {voters:?} {learners:?} {matched}"
            );
        }
    }

    #[test]
    fn of_two_members_only_the_active_one_votes_until_a_third_has_caught_up() {
        // desired nodes, the active one of a pair, leader, voters, learners that have caught up, expected step
        type Row<'a> = (&'a [u64], Option<u64>, u64, &'a [u64], &'a [u64], Option<Step>);
        let rows: &[Row<'_>] = &[
            (&[1, 2], Some(1), 1, &[1], &[2], None),
            (&[1, 2], Some(2), 1, &[1], &[2], Some(Step::Promote(NodeId(2)))),
            (&[1, 2], Some(2), 1, &[1, 2], &[], Some(Step::TransferLeadership(NodeId(2)))),
            (&[1, 2], Some(2), 2, &[1, 2], &[], Some(Step::Demote(NodeId(1)))),
            (&[1, 2], Some(1), 1, &[1, 2, 3], &[], Some(Step::Remove(NodeId(3)))),
            (&[2, 3], Some(1), 1, &[1], &[2], Some(Step::Promote(NodeId(2)))),
            (&[2], None, 1, &[1], &[2], Some(Step::Promote(NodeId(2)))),
            (&[1, 2, 3], None, 1, &[1], &[2], Some(Step::AddLearner(NodeId(3)))),
            (&[1, 2, 3], None, 1, &[1], &[2, 3], Some(Step::Promote(NodeId(2)))),
            (&[1, 2, 3], None, 1, &[1, 2], &[3], Some(Step::Promote(NodeId(3)))),
        ];
        for (desired, active, leader, voters, learners, want) in rows {
            let status = RaftStatus {
                node: NodeId(*leader),
                last_log: 1_000,
                membership: Membership {
                    voters: vec![set(voters)],
                    learners: set(learners),
                    ..Membership::default()
                },
                peers: learners.iter().map(|l| (NodeId(*l), Some(1_000))).collect(),
                ..RaftStatus::default()
            };
            assert_eq!(
                next_step(&set(desired), active.map(NodeId), &status),
                *want,
                "{desired:?} {active:?} {voters:?}"
            );
        }
    }
}
