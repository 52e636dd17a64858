//! Replaces an active node that renews its quorum lease but is cut off from Raft.
//!
//! Such a node forwards, but admits nobody and extends no DHCP lease. It gives the group up when it sees the next owner's
//! renewal, which needs no TCP.
//!
//! The active node, or owner, forwards for a group of subscribers as long as a majority renews its quorum lease.
//! Renewals use UDP and Raft uses TCP, so one can fail without the other, and the ordinary takeover sees only missing
//! renewals. A hold is an owner's committed right to forward without renewals. A planted `Bug` is a deliberate fault
//! with which the simulation tests its own checks; `bngd` never has one.

use super::{Manager, QUORUM_FRESH, statuses};
use context::clock;
use context::peer::request::Failover;
use futures::future::join_all;
use model::{Group, MoveReason, NodeId, Tick};
use platform::Bug;
use raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::{debug, warn};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// An active node is replaced after this long without replication. TCP retransmits four times meanwhile.
const STALL_MAX: Duration = Duration::from_secs(5);

/// What the leader knows of an active node's replication.
#[derive(Clone, Copy)]
struct Progress {
    /// The index of the last log entry that the node is known to have; `None` if the leader knows of none.
    matched: Option<u64>,
    /// When it was last known to replicate.
    at: Tick,
}

/// Runs until the store stops.
pub(super) async fn run(manager: &Manager) {
    let context = &manager.context;
    let mut known: BTreeMap<NodeId, Progress> = BTreeMap::new();
    while context.store.status().has_changed().is_ok() {
        clock::until(Some(clock::now() + POLL_INTERVAL)).await;
        let raft = context.store.status().borrow().clone();
        let state = context.store.state();
        // Only the leader knows how far the other nodes have replicated.
        let mut owners: BTreeSet<NodeId> = BTreeSet::new();
        if raft.leads_within(QUORUM_FRESH) {
            owners
                .extend(state.groups().filter_map(|g| g.owner).filter(|node| *node != context.me));
        }
        // A new owner, and every owner under a new leader, gets the whole of `STALL_MAX`.
        known.retain(|node, _| owners.contains(node));

        // A node makes progress if it stores new entries. It is idle if it already has all committed entries.
        let mut idle = Vec::new();
        for node in owners {
            let now =
                Progress { matched: raft.peers.get(&node).copied().flatten(), at: clock::now() };
            let before = known.entry(node).or_insert(now);
            if now.matched != before.matched {
                *before = now;
            } else if now.matched >= Some(raft.committed) {
                idle.push(node);
            }
        }
        // Without new entries, only a response shows that the connection works.
        for node in statuses(context, idle, POLL_INTERVAL).await.keys() {
            known.entry(*node).and_modify(|progress| progress.at = clock::now());
        }

        if Bug::CutOffOwnerStays.is_planted() {
            continue;
        }
        // All groups move at once: after one move the leadership may move too, and the next leader would wait again.
        let state = context.store.state();
        let mut moves = Vec::new();
        for group in state.groups() {
            if let Some(owner) = group.owner
                && let Some(progress) = known.get(&owner)
                && clock::now() >= progress.at + STALL_MAX
            {
                moves.push(relieve(manager, &state, group, owner));
            }
        }
        join_all(moves).await;
    }
}

/// Moves a group away from its active node `from`, which does not replicate.
async fn relieve(manager: &Manager, state: &State, group: &Group, from: NodeId) {
    let context = &manager.context;
    // A lease that is not renewed leads to a takeover, so no switchover is needed then.
    let is_renewed = context.lease.status().borrow().has_promised(group.id, group.epoch);
    if state.hold(group.id).is_some() {
        // Only the node itself can give up its hold, so it needs a leader that it can reach.
        manager.transfer_towards(from).await;
    } else if is_renewed {
        let request =
            Failover { group: group.id, to: None, reason: MoveReason::BetterFound, force: false };
        // `false`: the owner is not asked what it serves, because that request would need TCP too.
        match manager.switch_from(request, false).await {
            Ok(moved) => {
                warn!(event = "TANDEM-OWNER-CUT-OFF", group = group.name, %from, to = %moved.to, "the active node did not replicate; group moved");
            }
            Err(error) => debug!(group = group.name, %error, "cannot replace the active node"),
        }
    }
}
