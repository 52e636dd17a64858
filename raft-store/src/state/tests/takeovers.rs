//! Takeover history.

use super::fixture::*;
use crate::command::{Command, GapNote, Reply};
use crate::{State, Takeover};
use model::{Epoch, FenceGap, MoveReason, NodeId};
use std::assert_matches;

const GAP: FenceGap = FenceGap { shut_ms: 40, unheard_ms: 230 };

fn place(cluster: &mut Cluster, node: NodeId, epoch: u64, reason: MoveReason) {
    let place = Command::Place { group: EAST, node, epoch: Epoch(epoch), reason };
    assert_matches!(cluster.run(place), Reply::Acquired { .. });
}

fn note(epoch: u64) -> Command {
    Command::NoteGap(GapNote { group: EAST, epoch: Epoch(epoch), gap: GAP })
}

#[test]
fn a_takeover_records_its_nodes_and_reason_and_later_its_outage() {
    let mut cluster = Cluster::at_level(1);
    cluster.done(Command::RaiseLevel { level: crate::command::LEVEL_HISTORY });
    place(&mut cluster, B, 2, MoveReason::OwnerLost);
    cluster.now_s += 10;
    place(&mut cluster, A, 3, MoveReason::Operator);
    cluster.done(note(2));
    cluster.done(note(9)); // an unknown epoch is ignored
    cluster.done(Command::RemoveNode(B));
    let all: Vec<&Takeover> = cluster.state.takeovers().collect();
    let rows = all.iter().map(|t| (t.from.as_deref(), &*t.to, t.reason, t.gap));
    let want = [
        (Some("node-1"), "node-2", Some(MoveReason::OwnerLost), Some(GAP)),
        (Some("node-2"), "node-1", Some(MoveReason::Operator), None),
    ];
    assert_eq!(rows.collect::<Vec<_>>(), want, "names survive the removal of a node");
    assert_eq!((all[1].at, all[1].epoch), (cluster.state.time(), Epoch(3)));

    let mut sections = cluster.state.write_sections();
    let back = State::from_sections(sections.clone()).unwrap();
    assert_eq!(back.digest(), cluster.state.digest());
    assert!(back.takeovers().eq(cluster.state.takeovers()));
    let takeovers = sections.iter().position(|section| section.kind == 153).unwrap();
    let record = sections[takeovers].records[0].clone();
    sections[takeovers].records.push(record);
    assert!(State::from_sections(sections).is_err(), "a takeover twice");
}

#[test]
fn the_oldest_takeovers_are_evicted() {
    let mut cluster = Cluster::new();
    let last = u64::try_from(Takeover::KEPT).unwrap() + 4;
    for epoch in 2..=last {
        place(
            &mut cluster,
            if epoch.is_multiple_of(2) { B } else { A },
            epoch,
            MoveReason::Preferred,
        );
    }
    let epochs: Vec<_> = cluster.state.takeovers().map(|takeover| takeover.epoch.0).collect();
    assert_eq!((epochs.len(), epochs[0], epochs.last()), (Takeover::KEPT, 5, Some(&last)));
}
