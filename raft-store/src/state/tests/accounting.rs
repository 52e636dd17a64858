//! Accounting queue: each accounted session gets one Start and one Stop, however it ends.

use super::LEVEL_OF_FIRST_RELEASE;
use super::fixture::*;
use super::snapshots::read_damaged;
use crate::command::{
    AccountingUpdate, ChangeTerms, Command, HostUp, LEVEL_ENDS_LAST, LeaseGrant, OpReply, PppUp,
    Refusal, SessionOp,
};
use crate::state::accounting::Accounting;
use crate::{AccountingKey, AccountingRecord, SessionEnd, State};
use model::{
    Authorisation, DownReason, Epoch, RadiusIdentity, Session, SessionId, Terms, UnixMs, Usage,
};
use std::assert_matches;
use std::sync::Arc;

const USAGE: Usage = Usage { octets_up: 1, packets_up: 2, octets_down: 3, packets_down: 4 };

pub(super) fn login(terms: Terms) -> Option<Box<Authorisation>> {
    let (username, is_accounted) = ("u@isp".to_owned(), true);
    Some(Box::new(Authorisation {
        identity: RadiusIdentity { username, is_accounted, ..Default::default() },
        answer: terms.into(),
    }))
}

fn accounted(mut op: SessionOp, terms: Terms) -> SessionOp {
    match &mut op {
        SessionOp::PppUp(PppUp { authorisation, .. })
        | SessionOp::LeaseGrant(LeaseGrant { authorisation, .. })
        | SessionOp::HostUp(HostUp { authorisation, .. }) => {
            *authorisation = login(terms);
        }
        SessionOp::LeaseRenew { .. }
        | SessionOp::Down { .. }
        | SessionOp::Decline { .. }
        | SessionOp::Ipv6Link { .. }
        | SessionOp::Ipv6Lease(_)
        | SessionOp::Ipv6Decline { .. }
        | SessionOp::MarkQuota { .. }
        | SessionOp::Reauthorise { .. }
        | SessionOp::SourceUp { .. }
        | SessionOp::SetRelayInfo { .. }
        | SessionOp::MarkRejected { .. }
        | SessionOp::SetCallRates { .. }
        | SessionOp::StartAccounting { .. }
        | SessionOp::MarkIpcp { .. }
        | SessionOp::ReturnPortBlock { .. }
        | SessionOp::Tunnel(_)
        | SessionOp::StaticSeen { .. } => panic!("{op:?} does not start a session"),
    }
    op
}

fn up(cluster: &mut Cluster, n: u8) -> Arc<Session> {
    cluster.up(accounted(pppoe(n, n.into(), "u"), Terms::default()))
}

/// A queued record: its session and, for a Stop, the cause and counters.
type Queued = (SessionId, Option<(DownReason, Option<Usage>)>);

fn queue(state: &State) -> Vec<Queued> {
    state.accounting().map(|r| (r.session.id, r.end.map(|end| (end.reason, end.usage)))).collect()
}

fn keys(state: &State) -> Vec<AccountingKey> {
    state.accounting().map(|record| record.key()).collect()
}

fn account(cluster: &mut Cluster, update: AccountingUpdate) {
    cluster.done(Command::Account(update));
}

#[test]
fn every_way_to_end_a_session_leaves_one_record() {
    let mut cluster = Cluster::new();
    let hung_up = up(&mut cluster, 1).id;
    let (reset, replaced) = (up(&mut cluster, 2).id, up(&mut cluster, 3).id);
    let timeout = Terms { session_timeout_s: Some(60), ..Terms::default() };
    let timed_out = cluster.up(accounted(pppoe(4, 4, "u"), timeout)).id;
    let leased = cluster.up(accounted(lease(5, b"", None), Terms::default())).id;
    let begun = [hung_up, reset, replaced, timed_out, leased];
    assert_eq!(queue(&cluster.state), begun.map(|id| (id, None)));
    let delivered = keys(&cluster.state);
    account(&mut cluster, AccountingUpdate { delivered, ..AccountingUpdate::default() });
    assert_eq!(queue(&cluster.state), []);

    cluster.now_s += 1;
    cluster.down(hung_up);
    cluster.now_s += 1;
    cluster.done(Command::Disconnect { session: reset, reason: DownReason::AdminReset });
    cluster.now_s += 1;
    let successor = up(&mut cluster, 3).id;
    cluster.now_s += 100;
    cluster.done(Command::Expire);
    cluster.now_s += 600;
    cluster.done(Command::Expire);
    let want = [
        (hung_up, Some((DownReason::UserRequest, None))),
        (reset, Some((DownReason::AdminReset, None))),
        (replaced, Some((DownReason::Replaced, None))),
        (successor, None),
        (timed_out, Some((DownReason::SessionTimeout, None))),
        (leased, Some((DownReason::Expired, None))),
    ];
    assert_eq!(queue(&cluster.state), want);
    assert_eq!(cluster.state.uncounted().count(), 5);
    assert!(cluster.state.accounting().all(|r| r.end.is_none_or(|e| e.counted_by == Some(A))));
}

#[test]
fn a_stop_is_sent_after_its_counters_arrive_and_its_start_is_delivered() {
    let mut cluster = Cluster::new();
    let session = up(&mut cluster, 1);
    cluster.done(Command::Disconnect { session: session.id, reason: DownReason::AdminReset });
    let ready = |cluster: &Cluster| -> Vec<bool> {
        cluster.state.accounting().map(|r| cluster.state.is_ready_to_send(r)).collect()
    };
    assert_eq!(ready(&cluster), [true, false]);
    let [start, stop] = keys(&cluster.state)[..] else { panic!("two records") };
    let counted =
        |usage| AccountingUpdate { counted: vec![(stop, usage)], ..AccountingUpdate::default() };
    account(&mut cluster, counted(USAGE));
    assert_eq!(ready(&cluster), [true, false], "the Start is sent first");
    account(&mut cluster, counted(Usage::default()));
    let reason = DownReason::AdminReset;
    let want = [(session.id, None), (session.id, Some((reason, Some(USAGE))))];
    assert_eq!(queue(&cluster.state), want, "the first report wins");
    let acknowledged = AccountingUpdate { delivered: vec![start], ..AccountingUpdate::default() };
    account(&mut cluster, acknowledged.clone());
    assert_eq!(ready(&cluster), [true]);
    account(&mut cluster, acknowledged);
    let delivered = vec![stop; AccountingUpdate::KEYS_MAX + 1];
    let update = AccountingUpdate { delivered, ..AccountingUpdate::default() };
    assert_matches!(cluster.refused(Command::Account(update)), Refusal::Invalid(_));
}

#[test]
fn a_takeover_creates_no_records() {
    let mut cluster = Cluster::new();
    up(&mut cluster, 1);
    let before = queue(&cluster.state);
    cluster.run(Command::Acquire { group: EAST, node: B, epoch: Epoch(2) });
    assert_eq!(queue(&cluster.state), before);
    let id = before[0].0;
    let op = SessionOp::Down { session: id, reason: DownReason::LostCarrier };
    assert_eq!(cluster.ops_as(B, 2, vec![op]), [OpReply::Done]);
    let end = cluster.state.accounting().last().and_then(|record| record.end).unwrap();
    assert_eq!(end.counted_by, Some(B), "the last owner");
}

#[test]
fn sessions_without_accounting_leave_no_record() {
    let mut cluster = Cluster::at_level(LEVEL_OF_FIRST_RELEASE);
    let id = cluster.up(pppoe(1, 1, "u")).id;
    cluster.down(id);
    assert_eq!(queue(&cluster.state), []);
}

#[test]
fn a_coa_changes_a_running_session() {
    let mut cluster = Cluster::at_level(LEVEL_OF_FIRST_RELEASE);
    let class = vec![vec![7]];
    let begun = cluster.up(accounted(pppoe(1, 1, "u"), Terms { class, ..Terms::default() }));
    let terms = Terms { session_timeout_s: Some(60), ..Terms::default() };
    let change = ChangeTerms::new(begun.id, Terms { down_bps: Some(500), ..terms });
    cluster.done(Command::ChangeTerms(change.clone()));
    let session = cluster.state.session(begun.id).unwrap().clone();
    assert_eq!(
        (session.effective.rate.down_bps, session.effective.rate.up_bps),
        (500, begun.effective.rate.up_bps)
    );
    let terms = session.authorisation.as_ref().unwrap().answer.terms.clone();
    assert_eq!((terms.session_timeout_s, terms.class), (Some(60), vec![vec![7]]));
    assert_eq!(cluster.state.next_expiry(), Some(UnixMs((cluster.now_s + 60) * 1000)));
    cluster.done(Command::ChangeTerms(change.clone()));
    assert_eq!(cluster.changes, [], "a repeat changes nothing");

    let filters = vec!["f".repeat(250); 40];
    let terms = Terms { filters, ..Terms::default() };
    let long = Command::ChangeTerms(ChangeTerms::new(begun.id, terms));
    assert_matches!(cluster.refused(long), Refusal::Invalid(_));
    let plain = cluster.up(pppoe(2, 2, "v")).id;
    for session in [plain, SessionId(1)] {
        let change = Command::ChangeTerms(ChangeTerms { session, ..change.clone() });
        assert_eq!(cluster.refused(change), Refusal::UnknownSession);
    }
}

#[test]
fn records_are_restored_from_a_snapshot() {
    let mut cluster = Cluster::new();
    let first = up(&mut cluster, 1).id;
    up(&mut cluster, 2);
    cluster.done(Command::Disconnect { session: first, reason: DownReason::AdminReset });
    cluster.state.accounting.dropped = 3;
    let mut sections = cluster.state.write_sections();
    let back = State::from_sections(sections.clone()).unwrap();
    check(&back);
    assert_eq!(back.digest(), cluster.state.digest());
    assert_eq!(queue(&back), queue(&cluster.state));
    assert_eq!(back.accounting_dropped(), 3);
    let records = sections.iter().position(|section| section.kind == 50).unwrap();
    let record = sections[records].records[0].clone();
    sections[records].records.push(record);
    assert!(State::from_sections(sections).is_err(), "duplicate record");
    read_damaged(&cluster.state.write_sections());
}

#[test]
fn a_full_queue_drops_the_oldest_starts_before_stops() {
    let session = up(&mut Cluster::new(), 1);
    let (reason, usage, counted_by) = (DownReason::UserRequest, None, None);
    let end = Some(SessionEnd { reason, usage, counted_by });
    // Timestamps of the oldest remaining records. Below `LEVEL_ENDS_LAST`, eviction is by age only.
    for (level, left) in [(LEVEL_ENDS_LAST - 1, [4, 5, 6]), (LEVEL_ENDS_LAST, [0, 2, 4])] {
        let mut accounting = Accounting::default();
        let total = u64::try_from(AccountingRecord::KEPT).unwrap() + 4;
        for at in 0..total {
            let end = end.filter(|_| at > 9 || at.is_multiple_of(2));
            accounting.add(
                AccountingRecord {
                    at: UnixMs(at),
                    session: session.clone(),
                    end,
                    service: None,
                    returned: None,
                },
                level,
            );
        }
        let oldest: Vec<u64> = accounting.iter().take(3).map(|record| record.at.0).collect();
        assert_eq!(oldest, left, "level {level}");
        let kept = (accounting.iter().count(), accounting.dropped);
        assert_eq!(kept, (AccountingRecord::KEPT, 4), "level {level}");
    }
}

#[test]
fn a_returned_block_is_free_on_record_and_reported_before_the_stop() {
    let mut cluster = Cluster::new();
    cluster.state.level = crate::command::LEVEL_SUPPORTED;
    let mut pool = ppp_pool();
    pool.nat.as_mut().unwrap().extra_blocks = 2;
    cluster.done(Command::PutPool(pool));
    let id = cluster.up(accounted(pppoe(1, 1, "u"), Terms::default())).id;
    for _ in 0..2 {
        cluster.done(Command::AddPortBlock(id));
    }

    for extra in cluster.state.session(id).unwrap().extra_blocks.clone() {
        cluster.now_s += 200;
        let model::NatBlock { public, first_port, .. } = extra.block;
        // A second request changes nothing.
        for _ in 0..2 {
            cluster.up(SessionOp::ReturnPortBlock { session: id, first_port });
        }
        cluster.state = State::from_sections(cluster.state.write_sections()).unwrap();
        let state = &cluster.state;
        assert!(state.session_by_nat(public, first_port).is_none());
        let held = state.nat_history(public, Some(first_port), None);
        let held: Vec<_> = held.map(|record| (record.session, record.from, record.until)).collect();
        assert_eq!(held, [(id, extra.since, state.time)]);
    }
    assert_eq!(cluster.state.nat_usage("ppp").unwrap().used, 1);

    cluster.down(id);
    let stop = *keys(&cluster.state).last().unwrap();
    let counted = vec![(stop, USAGE)];
    cluster.done(Command::Account(AccountingUpdate { counted, ..AccountingUpdate::default() }));
    // The Start, both returns and the Stop become ready one after the other.
    for (has_block, is_stop) in [(false, false), (true, false), (true, false), (false, true)] {
        let state = &cluster.state;
        let ready: Vec<_> = state.accounting().filter(|r| state.is_ready_to_send(r)).collect();
        let [record] = ready[..] else { panic!("{ready:?}") };
        assert_eq!((record.returned.is_some(), record.end.is_some()), (has_block, is_stop));
        let delivered = vec![record.key()];
        cluster
            .done(Command::Account(AccountingUpdate { delivered, ..AccountingUpdate::default() }));
    }
    assert_eq!(cluster.state.accounting_len(), 0);
}
