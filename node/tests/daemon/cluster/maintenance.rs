//! Drained nodes, and nodes without a working data plane.

use crate::support::trio::{TIMEOUT, Trio, eventually};
use api::types::operations::DrainRequest;
use model::Revision;
use raft_store::Command;

fn drain(drained: bool) -> DrainRequest {
    DrainRequest { drained, force: false }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_hands_over_and_is_only_a_last_resort() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let first = trio.wait_for_active("the group is served", |_| true).await;
    let second = trio.standby_of(first);

    let done = trio.client(2).drain(first, drain(true)).await.unwrap().data;
    assert_eq!(done.owns, ["g1"]);
    trio.wait_for_active("the other one serves", |owner| owner == second).await;
    let revision = trio.any().context.store.state().applied();
    let answer = trio.member(first).context.candidate(trio.group(), revision).await;
    assert!(answer.obstacle.unwrap().contains("drained") && answer.last_resort);
    eventually("a drained node does not lead", || trio.leader().filter(|l| *l != first)).await;

    // The drain is stored in the Raft log, so it survives a restart.
    let index = trio.members().position(|m| m.context.me == first).unwrap();
    let config = trio.crash(index).await;
    trio.restart(config).await;
    eventually("it is back", || trio.daemons[2].member.get().map(|_| ())).await;
    eventually("the node is still drained", || {
        trio.member(first).context.is_drained().then_some(())
    })
    .await;

    // A drained active node is better than none. The group moves as soon as another node is undrained.
    trio.client(0).drain(second, drain(true)).await.unwrap();
    trio.wait_for_active("a node is still active", |_| true).await;
    trio.client(0).drain(first, drain(false)).await.unwrap();
    trio.wait_for_active("the one that is not drained serves", |owner| owner == first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_node_with_a_missing_nic_votes_but_is_ineligible() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let owner = trio.wait_for_active("a data node serves", |_| true).await;
    let standby = trio.standby_of(owner);
    let index = trio.members().position(|member| member.context.me == standby).unwrap();
    let mut config = trio.crash(index).await;
    let plane = config.dataplane.as_mut().unwrap();
    plane.simulated = false;
    plane.access[0].interface = "missing0".into();
    trio.restart(config).await;
    eventually("it is a member", || trio.daemons.last()?.member.get().map(|_| ())).await;
    let group = trio.group();
    // The first request may time out, because it needs a new connection.
    let query = async || loop {
        let answer = trio.member(owner).context.query_candidate(standby, group, Revision(0)).await;
        if let Ok(answer) = answer {
            return answer;
        }
    };
    let candidacy = tokio::time::timeout(TIMEOUT, query()).await.expect("an answer");
    let why = candidacy.obstacle.expect("a refusal");
    assert!(why.contains("TANDEM-DATAPLANE-FAILED"), "{why}");

    // Its vote is needed as soon as another node is down.
    let witness = trio.members().position(|member| member.context.config.dataplane.is_none());
    trio.crash(witness.unwrap()).await;
    trio.any().context.store.propose(Command::Expire).await.expect("two of three are a majority");
}
