//! Group placement: how a group got its owner, and preferred nodes that join later.

use super::fixture::*;
use crate::command::{Command, LEVEL_PREFERRED, LEVEL_SUPPORTED, Reply};
use model::{Arrival, Epoch, MoveReason, Node, NodeId, NodeRole, Placement};
use std::assert_matches;

fn bootstrapped(level: u32, awaited: &[&str]) -> Cluster {
    let mut first = bootstrap();
    first.level = level;
    for group in &mut first.groups {
        group.placement.awaited = awaited.iter().map(ToString::to_string).collect();
    }
    let mut cluster = Cluster::empty();
    cluster.done(Command::Bootstrap(Box::new(first)));
    cluster
}

#[test]
fn a_group_records_how_it_got_its_owner() {
    let acquire = |node, epoch| Command::Acquire { group: EAST, node, epoch: Epoch(epoch) };
    let place =
        |node, epoch, reason| Command::Place { group: EAST, node, epoch: Epoch(epoch), reason };
    let steps = [
        (acquire(A, 1), Arrival::First),
        (acquire(B, 2), Arrival::Moved),
        (place(A, 3, MoveReason::Operator), Arrival::ByHand),
        // Changing the settings keeps the arrival.
        (Command::PutGroup(group(EAST.0)), Arrival::ByHand),
        (place(B, 4, MoveReason::OwnerLost), Arrival::Moved),
    ];
    let mut cluster = bootstrapped(LEVEL_PREFERRED, &[]);
    for (step, want) in steps {
        let reply = cluster.run(step.clone());
        assert_matches!(reply, Reply::Acquired { .. } | Reply::Done, "{step:?}: {reply:?}");
        assert_eq!(cluster.state.group(EAST).unwrap().placement.arrival, want, "{step:?}");
    }
    let mut before = bootstrapped(LEVEL_PREFERRED - 1, &[]);
    before.run(acquire(A, 1));
    let group = before.state.group(EAST).unwrap();
    assert_eq!(group.placement, Placement::default(), "lower levels do not track it");
}

#[test]
fn preferred_nodes_take_effect_in_configured_order_as_they_join() {
    let here = node(A.0, NodeRole::Data).name;
    let mut cluster = bootstrapped(LEVEL_PREFERRED, &["late", &here, "later"]);
    let steps = [(70, "later", &[1, 70][..]), (71, "other", &[1, 70]), (72, "late", &[72, 1, 70])];
    for (id, name, want) in steps {
        cluster.done(Command::PutNode(Node { name: name.into(), ..node(id, NodeRole::Data) }));
        let want: Vec<NodeId> = want.iter().copied().map(NodeId).collect();
        assert_eq!(cluster.state.group(EAST).unwrap().preferred, want, "{name} has joined");
    }
    let group = cluster.state.group(EAST).unwrap();
    assert!(group.placement.awaited.is_empty(), "all preferred nodes have joined");
}

#[test]
fn a_forced_recovery_keeps_the_preferred_nodes_for_their_return() {
    let here = node(A.0, NodeRole::Data);
    let mut cluster = bootstrapped(LEVEL_SUPPORTED, &["other", &here.name]);
    cluster.done(Command::PutNode(Node { name: "other".into(), ..node(70, NodeRole::Data) }));
    let id = cluster.state.cluster_id().unwrap().clone();
    let recovered = cluster.state.clone().into_recovered(id, &here);
    let group = recovered.group(EAST).unwrap();
    assert_eq!(group.preferred, [A]);
    assert_eq!(group.placement.awaited, ["other", &here.name]);
}
