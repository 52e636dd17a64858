//! Leader placement: keeps Raft leadership on a node that owns no group and has a healthy disk.
//!
//! If the owner is also the leader, its failure adds an election to the failover time.

use model::{NodeId, NodeRole, Tick};
use raft_store::{RaftStatus, State};
use std::collections::BTreeSet;
use std::time::Duration;

/// Delay before the same transfer is retried.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// Maximum replication lag of a transfer target, in log entries.
const LAG_MAX: u64 = 100;

/// Returns all nodes that own a group.
pub(super) fn owners(state: &State) -> BTreeSet<NodeId> {
    state.groups().filter_map(|g| g.owner).collect()
}

/// Picks the voter to transfer leadership to: not in `owners`, not drained and nearly caught up. Prefers a witness,
/// because a data node may become the next owner.
pub(super) fn target(
    status: &RaftStatus,
    state: &State,
    owners: &BTreeSet<NodeId>,
) -> Option<NodeId> {
    let lag = |n: NodeId| {
        let matched = (*status.peers.get(&n)?)?;
        Some(status.last_log.saturating_sub(matched))
    };
    status
        .membership
        .voters
        .iter()
        .flatten()
        .copied()
        .filter(|n| *n != status.node && !owners.contains(n) && !state.is_drained(*n))
        .filter(|n| lag(*n).is_some_and(|l| l <= LAG_MAX))
        .min_by_key(|n| state.node(*n).map(|r| r.role == NodeRole::Data))
}

/// Rate limiter for transfers: allows a new attempt immediately and delays a repeated one.
#[derive(Debug, Default)]
pub(super) struct TransferLimiter {
    tried: Option<(Attempt, Tick)>,
}

/// Identifies a transfer attempt by term, target and owners.
pub(super) type Attempt = (u64, NodeId, BTreeSet<NodeId>);

impl TransferLimiter {
    /// Returns whether to try now, and records the attempt if so.
    pub(super) fn due(&mut self, attempt: Attempt, now: Tick) -> bool {
        let waits =
            self.tried.as_ref().is_some_and(|(s, at)| *s == attempt && now < *at + RETRY_DELAY);
        if !waits {
            self.tried = Some((attempt, now));
        }
        !waits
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
    fn leadership_goes_to_the_witness_then_to_a_standby_never_to_an_owner_or_a_laggard() {
        // owners, matched index of nodes 2 and 3, expected target
        type Row<'a> = (&'a [u64], [Option<u64>; 2], Option<u64>);
        let rows: &[Row<'_>] = &[
            (&[1], [Some(1_000), Some(1_000)], Some(3)),
            (&[1], [Some(1_000), Some(899)], Some(2)),
            (&[1], [Some(1_000), None], Some(2)),
            (&[1, 2], [Some(1_000), Some(950)], Some(3)),
            (&[1, 2], [Some(1_000), Some(10)], None),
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
            let got = target(&status, &state, &owners);
            assert_eq!(got, want.map(NodeId), "{owners:?} {second:?} {third:?}");
        }
    }

    #[test]
    fn new_attempt_is_immediate_and_retry_is_delayed() {
        let attempt = |term, owner| (term, NodeId(3), BTreeSet::from([NodeId(owner)]));
        let mut limiter = TransferLimiter::default();
        let at = Tick::from_ms;
        assert!(limiter.due(attempt(1, 1), at(0)));
        assert!(!limiter.due(attempt(1, 1), at(1_999)), "too soon to retry");
        assert!(limiter.due(attempt(1, 1), at(2_000)), "once more");
        assert!(limiter.due(attempt(2, 1), at(2_001)), "leader again, in a new term");
        assert!(limiter.due(attempt(2, 2), at(2_002)), "another owner");
        assert!(!limiter.due(attempt(2, 2), at(2_003)));
    }
}
