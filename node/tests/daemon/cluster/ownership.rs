//! Selection of the active node, and its separation from the Raft leader.

use crate::support::trio::{Trio, eventually};
use context::clock;
use context::eligibility::Fault;
use failover::ownership::SwitchError;
use model::MoveReason;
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
    assert_eq!(answer.refusal.as_deref(), Some("its disk is slow"));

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
