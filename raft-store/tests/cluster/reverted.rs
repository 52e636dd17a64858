//! Members that start from an old copy of their disk.

use crate::support::{Cluster, TIMEOUT, copy, has, put, until};
use model::NodeId;
use raft_store::{Remedy, Store};
use std::time::Duration;
use tokio::time::timeout;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

impl Cluster {
    async fn take_image(&mut self, node: NodeId) {
        self.stop(node).await;
        copy(&self.data_dir(node), &self.data_dir(node).with_extension("image"));
        self.start(node).await;
    }

    fn revert(&self, node: NodeId) {
        let dir = self.data_dir(node);
        std::fs::remove_dir_all(&dir).unwrap();
        copy(&dir.with_extension("image"), &dir);
    }

    /// Adds a subscriber, and waits until every running member knows that all of them have stored it.
    async fn write(&self, name: &str) {
        let leader = &self.stores[&self.leader().await];
        let revision = leader.propose(put(name)).await.unwrap().revision;
        let is_known = |store: &Store| {
            self.stores.keys().all(|node| store.acknowledged(*node) >= Some(revision))
        };
        eventually("the members know", || self.stores.values().all(is_known)).await;
    }
}

async fn eventually(what: &str, check: impl Fn() -> bool) {
    let poll = async {
        while !check() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TIMEOUT, poll).await.expect(what);
}

async fn remedy(store: &Store) -> Remedy {
    eventually("the store fails", || store.failure().is_some()).await;
    store.failure().unwrap().remedy
}

/// Returns two members of which only the first votes.
async fn pair() -> Cluster {
    let cluster = Cluster::started(2).await;
    cluster.store(1).transfer_leader(ONE).await.unwrap();
    cluster.write("it leads").await;
    cluster.store(1).demote(TWO).await.unwrap();
    cluster.write("first").await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_reverted_member_and_one_that_lags_wait_for_the_third() {
    let mut cluster = Cluster::started(3).await;
    cluster.take_image(TWO).await;
    cluster.write("seen by all").await;
    cluster.stop(THREE).await;
    cluster.write("seen by two").await;
    cluster.stop(ONE).await;
    cluster.stop(TWO).await;
    cluster.revert(TWO);
    cluster.start(TWO).await;
    cluster.start(THREE).await;
    eventually("it is noticed", || cluster.store(3).reverted_members() == [TWO].into()).await;
    cluster.start(ONE).await;
    cluster.write("later").await;
    eventually("nothing is lost", || cluster.stores.values().all(|s| has(s, "seen by two"))).await;
    assert!(cluster.store(3).reverted_members().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn two_reverted_members_elect_the_third() {
    let mut cluster = Cluster::started(3).await;
    cluster.take_image(TWO).await;
    cluster.take_image(THREE).await;
    cluster.write("paid").await;
    for node in [ONE, TWO, THREE] {
        cluster.stop(node).await;
    }
    cluster.revert(TWO);
    cluster.revert(THREE);
    for node in [ONE, TWO, THREE] {
        cluster.start(node).await;
    }
    assert_eq!(cluster.leader().await, ONE);
    eventually("nothing is lost", || cluster.stores.values().all(|s| has(s, "paid"))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_member_keeps_the_entries_that_a_reverted_majority_has_lost() {
    let mut cluster = Cluster::started(3).await;
    cluster.take_image(TWO).await;
    cluster.take_image(THREE).await;
    for n in 0..5 {
        cluster.write(&format!("paid{n}")).await;
    }
    let term = cluster.store(1).status().borrow().term;
    for node in [ONE, TWO, THREE] {
        cluster.stop(node).await;
    }
    for node in [TWO, THREE] {
        cluster.revert(node);
        cluster.start(node).await;
    }
    // Two leaders of one term have entries that only the digests tell apart.
    if cluster.stores[&cluster.leader().await].status().borrow().term == term {
        let other = cluster.followers().await[0];
        cluster.stores[&other].transfer_leader(other).await.unwrap();
    }
    cluster.write("later").await;
    cluster.start(ONE).await;
    assert_eq!(remedy(cluster.store(1)).await, Remedy::Compare);
    assert!(has(cluster.store(1), "paid4") && !has(cluster.store(1), "later"));
    cluster.store(2).propose(put("the others go on")).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_reverted_voter_of_a_pair_does_not_lead() {
    let mut cluster = pair().await;
    cluster.take_image(ONE).await;
    cluster.write("paid").await;
    cluster.stop(ONE).await;
    cluster.revert(ONE);
    cluster.start(ONE).await;
    assert_eq!(remedy(cluster.store(1)).await, Remedy::Rejoin);
    assert!(has(cluster.store(2), "paid") && cluster.store(2).failure().is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_standby_that_is_reverted_to_when_it_voted_is_repaired() {
    let mut cluster = pair().await;
    cluster.take_image(ONE).await;
    cluster.write("second").await;
    cluster.store(1).promote(TWO).await.unwrap();
    cluster.store(1).transfer_leader(TWO).await.unwrap();
    cluster.write("the other leads").await;
    cluster.store(2).demote(ONE).await.unwrap();
    cluster.write("paid").await;
    cluster.stop(ONE).await;
    cluster.revert(ONE);
    cluster.start(ONE).await;
    until(cluster.store(1), "it is a learner", |s| s.membership.learners.contains(&ONE)).await;
    cluster.write("later").await;
    eventually("nothing is lost", || has(cluster.store(1), "paid")).await;
    assert_eq!(cluster.store(1).failure(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_voter_that_is_reverted_to_when_it_was_the_standby_does_not_wait_for_ever() {
    let mut cluster = pair().await;
    cluster.take_image(TWO).await;
    cluster.write("second").await;
    cluster.store(1).promote(TWO).await.unwrap();
    cluster.store(1).transfer_leader(TWO).await.unwrap();
    cluster.write("the other leads").await;
    cluster.store(2).demote(ONE).await.unwrap();
    cluster.write("paid").await;
    cluster.stop(TWO).await;
    cluster.revert(TWO);
    cluster.start(TWO).await;
    assert_eq!(remedy(cluster.store(2)).await, Remedy::Rejoin);
}
