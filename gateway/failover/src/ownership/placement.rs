//! Leader placement: keeps Raft leadership on a node that owns no group and has a healthy disk.
//!
//! If the owner is also the leader, its failure adds an election to the failover time.
//!
//! The owner is the node that forwards for a group of subscribers, and the epoch counts a group's owners. A drained
//! node is one that an operator has emptied for maintenance. A witness votes but never forwards. A planted `Bug` is a
//! deliberate fault with which the simulation tests its own checks; `bngd` never has one.

use super::Manager;
use crate::hold::unheard;
use crate::raft_membership::has_one_voter;
use context::clock;
use context::eligibility::Fault;
use context::peer::request;
use model::{Epoch, Group, GroupId, NodeId, NodeRole, Tick};
use platform::Bug;
use raft_store::{RaftStatus, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tracing::{info, warn};

/// Delay before the second transfer. It doubles with each further one, up to [`DELAY_MAX`].
const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(30);
/// The delay starts again after this long without a transfer.
const QUIET: Duration = Duration::from_secs(60);
/// Maximum replication lag of a transfer target, in log entries.
const LAG_MAX: u64 = 100;

impl Manager {
    /// Transfers leadership away from this node if it owns a group, is drained or has a disk fault. The caller has
    /// checked that this node leads, and calls again at every change of the cluster's state.
    pub(super) fn place_leader(&self, status: &RaftStatus, limiter: &mut TransferLimiter) {
        let state = self.context.store.state();
        let owners: BTreeSet<NodeId> = state.groups().filter_map(|g| g.owner).collect();
        let unsuitable =
            state.is_drained(self.context.me) || self.context.eligibility.has(Fault::Disk);
        let should_transfer = owners.contains(&self.context.me) || unsuitable;
        // In a pair only one member votes, so no other can lead.
        if !should_transfer || has_one_voter(&state) {
            return;
        }
        // Let a running takeover, switchover or transfer finish first, because a move fails if its leader changes.
        // `requesting` is read-locked while this node asks for a move, for which the leadership may have come here. The
        // next check follows shortly.
        if !self.moving().is_empty()
            || self.transferring.load(Ordering::Acquire)
            || self.requesting.try_write().is_err()
        {
            return;
        }

        let mut targets = targets(status, &state, &owners);
        // Even an owner is a better leader than a node that is about to stop or that refuses writes.
        targets.retain(|node| unsuitable || !owners.contains(node));
        let epochs = state.groups().map(|g| (g.id, g.epoch)).collect();
        if Bug::TransferToUnhealthy.is_planted() {
            *limiter = TransferLimiter::default();
        }
        // `due` also records the attempt, so it is tested last. Without its backoff, a transfer that fails or that is
        // handed back would be repeated at every check.
        if targets.is_empty() || !limiter.due((epochs, unsuitable), clock::now()) {
            return;
        }
        let this = self.clone();
        // A transfer can hang and must not block takeovers.
        tokio::spawn(async move { this.transfer_leadership(targets).await });
    }

    /// Transfers leadership away before a planned switchover makes this node an owner.
    pub(super) async fn transfer_before_owning(&self, state: &State, group: &Group) -> bool {
        let owners = state.groups().filter(|g| g.id != group.id).filter_map(|g| g.owner).collect();
        let status = self.context.store.status().borrow().clone();
        let mut targets = targets(&status, state, &owners);
        targets.retain(|node| !owners.contains(node));
        self.transfer_leadership(targets).await
    }

    /// Transfers leadership to a voter that reaches `node`, if this one does not. Returns whether that succeeded.
    pub(super) async fn transfer_towards(&self, node: NodeId) -> bool {
        let context = &self.context;
        let request = request::Hears { node };
        let status = context.store.status().borrow().clone();
        let mut others = targets(&status, &context.store.state(), &BTreeSet::new());
        others.retain(|other| *other != node);
        let (is_heard, hearing) = tokio::join!(
            unheard::hears(context, &request),
            unheard::hearing(context, &others, node)
        );
        !is_heard && self.transfer_leadership(hearing).await
    }

    /// Transfers leadership to the first healthy node of `targets`. Returns whether that succeeded.
    pub(super) async fn transfer_leadership(&self, targets: Vec<NodeId>) -> bool {
        if self.transferring.swap(true, Ordering::AcqRel) {
            return false;
        }
        let mut is_moved = false;
        if let Some(to) = self.first_healthy(targets).await {
            let started = clock::now();
            let moved = self.context.store.transfer_leader(to).await;
            let took_ms = clock::now().since(started).as_millis();
            match &moved {
                Ok(()) => info!(%to, took_ms, "transferred the Raft leadership"),
                Err(error) => warn!(%to, took_ms, %error, "leadership transfer failed"),
            }
            is_moved = moved.is_ok();
        }
        self.transferring.store(false, Ordering::Release);
        is_moved
    }

    /// Returns the first node that has a working store and disk, and can request this node's vote. Any other node would
    /// give leadership back, or leave the cluster without a leader until the next election.
    async fn first_healthy(&self, nodes: Vec<NodeId>) -> Option<NodeId> {
        let context = &self.context;
        for node in nodes {
            let status = context.request(node, &request::Status, self.timing.lease).await;
            let is_healthy = status
                .is_ok_and(|status| !status.disk_fault && status.store_failure.is_none())
                && unheard::ask(context, node, context.me).await != Some(false);
            if is_healthy || Bug::TransferToUnhealthy.is_planted() {
                return Some(node);
            }
        }
        None
    }
}

/// Returns the other voters that are not drained and nearly caught up, best first. A witness is best, because a data
/// node may become the next owner, and `owners` come last.
fn targets(status: &RaftStatus, state: &State, owners: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let voters: BTreeSet<NodeId> = status.membership.voters.iter().flatten().copied().collect();
    let mut targets: Vec<NodeId> = voters
        .into_iter()
        .filter(|n| *n != status.node && !state.is_drained(*n))
        .filter(|n| lag(status, *n).is_some_and(|entries| entries <= LAG_MAX))
        .collect();
    targets.sort_by_key(|n| (owners.contains(n), state.node(*n).map(|r| r.role == NodeRole::Data)));
    targets
}

/// Returns by how many log entries a node is behind this leader, if that is known.
fn lag(status: &RaftStatus, node: NodeId) -> Option<u64> {
    let matched = (*status.peers.get(&node)?)?;
    Some(status.last_log.saturating_sub(matched))
}

/// Exponential backoff for transfers. It ignores terms, because each transfer starts one.
#[derive(Debug, Default)]
pub(super) struct TransferLimiter {
    /// The cause and time of the last attempt, and the delay after it.
    tried: Option<(Cause, Tick, Duration)>,
}

/// The cause of a transfer: the groups' epochs, and whether this node is unsuitable as a leader. A transfer changes
/// neither.
type Cause = (BTreeMap<GroupId, Epoch>, bool);

impl TransferLimiter {
    /// Returns whether to try now, and records the attempt if so. A new cause is due at once.
    fn due(&mut self, cause: Cause, now: Tick) -> bool {
        let recent = self.tried.as_ref().filter(|(c, at, _)| *c == cause && now < *at + QUIET);
        let delay = match recent {
            Some(&(_, at, delay)) if now < at + delay => return false,
            Some(&(_, _, delay)) => DELAY_MAX.min(delay * 2),
            None => DELAY_MIN,
        };
        self.tried = Some((cause, now, delay));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{ClusterId, Node, Revision, Secret, UnixMs};
    use raft_store::{Bootstrap, Command, Entry, Membership};

    fn state() -> State {
        let node = |id, role| Node {
            id: NodeId(id),
            name: format!("n{id}"),
            role,
            raft_addr: "127.0.0.1:1".parse().unwrap(),
            lease_addr: "127.0.0.1:1".parse().unwrap(),
            api_addr: "127.0.0.1:1".parse().unwrap(),
        };
        let (data, witness) = (NodeRole::Data, NodeRole::Witness);
        let command = Command::Bootstrap(Box::new(Bootstrap {
            level: raft_store::LEVEL_SUPPORTED,
            cluster_id: ClusterId("test".into()),
            nodes: vec![node(1, data), node(2, data), node(3, witness)],
            groups: vec![],
            pools: vec![],
            subscribers: vec![],
            api_users: vec![],
            jwt_secret: Secret::new("secret"),
            cookie_key: [0; 32],
        }));
        let mut state = State::new();
        let entry = Entry { at: UnixMs(1), client: None, trace: None, command };
        let _ = state.apply(Revision(1), &entry);
        state
    }

    #[test]
    fn leadership_goes_to_the_witness_then_to_a_standby_then_to_an_owner_never_to_a_laggard() {
        // owners, matched index of nodes 2 and 3, expected targets
        type Row<'a> = (&'a [u64], [Option<u64>; 2], &'a [u64]);
        let rows: &[Row<'_>] = &[
            (&[1], [Some(1_000), Some(1_000)], &[3, 2]),
            (&[1], [Some(1_000), Some(899)], &[2]),
            (&[1], [Some(1_000), None], &[2]),
            (&[1, 2], [Some(1_000), Some(950)], &[3, 2]),
            (&[1, 2], [None, Some(10)], &[]),
        ];
        let state = state();
        for (owners, [second, third], want) in rows {
            let status = RaftStatus {
                node: NodeId(1),
                last_log: 1_000,
                membership: Membership {
                    voters: vec![[1, 2, 3].map(NodeId).into()],
                    ..Membership::default()
                },
                peers: [(NodeId(2), *second), (NodeId(3), *third)].into(),
                ..RaftStatus::default()
            };
            let owners: BTreeSet<NodeId> = owners.iter().copied().map(NodeId).collect();
            let got: Vec<u64> = targets(&status, &state, &owners).iter().map(|n| n.0).collect();
            assert_eq!(got, *want, "{owners:?} {second:?} {third:?}");
        }
    }

    #[test]
    fn transfers_back_off_until_the_cause_changes() {
        let cause = |epoch| (BTreeMap::from([(GroupId(1), Epoch(epoch))]), false);
        let mut limiter = TransferLimiter::default();
        let at = Tick::from_ms;
        // Leadership comes straight back each time.
        let due: Vec<u64> =
            (0..100_000).step_by(50).filter(|ms| limiter.due(cause(1), at(*ms))).collect();
        assert_eq!(due, [0, 500, 1_500, 3_500, 7_500, 15_500, 31_500, 61_500, 91_500]);
        assert!(limiter.due(cause(1), at(151_500)));
        assert!(limiter.due(cause(1), at(152_000)), "the delay started again after a quiet minute");
        assert!(!limiter.due(cause(1), at(152_001)));
        assert!(limiter.due(cause(2), at(152_002)), "a group has moved");
    }
}
