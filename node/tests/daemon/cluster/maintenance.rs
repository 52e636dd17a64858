//! Nodes in maintenance.

use crate::support::trio::{PATIENCE, Trio, eventually};
use model::Revision;
use raft_store::Command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drained_node_hands_over_and_gets_nothing_back_until_nobody_else_is_there() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let first = trio.served_by("the group is served", |_| true).await;
    let second = trio.standby_of(first);

    let done = trio.client(2).drain(first, true).await.unwrap().data;
    assert_eq!(done.owns, ["g1"]);
    trio.served_by("the other one serves", |owner| owner == second).await;
    let revision = trio.any().local.store.state().applied();
    let answer = trio.member(first).local.candidate(trio.group(), revision).await;
    assert!(answer.refusal.unwrap().contains("drained") && answer.last_resort);
    eventually("a drained node does not lead", || trio.leader().filter(|l| *l != first)).await;

    // The log remembers, not the process.
    let index = trio.members().position(|m| m.local.me == first).unwrap();
    let config = trio.crash(index).await;
    trio.start_again(config).await;
    eventually("it is back", || trio.daemons[2].member.get().map(|_| ())).await;
    eventually("it knows that it is drained", || {
        trio.member(first).local.is_drained().then_some(())
    })
    .await;

    // Rather a drained owner than none; and as soon as there is a better one, it goes there.
    trio.client(0).drain(second, true).await.unwrap();
    trio.served_by("somebody still serves", |_| true).await;
    trio.client(0).drain(first, false).await.unwrap();
    trio.served_by("the one that is not drained serves", |owner| owner == first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_node_whose_network_card_is_gone_votes_and_takes_no_group() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let owner = trio.served_by("a data node serves", |_| true).await;
    let standby = trio.standby_of(owner);
    let index = trio.members().position(|member| member.local.me == standby).unwrap();
    let mut config = trio.crash(index).await;
    let plane = config.dataplane.as_mut().unwrap();
    plane.simulated = false;
    plane.access[0].interface = "missing0".into();
    trio.start_again(config).await;
    eventually("it is a member", || trio.daemons.last()?.member.get().map(|_| ())).await;
    let group = trio.group();
    // The first answer may be late: it needs a new connection.
    let ask = async || loop {
        let answer = trio.member(owner).local.ask_candidate(standby, group, Revision(0)).await;
        if let Ok(answer) = answer {
            return answer;
        }
    };
    let asked = tokio::time::timeout(PATIENCE, ask()).await.expect("an answer");
    let why = asked.refusal.expect("a refusal");
    assert!(why.contains("TANDEM-DATAPLANE-FAILED"), "{why}");

    // Its vote is needed as soon as another one is away.
    let witness = trio.members().position(|member| member.local.config.dataplane.is_none());
    trio.crash(witness.unwrap()).await;
    trio.any().local.store.propose(Command::Expire).await.expect("two of three are a majority");
}
