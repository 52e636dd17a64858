//! Draining, member replacement, the CGNAT log and recovery.

use super::fixture::*;
use crate::command::{Command, DocKey, DocumentBatch, DocumentOp, Expect, Refusal, Reply};
use crate::{NatRecord, State};
use model::{ClusterId, Collection, Epoch, NodeId, NodeRole, UnixMs};
use std::assert_matches;

fn drain(node: NodeId, drained: bool) -> Command {
    Command::DrainNode { node, drained }
}

#[test]
fn a_node_stays_drained_until_it_is_undrained_or_removed() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.refused(drain(NodeId(9), true)), Refusal::UnknownNode);
    cluster.done(drain(B, true));
    assert_eq!(cluster.changes.len(), 1);
    cluster.done(drain(B, true));
    assert_eq!(cluster.changes, [], "a retry changes nothing");
    let restored = State::from_sections(cluster.state.sections()).unwrap();
    assert!(restored.is_drained(B) && !restored.is_drained(A));
    cluster.done(drain(B, false));
    assert!(!cluster.state.is_drained(B));
    cluster.done(drain(B, true));
    cluster.done(Command::RemoveNode(B));
    assert!(!cluster.state.is_drained(B) && cluster.state.is_retired(B));
}

#[test]
fn a_member_is_replaced_in_one_entry_with_its_record_or_not_at_all() {
    let replace = |hash: u8| {
        let node = model::Node { name: "node-2".to_owned(), ..node(0, NodeRole::Data) };
        let record = DocumentOp::Put {
            collection: Collection::Audit,
            key: DocKey::FromRevision,
            value: vec![1],
            expect: Expect::Any,
        };
        let also =
            vec![Command::RemoveNode(B), Command::UseJoinToken { hash: vec![hash; 32], node }];
        Command::Documents(DocumentBatch { ops: vec![record], also })
    };
    let mut cluster = Cluster::new();
    let expires_at = UnixMs(9_000_000);
    cluster.done(Command::PutJoinToken {
        hash: vec![1; 32],
        role: NodeRole::Data,
        expires_at,
        issuer: None,
    });
    assert_eq!(cluster.refused(replace(2)), Refusal::InvalidToken, "and node 2 stays");
    cluster.done(drain(B, true));
    let Reply::Documents { .. } = cluster.run(replace(1)) else { panic!("it is replaced") };
    let successor = cluster.state.node(NodeId(cluster.index)).expect("its id is the revision");
    assert_eq!(successor.name, "node-2");
    assert!(cluster.state.is_retired(B) && !cluster.state.is_drained(successor.id));

    // Member names must be unique.
    cluster.done(Command::PutJoinToken {
        hash: vec![3; 32],
        role: NodeRole::Data,
        expires_at,
        issuer: None,
    });
    let same = model::Node { name: "node-2".to_owned(), ..node(0, NodeRole::Data) };
    let refused = cluster.refused(Command::UseJoinToken { hash: vec![3; 32], node: same });
    assert_matches!(refused, Refusal::InUse(_));
}

#[test]
fn the_cgnat_log_finds_ended_sessions_by_port_and_time() {
    let mut cluster = Cluster::new();
    let first = cluster.up(pppoe(1, 1, "first"));
    let block = first.nat.unwrap();
    cluster.now_s += 100;
    cluster.down(first.id);
    cluster.now_s += 100;
    // Reconnect until the same block is allocated again.
    let mut n = 2;
    let second = loop {
        let session = cluster.up(pppoe(n, n.into(), "second"));
        if session.nat == Some(block) {
            break session;
        }
        cluster.down(session.id);
        n += 1;
    };
    cluster.now_s += 100;
    cluster.down(second.id);
    let holders = |port: Option<u16>, at_s: Option<u64>| -> Vec<String> {
        let at = at_s.map(|s| UnixMs(s * 1000));
        let found = cluster.state.nat_history(block.public, port, at);
        let held = |record: &&NatRecord| record.block == block;
        found.filter(held).map(|record| record.username.clone()).collect()
    };
    assert_eq!(holders(Some(block.last_port), None), ["second", "first"]);
    assert_eq!(holders(Some(block.first_port), Some(1000)), ["first"]);
    assert_eq!(holders(None, Some(1099)), ["first"]);
    assert_eq!(holders(None, Some(1100)), [] as [&str; 0], "the end time is exclusive");
    assert_eq!(holders(None, Some(1250)), ["second"]);
    let restored = State::from_sections(cluster.state.sections()).unwrap();
    assert_eq!(restored.digest(), cluster.state.digest());
    assert_eq!(restored.nat_history_since(), Some(UnixMs(1_100_000)));
}

#[test]
fn a_recovered_state_never_reuses_revisions_or_epochs() {
    let mut cluster = Cluster::new();
    let kept = cluster.up(pppoe(1, 1, "u"));
    let successor = model::Node { id: NodeId(77), ..node(1, NodeRole::Data) };
    let recovered =
        cluster.state.clone().into_recovered(ClusterId("second".to_owned()), &successor);
    check(&recovered);
    assert_eq!(recovered.cluster_id().unwrap().0, "second");
    assert_eq!(recovered.session(kept.id), Some(&kept));
    assert!([A, B, WITNESS].into_iter().all(|id| recovered.is_retired(id)));
    assert_eq!(recovered.nodes().map(|n| n.id).collect::<Vec<_>>(), [successor.id]);
    let group = recovered.group(EAST).unwrap();
    assert_eq!((group.owner, group.epoch), (None, Epoch(1 + State::RECOVERY_OFFSET)));
    assert_eq!(recovered.applied().0, cluster.index + State::RECOVERY_OFFSET);
    let restored = State::from_sections(recovered.sections()).unwrap();
    assert_eq!(restored.digest(), recovered.digest());
}
