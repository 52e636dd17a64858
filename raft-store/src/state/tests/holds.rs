//! Holds.

use super::fixture::*;
use crate::State;
use crate::command::{Command, HoldEnd, HoldRequest, Refusal, Reply};
use model::{ClusterId, Epoch, NodeId, NodeRole, Revision};
use std::assert_matches;

fn hold(node: NodeId, epoch: u64, duration_s: u32) -> Command {
    Command::Hold(HoldRequest { group: EAST, node, epoch: Epoch(epoch), duration_s })
}

fn end(up_to: Revision) -> Command {
    Command::EndHold(HoldEnd { group: EAST, up_to })
}

fn acquire() -> Command {
    Command::Acquire { group: EAST, node: B, epoch: Epoch(2) }
}

fn on_hold() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.done(hold(A, 1, 600));
    cluster
}

#[test]
fn a_group_on_hold_gets_no_new_owner_until_its_newest_hold_is_ended() {
    let mut cluster = on_hold();
    let first = cluster.state.applied();
    cluster.now_s += 100_000;
    assert_matches!(cluster.refused(acquire()), Refusal::InUse(_), "cluster time ends no hold");
    cluster.done(hold(A, 1, 30));
    let second = *cluster.state.hold(EAST).unwrap();
    assert_eq!(second.request.duration_s, 600, "the owner may still use the longer one");
    assert_matches!(cluster.refused(end(first)), Refusal::InUse(_));
    cluster.done(end(second.revision));
    cluster.done(end(second.revision));
    assert_matches!(cluster.run(acquire()), Reply::Acquired { .. });
    for stale in [hold(A, 1, 600), hold(A, 2, 600), hold(B, 1, 600)] {
        assert_eq!(cluster.refused(stale), Refusal::StaleEpoch { current: Epoch(2) });
    }
}

#[test]
fn a_hold_survives_a_snapshot_and_the_removal_of_its_node_but_not_a_recovery() {
    let mut cluster = on_hold();
    cluster.done(Command::RemoveNode(A));
    assert_matches!(cluster.refused(acquire()), Refusal::InUse(_));
    let restored = State::from_sections(cluster.state.write_sections()).unwrap();
    assert_eq!(restored.hold(EAST), Some(cluster.state.hold(EAST).unwrap()));
    let recovered = restored.into_recovered(ClusterId("new".into()), &node(9, NodeRole::Data));
    assert_eq!(recovered.hold(EAST), None);
}
