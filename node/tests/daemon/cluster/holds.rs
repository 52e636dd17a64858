//! Holds: forwarding without a quorum, and the takeover that has to wait for it.

use crate::support::trio::{TIMEOUT, Trio, eventually};
use api::types::operations::DrainRequest;
use api::types::{ExtendHoldRequest, FailoverRequest};
use context::clock;
use context::node_config::{Config, HoldConfig};
use gateway::member::Member;
use model::{Fence, NodeId};
use std::sync::Arc;
use std::time::Duration;

const SHORT_HOLD_S: u32 = 6;

fn holding_for(duration_s: u32, config: Config) -> Config {
    Config { hold: HoldConfig { duration_s, after: Duration::ZERO, ..config.hold }, ..config }
}

async fn crash(trio: &mut Trio, node: NodeId) -> Config {
    let index = trio.members().position(|member| member.context.me == node).unwrap();
    trio.crash(index).await
}

async fn restart(trio: &mut Trio, config: Config) {
    trio.restart(config).await;
    eventually("it is a member", || trio.daemons.last()?.member.get().map(|_| ())).await;
}

/// Waits until the active node has a hold that all running members know of, and returns that node.
async fn holder(trio: &Trio) -> NodeId {
    let has_hold = |node| trio.member(node).context.status().holds.contains_key(&trio.group());
    let is_known = |member: &Arc<Member>| {
        let context = &member.context;
        let is_settled = context.lease.status().borrow().settled;
        is_settled && context.store.has_leader() && context.store.state().holds().next().is_some()
    };
    let is_held = |node| has_hold(node) && trio.members().all(is_known);
    trio.wait_for_active("the active node has a hold", is_held).await
}

/// Stops the witness, and returns its configuration and the active node once that has a hold.
async fn lose_witness(trio: &mut Trio) -> (Config, NodeId) {
    trio.wait_for_active("the group is served", |_| true).await;
    let witness = trio.crash(2).await;
    (witness, holder(trio).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_active_node_forwards_alone_until_its_hold_ends_and_an_operator_can_extend_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start_with(dir.path(), |config| holding_for(600, config)).await;
    let (_, owner) = lose_witness(&mut trio).await;
    let standby = trio.standby_of(owner);
    let refused = trio.client(0).drain(standby, DrainRequest { drained: true, force: false }).await;
    assert!(refused.unwrap_err().to_string().contains("n3 is down"));
    let refused = trio.client(0).end_hold("g1").await.unwrap_err().to_string();
    assert!(refused.contains("is running"), "{refused}");

    let standby = crash(&mut trio, standby).await;
    // The standby counts as silent only once its last promise has expired.
    eventually("it reports the lost quorum", || {
        assert_eq!(trio.serving(), Some(owner), "the fence closed");
        trio.any().context.status().no_quorum_since
    })
    .await;
    let group = trio.client(0).group("g1").await.unwrap().data;
    assert!(group.fence == Some(Fence::Open) && group.no_quorum_since.is_some());
    assert!((500..600).contains(&group.hold.unwrap().remaining_s));

    trio.client(0).extend_hold("g1", ExtendHoldRequest { duration_s: 1 }).await.unwrap();
    eventually("the hold runs out", || trio.serving().is_none().then_some(())).await;
    trio.client(0).extend_hold("g1", ExtendHoldRequest { duration_s: 3600 }).await.unwrap();
    trio.wait_for_active("it forwards again", |node| node == owner).await;

    restart(&mut trio, standby).await;
    eventually("the quorum is back", || {
        let status = trio.any().context.status();
        (status.no_quorum_since.is_none() && status.holds.values().all(|s| *s <= 600)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hold_allows_a_planned_failover_and_ends_when_the_voter_is_back() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start_with(dir.path(), |config| holding_for(600, config)).await;
    let (witness, first) = lose_witness(&mut trio).await;
    let second = trio.standby_of(first);
    let to = trio.member(second).context.config.name.clone();
    // The leadership may be moving at the same time.
    let request = FailoverRequest { to: Some(to), force: false };
    let failover = async || while trio.client(0).failover("g1", &request).await.is_err() {};
    tokio::time::timeout(TIMEOUT, failover()).await.expect("the group moves");
    assert_eq!(holder(&trio).await, second);

    restart(&mut trio, witness).await;
    eventually("the hold ends", || {
        trio.any().context.store.state().holds().next().is_none().then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_takeover_waits_for_the_hold_of_a_dead_node_also_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start_with(dir.path(), |config| holding_for(SHORT_HOLD_S, config)).await;
    let (witness, owner) = lose_witness(&mut trio).await;
    let (standby, group) = (trio.standby_of(owner), trio.group());
    let epoch = trio.member(owner).context.store.state().group(group).unwrap().epoch;
    let end = trio.member(owner).context.lease.status().borrow().holds[&group];
    crash(&mut trio, owner).await;

    let config = crash(&mut trio, standby).await;
    restart(&mut trio, config).await;
    assert_eq!(trio.any().context.store.logged_holds().epochs().get(&group), Some(&epoch));
    restart(&mut trio, witness).await;
    trio.wait_for_active("the standby takes over", |node| node == standby).await;
    assert!(clock::now() >= end, "the takeover came before the end of the hold");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_can_end_the_hold_of_a_dead_node() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start_with(dir.path(), |config| holding_for(600, config)).await;
    let (witness, owner) = lose_witness(&mut trio).await;
    let standby = trio.standby_of(owner);
    crash(&mut trio, owner).await;
    restart(&mut trio, witness).await;
    let store = &trio.any().context.store;
    eventually("the hold is known and there is a leader", || {
        (store.has_leader() && store.state().holds().next().is_some()).then_some(())
    })
    .await;
    // The leader may still be the dead node, or the newest renewal may not be applied yet.
    let end = async || while trio.client(0).end_hold("g1").await.is_err() {};
    tokio::time::timeout(TIMEOUT, end()).await.expect("the hold ends");
    trio.wait_for_active("the standby takes over", |node| node == standby).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_lets_the_standby_forward_after_the_other_two_have_failed() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let extend = ExtendHoldRequest { duration_s: 3600 };
    let active = trio.wait_for_active("the group is served", |_| true).await;
    let refused = trio.client(0).extend_hold("g1", extend).await.unwrap_err().to_string();
    assert!(refused.contains("has a quorum"), "{refused}");
    let configs = [trio.crash(2).await, crash(&mut trio, active).await];
    let survivor = trio.any().context.clone();
    eventually("it has no leader", || (!survivor.store.has_leader()).then_some(())).await;
    let status = trio.client(0).cluster().await.unwrap().data;
    assert!(status.quorum_notice().unwrap().contains("group hold extend g1"), "{status:?}");

    trio.client(0).extend_hold("g1", extend).await.unwrap();
    eventually("it forwards", || survivor.status().open.get(&trio.group()).copied()).await;
    let group = trio.client(0).group("g1").await.unwrap().data;
    assert_eq!(group.owner.as_ref(), Some(&survivor.config.name));
    assert_eq!(group.hold.map(|hold| hold.node), group.owner);
    trio.client(0).end_hold("g1").await.unwrap();
    eventually("it stops", || survivor.status().open.is_empty().then_some(())).await;
    trio.client(0).extend_hold("g1", extend).await.unwrap();
    eventually("it forwards again", || survivor.status().open.get(&trio.group()).copied()).await;

    for config in configs {
        restart(&mut trio, config).await;
    }
    trio.wait_for_active("the Raft log decides again", |_| survivor.status().holds.is_empty())
        .await;
}
