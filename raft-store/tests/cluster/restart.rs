//! Restarting a node from its own disk.

use crate::support::{Cluster, TIMEOUT, has, put, until};
use model::NodeId;
use raft_store::{OpenProgress, RaftStatus, Store, StoreConfig};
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

/// Writes one entry per name and a snapshot that covers them. Returns the snapshot's index.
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
async fn a_corrupt_newest_snapshot_loses_no_data() {
    let mut cluster = Cluster::started(1).await;
    fill(&cluster, 0..10).await;
    let older = fill(&cluster, 10..20).await;
    let newest = fill(&cluster, 20..30).await;
    let store = cluster.store(1);
    let log = until(store, "the older log is purged", |s| s.purged == Some(older)).await;
    assert!(log.snapshot == Some(newest) && newest > older, "{log:?}");
    store.propose(put("last")).await.unwrap();
    cluster.stop(NodeId(1)).await;

    let files = snapshots(&cluster);
    assert_eq!(files.len(), 2);
    let mut bytes = std::fs::read(&files[1]).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&files[1], bytes).unwrap();

    cluster.start(NodeId(1)).await;
    let store = cluster.store(1);
    until(store, "it leads", |s| s.leader == Some(NodeId(1)) && s.applied == s.last_log).await;
    for n in 0..30 {
        assert!(has(store, &format!("user{n}")), "user{n}");
    }
    assert!(has(store, "last"));
    // The next snapshot restores the fallback.
    let again = fill(&cluster, 30..31).await;
    assert_eq!(snapshots(&cluster).len(), 2);
    assert!(again > newest);
}

/// Waits until a snapshot has failed on `store`.
async fn snapshot_fails(store: &Store) {
    let failed = async {
        while store.metrics().snapshots_failed == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, failed).await.expect("a snapshot fails");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_snapshot_that_cannot_be_built_or_received_leaves_the_store_running() {
    let mut cluster = Cluster::started(1).await;
    let address = cluster.add_address(NodeId(2));
    cluster.start(NodeId(2)).await;
    let dirs = [1, 2].map(|node| cluster.data_dir(NodeId(node)).join("snapshots"));
    dirs.iter().for_each(|dir| std::fs::remove_dir(dir).unwrap());
    let (leader, learner) = (cluster.store(1), cluster.store(2));

    leader.snapshot().await.unwrap();
    snapshot_fails(leader).await;
    let last = leader.propose(put("meanwhile")).await.unwrap().revision.0;
    let status = until(leader, "it is applied", |s| s.applied >= last).await;
    assert_eq!((status.snapshot, status.purged), (None, None));
    std::fs::create_dir(&dirs[0]).unwrap();
    leader.snapshot_and_purge().await.unwrap();
    until(leader, "the log is purged", |s| s.purged >= Some(last)).await;

    let repair = async {
        snapshot_fails(learner).await;
        std::fs::create_dir(&dirs[1]).unwrap();
    };
    let (added, ()) = tokio::join!(leader.add_learner(NodeId(2), address), repair);
    added.unwrap();
    until(learner, "the transfer is repeated", |s| s.applied >= last).await;
    assert!(has(learner, "meanwhile"));
    assert!(leader.fatal().borrow().is_none() && learner.fatal().borrow().is_none());
    let metrics = leader.metrics();
    assert!(metrics.disk_free_bytes > 0 && metrics.disk_reserve_bytes > 32 << 20, "{metrics:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn startup_reports_its_progress() {
    let mut cluster = Cluster::started(1).await;
    let at = fill(&cluster, 0..5).await;
    let mut last = 0;
    // More entries than Raft reads in one batch.
    for n in 5..205 {
        last = cluster.store(1).propose(put(&format!("user{n}"))).await.unwrap().revision.0;
    }
    cluster.stop(NodeId(1)).await;
    let opening = watch::Sender::new(OpenProgress::Reading);
    let progress = opening.subscribe();
    let store = Store::open_watched(cluster.config(NodeId(1)), opening).await.unwrap();
    let OpenProgress::Applying { done, of } = *progress.borrow() else {
        panic!("no progress was reported")
    };
    assert_eq!(of, last - at, "entries after the snapshot");
    assert!(done > 0 && done <= of, "{done} of {of}");
    let applied = |n: u64| has(&store, &format!("user{n}"));
    assert!((0..5 + done.min(200)).all(applied), "all earlier entries");
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_outage_is_estimated_only_after_a_full_restart() {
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
    // The last timestamp before the stop is slightly older than `before`.
    let more = store.guessed_time().checked_sub(OUTAGE).unwrap();
    assert!(more < Duration::from_secs(60), "{more:?}");
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_leader_has_caught_up_only_with_the_last_write_of_the_former() {
    let mut cluster = Cluster::started(3).await;
    for round in 0..5 {
        let (former, name) = (cluster.leader().await, format!("user{round}"));
        let write = cluster.store(former.0).propose(put(&name)).await.unwrap().revision;
        cluster.stop(former).await;
        let elections = cluster.stores.values().map(|store| {
            let name = &name;
            Box::pin(async move {
                let status = until(store, "a leader", RaftStatus::is_caught_up_leader).await;
                assert!(has(store, name), "{status:?}");
                (store, status.last_log_at_election)
            })
        });
        let ((store, at_election), ..) = futures::future::select_all(elections).await;
        assert!(at_election >= write.0);
        // Later entries do not move the mark, so a busy leader stays caught up.
        let later = store.propose(put("later")).await.unwrap().revision;
        let status = until(store, "the write is applied", |s| s.applied >= later.0).await;
        assert!(status.last_log_at_election < later.0, "{status:?}");
        cluster.start(former).await;
    }
}
