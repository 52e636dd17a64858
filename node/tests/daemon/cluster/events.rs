//! Subscriber events and webhooks across the nodes of a cluster.

use crate::support::receiver::{Receiver, SECRET};
use crate::support::trio::{Trio, eventually};
use api::types::config::{CommitRequest, SetRequest};
use api::types::event::{EventId, EventKind, EventQuery, StreamItem, SubscriberEvent};
use api::types::webhook::{DeadLetterQuery, WebhookRequest};
use api::types::{AuditQuery, RateRequest};
use client::EventFollower;
use gateway::member::Member;
use model::{Attachment, MacAddr, PortId, Revision, Secret, SessionId, Vlans};
use raft_store::{OpReply, PppUp, SessionOp};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use subscribers::proposer::{OpOutcome, Proposer};

/// Creates PPPoE sessions in one batch and returns their ids.
pub(crate) async fn connect_pppoe(trio: &Trio, users: std::ops::Range<u8>) -> Vec<SessionId> {
    connect_pppoe_as(trio, users, |user| format!("user{user}")).await
}

/// Like [`connect_pppoe`], with other user names.
pub(crate) async fn connect_pppoe_as(
    trio: &Trio,
    users: std::ops::Range<u8>,
    name: impl Fn(u8) -> String,
) -> Vec<SessionId> {
    let owner = trio.wait_for_active("the group is served", |_| true).await;
    let store = trio.member(owner).context.store.clone();
    let epoch = store.state().group(trio.group()).unwrap().epoch;
    let proposer = Proposer::start(store, owner, trio.group());
    let up = |user: u8| {
        SessionOp::PppUp(PppUp::new(
            Attachment {
                port: PortId(1),
                vlans: Vlans { outer: 100, inner: 0 },
                mac: MacAddr([2, 0, 0, 0, 0, user]),
            },
            user.into(),
            name(user),
        ))
    };
    let waiting: Vec<_> =
        users.map(|user| proposer.propose(epoch, up(user)).expect("room")).collect();
    let mut ids = Vec::new();
    for outcome in waiting {
        let outcome = outcome.await.unwrap();
        let OpOutcome::Committed(OpReply::Session(session)) = outcome else {
            panic!("{outcome:?}");
        };
        ids.push(session.id);
    }
    ids
}

/// Reads the next `count` events.
async fn take(stream: &mut EventFollower, count: usize) -> Vec<SubscriberEvent> {
    let mut events = Vec::new();
    while events.len() < count {
        match stream.next().await.unwrap() {
            StreamItem::Event(event) => events.push(*event),
            StreamItem::Position(_) => {}
            StreamItem::Resync(resync) => panic!("{resync:?}"),
        }
    }
    events
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_switches_nodes_gets_each_event_exactly_once() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    trio.wait_for_active("the group is served", |_| true).await;
    let start = EventId::all_of(trio.any().context.store.state().applied());
    let ids = connect_pppoe(&trio, 1..13).await;
    trio.client(0).disconnect(ids[3]).await.unwrap();
    let count = ids.len() + 1;

    let after = |id| EventQuery { last_event_id: Some(id), ..EventQuery::default() };
    let mut whole = trio.client(0).follow_events(after(start));
    let want = take(&mut whole, count).await;
    assert!(want.iter().any(|e| e.id.to_string().contains('.')), "some share an entry: {want:?}");
    assert_eq!(want[count - 1].event, EventKind::SessionDown);
    assert_eq!(want[count - 1].data.reason.as_deref(), Some("admin_reset"));

    // Switch nodes after each event, even in the middle of a log entry.
    let mut seen = start;
    let mut got = Vec::new();
    for turn in 0..count {
        let mut stream = trio.client(turn % 3).follow_events(after(seen));
        let event = take(&mut stream, 1).await.remove(0);
        seen = event.id;
        got.push(event);
    }
    assert_eq!(got, want);

    let query = EventQuery {
        events: Some("session.up".into()),
        username: Some("user5".into()),
        ..after(start)
    };
    let mut filtered = trio.client(1).follow_events(query);
    assert_eq!(take(&mut filtered, 1).await[0].data.username, "user5");

    let ahead = EventId::all_of(Revision(1_000_000));
    let refused = trio.client(2).follow_events(after(ahead)).next().await.err();
    assert!(refused.is_some_and(|e| e.to_string().contains("has not reached revision")));
}

fn users(receiver: &Receiver) -> Vec<String> {
    receiver.events().into_iter().map(|event| event.data.username).collect()
}

fn names(users: std::ops::Range<u8>) -> Vec<String> {
    users.map(|user| format!("user{user}")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_gets_every_event_despite_failures_and_a_leader_change() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let receiver = Receiver::start().await;
    let request = WebhookRequest {
        url: receiver.url.clone(),
        events: vec![EventKind::SessionUp],
        secret: Some(Secret::new(SECRET)),
    };
    let hook = trio.client(1).webhook_add(&request).await.unwrap().data;
    assert_eq!(hook.id.len(), 8);
    connect_pppoe(&trio, 1..4).await;
    eventually("the first three", || (users(&receiver) == names(1..4)).then_some(())).await;

    receiver.respond_with(500);
    connect_pppoe(&trio, 4..6).await;
    eventually("a delivery fails", || (receiver.refused.load(Ordering::SeqCst) > 0).then_some(()))
        .await;
    let failing = || {
        let state = trio.any().context.store.state();
        let cursor = state.document(model::Collection::WebhookCursor, &hook.id)?;
        String::from_utf8_lossy(&cursor.value).contains("returned 500").then_some(())
    };
    eventually("the failure is recorded", failing).await;
    let shown = trio.client(2).webhooks().await.unwrap().data.webhooks.remove(0);
    assert!(shown.failing.is_some_and(|f| f.error.contains("returned 500")));

    // The next leader resumes the deliveries. Avoid the active node, which would transfer leadership away at once.
    let owner = trio.wait_for_active("the group is served", |_| true).await;
    let leader = eventually("another node leads", || trio.leader().filter(|l| *l != owner)).await;
    let others = || trio.members().map(|m| m.context.me);
    let next = others().find(|n| *n != leader && *n != owner).unwrap();
    trio.member(next).context.store.transfer_leader(next).await.unwrap();
    eventually("another leader", || trio.leader().filter(|l| *l != leader)).await;
    receiver.respond_with(204);
    eventually("all five", || (users(&receiver) == names(1..6)).then_some(())).await;
    eventually("the failure is cleared", || failing().is_none().then_some(())).await;

    trio.client(0).webhook_delete(&hook.id).await.unwrap();
    let again = trio.client(0).webhook_delete(&hook.id).await;
    assert!(again.is_err_and(|e| e.to_string().contains("webhook")));
    assert_eq!(trio.client(0).webhooks().await.unwrap().data.count, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_delivers_the_events_from_before_its_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let receiver = Receiver::start().await;
    receiver.respond_with(500);
    let request = WebhookRequest {
        url: receiver.url.clone(),
        events: vec![EventKind::SessionUp],
        secret: Some(Secret::new(SECRET)),
    };
    trio.client(1).webhook_add(&request).await.unwrap();
    let start = trio.any().context.store.state().applied();
    connect_pppoe(&trio, 1..6).await;

    // The next leader restarts from a snapshot that is newer than the undelivered events.
    let owner = trio.wait_for_active("the group is served", |_| true).await;
    let leader = eventually("another node leads", || trio.leader().filter(|l| *l != owner)).await;
    let at = trio.members().position(|m| ![leader, owner].contains(&m.context.me)).unwrap();
    let store = trio.members().nth(at).unwrap().context.store.clone();
    let next = store.node();
    store.read_index().await.unwrap();
    store.snapshot_and_purge().await.unwrap();
    drop(store);
    let config = trio.crash(at).await;
    trio.restart(config).await;
    let daemon = trio.machine(2).daemon.clone();
    let member = eventually("it has started", || daemon.member.get().cloned()).await;
    let store = &member.context.store;
    eventually("it follows the leader", || store.has_leader().then_some(())).await;
    store.read_index().await.unwrap();
    assert!(store.changes(start).is_err(), "it lacks the events");

    store.transfer_leader(next).await.unwrap();
    eventually("it leads", || trio.leader().filter(|l| *l == next)).await;
    receiver.respond_with(204);
    eventually("all five", || (users(&receiver) == names(1..6)).then_some(())).await;
    assert_eq!(store.state().document_count(model::Collection::WebhookDeadLetter), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_crash_loses_no_event_and_no_write() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let receiver = Receiver::start().await;
    let request = WebhookRequest {
        url: receiver.url.clone(),
        events: vec![EventKind::SessionUp],
        secret: Some(Secret::new(SECRET)),
    };
    trio.client(1).webhook_add(&request).await.unwrap();
    // Leadership moves off the active node automatically.
    let owner = trio.wait_for_active("the group is served", |_| true).await;
    let leader = eventually("another node leads", || trio.leader().filter(|l| *l != owner)).await;
    let at = trio.members().position(|m| m.context.me == leader).unwrap();

    let query = EventQuery { events: Some("session.up".into()), ..EventQuery::default() };
    let mut follower = trio.client_of_all(at).follow_events(query);
    let StreamItem::Position(_) = follower.next().await.unwrap() else {
        panic!("expected a position first")
    };
    let mut received = Vec::new();
    let mut read_until = async |received: &mut Vec<String>, count: usize| {
        while received.len() < count {
            match follower.next().await.unwrap() {
                StreamItem::Event(event) => received.push(event.data.username),
                StreamItem::Position(_) => {}
                StreamItem::Resync(resync) => panic!("{resync:?}"),
            }
        }
    };
    let ids = connect_pppoe(&trio, 1..5).await;
    read_until(&mut received, 2).await;

    let rate = RateRequest { rate_down: 7_000_000, rate_up: 7_000_000 };
    let (id, through) = (ids[0], trio.client(at).with_idempotency_key("once"));
    let unknown = tokio::spawn(async move { through.set_rate(id, &rate).await });
    trio.crash(at).await;
    eventually("the others follow a new leader", || {
        let new = trio.leader()?;
        let follows = |m: &Arc<Member>| m.context.store.status().borrow().leader == Some(new);
        trio.members().all(follows).then_some(())
    })
    .await;
    connect_pppoe(&trio, 5..9).await;
    read_until(&mut received, 8).await;
    assert_eq!(received, names(1..9), "each once, in order");
    eventually("the webhook has them all", || (users(&receiver) == names(1..9)).then_some(()))
        .await;

    let first_revision = unknown.await.unwrap().ok().and_then(|answer| answer.revision);
    let again = trio.client(0).with_idempotency_key("once").set_rate(id, &rate).await.unwrap();
    assert!(first_revision.is_none_or(|first| again.revision == Some(first)));
    let audit = trio.client(1).audit(&AuditQuery::default()).await.unwrap().data.audit;
    assert_eq!(audit.iter().filter(|record| record.action == "session.rate").count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_event_becomes_a_dead_letter_and_the_next_event_is_sent() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let client = trio.client(0);
    let set = SetRequest { path: "webhooks.attempts".into(), value: json!(2) };
    client.config_set(&set).await.unwrap();
    let commit = CommitRequest { comment: "hurry".into(), confirm_s: None };
    client.config_commit(&commit).await.unwrap();

    let receiver = Receiver::start().await;
    receiver.respond_with(422);
    let request = WebhookRequest {
        url: receiver.url.clone(),
        events: vec![EventKind::SessionUp, EventKind::SessionDown],
        secret: Some(Secret::new(SECRET)),
    };
    let hook = client.webhook_add(&request).await.unwrap().data;
    connect_pppoe(&trio, 1..2).await;
    let dead =
        || trio.any().context.store.state().document_count(model::Collection::WebhookDeadLetter);
    eventually("a dead letter", || (dead() == 1).then_some(())).await;
    receiver.respond_with(200);
    connect_pppoe(&trio, 2..3).await;
    eventually("the next event", || (users(&receiver) == names(2..3)).then_some(())).await;

    let list = client.dead_letters(&DeadLetterQuery::default()).await.unwrap().data;
    let letter = &list.dead_letters[0];
    assert_eq!((list.count, letter.attempts, &letter.webhook), (1, 2, &hook.id));
    assert_eq!(letter.error, "returned 422 Unprocessable Entity");
    assert_eq!(letter.event.as_ref().unwrap().data.username, "user1");
    client.dead_letter_delete(&letter.id).await.unwrap();
    eventually("the dead letter is removed", || (dead() == 0).then_some(())).await;
    let shown = client.webhooks().await.unwrap().data.webhooks.remove(0);
    assert_eq!((shown.failing, shown.dead_letters), (None, 0));
}
