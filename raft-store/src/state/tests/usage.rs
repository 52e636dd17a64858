//! Daily usage: each byte is booked once, whichever node reports it.

use super::super::usage::AGED_MAX;
use super::super::{DayUsage, UsageMark};
use super::fixture::{B, Cluster, EAST, check, ip, lease, pppoe, subscriber};
use crate::State;
use crate::command::{
    AccountingUpdate, Command, DayNote, LEVEL_CHECKPOINTS, LEVEL_CUSTOMERS, OpReply, PppUp,
    Refusal, SessionOp,
};
use model::{AgentIds, Authorisation, DownReason, Epoch, RadiusIdentity, SessionId, UnixMs, Usage};

const DAY: u32 = 20_000;

fn cluster() -> Cluster {
    cluster_at(crate::LEVEL_SUPPORTED)
}

fn cluster_at(level: u32) -> Cluster {
    let mut cluster = Cluster::at_level(level);
    cluster.now_s = u64::from(DAY) * 86_400 + 80_000;
    cluster
}

fn counters(octets_up: u64, octets_down: u64) -> Usage {
    Usage { octets_up, octets_down, ..Usage::default() }
}

fn days(cluster: &Cluster, user: &str) -> Vec<[u64; 4]> {
    let row = |day: &DayUsage| [u64::from(day.day), day.octets_up, day.octets_down, day.seconds];
    cluster.state.usage_of(user).iter().map(row).collect()
}

fn note(day: u32, session: SessionId, usage: Usage) -> Command {
    Command::NoteDay(DayNote { day, totals: vec![(session, usage)] })
}

/// Reports the final counters of the only ended session.
fn count(cluster: &mut Cluster, usage: Usage, day: Option<u32>) {
    let key = cluster.state.uncounted().next().expect("a session has ended").key();
    let counted = vec![(key, usage)];
    cluster.done(Command::Account(AccountingUpdate { counted, day, ..Default::default() }));
}

fn usage_at_end(cluster: &Cluster, session: SessionId) -> Option<Usage> {
    cluster.state.usage_at_end(UnixMs(cluster.now_s * 1000), session)
}

#[test]
fn each_byte_is_booked_once_on_its_day() {
    let mut cluster = cluster();
    let session = cluster.up(pppoe(1, 1, "ann")).id;
    cluster.now_s += 10_000;
    cluster.done(note(DAY, session, counters(5, 500)));
    assert_eq!(days(&cluster, "ann"), [[u64::from(DAY), 5, 500, 10_000]]);
    // The next owner continues with the same counters, which may be slightly behind.
    cluster.run(Command::Acquire { group: EAST, node: B, epoch: Epoch(2) });
    cluster.done(note(DAY, session, counters(4, 499)));
    cluster.now_s += 100;
    let op = SessionOp::Down { session, reason: DownReason::LostCarrier };
    assert_eq!(cluster.ops_as(B, 2, vec![op]), [OpReply::Done]);
    assert_eq!(usage_at_end(&cluster, session), None);
    count(&mut cluster, counters(7, 700), Some(DAY + 1));
    let (today, tomorrow) = (u64::from(DAY), u64::from(DAY + 1));
    assert_eq!(days(&cluster, "ann"), [[today, 5, 500, 10_000], [tomorrow, 2, 200, 100]]);
    assert_eq!(usage_at_end(&cluster, session), Some(counters(7, 700)));
    assert_eq!(cluster.state.accounting_len(), 0, "there is no RADIUS accounting");
    assert!(cluster.state.usage.marks.is_empty());
    // A daily report for an ended session is ignored.
    cluster.done(note(DAY, session, counters(9, 900)));
    assert_eq!(days(&cluster, "ann").len(), 2);
}

fn checkpoint(session: SessionId, usage: Usage) -> Command {
    let checkpoints = vec![(session, usage)];
    Command::Account(AccountingUpdate { checkpoints, ..Default::default() })
}

#[test]
fn a_checkpoint_never_decreases_books_nothing_and_ends_with_its_session() {
    let mut cluster = cluster_at(LEVEL_CUSTOMERS);
    let session = cluster.up(pppoe(1, 1, "ann")).id;
    cluster.done(note(DAY, session, counters(5, 500)));
    assert_eq!(cluster.state.checkpoint(session), counters(5, 500), "the mark, at any level");

    cluster.done(Command::RaiseLevel { level: LEVEL_CHECKPOINTS });
    let highest = Usage { packets_up: 3, packets_down: 4, ..counters(8, 800) };
    cluster.done(checkpoint(session, highest));
    cluster.done(checkpoint(session, counters(7, 700)));
    assert_eq!(cluster.state.checkpoint(session), highest);
    assert_eq!(days(&cluster, "ann"), [[u64::from(DAY), 5, 500, 0]]);
    let back = State::from_sections(cluster.state.write_sections()).unwrap();
    assert_eq!((back.checkpoint(session), back.digest()), (highest, cluster.state.digest()));

    cluster.down(session);
    cluster.done(checkpoint(session, counters(99, 9900)));
    assert_eq!(cluster.state.checkpoint(session), highest, "kept for the Stop record");
    count(&mut cluster, counters(9, 900), Some(DAY));
    assert_eq!(days(&cluster, "ann"), [[u64::from(DAY), 9, 900, 0]]);
    assert!(cluster.state.usage.checkpoints.is_empty());
}

#[test]
fn usage_ages_by_time_from_its_level_on() {
    let kept = u32::try_from(DayUsage::KEPT).unwrap();
    // level, days later, days left of the subscriber who is gone and of the one who returns
    let rows = [
        (LEVEL_CUSTOMERS, kept + 1, [1, 2]),
        (LEVEL_CHECKPOINTS, kept, [1, 2]),
        (LEVEL_CHECKPOINTS, kept + 1, [0, 1]),
    ];
    for row @ (level, later, want) in rows {
        let mut cluster = cluster_at(level);
        let [gone, returns] = [(1, "ann"), (2, "bob")].map(|(n, name)| {
            let session = cluster.up(pppoe(n, n.into(), name)).id;
            cluster.done(note(DAY, session, counters(1, 1)));
            session
        });
        cluster.down(gone);
        count(&mut cluster, counters(1, 1), Some(DAY));
        cluster.now_s += u64::from(later) * 86_400;
        cluster.done(note(DAY + later, returns, counters(2, 2)));
        assert_eq!(["ann", "bob"].map(|name| days(&cluster, name).len()), want, "{row:?}");
    }
}

#[test]
fn one_entry_removes_a_bounded_number_of_aged_subscribers() {
    let mut cluster = cluster();
    for n in 0..AGED_MAX + 5 {
        let old = [DayUsage { day: DAY - 365, ..DayUsage::default() }];
        cluster.state.usage.put(format!("u{n}").into(), None, old.into());
    }
    for left in [5, 0] {
        cluster.done(Command::Account(AccountingUpdate::default()));
        assert_eq!(cluster.state.usage_after(None).count(), left);
    }
}

#[test]
fn the_day_defaults_to_utc() {
    let mut cluster = cluster();
    let session = cluster.up(lease(1, b"", None)).id;
    cluster.now_s += 60;
    cluster.down(session);
    count(&mut cluster, counters(1, 2), None);
    assert_eq!(days(&cluster, "02:00:00:00:00:01"), [[u64::from(DAY), 1, 2, 60]]);
}

#[test]
fn only_recent_days_are_kept_and_restored_from_a_snapshot() {
    let mut cluster = cluster();
    let session = cluster.up(pppoe(1, 1, "ann")).id;
    let kept = u32::try_from(DayUsage::KEPT).unwrap();
    for day in 0..kept + 2 {
        let total = u64::from(day + 1) * 10;
        cluster.now_s += 86_400;
        cluster.done(note(DAY + day, session, counters(total, total)));
    }
    let all = days(&cluster, "ann");
    assert_eq!((all.len(), all[0][0]), (DayUsage::KEPT, u64::from(DAY + 2)));
    assert!(all.iter().all(|day| day[1..] == [10, 10, 86_400]), "{all:?}");

    let mut sections = cluster.state.write_sections();
    let back = State::from_sections(sections.clone()).unwrap();
    check(&back);
    assert_eq!(back.digest(), cluster.state.digest());
    let session = back.session(session).unwrap();
    let total = u64::from(kept + 2) * 10;
    let want = UsageMark { octets_up: total, octets_down: total, at: UnixMs(cluster.now_s * 1000) };
    assert_eq!(back.usage_mark(session), want);
    let days = sections.iter().position(|section| section.kind == 150).unwrap();
    let record = sections[days].records[0].clone();
    sections[days].records.push(record);
    assert!(State::from_sections(sections).is_err(), "a user twice");
}

#[test]
fn usage_is_keyed_by_accounting_name() {
    let mut cluster = cluster();
    let mut op = pppoe(1, 1, "ANN");
    if let SessionOp::PppUp(PppUp { authorisation, .. }) = &mut op {
        let auth = Authorisation {
            identity: RadiusIdentity { username: "ann".to_owned(), ..Default::default() },
            ..Authorisation::default()
        };
        *authorisation = Some(Box::new(auth));
    }
    let session = cluster.up(op).id;
    cluster.done(note(DAY, session, counters(5, 500)));
    assert_eq!((days(&cluster, "ann").len(), days(&cluster, "ANN").len()), (1, 0));
}

#[test]
fn a_bulk_update_is_atomic_and_can_swap_addresses() {
    let mut cluster = cluster();
    cluster.done(Command::PutSubscribers(vec![
        subscriber("ann", Some("10.0.0.12")),
        subscriber("bob", Some("10.0.0.13")),
    ]));
    cluster.done(Command::PutSubscribers(vec![
        subscriber("ann", Some("10.0.0.13")),
        subscriber("bob", Some("10.0.0.12")),
    ]));
    let address = |name| cluster.state.subscriber(name).unwrap().address;
    assert_eq!([address("ann"), address("bob")], [Some(ip("10.0.0.13")), Some(ip("10.0.0.12"))]);
    let clash = vec![subscriber("cid", None), subscriber("dan", Some("10.0.0.12"))];
    let Refusal::Invalid(why) = cluster.refused(Command::PutSubscribers(clash)) else { panic!() };
    assert!(why.starts_with("\"dan\": "), "{why}");
}

#[test]
fn a_host_is_found_by_any_spelling_of_its_mac_address() {
    for name in ["02:00:00:00:00:01", "020000000001"] {
        let mut cluster = cluster();
        cluster.done(Command::PutSubscriber(subscriber(name, Some("10.0.1.8"))));
        assert_eq!(cluster.up(lease(1, b"", None)).address, ip("10.0.1.8"), "{name}");
        for spelling in ["02-00-00-00-00-01", "0200.0000.0001", "02:00:00:00:00:01"] {
            assert_eq!(
                cluster.state.subscriber_by_login(spelling).map(|user| &*user.username),
                Some(name)
            );
        }
        assert_eq!(cluster.state.subscriber_by_login("02:00:00:00:00:02"), None);
    }
}

#[test]
fn each_session_has_a_nas_port_of_its_own_and_a_host_keeps_it() {
    let mut cluster = cluster();
    let none = AgentIds::default();
    let mut connect = |n: u8, sid, replaces| {
        let host = super::fixture::at(n);
        let port = cluster.state.free_nas_port(EAST, &host, &none, "u", replaces);
        let auth = Authorisation {
            identity: RadiusIdentity { nas_port: Some(port), ..Default::default() },
            ..Authorisation::default()
        };
        let mut op = pppoe(n, sid, "u");
        if let SessionOp::PppUp(PppUp { authorisation, limits, .. }) = &mut op {
            *authorisation = Some(Box::new(auth));
            limits.per_host = 2;
        }
        cluster.up(op);
        port
    };
    let first = connect(1, 1, true);
    assert_ne!(connect(2, 2, true), first);
    assert_eq!(connect(1, 3, true), first, "its old session is replaced");
    assert_eq!(connect(1, 4, false), first.wrapping_add(1), "both sessions stay");
}
