use super::*;
use std::time::Duration;

const G: GroupId = GroupId(1);
const TIMING: Timing = Timing::DEFAULT;

fn at(ms: u64) -> Tick {
    Tick::from_ms(ms)
}

fn three() -> Membership {
    Membership::uniform(5, [1, 2, 3].map(NodeId))
}

/// Returns a holder with a settled membership that acquired epoch 4 at 1,000 ms.
fn acquired() -> Holder {
    let mut holder = Holder::new(NodeId(1), TIMING, three());
    assert_eq!(holder.next_wakeup(), Some(Tick::ZERO), "needs a first timestamp");
    assert!(holder.step(at(0)).is_empty());
    assert_eq!(holder.next_wakeup(), None);
    assert!(holder.acquire(G, Epoch(4), at(1_000)));
    holder
}

fn send(holder: &mut Holder, ms: u64) -> u64 {
    match holder.step(at(ms)).as_slice() {
        [Message::Renew { seq, .. }] => *seq,
        other => panic!("one renewal was due at {ms} ms, not {other:?}"),
    }
}

fn ack(seq: u64, membership_index: u64, answer: Answer) -> Message {
    Message::RenewAck { seq, membership_index, results: vec![(G, Epoch(4), answer)], terms: None }
}

fn promised(seq: u64) -> Message {
    ack(seq, 5, Answer::Promised)
}

fn until(ms: u64) -> Vec<Event> {
    vec![Event::Deadline { group: G, epoch: Epoch(4), until: at(ms) }]
}

#[test]
fn deadline_counts_from_the_send_time_of_the_acknowledged_renewal() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    let b = send(&mut h, 1_010);
    let c = send(&mut h, 1_020);
    // from, renewal, at_ms, events; a renewal keeps the fence open for 190 ms
    let script = [
        (1, b, 1_021, vec![]),
        (1, b, 1_022, vec![]),       // The same voter twice is no quorum.
        (9, a, 1_023, vec![]),       // Nor does a non-member count.
        (2, a, 1_030, until(1_190)), // Both agreed to a or something newer.
        (3, c, 1_031, until(1_200)), // Two agreed to b or something newer.
        (2, b, 1_032, vec![]),       // Still two.
        (2, a, 1_033, vec![]),       // A late acknowledgement does not move the deadline back.
        (2, c, 1_034, until(1_210)),
        (2, c + 1, 1_035, vec![]), // Never sent.
    ];
    for (from, seq, ms, want) in script {
        assert_eq!(h.on_ack(NodeId(from), &promised(seq), at(ms)), want, "{from} at {ms} ms");
    }
    assert_eq!(h.deadline(G), Some(at(1_210)));
}

#[test]
fn expired_acknowledgement_does_not_open_the_fence() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    assert_eq!(h.on_ack(NodeId(1), &promised(a), at(1_001)), vec![]);
    assert_eq!(h.on_ack(NodeId(2), &promised(a), at(1_190)), vec![]);
    assert_eq!(h.deadline(G), None);
}

#[test]
fn renewals_are_eager_until_a_quorum_or_a_timeout() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    assert_eq!(h.next_wakeup(), Some(at(1_000) + TIMING.eager()));
    assert!(h.step(at(1_001)).is_empty(), "woken early");
    for from in [1, 2] {
        h.on_ack(NodeId(from), &promised(a), at(1_002));
    }
    send(&mut h, 1_004);
    assert_eq!(h.next_wakeup(), Some(at(1_029)));
    let mut without_quorum = acquired();
    send(&mut without_quorum, 1_700);
    assert_eq!(without_quorum.next_wakeup(), Some(at(1_725)));
}

#[test]
fn renewal_batches_groups_that_are_nearly_due() {
    let mut h = acquired();
    send(&mut h, 1_000);
    for group in 2..=50 {
        h.acquire(GroupId(group), Epoch(1), at(1_002));
    }
    let size = |message: Message| match message {
        Message::Renew { grants, .. } => Some(grants.len()),
        Message::RenewAck { .. }
        | Message::Seal { .. }
        | Message::SealAck { .. }
        | Message::Release { .. } => None,
    };
    let sizes: Vec<usize> = h.step(at(1_002)).into_iter().filter_map(size).collect();
    assert_eq!(sizes, [GRANTS_MAX, 2]);
}

#[test]
fn a_voter_with_a_newer_membership_does_not_count() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    let script = [(1, 5, vec![]), (2, 6, vec![]), (3, 4, until(1_190))];
    for (from, index, want) in script {
        let got = h.on_ack(NodeId(from), &ack(a, index, Answer::Promised), at(1_001));
        assert_eq!(got, want, "voter {from} with membership {index}");
    }
}

#[test]
fn joint_membership_needs_both_majorities_and_keeps_the_fence_open() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    for from in [1, 2] {
        h.on_ack(NodeId(from), &promised(a), at(1_001));
    }
    let voters = vec![[1, 2, 3].map(NodeId).to_vec(), [3, 4, 5].map(NodeId).to_vec()];
    h.set_membership(Membership { log_index: 6, voters });
    assert_eq!(h.deadline(G), Some(at(1_190)), "the granted deadline stays");
    let b = send(&mut h, 1_030);
    let script = [(1, vec![]), (2, vec![]), (4, vec![]), (5, until(1_220))];
    for (from, want) in script {
        let got = h.on_ack(NodeId(from), &ack(b, 6, Answer::Promised), at(1_031));
        assert_eq!(got, want, "voter {from}");
    }
}

#[test]
fn closed_fence_opens_only_one_quarantine_after_a_membership_change() {
    let mut h = Holder::new(NodeId(1), TIMING, three());
    h.step(at(0));
    h.set_membership(Membership::uniform(6, [1, 4, 5].map(NodeId)));
    h.acquire(G, Epoch(4), at(1_000));
    for (ms, want) in [(1_000, vec![]), (1_150, vec![]), (1_200, vec![]), (1_204, until(1_394))] {
        let seq = send(&mut h, ms);
        h.on_ack(NodeId(1), &promised(seq), at(ms));
        assert_eq!(h.on_ack(NodeId(4), &promised(seq), at(ms)), want, "at {ms} ms");
    }
}

#[test]
fn a_release_is_final() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    for from in [1, 2] {
        h.on_ack(NodeId(from), &promised(a), at(1_001));
    }
    let release = h.release(G, at(1_002));
    let Some(Message::Release { seq, group: G, epoch: Epoch(4) }) = release else {
        panic!("{release:?}");
    };
    assert!(seq > a, "the release must be newer than the renewal");
    assert_eq!(h.deadline(G), None);
    assert_eq!(h.on_ack(NodeId(3), &promised(a), at(1_003)), vec![]);
    assert_eq!(h.release(G, at(1_004)), None);
    assert!(!h.acquire(G, Epoch(4), at(1_005)), "the epoch ended");
    assert!(h.step(at(1_010)).is_empty());
    assert!(h.acquire(G, Epoch(5), at(1_020)));
    assert_eq!(h.on_ack(NodeId(3), &promised(a), at(1_021)), vec![], "of an older epoch");
}

#[test]
fn an_abandoned_epoch_does_not_come_back() {
    let mut h = acquired();
    h.abandon(G);
    assert!(!h.acquire(G, Epoch(4), at(1_100)));
    assert_eq!(h.next_wakeup(), None);
}

#[test]
fn a_newer_epoch_of_the_same_node_keeps_the_fence_open() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    for from in [1, 2] {
        h.on_ack(NodeId(from), &promised(a), at(1_001));
    }
    assert!(h.acquire(G, Epoch(5), at(1_010)));
    assert_eq!((h.deadline(G), h.epoch(G)), (Some(at(1_190)), Some(Epoch(5))));
    assert!(h.acquire(G, Epoch(5), at(1_011)), "applied twice");
    assert!(!h.acquire(G, Epoch(4), at(1_012)), "an older one");
    assert_eq!(h.epoch(G), Some(Epoch(5)));
}

#[test]
fn a_group_is_lost_when_the_remaining_voters_are_no_quorum() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    for from in [1, 2] {
        h.on_ack(NodeId(from), &promised(a), at(1_001));
    }
    let b = send(&mut h, 1_030);
    let low = |seen| ack(b, 5, Answer::EpochTooLow { seen: Epoch(seen) });
    let lost = Event::Lost { group: G, reason: LostReason::Superseded { seen: Epoch(7) } };
    let script = [(3, 6, vec![]), (3, 7, vec![]), (2, 6, vec![lost]), (1, 6, vec![])];
    for (from, seen, want) in script {
        assert_eq!(h.on_ack(NodeId(from), &low(seen), at(1_031)), want, "voter {from}");
    }
    assert_eq!(h.deadline(G), Some(at(1_190)), "the granted deadline stays");
    assert!(h.step(at(1_100)).is_empty(), "but nothing is renewed");
}

#[test]
fn temporary_rejections_do_not_lose_the_group() {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    for from in 1..=3 {
        for answer in [Answer::HeldByOther, Answer::Quarantined] {
            assert_eq!(h.on_ack(NodeId(from), &ack(a, 5, answer), at(1_001)), vec![]);
        }
    }
    assert_eq!(h.next_wakeup(), Some(at(1_000) + TIMING.eager()));
}

#[test]
fn remembered_send_times_are_bounded() {
    let mut h = acquired();
    for us in 0..10_000u64 {
        h.acquire(GroupId(2), Epoch(us), at(1_000) + Duration::from_micros(us));
        h.step(at(1_000) + Duration::from_micros(us));
    }
    assert_eq!(h.sent.len(), SENT_MAX);
    h.step(at(2_000));
    assert_eq!(h.sent.len(), 1);
}

#[test]
fn only_another_node_at_a_newer_epoch_is_the_next_owner() {
    let renew =
        |epoch| Message::Renew { seq: 1, grants: vec![(GroupId(2), Epoch(9)), (G, Epoch(epoch))] };
    // A seal does not always lead to a takeover.
    let seal = Message::Seal { seq: 1, group: G, epoch: Epoch(5) };
    for (from, message, want) in [
        (2, renew(5), vec![G]),
        (2, renew(4), vec![]),
        (2, renew(3), vec![]),
        (1, renew(5), vec![]),
        (2, seal, vec![]),
    ] {
        assert_eq!(
            acquired().snoop(NodeId(from), &message, at(1_001)),
            want,
            "{from}: {message:?}"
        );
    }
}

#[test]
fn release_by_the_previous_owner_triggers_one_immediate_renewal() {
    let release = |epoch| Message::Release { seq: 1, group: G, epoch: Epoch(epoch) };
    let mut h = acquired();
    send(&mut h, 1_000);
    h.snoop(NodeId(2), &release(4), at(1_001));
    assert!(h.step(at(1_001)).is_empty(), "not an older epoch");
    h.snoop(NodeId(2), &release(3), at(1_001));
    let seq = send(&mut h, 1_001);
    assert!(h.step(at(1_001)).is_empty());
    h.on_ack(NodeId(1), &promised(seq), at(1_002));
    assert_eq!(h.on_ack(NodeId(2), &promised(seq), at(1_002)), until(1_191));
    h.snoop(NodeId(2), &release(3), at(1_003));
    assert!(h.step(at(1_003)).is_empty(), "duplicate release");
}

/// Returns a holder with a hold of 10 s, proposed at 1,000 ms, committed at 1,005 ms and not yet confirmed.
fn on_hold() -> Holder {
    let mut holder = acquired();
    grant_renewal(&mut holder, 1_000);
    holder.hold(hold_grant(7, 1_000), at(1_005));
    holder
}

fn hold_grant(revision: u64, proposed_ms: u64) -> HoldGrant {
    let (proposed_at, duration) = (at(proposed_ms), Duration::from_secs(10));
    HoldGrant { group: G, epoch: Epoch(4), revision: Revision(revision), proposed_at, duration }
}

/// Sends a renewal that nodes 1 and 2 grant at once.
fn grant_renewal(holder: &mut Holder, ms: u64) {
    let seq = send(holder, ms);
    for from in [1, 2] {
        holder.on_ack(NodeId(from), &promised(seq), at(ms));
    }
}

#[test]
fn a_hold_advances_the_fence_one_lease_at_a_time_and_ends_early_by_the_drift() {
    let mut h = on_hold();
    assert_eq!(h.step_holds(at(1_010)), [], "no quorum has promised since the commit");
    grant_renewal(&mut h, 1_025);
    // 10 s, less 2 % and the margin.
    assert_eq!(h.holds().collect::<Vec<_>>(), [(G, at(10_790))]);
    for (ms, want) in [(5_000, until(5_190)), (10_700, until(10_790)), (10_790, vec![])] {
        assert_eq!(h.step_holds(at(ms)), want, "at {ms} ms");
    }
}

#[test]
fn a_forced_hold_needs_no_earlier_one_and_does_not_confirm_a_later_one() {
    let mut h = acquired();
    assert!(!h.force_hold(GroupId(2), at(99_000), at(1_000)));
    assert!(h.force_hold(G, at(99_000), at(1_000)));
    assert_eq!(h.step_holds(at(2_000)), until(2_190));
    assert_eq!(h.forced_holds().collect::<Vec<_>>(), [(G, Epoch(4))]);
    h.hold(hold_grant(7, 2_000), at(2_005));
    assert_eq!((h.forced_holds().count(), h.step_holds(at(2_100))), (0, vec![]));
}

#[test]
fn a_renewed_hold_stays_confirmed_unless_it_had_expired() {
    let mut h = on_hold();
    grant_renewal(&mut h, 1_025);
    h.hold(hold_grant(8, 2_000), at(2_005));
    assert_eq!(h.holds().collect::<Vec<_>>(), [(G, at(11_790))]);
    h.hold(hold_grant(9, 11_700), at(11_800));
    assert_eq!(h.holds().count(), 0);
}

#[test]
fn a_grant_that_arrives_after_the_hold_was_given_up_is_ignored() {
    let mut h = on_hold();
    assert_eq!(h.end_hold(G, Revision(3)), Revision(7), "the hold in use is given up too");
    assert_eq!(h.end_hold(G, Revision(8)), Revision(8));
    h.hold(hold_grant(8, 1_010), at(1_020));
    grant_renewal(&mut h, 1_025);
    assert_eq!(h.step_holds(at(2_000)), []);
}

#[test]
fn a_voter_is_silent_after_a_lease_without_a_promise() {
    let mut h = acquired();
    grant_renewal(&mut h, 1_100);
    assert_eq!(h.silent_voters(at(1_199)).count(), 0);
    assert_eq!(h.silent_voters(at(1_200)).collect::<Vec<_>>(), [(NodeId(3), at(1_000))]);
    h.set_membership(Membership::uniform(6, [1, 2, 4].map(NodeId)));
    assert_eq!(h.silent_voters(at(1_200)).count(), 0, "a new voter is not silent yet");
}

#[test]
fn a_promise_counts_for_the_shorter_timing_and_renewals_follow_the_fastest_voter() {
    use Timing as T;
    // timings of the voters that answer, fence deadline, next renewal
    let rows: [(&[Timing], u64, u64); 4] = [
        (&[T::WAN, T::WAN], 1_190, 1_025),
        (&[T::DEFAULT, T::FAST], 1_076, 1_010),
        (&[T::DEFAULT, T::FAST, T::DEFAULT], 1_190, 1_010),
        (&[T::DEFAULT, T::FASTEST, T::FAST], 1_076, 1_005),
    ];
    for (timings, deadline_ms, due_ms) in rows {
        let mut h = acquired();
        let seq = send(&mut h, 1_000);
        for (from, timing) in (1..).zip(timings) {
            let results = vec![(G, Epoch(4), Answer::Promised)];
            let terms = Some(timing.terms());
            h.on_ack(
                NodeId(from),
                &Message::RenewAck { seq, membership_index: 5, results, terms },
                at(1_001),
            );
        }
        assert_eq!(h.deadline(G), Some(at(deadline_ms)), "{timings:?}");
        send(&mut h, 1_030);
        assert_eq!(h.next_wakeup(), Some(at(30 + due_ms)), "{timings:?}");
    }
}

/// Returns a holder whose last lease ends at 1,190 ms, after a round of probes every 25 ms.
fn probed_until(end_ms: u64, others: impl Fn(u64) -> Others) -> Holder {
    let mut h = acquired();
    let a = send(&mut h, 1_000);
    for from in [1, 2] {
        h.on_ack(NodeId(from), &promised(a), at(1_001));
    }
    h.enable_continuation();
    for ms in (1_025..=end_ms).step_by(25) {
        let (began_at, ended_at) = (at(ms), at(ms));
        let round = ProbeRound { began_at, ended_at, is_announced: true, others: others(ms) };
        h.on_probe_round(round, at(ms));
    }
    h
}

#[test]
fn continuation_keeps_an_open_fence_open_and_never_opens_a_closed_one() {
    let silent_from =
        |from_ms| move |ms| if ms < from_ms { Others::Present } else { Others::Silent };
    let fence = |h: Holder| h.held[&G].fence();
    assert_eq!(fence(probed_until(2_000, silent_from(0))), at(2_190));
    assert_eq!(fence(probed_until(2_000, silent_from(1_150))), at(1_190), "silent too late");
    let returns = |ms| if ms == 1_500 { Others::Present } else { Others::Silent };
    assert_eq!(fence(probed_until(2_000, returns)), at(1_190), "one reply ends it");
}
