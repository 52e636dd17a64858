//! Forced recovery and restore from a backup.

use crate::support::{Cluster, TIMEOUT, has, put, until};
use model::{ClusterId, Epoch, GroupId, Node, NodeId, NodeRole, Revision};
use raft_store::{
    BackupError, Command, State, create_from_state, read_backup, recover, write_backup,
};
use std::assert_matches;
use std::future::pending;
use std::time::Duration;
use tokio::time::timeout;

const KEY: &str =
    "tandem-backup-key-1:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

fn record(cluster: &Cluster, id: u64) -> Node {
    let address = cluster.addresses[&NodeId(id)];
    Node {
        id: NodeId(id),
        name: format!("node{id}"),
        role: NodeRole::Data,
        raft_addr: address,
        lease_addr: address,
        api_addr: address,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_recovered_node_keeps_its_data_and_rejects_the_old_members() {
    let mut cluster = Cluster::started(3).await;
    cluster.store(1).propose(put("in the snapshot")).await.unwrap();
    let newest = cluster.store(2).propose(put("before")).await.unwrap().revision;
    cluster.all_applied(newest).await;
    cluster.store(1).snapshot_and_purge().await.unwrap();
    let newest = cluster.store(1).propose(put("in the log")).await.unwrap().revision;
    cluster.all_applied(newest).await;
    for node in [1, 2, 3] {
        cluster.stop(NodeId(node)).await;
    }

    let cfg = cluster.config(NodeId(1));
    let former = recover(&cfg, &record(&cluster, 1), None).unwrap().expect("there was a store");
    assert!(former.exists());
    cluster.start(NodeId(1)).await;
    until(cluster.store(1), "it leads alone", |s| s.leads_within(TIMEOUT)).await;
    let store = cluster.store(1);
    for name in ["in the snapshot", "before", "in the log"] {
        assert!(has(store, name), "{name}");
    }
    let done = store.propose(put("after")).await.unwrap();
    assert!(done.revision.0 > newest.0 + State::RECOVERY_OFFSET, "revisions are not reused");
    assert_eq!(store.state().nodes().count(), 1);

    // The two removed nodes are a majority of the old membership. The first one to contact the survivor is rejected and
    // stops; then the other does the same.
    for node in [2, 3] {
        cluster.start(NodeId(node)).await;
    }
    for _ in 0..2 {
        let stopped = async |node: u64| {
            let Some(store) = cluster.stores.get(&NodeId(node)) else { return pending().await };
            let mut fatal = store.fatal();
            let reason = fatal.wait_for(Option::is_some).await.unwrap().clone().unwrap();
            assert!(reason.starts_with("this node was removed"), "{reason}");
            NodeId(node)
        };
        let first = async {
            tokio::select! { node = stopped(2) => node, node = stopped(3) => node }
        };
        let node = timeout(TIMEOUT, first).await.expect("one of them stops");
        cluster.stop(node).await;
    }
    let store = cluster.store(1);
    store.propose(put("undisturbed")).await.unwrap();
    assert!(has(store, "in the log") && store.fatal().borrow().is_none());
    let status = store.status().borrow().clone();
    assert!(status.leads_within(Duration::ZERO), "a single voter is its own quorum: {status:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_backup_needs_its_key_and_restores_into_a_new_cluster() {
    let mut cluster = Cluster::started(1).await;
    cluster.store(1).propose(put("alice")).await.unwrap();
    let state = cluster.store(1).state();
    let path = cluster.dir.path().join("backup");
    write_backup(&state, KEY, &path).unwrap();
    assert_matches!(write_backup(&state, "no key", &path), Err(BackupError::Key));
    let other = KEY.replace("00", "01");
    assert_matches!(read_backup(&path, &other, &cluster.id), Err(BackupError::Unreadable(_)));
    let other_cluster = ClusterId("other".into());
    assert_matches!(read_backup(&path, KEY, &other_cluster), Err(BackupError::Unreadable(_)));
    let restored = read_backup(&path, KEY, &cluster.id).unwrap();
    assert_eq!(restored.digest(), state.digest());

    cluster.stop(NodeId(1)).await;
    cluster.id = ClusterId("second".to_owned());
    cluster.ca = raft_store::ClusterCa::generate(&cluster.id).unwrap();
    cluster.add_address(NodeId(9));
    let node = record(&cluster, 9);
    let recovered = restored.into_recovered(cluster.id.clone(), &node);
    create_from_state(&cluster.config(NodeId(9)), &recovered, &node, 1).unwrap();
    assert!(
        create_from_state(&cluster.config(NodeId(9)), &recovered, &node, 1).is_err(),
        "never overwrites"
    );
    cluster.start(NodeId(9)).await;
    until(cluster.store(9), "it leads", |s| s.leads_within(TIMEOUT)).await;
    assert!(has(cluster.store(9), "alice"));
    let acquire = Command::Acquire { group: GroupId(1), node: NodeId(9), epoch: Epoch(1) };
    cluster.store(9).propose(acquire).await.unwrap();
    assert!(cluster.store(9).state().applied() > Revision(State::RECOVERY_OFFSET));
}
