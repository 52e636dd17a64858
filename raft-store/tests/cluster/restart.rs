//! What a node finds on its own disk when it starts again.

use crate::support::{Cluster, has, put, until};
use model::NodeId;
use raft_store::{Opening, Store, StoreConfig};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

fn snapshots(cluster: &Cluster) -> Vec<PathBuf> {
    let files = std::fs::read_dir(cluster.data_dir(NodeId(1)).join("snapshots")).unwrap();
    let paths = files.map(|file| file.unwrap().path());
    let mut whole: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|e| e == "tandem")).collect();
    whole.sort();
    whole
}

/// Writes `n` entries and a snapshot that holds them; returns its index.
async fn fill(cluster: &Cluster, names: std::ops::Range<u32>) -> u64 {
    let store = cluster.store(1);
    let mut last = 0;
    for n in names {
        last = store.propose(put(&format!("user{n}"))).await.unwrap().revision.0;
    }
    store.snapshot().await.unwrap();
    until(store, "the snapshot is written", |s| s.snapshot >= Some(last)).await.snapshot.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_damaged_newest_snapshot_costs_nothing_but_time() {
    let mut cluster = Cluster::started(1).await;
    fill(&cluster, 0..10).await;
    let older = fill(&cluster, 10..20).await;
    let newest = fill(&cluster, 20..30).await;
    let store = cluster.store(1);
    let log = until(store, "the log before both is gone", |s| s.purged == Some(older)).await;
    assert!(log.snapshot == Some(newest) && newest > older, "{log:?}");
    store.propose(put("last")).await.unwrap();
    cluster.stop(NodeId(1)).await;

    let files = snapshots(&cluster);
    assert_eq!(files.len(), 2);
    let mut octets = std::fs::read(&files[1]).unwrap();
    let middle = octets.len() / 2;
    octets[middle] ^= 1;
    std::fs::write(&files[1], octets).unwrap();

    cluster.start(NodeId(1)).await;
    let store = cluster.store(1);
    until(store, "it leads", |s| s.leader == Some(NodeId(1)) && s.applied == s.last_log).await;
    for n in 0..30 {
        assert!(has(store, &format!("user{n}")), "user{n}");
    }
    assert!(has(store, "last"));
    // And the next damage finds a pair again.
    let again = fill(&cluster, 30..31).await;
    assert_eq!(snapshots(&cluster).len(), 2);
    assert!(again > newest);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_start_tells_how_far_it_is() {
    let mut cluster = Cluster::started(1).await;
    let at = fill(&cluster, 0..5).await;
    let mut last = 0;
    // More than Raft asks for at a time.
    for n in 5..205 {
        last = cluster.store(1).propose(put(&format!("user{n}"))).await.unwrap().revision.0;
    }
    cluster.stop(NodeId(1)).await;
    let opening = watch::Sender::new(Opening::Reading);
    let told = opening.subscribe();
    let store = Store::open_watched(cluster.config(NodeId(1)), opening).await.unwrap();
    let Opening::Applying { done, of } = *told.borrow() else { panic!("nothing was told") };
    assert_eq!(of, last - at, "what comes after the snapshot");
    assert!(done > 0 && done <= of, "{done} of {of}");
    let applied = |n: u64| has(&store, &format!("user{n}"));
    assert!((0..5 + done.min(200)).all(applied), "everything up to there");
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_a_cluster_that_was_down_guesses_for_how_long() {
    const OUTAGE: Duration = Duration::from_secs(7200);
    let mut cluster = Cluster::started(1).await;
    cluster.store(1).propose(put("first")).await.unwrap();
    assert_eq!(cluster.store(1).guessed_time(), Duration::ZERO);
    let before = cluster.store(1).now();
    cluster.stop(NodeId(1)).await;

    let later = before.plus_secs(OUTAGE.as_secs());
    let config = StoreConfig { clock: Arc::new(move || later), ..cluster.config(NodeId(1)) };
    let store = Store::open(config).await.unwrap();
    store.propose(put("second")).await.unwrap();
    // The former daemon's last stamp is a little older than its clock.
    let more = store.guessed_time().checked_sub(OUTAGE).unwrap();
    assert!(more < Duration::from_secs(60), "{more:?}");
    store.shutdown().await;
}
