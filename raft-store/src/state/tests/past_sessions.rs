//! Session history.

use super::fixture::*;
use super::snapshots::read_damaged;
use crate::command::{
    AccountingUpdate, Command, LEVEL_HISTORY, LEVEL_SAFE_DEFAULTS, OpReply, PppUp, SessionOp,
};
use crate::{PastSession, State};
use model::{
    AgentIds, Authorisation, DownReason, Epoch, RadiusIdentity, SessionId, Subscriber, Usage,
};

/// Reports final counters for every session that lacks them.
fn count(cluster: &mut Cluster, octets_up: u64, octets_down: u64) {
    let usage = Usage { octets_up, octets_down, ..Usage::default() };
    let counted = cluster.state.uncounted().map(|record| (record.key(), usage)).collect();
    cluster.done(Command::Account(AccountingUpdate { counted, ..AccountingUpdate::default() }));
}

fn ids(cluster: &Cluster, username: &str) -> Vec<SessionId> {
    cluster.state.past_sessions_of(username).map(|past| past.id).collect()
}

/// Starts a session with a circuit ID and ends it a minute later.
fn run_session(cluster: &mut Cluster, username: &str) -> SessionId {
    let mut op = pppoe(1, 1, username);
    if let SessionOp::PppUp(PppUp { agent, .. }) = &mut op {
        *agent = AgentIds { circuit_id: "olt1 0/3/7".to_owned(), ..AgentIds::default() };
    }
    let session = cluster.up(op).id;
    cluster.now_s += 60;
    cluster.down(session);
    session
}

#[test]
fn an_ended_session_is_recorded_and_gets_its_counters_later() {
    let mut cluster = Cluster::new();
    let first = run_session(&mut cluster, "ann");
    let session = cluster.up(pppoe(1, 2, "ann"));
    cluster.run(Command::Acquire { group: EAST, node: B, epoch: Epoch(2) });
    cluster.now_s += 5;
    let op = SessionOp::Down { session: session.id, reason: DownReason::LostCarrier };
    assert_eq!(cluster.ops_as(B, 2, vec![op]), [OpReply::Done]);
    assert_eq!(ids(&cluster, "ann"), [session.id, first], "the newest first");
    let last = cluster.state.past_sessions_of("ann").next().unwrap();
    let want = PastSession {
        prefix: None,
        id: session.id,
        began_at: session.started_at,
        ended_at: cluster.state.time(),
        reason: DownReason::LostCarrier,
        octets_up: 0,
        octets_down: 0,
        is_counted: false,
        address: session.address,
        attachment: session.attachment,
        circuit_id: "".into(),
    };
    assert_eq!(*last, want);
    count(&mut cluster, 7, 700);
    let last = cluster.state.past_sessions_of("ann").next().unwrap();
    assert_eq!(*last, PastSession { octets_up: 7, octets_down: 700, is_counted: true, ..want });
    let former = cluster.state.past_sessions_of("ann").last().unwrap();
    assert_eq!((&*former.circuit_id, former.reason), ("olt1 0/3/7", DownReason::UserRequest));
}

#[test]
fn history_is_keyed_by_accounting_name_or_mac_address() {
    let mut cluster = Cluster::new();
    let mut op = pppoe(1, 1, "ANN");
    if let SessionOp::PppUp(PppUp { authorisation, .. }) = &mut op {
        let given = Authorisation {
            identity: RadiusIdentity { username: "ann".to_owned(), ..Default::default() },
            ..Authorisation::default()
        };
        *authorisation = Some(Box::new(given));
    }
    let begun = [cluster.up(op).id, cluster.up(lease(2, b"", None)).id];
    cluster.now_s += 1;
    begun.iter().for_each(|id| cluster.down(*id));
    let all: Vec<_> =
        cluster.state.past_sessions(None).map(|(name, past)| (name, past.id)).collect();
    assert_eq!(all, [("02:00:00:00:00:02", begun[1]), ("ann", begun[0])]);
    let before = cluster.state.past_sessions_of("02:00:00:00:00:02").next().unwrap().end();
    let rest: Vec<_> = cluster.state.past_sessions(Some(before)).map(|(name, _)| name).collect();
    assert_eq!(rest, ["ann"], "the next page");
}

#[test]
fn the_oldest_sessions_are_evicted_per_customer_and_overall() {
    let mut cluster = Cluster::new();
    let other = run_session(&mut cluster, "bob");
    let sessions: Vec<_> =
        (0..PastSession::KEPT_EACH + 2).map(|_| run_session(&mut cluster, "ann")).collect();
    let kept: Vec<_> = sessions[2..].iter().rev().copied().collect();
    assert_eq!((ids(&cluster, "ann"), ids(&cluster, "bob")), (kept.clone(), vec![other]));
    cluster.state.past_sessions.evict(3);
    check(&cluster.state);
    assert_eq!((ids(&cluster, "ann"), ids(&cluster, "bob")), (kept[..3].to_vec(), vec![]));
}

#[test]
fn ended_sessions_are_restored_from_a_snapshot() {
    let mut cluster = Cluster::new();
    for name in ["ann", "bob", "ann"] {
        run_session(&mut cluster, name);
    }
    count(&mut cluster, 1, 2);
    let mut sections = cluster.state.write_sections();
    let back = State::from_sections(sections.clone()).unwrap();
    check(&back);
    assert_eq!(back.digest(), cluster.state.digest());
    assert!(back.past_sessions(None).eq(cluster.state.past_sessions(None)));
    read_damaged(&sections);
    let past = sections.iter().position(|section| section.kind == 152).unwrap();
    let record = sections[past].records[0].clone();
    sections[past].records.push(record);
    assert!(State::from_sections(sections).is_err(), "a customer twice");
}

#[test]
fn no_history_is_kept_below_its_level() {
    let mut cluster = Cluster::at_level(LEVEL_HISTORY - 1);
    run_session(&mut cluster, "ann");
    cluster.run(Command::Acquire { group: EAST, node: B, epoch: Epoch(2) });
    assert_eq!(cluster.state.past_sessions(None).count(), 0);
    assert_eq!(cluster.state.takeovers().count(), 0);
    assert!(
        cluster.state.sections().all(|section| section.kind < 152),
        "older builds could not read such sections"
    );
}

fn names(cluster: &Cluster) -> Vec<&str> {
    cluster.state.past_sessions(None).map(|(name, _)| name).collect()
}

#[test]
fn the_history_ends_with_its_customer_in_every_spelling() {
    for (level, want) in
        [(LEVEL_SAFE_DEFAULTS - 1, &["bob", "ANN", "ann"][..]), (LEVEL_SAFE_DEFAULTS, &["bob"][..])]
    {
        let mut cluster = Cluster::at_level(level);
        cluster.done(Command::PutSubscriber(subscriber("ann", None)));
        for name in ["ann", "ANN", "bob"] {
            run_session(&mut cluster, name);
        }
        cluster.done(Command::RemoveSubscriber("ann".to_owned()));
        count(&mut cluster, 1, 2);
        assert_eq!(names(&cluster), want, "at level {level}");
    }
}

#[test]
fn the_history_outlasts_a_lifted_block_and_the_removal_of_a_namesake() {
    let mut cluster = Cluster::new();
    for name in ["ann", "Ann"] {
        cluster.done(Command::PutSubscriber(subscriber(name, None)));
    }
    for name in ["ann", "Ann", "bob"] {
        run_session(&mut cluster, name);
    }
    let block =
        Subscriber { username: "bob".to_owned(), is_suspended: true, ..Subscriber::default() };
    cluster.done(Command::PutSubscriber(block));
    for name in ["ann", "bob"] {
        cluster.done(Command::RemoveSubscriber(name.to_owned()));
    }
    assert_eq!(names(&cluster), ["bob", "Ann"]);
}

#[test]
fn ended_sessions_and_their_port_blocks_age_out() {
    for (level, want) in
        [(LEVEL_SAFE_DEFAULTS - 1, &["bob", "ann"][..]), (LEVEL_SAFE_DEFAULTS, &["bob"][..])]
    {
        let mut cluster = Cluster::at_level(level);
        run_session(&mut cluster, "ann");
        run_session(&mut cluster, "bob");
        cluster.now_s += PastSession::KEPT_DAYS * 86_400;
        count(&mut cluster, 1, 2);
        assert_eq!(names(&cluster), want, "at level {level}");
        assert_eq!(cluster.state.nat_log.iter().count(), want.len(), "at level {level}");
    }
}
