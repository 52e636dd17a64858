//! Tests the ledgers of several nodes against mock kernels.

mod random;

use super::INTERVAL;
use super::ledger::{Ledger, Ownership, Plane, SessionIndex};
use super::outbox::{Outbox, Outcome, Owned, frames_of};
use context::peer::counters::{Ack, Frame, RECORDS_MAX, Record};
use dataplane::Counters;
use model::{Epoch, GroupId, NodeId, Revision, SessionId};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

const GROUP: GroupId = GroupId(1);
const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const W: NodeId = NodeId(3);
const S: SessionId = SessionId(11);

fn packets(n: u64) -> Counters {
    Counters { bytes_up: n * 100, packets_up: n, ..Counters::default() }
}

/// A mock kernel: each programmed session's own count and added base.
#[derive(Debug, Default)]
struct Kernel(RefCell<BTreeMap<SessionId, (Counters, Counters)>>, Cell<u64>);

impl Kernel {
    fn with(sessions: impl IntoIterator<Item = SessionId>) -> Self {
        let kernel = Self::default();
        sessions.into_iter().for_each(|id| kernel.program(id));
        kernel
    }

    fn program(&self, id: SessionId) {
        self.0.borrow_mut().insert(id, Default::default());
        self.1.set(self.1.get() + 1);
    }

    fn remove(&self, id: SessionId) {
        self.0.borrow_mut().remove(&id);
    }

    fn count(&self, id: SessionId, n: u64) -> bool {
        let mut sessions = self.0.borrow_mut();
        let Some((own, _)) = sessions.get_mut(&id) else { return false };
        *own = own.plus(packets(n));
        true
    }
}

impl Plane for Kernel {
    fn total(&self, id: SessionId) -> Option<Counters> {
        self.0.borrow().get(&id).map(|(own, base)| own.plus(*base))
    }

    fn totals(&self) -> BTreeMap<SessionId, Counters> {
        self.0.borrow().iter().map(|(id, (own, base))| (*id, own.plus(*base))).collect()
    }

    fn raise(&self, id: SessionId, by: Counters) -> bool {
        let mut sessions = self.0.borrow_mut();
        let Some((_, base)) = sessions.get_mut(&id) else { return false };
        *base = base.plus(by);
        true
    }

    fn resets(&self) -> u64 {
        self.1.get()
    }
}

/// The live sessions, all in one group.
#[derive(Clone, Debug, Default)]
struct Alive(BTreeSet<SessionId>);

impl SessionIndex for Alive {
    fn group_of(&self, id: SessionId) -> Option<GroupId> {
        self.0.contains(&id).then_some(GROUP)
    }

    fn sessions_of(&self, _: GroupId) -> Vec<SessionId> {
        self.0.iter().copied().collect()
    }
}

struct Node {
    id: NodeId,
    kernel: Kernel,
    ledger: Ledger,
}

impl Node {
    fn new(id: NodeId, alive: &Alive) -> Self {
        let sessions = if id == W { vec![] } else { alive.sessions_of(GROUP) };
        let kernel = Kernel::with(sessions);
        Self { id, ledger: Ledger::new(id, id.0, &kernel), kernel }
    }

    fn own(&mut self, owner: NodeId, epoch: u64, alive: &Alive) {
        self.apply_owner(owner, epoch, true, alive);
    }

    fn apply_owner(&mut self, owner: NodeId, epoch: u64, fresh: bool, alive: &Alive) {
        let next = Ownership { owner, epoch: Epoch(epoch) };
        self.ledger.on_owner_change(GROUP, next, fresh, alive, &self.kernel);
    }

    /// Merges an acknowledgement. Returns whether it contained counters.
    fn merge_ack(&mut self, ack: &Ack, alive: &Alive) -> bool {
        let Ack::Kept { before, above, .. } = ack else { panic!("{ack:?}") };
        for record in before {
            self.ledger.on_before(*record, alive, &self.kernel);
        }
        for record in above {
            self.ledger.on_above(*record, alive, &self.kernel);
        }
        !before.is_empty() || !above.is_empty()
    }

    fn open(&mut self, epoch: u64) {
        assert!(
            self.ledger.start_counting(GROUP, Epoch(epoch)),
            "{} does not know epoch {epoch}",
            self.id
        );
    }

    fn total(&self, id: SessionId) -> Counters {
        self.ledger.local_total(id, &self.kernel)
    }

    fn frames(&self, epoch: u64, alive: &Alive) -> Vec<Frame> {
        let all = self.ledger.totals_of(&alive.sessions_of(GROUP), &self.kernel.totals());
        let records: Vec<Record> = all.iter().map(|(id, t)| Record::new(*id, *t)).collect();
        frames_of(GROUP, Epoch(epoch), Revision(0), false, &records)
    }

    fn last_frames(&mut self, alive: &Alive) -> Vec<Frame> {
        self.ledger.settle(GROUP, alive, &self.kernel);
        let Some(final_report) = self.ledger.take_final_report(GROUP) else { return vec![] };
        let records: Vec<Record> =
            final_report.totals.iter().map(|(id, t)| Record::new(*id, *t)).collect();
        frames_of(GROUP, final_report.epoch, Revision(0), true, &records)
    }

    fn receive(&mut self, from: NodeId, frames: &[Frame], alive: &Alive) -> Vec<Ack> {
        let take = |f| self.ledger.on_frame(from, f, alive, &self.kernel).unwrap();
        frames.iter().map(take).collect()
    }
}

fn alive(ids: impl IntoIterator<Item = u64>) -> Alive {
    Alive(ids.into_iter().map(SessionId).collect())
}

/// Creates three nodes, with A as owner at epoch 1.
fn three_nodes(alive: &Alive) -> [Node; 3] {
    let mut nodes = [A, B, W].map(|id| Node::new(id, alive));
    for node in &mut nodes {
        node.own(A, 1, alive);
    }
    nodes[0].open(1);
    nodes
}

#[test]
fn an_unplanned_takeover_loses_at_most_the_last_interval() {
    const RATE_PER_S: u64 = 7;
    let interval_s = INTERVAL.as_secs();
    // The second in which the owner dies.
    for died_s in 1..=4 * interval_s {
        let alive = alive([S.0]);
        let [a, mut b, _] = three_nodes(&alive);
        let mut reported = Counters::default();
        for second in 1..=died_s {
            a.kernel.count(S, RATE_PER_S);
            if second % interval_s == 0 {
                reported = a.total(S);
                b.receive(A, &a.frames(1, &alive), &alive);
            }
        }
        b.own(B, 2, &alive);
        b.open(2);
        assert_eq!(b.total(S), reported, "died after {died_s} s");
        let lost = a.total(S).packets_up - b.total(S).packets_up;
        assert!(lost <= RATE_PER_S * interval_s, "died after {died_s} s: {lost} lost");
        b.kernel.count(S, 5);
        assert_eq!(b.total(S), reported.plus(packets(5)), "continues from the last report");
    }
}

#[test]
fn after_a_planned_move_nothing_is_missing_and_nothing_is_counted_twice() {
    // Packets that the new owner counts before the final report arrives, and how often it arrives.
    for (early, times) in [(0, 1), (3, 1), (3, 2), (500, 3)] {
        let alive = alive([S.0]);
        let [mut a, mut b, _] = three_nodes(&alive);
        a.kernel.count(S, 100);
        b.receive(A, &a.frames(1, &alive), &alive);
        a.kernel.count(S, 40);
        a.own(B, 2, &alive);
        b.own(B, 2, &alive);
        b.open(2);
        b.kernel.count(S, early);
        let last = a.last_frames(&alive);
        assert!(last.iter().all(|f| f.last && f.epoch == Epoch(1)));
        for _ in 0..times {
            b.receive(A, &last, &alive);
        }
        b.kernel.count(S, 2);
        assert_eq!(b.total(S), packets(142 + early), "{early} early, delivered {times} times");
        // Move back: A continues from B's counters.
        a.receive(B, &b.frames(2, &alive), &alive);
        assert_eq!(a.total(S), b.total(S));
        b.own(A, 3, &alive);
        a.own(A, 3, &alive);
        a.open(3);
        a.kernel.count(S, 1);
        a.receive(B, &b.last_frames(&alive), &alive);
        assert_eq!(a.total(S), packets(143 + early));
    }
}

#[test]
fn the_new_owners_first_report_does_not_overtake_the_former_owners_last_counts() {
    let alive = alive([S.0]);
    let [mut a, mut b, _] = three_nodes(&alive);
    a.kernel.count(S, 100);
    a.own(B, 2, &alive);
    b.own(B, 2, &alive);
    b.open(2);
    b.kernel.count(S, 7);
    // A gets B's report before sending its final one, and returns its own counters.
    let frames = b.frames(2, &alive);
    let acks = a.receive(B, &frames, &alive);
    let before = vec![Record::new(S, packets(100))];
    assert_eq!(acks, [Ack::Kept { incarnation: A.0, before, above: vec![] }]);
    assert!(b.merge_ack(&acks[0], &alive));
    assert!(b.merge_ack(&acks[0], &alive));
    assert_eq!(b.total(S), packets(107));
    b.receive(A, &a.last_frames(&alive), &alive);
    assert_eq!(b.total(S), packets(107), "the same counters are not added twice");
    assert!(!b.merge_ack(&a.receive(B, &b.frames(2, &alive), &alive)[0], &alive));
}

#[test]
fn own_reports_echoed_by_peers_are_not_added() {
    for restarted in [false, true] {
        let alive = alive([S.0]);
        let [mut a, mut b, _] = three_nodes(&alive);
        a.kernel.count(S, 60);
        let early = a.frames(1, &alive);
        a.kernel.count(S, 40);
        b.receive(A, &a.frames(1, &alive), &alive);
        if restarted {
            b.ledger = Ledger::new(B, 77, &b.kernel);
            b.ledger.start(GROUP, Ownership { owner: A, epoch: Epoch(1) });
        }
        // An old frame arrives late. B's value is higher, but came from A.
        let acks = b.receive(A, &early, &alive);
        a.merge_ack(&acks[0], &alive);
        assert_eq!(a.total(S), packets(100), "restarted: {restarted}");
    }
}

#[test]
fn restarted_peer_contributes_only_values_above_the_total() {
    let alive = alive([S.0]);
    let [mut a, mut b, _] = three_nodes(&alive);
    // B takes over without these counters. A restarts its daemon and keeps its kernel.
    a.kernel.count(S, 100);
    a.ledger = Ledger::new(A, 78, &a.kernel);
    a.apply_owner(A, 1, false, &alive);
    a.apply_owner(B, 2, false, &alive);
    b.own(B, 2, &alive);
    b.open(2);
    b.kernel.count(S, 30);
    let acks = a.receive(B, &b.frames(2, &alive), &alive);
    assert!(b.merge_ack(&acks[0], &alive));
    assert_eq!(b.total(S), packets(130));
    assert!(!b.merge_ack(&a.receive(B, &b.frames(2, &alive), &alive)[0], &alive));
}

#[test]
fn reacquiring_owner_does_not_count_itself_twice() {
    let alive = alive([S.0]);
    let [mut a, mut b, _] = three_nodes(&alive);
    a.kernel.count(S, 50);
    b.receive(A, &a.frames(1, &alive), &alive);
    // A's lease expired, and no other node took over.
    for node in [&mut a, &mut b] {
        node.own(A, 2, &alive);
    }
    a.open(2);
    a.kernel.count(S, 5);
    let acks = b.receive(A, &a.frames(2, &alive), &alive);
    a.merge_ack(&acks[0], &alive);
    assert_eq!(a.total(S), packets(55));
}

#[test]
fn reports_of_an_ended_epoch_are_rejected() {
    let alive = alive([S.0]);
    let [mut a, mut b, mut w] = three_nodes(&alive);
    a.kernel.count(S, 100);
    let late = a.frames(1, &alive);
    let stale = vec![Ack::Stale { epoch: Epoch(2) }];
    for node in [&mut a, &mut b, &mut w] {
        node.own(B, 2, &alive);
    }
    assert_eq!(b.receive(A, &late, &alive), stale);
    assert_eq!(w.receive(A, &late, &alive), stale, "on a node without data plane too");
    let last = a.last_frames(&alive);
    // Wrong sender, then wrong epoch.
    assert_eq!(b.receive(W, &last, &alive), stale);
    let other = Frame { epoch: Epoch(0), ..last[0].clone() };
    assert_eq!(b.receive(A, &[other], &alive), stale);
    assert_eq!(b.total(S), Counters::default());
    assert_ne!(b.receive(A, &last, &alive), stale);
    assert_eq!(b.total(S), packets(100));
    // Many epochs later, even the final report is stale.
    for epoch in 3..=10 {
        b.own(B, epoch, &alive);
    }
    assert_eq!(b.receive(A, &last, &alive), [Ack::Stale { epoch: Epoch(10) }]);
}

#[test]
fn a_final_report_counts_once_although_the_group_has_moved_on() {
    let alive = alive([S.0]);
    let [mut a, mut b, _] = three_nodes(&alive);
    a.kernel.count(S, 100);
    for (owner, epoch) in [(B, 2), (A, 3)] {
        a.own(owner, epoch, &alive);
        b.own(owner, epoch, &alive);
        let active = if owner == A { &mut a } else { &mut b };
        active.open(epoch);
        active.kernel.count(S, 5);
    }
    let last = a.last_frames(&alive);
    for _ in 0..2 {
        b.receive(A, &last, &alive);
        assert_eq!(b.total(S), packets(105));
    }
    a.receive(B, &b.last_frames(&alive), &alive);
    assert_eq!(a.total(S), packets(110));
}

#[test]
fn counts_of_a_session_that_is_not_programmed_yet_are_added_later() {
    let alive = alive([S.0]);
    let [a, mut b, _] = three_nodes(&alive);
    b.kernel.remove(S);
    a.kernel.count(S, 100);
    b.receive(A, &a.frames(1, &alive), &alive);
    assert_eq!(b.total(S), packets(100));
    b.own(B, 2, &alive);
    b.open(2);
    b.kernel.program(S);
    b.kernel.count(S, 4);
    assert_eq!(b.total(S), packets(104));
    b.ledger.flush_pending(&b.kernel);
    b.ledger.flush_pending(&b.kernel);
    assert_eq!(b.kernel.total(S), Some(packets(104)));
}

#[test]
fn restarted_standby_recovers_from_its_kernel_or_the_owner() {
    for kernel_kept in [true, false] {
        let alive = alive([S.0]);
        let [a, mut b, _] = three_nodes(&alive);
        a.kernel.count(S, 100);
        b.receive(A, &a.frames(1, &alive), &alive);
        if !kernel_kept {
            b.kernel.program(S);
        }
        b.ledger = Ledger::new(B, 77, &b.kernel);
        b.ledger.start(GROUP, Ownership { owner: A, epoch: Epoch(1) });
        b.receive(A, &a.frames(1, &alive), &alive);
        assert_eq!(b.total(S), packets(100), "kernel kept: {kernel_kept}");
        assert_eq!(b.kernel.total(S), Some(packets(100)), "kernel kept: {kernel_kept}");
    }
}

#[test]
fn reprogrammed_session_regains_its_counters_at_takeover() {
    let alive = alive([S.0]);
    let [a, mut b, _] = three_nodes(&alive);
    a.kernel.count(S, 100);
    b.receive(A, &a.frames(1, &alive), &alive);
    b.kernel.program(S);
    b.own(B, 2, &alive);
    b.open(2);
    b.kernel.count(S, 4);
    assert_eq!(b.kernel.total(S), Some(packets(104)));
}

#[test]
fn counters_resume_from_the_checkpoint_once_after_all_nodes_lose_their_memory() {
    // Packets that the owner counts before it reads the checkpoint.
    for early in [0, 4] {
        let alive = alive([S.0]);
        let [mut a, mut b, _] = three_nodes(&alive);
        a.kernel.count(S, early);
        for _ in 0..2 {
            a.ledger.resume(S, packets(100), &alive, &a.kernel);
        }
        a.kernel.count(S, 10);
        assert_eq!(a.total(S), packets(110 + early));
        a.ledger.resume(S, packets(105), &alive, &a.kernel);
        assert_eq!(a.total(S), packets(110 + early), "its own checkpoint adds nothing");
        b.receive(A, &a.frames(1, &alive), &alive);
        b.own(B, 2, &alive);
        b.open(2);
        b.kernel.count(S, 1);
        b.ledger.resume(S, packets(105), &alive, &b.kernel);
        assert_eq!(b.total(S), packets(111 + early), "the report is newer than the checkpoint");
    }
}

#[test]
fn session_reprogrammed_on_the_owner_resumes_from_its_checkpoint() {
    let alive = alive([S.0]);
    let [mut a, ..] = three_nodes(&alive);
    a.ledger.resume(S, packets(100), &alive, &a.kernel);
    a.kernel.count(S, 50);
    a.kernel.program(S);
    a.ledger.resume(S, packets(140), &alive, &a.kernel);
    a.kernel.count(S, 3);
    assert_eq!(a.total(S), packets(143));
}

#[test]
fn replayed_epoch_sends_no_final_report() {
    let alive = alive([S.0]);
    let [mut a, mut b, _] = three_nodes(&alive);
    a.kernel.count(S, 100);
    b.own(B, 2, &alive);
    b.open(2);
    b.kernel.count(S, 30);
    a.own(B, 2, &alive);
    a.receive(B, &b.frames(2, &alive), &alive);
    // The replayed Raft log contains epochs that this process never owned.
    a.ledger = Ledger::new(A, 78, &a.kernel);
    for (owner, epoch) in [(A, 1), (B, 2)] {
        a.apply_owner(owner, epoch, false, &alive);
    }
    assert!(!a.ledger.has_final_report(GROUP));
    assert_eq!(a.last_frames(&alive), []);
}

#[test]
fn ended_session_is_removed_and_stays_removed() {
    let mut living = alive(1..=50);
    let [a, mut b, _] = three_nodes(&living);
    for id in 1..=50 {
        a.kernel.count(SessionId(id), id);
    }
    let frames = a.frames(1, &living);
    b.receive(A, &frames, &living);
    assert_eq!(b.ledger.len(), 50);
    for id in 1..=40 {
        living.0.remove(&SessionId(id));
        b.ledger.forget(SessionId(id));
    }
    b.receive(A, &frames, &living);
    assert_eq!(b.ledger.len(), 10);
    living.0.clear();
    b.ledger.on_feed_gap(&living, &b.kernel);
    assert!(b.ledger.is_empty());
}

#[test]
fn a_frame_that_is_too_large_is_refused() {
    let alive = alive([S.0]);
    let [_, mut b, _] = three_nodes(&alive);
    let records = vec![Record::new(S, packets(1)); RECORDS_MAX + 1];
    let frame =
        Frame { group: GROUP, epoch: Epoch(1), revision: Revision(0), last: false, records };
    assert!(b.ledger.on_frame(A, &frame, &alive, &b.kernel).is_err());
    assert_eq!(b.total(S), Counters::default());
}

fn owned(epoch: u64, values: &[(u64, u64)]) -> Owned {
    let values = values.iter().map(|(id, n)| (SessionId(*id), packets(*n))).collect();
    BTreeMap::from([(GROUP, (Epoch(epoch), values))])
}

/// Returns the sessions in B's next pass and ends it with `outcome`. `None` while B is busy.
fn pass(outbox: &mut Outbox, outcome: Option<Outcome>) -> Option<Vec<u64>> {
    let pass = outbox.passes(&BTreeSet::from([B]), Revision(9)).pop()?;
    if let Some(outcome) = outcome {
        outbox.ended(B, pass.round, &outcome);
    }
    Some(pass.frames.iter().flat_map(|f| &f.records).map(|r| r.read().0.0).collect())
}

#[test]
fn peer_gets_the_changes_since_its_last_ack() {
    let confirmed = |n: u64| Some(Outcome::Confirmed(BTreeSet::from([n])));
    let both = Outcome::Confirmed(BTreeSet::from([5, 6]));
    // description, values of the round, outcome of the pass, sessions sent
    let rounds = [
        ("full report", owned(1, &[(1, 10), (2, 20)]), confirmed(5), vec![1, 2]),
        ("only the changed", owned(1, &[(1, 10), (2, 21)]), Some(Outcome::Failed), vec![2]),
        ("again after a failure", owned(1, &[(1, 10), (2, 21)]), confirmed(5), vec![2]),
        ("nothing", owned(1, &[(1, 10), (2, 21)]), confirmed(5), vec![]),
        ("a new one", owned(1, &[(1, 10), (2, 21), (3, 1)]), confirmed(6), vec![3]),
        ("all to a restarted node", owned(1, &[(1, 10), (2, 21)]), Some(both), vec![1, 2]),
        ("all when it restarted midway", owned(1, &[(1, 10), (2, 21)]), confirmed(6), vec![1, 2]),
        ("nothing new", owned(1, &[(1, 10), (2, 21)]), confirmed(6), vec![]),
        ("all at a new epoch", owned(2, &[(1, 10), (2, 21)]), confirmed(6), vec![1, 2]),
    ];
    let mut outbox = Outbox::default();
    for (what, values, outcome, want) in rounds {
        outbox.round(values);
        assert_eq!(pass(&mut outbox, outcome), Some(want), "{what}");
    }
}

#[test]
fn slow_peer_has_one_pass_in_flight_and_blocks_no_other() {
    let mut outbox = Outbox::default();
    outbox.round(owned(1, &[(1, 10)]));
    assert_eq!(pass(&mut outbox, None), Some(vec![1]));
    outbox.round(owned(1, &[(1, 11)]));
    assert_eq!(pass(&mut outbox, None), None, "it is still busy");
    let others = outbox.passes(&BTreeSet::from([B, W]), Revision(9));
    assert_eq!(others.iter().map(|p| p.to).collect::<Vec<_>>(), [W]);
    // The acknowledgement covers the pass's round, not the newest one.
    outbox.ended(B, 1, &Outcome::Confirmed(BTreeSet::from([5])));
    assert_eq!(pass(&mut outbox, None), Some(vec![1]));
    outbox.round(BTreeMap::new());
    assert_eq!(outbox.passes(&BTreeSet::from([B, W]), Revision(9)), [], "it owns nothing");
}

#[test]
fn frames_are_bounded_and_no_records_yield_one_frame() {
    let records =
        |n: u64| (0..n).map(|i| Record::new(SessionId(i), packets(1))).collect::<Vec<_>>();
    let max = u64::try_from(RECORDS_MAX).unwrap();
    for (n, want) in [(0, vec![0]), (max, vec![RECORDS_MAX]), (max + 1, vec![RECORDS_MAX, 1])] {
        let frames = frames_of(GROUP, Epoch(1), Revision(1), false, &records(n));
        assert_eq!(frames.iter().map(|f| f.records.len()).collect::<Vec<_>>(), want);
    }
}
