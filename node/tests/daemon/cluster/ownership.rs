//! Selection of the active node, and its separation from the Raft leader.

use super::events::connect_pppoe;
use crate::support::trio::{Trio, eventually};
use api::types::FailoverRequest;
use api::types::problem::HealthCheck;
use context::clock;
use context::eligibility::Fault;
use failover::ownership::SwitchError;
use management::monitoring::view;
use model::MoveReason;
use std::collections::BTreeMap;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ineligible_active_node_fails_over_but_serves_as_a_last_resort() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let first = trio.wait_for_active("the group is served", |_| true).await;
    let second = trio.standby_of(first);

    trio.set(first, Fault::Disk, Some("its disk is slow"));
    trio.wait_for_active("the other one takes over", |owner| owner == second).await;
    let revision = trio.any().context.store.state().applied();
    let answer = trio.member(first).context.candidate(trio.group(), revision).await;
    assert_eq!(answer.obstacle.as_deref(), Some("its disk is slow"));

    trio.set(second, Fault::Kernel, Some("its kernel refuses a session"));
    let kept = trio.member(second).manager.move_away(trio.group(), MoveReason::BetterFound).await;
    assert!(kept.is_err(), "one last resort is as good as another");
    assert_eq!(trio.serving(), Some(second));

    trio.set(second, Fault::Carrier, Some("no carrier"));
    trio.wait_for_active("the last resort takes over", |owner| owner == first).await;

    trio.set(second, Fault::Carrier, None);
    trio.set(second, Fault::Kernel, None);
    trio.wait_for_active("the group moves to the eligible node", |owner| owner == second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_is_eligible_exactly_if_a_failover_to_it_is_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let owner = trio.wait_for_active("the group is served", |_| true).await;
    let standby = trio.standby_of(owner);
    // The standby is eligible a lease after it has learned of the last voter.
    connect_pppoe(&trio, 1..2).await;
    trio.member(standby).context.store.read_index().await.unwrap();
    trio.wait_until_settled(standby).await;
    let state = trio.any().context.store.state();
    let group = &state.group(trio.group()).unwrap().name;
    let request = FailoverRequest { to: Some(state.node_name(standby)), force: false };
    let statuses = || trio.members().map(|m| (m.context.me, m.context.status())).collect();
    let reason = |statuses| {
        let status = view::cluster(trio.member(owner), &statuses);
        let mut nodes = status.groups[0].nodes.iter();
        nodes.find(|node| Some(&node.name) == request.to.as_ref()).unwrap().reason.clone()
    };
    eventually("the standby is eligible", || reason(statuses()).is_none().then_some(())).await;

    // On a busy site, a status is always older than the latest login. Only a lasting lag counts.
    let before_login: BTreeMap<_, _> = statuses();
    connect_pppoe(&trio, 2..3).await;
    assert_eq!(reason(before_login.clone()), None);
    let lag = eventually("the lag has lasted", || reason(before_login.clone())).await;
    assert!(lag.contains("kernel"), "{lag}");

    let problem = HealthCheck::Routing.warning("A neighbour is down", "Repair it.");
    trio.member(standby).context.health.report("test", [problem.clone()]);
    let why = reason(statuses()).unwrap();
    let refused = trio.client(0).failover(group, &request).await.unwrap_err().to_string();
    assert!(why.starts_with("A neighbour is down") && refused.contains(&why), "{why}: {refused}");

    trio.member(owner).context.health.report("test", [problem]);
    assert_eq!(reason(statuses()), None, "the active node is no better");
    trio.client(0).failover(group, &request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_moves_off_the_active_node() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    let owner = trio.wait_for_active("the group is served", |_| true).await;
    eventually("another node leads", || trio.leader().filter(|l| *l != owner)).await;

    // Force leadership onto the active node, which transfers it away at once.
    let term = || trio.any().context.store.status().borrow().term;
    let before = term();
    // Ignore the result: leadership may move on before the transfer is observed.
    let _ = trio.member(owner).context.store.transfer_leader(owner).await;
    eventually("the active node gained and gave up leadership", || {
        trio.leader().filter(|l| *l != owner && term() >= before + 2)
    })
    .await;
    assert_eq!(trio.serving(), Some(owner), "the group has not moved");

    // A leader that has not heard from the witness yet, as on a busy machine, takes the group before it transfers.
    for _ in 0..5 {
        if fail_over_to_the_leader(&trio).await {
            return;
        }
    }
    panic!("the new active node was still the leader each time");
}

/// Makes the standby the leader and then the active node. Returns whether it transferred leadership first.
async fn fail_over_to_the_leader(trio: &Trio) -> bool {
    let owner = trio.wait_for_active("the group is served", |_| true).await;
    // The standby joined while the group was active, so it becomes eligible only after it has known the members for one
    // lease period.
    let standby = trio.standby_of(owner);
    let settled = || trio.member(standby).context.lease.status().borrow().settled.then_some(());
    eventually("the standby has known the members for a lease", settled).await;
    let member = trio.member(standby);
    let moved = loop {
        // On a busy machine another leader may be elected at any time.
        let _ = member.context.store.transfer_leader(standby).await;
        let leader = eventually("there is a leader", || trio.leader()).await;
        let peers = member.context.store.status().borrow().peers.clone();
        if leader != standby || peers.values().any(Option::is_none) {
            clock::until(Some(clock::now() + Duration::from_millis(20))).await;
            continue;
        }
        match member.manager.switch(trio.group(), Some(standby), MoveReason::Operator).await {
            Err(SwitchError::NotLeader | SwitchError::Propose(_)) => {}
            moved => break moved.unwrap(),
        }
    };
    assert_eq!((moved.from, moved.to), (Some(owner), standby));
    let transferred = trio.leader() != Some(standby);
    trio.wait_for_active("the standby serves", |o| o == standby).await;
    transferred
}
