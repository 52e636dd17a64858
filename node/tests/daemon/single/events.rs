//! Event consumers that fall far behind, or whose filter matches little.

use crate::support::accounting::{eventually, eventually_after};
use crate::support::receiver::{Receiver, SECRET};
use crate::support::site::Site;
use api::ReadLevel;
use api::types::event::{EventId, EventKind, EventQuery, StreamItem};
use api::types::webhook::{DeadLetterQuery, WebhookRequest};
use api::types::{RateRequest, SubscriberQuery};
use client::Client;
use futures::future::join_all;
use model::{Collection, Revision, Secret, SessionId};
use raft_store::{Command, DocKey, DocumentBatch, DocumentOp, Expect, Store};
use serde_json::json;
use std::sync::atomic::Ordering;
use std::time::Duration;

async fn a_session(client: &Client) -> SessionId {
    let query = SubscriberQuery::default();
    let list = client.subscribers(&query, ReadLevel::Linearizable).await.unwrap();
    list.data.sessions[0].id
}

/// Causes an event and returns its revision.
async fn change(client: &Client, session: SessionId, rate: u64) -> Revision {
    let rate = RateRequest { rate_down: rate, rate_up: rate };
    client.set_rate(session, &rate).await.unwrap().revision.unwrap()
}

/// Writes until the changes after `old` have left the retained history.
async fn expire_history(store: &Store, old: Revision) {
    // The history is bounded in bytes, so the longest keys fill it soonest.
    let op = |n| DocumentOp::Put {
        collection: Collection::Ticket,
        key: DocKey::Named(format!("{n:0255}")),
        value: vec![],
        expect: Expect::Any,
    };
    let batch = DocumentBatch::from(Vec::from_iter((0..DocumentBatch::OPS_MAX).map(op)));
    while store.changes(old).is_ok() {
        let some = (0..16).map(|_| store.propose(Command::Documents(batch.clone())));
        for outcome in join_all(some).await {
            outcome.unwrap().accepted().unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_is_too_far_behind_gets_a_resync_and_continues() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let session = a_session(&client).await;
    let receiver = Receiver::start().await;
    receiver.respond_with(503);
    let request = WebhookRequest {
        url: receiver.url.clone(),
        events: vec![EventKind::SessionChanged],
        secret: Some(Secret::new(SECRET)),
    };
    client.webhook_add(&request).await.unwrap();
    let old = change(&client, session, 1_000_000).await;
    eventually("it is refused", || (receiver.refused.load(Ordering::SeqCst) > 0).then_some(()))
        .await;
    let lost = change(&client, session, 2_000_000).await;
    let store = site.daemon.member.get().unwrap().context.store.clone();
    expire_history(&store, lost).await;

    let last_event_id = Some(EventId::all_of(old));
    let mut reader = client.follow_events(EventQuery { last_event_id, ..EventQuery::default() });
    let StreamItem::Resync(resync) = reader.next().await.unwrap() else { panic!("no resync") };
    assert!(resync.from > EventId::all_of(lost), "{resync:?}");
    assert!(resync.message.contains("list the sessions again"), "{resync:?}");

    // The event that was being retried is delivered; the next one is lost and leaves only a dead letter.
    receiver.respond_with(200);
    let dead = || store.state().document_count(Collection::WebhookDeadLetter);
    // The retry backoff has grown meanwhile, up to a minute.
    eventually_after(Duration::from_secs(60), "a dead letter", || (dead() == 1).then_some(()))
        .await;
    let letters = client.dead_letters(&DeadLetterQuery::default()).await.unwrap().data.dead_letters;
    assert!(letters[0].event.is_none() && letters[0].error.contains("no longer kept"));

    let new = EventId::all_of(change(&client, session, 3_000_000).await);
    let event = loop {
        match reader.next().await.unwrap() {
            StreamItem::Event(event) => break event,
            StreamItem::Position(_) => {}
            StreamItem::Resync(again) => panic!("{again:?}"),
        }
    };
    assert_eq!((event.id, event.data.rate_up), (new, 3_000_000));
    let rates = || receiver.events().iter().map(|e| e.data.rate_up).collect::<Vec<_>>();
    eventually("delivery continues", || (rates() == [1_000_000, 3_000_000]).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_waits_for_a_receiver_that_is_down_or_rejects_the_secret() {
    let site = Site::start(&[("webhooks.attempts", json!(1))]).await;
    let client = site.client().await;
    let session = a_session(&client).await;
    let receiver = Receiver::start().await;
    let request = WebhookRequest {
        url: receiver.url.clone(),
        events: vec![EventKind::SessionChanged],
        secret: Some(Secret::new(SECRET)),
    };
    receiver.respond_with(503);
    client.webhook_add(&request).await.unwrap();
    change(&client, session, 1_000_000).await;
    for (attempts, next_status) in [(1, 401), (2, 200)] {
        let has_failed = || (receiver.refused.load(Ordering::SeqCst) >= attempts).then_some(());
        eventually("the event is tried again", has_failed).await;
        receiver.respond_with(next_status);
    }
    eventually("it is delivered", || (receiver.events().len() == 1).then_some(())).await;
    assert_eq!(client.dead_letters(&DeadLetterQuery::default()).await.unwrap().data.count, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filtered_stream_gets_position_updates_on_a_busy_node() {
    /// Twice the interval between position updates.
    const POSITION_TIMEOUT: Duration = Duration::from_secs(30);
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let session = a_session(&client).await;
    let query = EventQuery { username: Some("nobody".into()), ..EventQuery::default() };
    let mut reader = client.follow_events(query);
    let StreamItem::Position(first) = reader.next().await.unwrap() else {
        panic!("expected a position")
    };
    let busy = async {
        for rate in 1..=u64::MAX {
            change(&client, session, rate).await;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    let next = tokio::select! {
        next = tokio::time::timeout(POSITION_TIMEOUT, reader.next()) => next.expect("a position update in time"),
        () = busy => unreachable!("the loop is endless"),
    };
    let StreamItem::Position(next) = next.unwrap() else { panic!("expected a position") };
    assert!(next > first, "{next} after {first}");
}
