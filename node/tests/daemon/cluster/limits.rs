//! Shared limits on a cluster: members, load and history on any node, across a failover.

use crate::support::accounting::connect_pppoe;
use crate::support::l2tp::open_tunnel;
use crate::support::trio::{TIMEOUT, Trio, eventually};
use api::ReadLevel;
use api::types::FailoverRequest;
use api::types::config::{CommitRequest, SetRequest};
use api::types::limits::{LimitDetail, LimitMatch, LimitMemberQuery};
use api::types::problem::HealthCheck;
use context::clock;
use dataplane::LimitLoad;
use gateway::member::Member;
use model::DownAndUp;
use serde_json::{Value, json};
use std::assert_matches;
use std::time::Duration;

async fn commit(client: &client::Client, path: &str, value: Value) {
    client.config_set(&SetRequest { path: path.to_owned(), value }).await.unwrap();
    client.config_commit(&CommitRequest::default()).await.unwrap();
}

/// Makes the download of `site` full on a node, once that has installed the limit.
async fn congest(member: &Member, congested_ms: u64, share_permille: u16) {
    let plane = member.context.dataplane.as_ref().unwrap();
    let is_installed = || plane.shared_limit_loads().contains_key("site").then_some(());
    eventually("the limit is installed", is_installed).await;
    let up = LimitLoad { bytes: 0, dropped: 0, congested_ms: 0, share_permille: 1000 };
    let down = LimitLoad { bytes: 1_000, dropped: 7, congested_ms, share_permille };
    plane.simulate_limit_load("site", DownAndUp { down, up });
}

async fn site_after(client: &client::Client, congested_s: u64) -> LimitDetail {
    let deadline = clock::now() + TIMEOUT;
    loop {
        let detail = client.limit("site").await.unwrap().data;
        if detail.limit.down.congested_s == congested_s {
            return detail;
        }
        assert!(clock::now() < deadline, "{congested_s} s of congestion in {detail:?}");
        clock::until(Some(clock::now() + Duration::from_millis(50))).await;
    }
}

async fn check_members(client: &client::Client) {
    let list = client.limits().await.unwrap().data;
    let all = list.limits.iter().map(|limit| (&*limit.name, limit.depth, limit.members));
    assert_eq!(Vec::from_iter(all), [("site", 0, 3), ("dsl", 1, 1), ("tower", 1, 1)]);
    let (mut query, mut found) = (LimitMemberQuery { limit: Some(2), after: None }, Vec::new());
    for is_last in [false, true] {
        let page = client.limit_members("site", &query).await.unwrap().data;
        assert_eq!(page.next.is_none(), is_last);
        query.after = page.next;
        found.extend(page.members);
    }
    let all = found.iter().map(|one| (&*one.session.username, &*one.limit, one.matched_by));
    let want = [
        ("u1", "tower", LimitMatch::Username),
        ("u2", "site", LimitMatch::Port),
        ("dsl1", "dsl", LimitMatch::Username),
    ];
    assert_eq!(Vec::from_iter(all), want);
    let session = client.subscriber(found[0].session.id, ReadLevel::Linearizable).await.unwrap();
    let own = session.data.shared_limit.unwrap();
    assert_eq!((own.parents, own.guaranteed_down_bps), (vec!["site".to_owned()], 40_000_000));
    assert!(client.limit("none").await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_shows_a_limit_and_its_congestion_survives_a_failover() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let first = trio.wait_for_active("a node is active", |_| true).await;
    let (second, witness) = (trio.standby_of(first), trio.client(2));
    connect_pppoe(trio.member(first), 1).await;
    connect_pppoe(trio.member(first), 2).await;
    // The second call is in no limit, since it has no port.
    open_tunnel(trio.member(first), 1, 2).await;
    let limits = json!({
        "site": { "rate_down": "100M", "ports": ["port1"] },
        "tower": { "parent": "site", "usernames": ["U1@isp"] },
        "dsl": { "parent": "site", "usernames": ["dsl1"] },
    });
    commit(&witness, "limits", limits).await;
    commit(
        &witness,
        "plans.gold",
        json!({ "rate_down": "50M", "rate_up": "10M", "guaranteed_down": "40M" }),
    )
    .await;
    commit(&witness, "pools.p.plan", json!("gold")).await;
    check_members(&witness).await;
    let problems = witness.diagnose().await.unwrap().data.problems;
    let own = Vec::from_iter(problems.iter().filter(|one| one.check == HealthCheck::Limits));
    assert_matches!(&own[..], [only] if only.next_step.contains("120mbit"), "{problems:?}");

    congest(trio.member(first), 90_000, 400).await;
    let site = site_after(&witness, 90).await.limit;
    assert_eq!((site.down.share_permille, site.down.dropped_packets), (400, 7));
    assert_eq!((site.down.subscribed_bps, site.up.is_congested()), (150_000_000, false));
    let index = trio.members().position(|member| member.context.me == first).unwrap();
    let metrics = trio.client(index).metrics().await.unwrap();
    assert!(metrics.contains("tandem_limit_dropped_total{limit=\"site\",direction=\"down\"} 7\n"));

    trio.wait_until_settled(second).await;
    let request = FailoverRequest { to: None, force: true };
    witness.failover("g1", &request).await.unwrap();
    trio.wait_for_active("the standby is active", |node| node == second).await;
    congest(trio.member(second), 30_000, 800).await;
    let detail = site_after(&witness, 120).await;
    assert_eq!(detail.limit.down.share_permille, 800, "only the active node's share counts");
    assert_eq!(detail.days.iter().map(|day| day.down_congested_s).sum::<u64>(), 120);
    assert_eq!((detail.children.len(), detail.unreachable.len()), (2, 0));
    check_members(&witness).await;
}
