//! Opens stores written by earlier releases; see `tests/stored/README.md`.

use crate::support::{Cluster, has, put};
use model::NodeId;
use raft_store::OpenError;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|e| (e.path(), e.file_name())).unwrap();
        if path.is_dir() {
            copy(&path, &to.join(name));
        } else {
            std::fs::copy(path, to.join(name)).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sled_store_is_migrated_and_accepts_writes() {
    let node = NodeId(1);
    let mut cluster = Cluster::planned(1);
    let (dir, key) = (cluster.data_dir(node), cluster.key_file(node));
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/sled"), &dir);
    std::fs::rename(dir.join("storage.key"), &key).unwrap();
    std::fs::set_permissions(&key, Permissions::from_mode(0o600)).unwrap();
    let mut names: Vec<_> = (0..12).map(|n| format!("before-{n}")).collect();
    names.extend((0..8).map(|n| format!("after-{n}")));
    for round in 0..2 {
        cluster.start(node).await;
        cluster.leader().await;
        let name = format!("round-{round}");
        cluster.store(1).propose(put(&name)).await.unwrap();
        names.push(name);
        for name in &names {
            assert!(has(cluster.store(1), name), "{name} in round {round}");
        }
        assert!(!dir.join("log/db").exists(), "the sled log is migrated");
        cluster.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unmounted_disk_is_not_mistaken_for_a_new_node() {
    let node = NodeId(1);
    let mut cluster = Cluster::started(1).await;
    cluster.store(1).propose(put("before")).await.unwrap();
    cluster.stop(node).await;
    let (dir, aside) = (cluster.data_dir(node), cluster.dir.path().join("aside"));
    std::fs::rename(&dir, &aside).unwrap();
    // Leave only the empty mount point.
    std::fs::create_dir(&dir).unwrap();
    let missing = cluster.try_start(node).await.unwrap_err();
    assert!(matches!(missing, OpenError::StoreMissing { .. }), "{missing}");
    let text = missing.to_string();
    for word in [dir.to_str().unwrap(), "mounted", "must not vote", "node rejoin"] {
        assert!(text.contains(word), "{word:?} is not in: {text}");
    }
    let missing_path = missing.missing_path().unwrap();
    assert!(!missing_path.exists() && std::fs::read_dir(&dir).unwrap().next().is_none());

    std::fs::remove_dir(&dir).unwrap();
    std::fs::rename(&aside, &dir).unwrap();
    assert!(missing_path.exists());
    cluster.start(node).await;
    cluster.leader().await;
    assert!(has(cluster.store(1), "before"));
}
