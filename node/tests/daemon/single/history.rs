//! Session history, mass outages and failover history in the API.

use crate::support::accounting::{connect_pppoe, eventually};
use crate::support::site::Site;
use api::ReadLevel;
use api::types::past::{Disturbance, DisturbanceQuery, PastQuery, TakeoverQuery};
use client::ClientError;
use model::DownReason;
use raft_store::Command;
use std::assert_matches;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ended_sessions_are_listed_by_username_and_grouped_into_outages() {
    let site = Site::start(&[]).await;
    let (client, member) = (site.client().await, site.daemon.member.get().unwrap());
    let store = &member.context.store;
    let mut lost = Vec::new();
    for n in 1..=6 {
        lost.push(connect_pppoe(member, n).await);
    }
    for session in &lost {
        let (session, reason) = (session.id, DownReason::LostCarrier);
        store.propose(Command::Disconnect { session, reason }).await.unwrap();
    }
    let again = connect_pppoe(member, 6).await;
    eventually("all are counted", || {
        let state = store.state();
        state.past_sessions(None).all(|(_, past)| past.is_counted).then_some(())
    })
    .await;

    let of = |username: &str| PastQuery { username: Some(username.into()), ..PastQuery::default() };
    let past = client.past_sessions(&of("u6@isp"), ReadLevel::default()).await.unwrap().data;
    let [session] = &past.sessions[..] else { panic!("{past:?}") };
    assert_eq!((session.id, session.reason.as_str()), (lost[5].id, "lost_carrier"));
    assert_eq!((session.ip_address, session.bytes_in), (lost[5].address, Some(0)));
    assert!(session.ended_at >= session.started_at && session.id != again.id);

    let mut page = PastQuery { limit: Some(4), ..PastQuery::default() };
    let first = client.past_sessions(&page, ReadLevel::default()).await.unwrap().data;
    page.after = first.next.clone();
    let second = client.past_sessions(&page, ReadLevel::default()).await.unwrap().data;
    let all = first.sessions.iter().chain(&second.sessions).map(|session| session.id);
    let newest_first: Vec<_> = lost.iter().rev().map(|session| session.id).collect();
    assert_eq!((all.collect::<Vec<_>>(), second.next), (newest_first, None));
    page.after = Some("yesterday".into());
    let refused = client.past_sessions(&page, ReadLevel::default()).await;
    assert_matches!(refused, Err(ClientError::Api { status: 422, .. }));

    let found =
        client.disturbances(&DisturbanceQuery::default(), ReadLevel::default()).await.unwrap().data;
    let [Disturbance { interface, lost: 6, back: 1, .. }] = &found.disturbances[..] else {
        panic!("{found:?}")
    };
    assert_eq!(interface, "port1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_assignment_of_a_group_is_in_the_failover_history() {
    let site = Site::start(&[]).await;
    let client = site.client().await;
    let of = |group: &str| TakeoverQuery { group: Some(group.into()), limit: None };
    let takeovers = client.takeovers(&of("dev")).await.unwrap().data.takeovers;
    let first = takeovers.last().unwrap();
    assert_eq!((first.from.as_deref(), first.to.as_str(), first.epoch.0), (None, "dev", 1));
    assert_eq!((first.planned, first.reason.as_deref()), (false, Some("no_owner")));
    assert_eq!(client.takeovers(&of("other")).await.unwrap().data.count, 0);
}
