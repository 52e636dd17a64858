//! Encryption at rest, documents, size limits and cluster level upgrades.

use crate::support::{Cluster, TIMEOUT, has, put, until};
use model::{Collection, NodeId, Revision, Secret, Subscriber};
use raft_store::{
    Bootstrap, Change, Command, DocKey, DocumentBatch, DocumentOp, Expect, LEVEL_OLDEST,
    LEVEL_SUPPORTED, OpenError, Refusal, Reply,
};
use std::assert_matches;
use std::path::{Path, PathBuf};
use tokio::time::timeout;

const PASSWORD: &str = "correct-horse-battery-staple";

fn with_password(name: &str) -> Command {
    Command::PutSubscriber(Subscriber {
        username: name.to_owned(),
        password: Secret::new(PASSWORD),
        ..Subscriber::default()
    })
}

fn setting(key: &str, value: &str, expect: Expect) -> Command {
    Command::Documents(
        vec![DocumentOp::Put {
            collection: Collection::Setting,
            key: DocKey::Named(key.to_owned()),
            value: value.as_bytes().to_vec(),
            expect,
        }]
        .into(),
    )
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut out = vec![];
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() { dirs.push(path) } else { out.push(path) }
        }
    }
    out
}

/// Returns the files under `dir` that contain `text`, and the total number of files.
fn files_containing(dir: &Path, text: &str) -> (Vec<PathBuf>, usize) {
    let files = files(dir);
    let all = files.len();
    let holds = |path: &PathBuf| {
        std::fs::read(path).unwrap().windows(text.len()).any(|window| window == text.as_bytes())
    };
    (files.into_iter().filter(holds).collect(), all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_file_of_any_node_contains_a_plaintext_secret() {
    let mut cluster = Cluster::started(3).await;
    for n in 0..20 {
        cluster.store(n % 3 + 1).propose(with_password(&format!("user{n}"))).await.unwrap();
    }
    let secret = setting("smtp", &format!("{{\"password\":\"{PASSWORD}\"}}"), Expect::Any);
    let newest = cluster.store(1).propose(secret).await.unwrap();
    cluster.all_applied(newest.revision).await;
    // Cover local snapshots on three nodes, a snapshot transferred to a fourth, and the logs after them.
    for store in cluster.stores.values() {
        store.snapshot_and_purge().await.unwrap();
    }
    let address = cluster.add_address(NodeId(4));
    cluster.start(NodeId(4)).await;
    cluster.store(1).add_learner(NodeId(4), address).await.unwrap();
    until(cluster.store(4), "the snapshot arrives", |s| s.snapshot >= Some(newest.revision.0))
        .await;
    let newest = cluster.store(2).propose(with_password("last")).await.unwrap();
    cluster.all_applied(newest.revision).await;
    for n in 1..=4 {
        let state = cluster.store(n).state();
        assert_eq!(state.subscriber("last").unwrap().password.expose(), PASSWORD);
        assert!(state.document(Collection::Setting, "smtp").is_some());
        let dir = cluster.data_dir(NodeId(n));
        let names: Vec<_> = files(&dir);
        let snapshots = names.iter().filter(|path| path.extension().is_some_and(|e| e == "tandem"));
        assert!(snapshots.count() > 0, "node {n} has a snapshot: {names:?}");
    }
    for n in 1..=4 {
        cluster.stop(NodeId(n)).await;
        let dir = cluster.data_dir(NodeId(n));
        for secret in [PASSWORD, "jwt-secret-of-the-lab", "user7"] {
            let (found, all) = files_containing(&dir, secret);
            assert!(found.is_empty() && all >= 3, "{secret}: {found:?} of {all} files");
        }
    }
    // Verify that the search finds plaintext.
    std::fs::write(cluster.data_dir(NodeId(1)).join("plain"), format!("...{PASSWORD}...")).unwrap();
    assert_eq!(files_containing(&cluster.data_dir(NodeId(1)), PASSWORD).0.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_starts_only_with_its_own_key() {
    let mut cluster = Cluster::started(3).await;
    cluster.store(1).propose(put("before")).await.unwrap();
    let node = cluster.followers().await[0];
    cluster.stop(node).await;
    let (key, aside) = (cluster.key_file(node), cluster.dir.path().join("aside"));

    std::fs::rename(&key, &aside).unwrap();
    let missing = cluster.try_start(node).await.unwrap_err();
    assert_matches!(missing, OpenError::KeyMissing { .. });
    let text = missing.to_string();
    for word in [key.to_str().unwrap(), "storage.key_file", "must not vote", "node rejoin"] {
        assert!(text.contains(word), "{word:?} is not in: {text}");
    }
    assert!(!key.exists(), "a new key would hide that the old one is lost");

    let other = cluster.key_file(NodeId(if node.0 == 1 { 2 } else { 1 }));
    std::fs::copy(other, &key).unwrap();
    let wrong = cluster.try_start(node).await.unwrap_err();
    assert_matches!(wrong, OpenError::WrongKey { .. });
    assert!(wrong.to_string().contains("must not vote"), "{wrong}");
    std::fs::write(&key, "nonsense").unwrap();
    let unusable = cluster.try_start(node).await.unwrap_err();
    assert_matches!(unusable, OpenError::KeyFile { .. });

    std::fs::rename(&aside, &key).unwrap();
    cluster.start(node).await;
    let newest = cluster.stores[&node].propose(put("after")).await.unwrap();
    cluster.all_applied(newest.revision).await;
    assert!(has(&cluster.stores[&node], "before"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn documents_replicate_from_any_node_and_conflicts_are_reported() {
    let cluster = Cluster::started(3).await;
    let mut feed = cluster.store(3).changes(Revision(0)).unwrap();
    let first = cluster.store(1).propose(setting("dns", "1", Expect::Absent)).await.unwrap();
    assert_eq!(first.reply, Reply::Documents { keys: vec!["dns".to_owned()] });
    let at = Expect::Revision(first.revision);
    let second = cluster.store(2).propose(setting("dns", "2", at)).await.unwrap();
    assert_matches!(second.reply, Reply::Documents { .. }, "{second:?}");
    let late = cluster.store(3).propose(setting("dns", "3", at)).await.unwrap();
    let conflict = Refusal::DocumentConflict {
        collection: Collection::Setting,
        key: "dns".to_owned(),
        revision: Some(second.revision),
    };
    assert_eq!(late.reply, Reply::Refused(conflict));
    cluster.all_applied(late.revision).await;
    for store in cluster.stores.values() {
        let state = store.state();
        assert_eq!(&*state.document(Collection::Setting, "dns").unwrap().value, b"2");
    }
    let seen = async {
        loop {
            let batch = feed.next().await.unwrap();
            let puts =
                batch.changes.iter().any(|change| matches!(change, Change::DocumentPut { .. }));
            if puts {
                return batch.revision;
            }
        }
    };
    assert_eq!(timeout(TIMEOUT, seen).await.expect("a change event"), first.revision);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_largest_batch_passes_log_network_and_snapshot_and_a_larger_entry_is_refused() {
    let mut cluster = Cluster::started(3).await;
    let collection = Collection::Config;
    let size = collection.limits().value_octets_max;
    let put = |key: &str, size| DocumentOp::Put {
        collection,
        key: DocKey::Named(key.to_owned()),
        value: vec![b'x'; size],
        expect: Expect::Any,
    };
    let largest = vec![put("a", size), put("b", DocumentBatch::BYTES_MAX - size)];
    let done = cluster.store(2).propose(Command::Documents(largest.into())).await.unwrap();
    assert_matches!(done.reply, Reply::Documents { .. }, "{done:?}");
    let too_large = (0..5).map(|_| put("c", size)).collect::<Vec<_>>();
    for n in 1..=3 {
        let batch = Command::Documents(too_large.clone().into());
        let refused = cluster.store(n).propose(batch).await.unwrap();
        assert_matches!(refused.reply, Reply::Refused(Refusal::Invalid(_)), "{refused:?}");
        assert_eq!(refused.revision, Revision(0), "an oversized entry is not appended");
    }
    cluster.all_applied(done.revision).await;
    cluster.store(3).snapshot_and_purge().await.unwrap();
    cluster.stop(NodeId(3)).await;
    cluster.start(NodeId(3)).await;
    cluster.all_applied(done.revision).await;
    for store in cluster.stores.values() {
        let state = store.state();
        let lengths: Vec<_> =
            state.documents(collection).map(|(key, doc)| (key, doc.value.len())).collect();
        assert_eq!(lengths, [("a", size), ("b", DocumentBatch::BYTES_MAX - size)]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_level_is_raised_once_every_member_confirms_support() {
    let mut cluster = Cluster::planned(3);
    for n in [1, 2] {
        cluster.start(NodeId(n)).await;
    }
    cluster.store(1).initialize(cluster.addresses.clone()).await.unwrap();
    cluster.leader().await;
    let Command::Bootstrap(bootstrap) = cluster.bootstrap() else { panic!("no bootstrap") };
    let old = Command::Bootstrap(Box::new(Bootstrap { level: LEVEL_OLDEST, ..*bootstrap }));
    assert_eq!(cluster.store(1).propose(old).await.unwrap().reply, Reply::Done);
    // Node 3's build is unknown, so nothing may be appended that it might not decode.
    let refused = cluster.store(1).propose(of_newest_level()).await.unwrap();
    assert_eq!(refused.reply, Reply::Refused(Refusal::LevelTooLow));
    assert_eq!(refused.revision, Revision(0), "no entry written");
    // A follower does not rely on the leader, which may be an older build that drops what it does not know.
    let follower = &cluster.stores[&cluster.followers().await[0]];
    let forwarded = follower.metrics().forwarded;
    let refused = follower.propose(of_newest_level()).await.unwrap();
    assert_eq!(refused.reply, Reply::Refused(Refusal::LevelTooLow));
    assert_eq!(follower.metrics().forwarded, forwarded, "nothing is sent to the leader");

    cluster.start(NodeId(3)).await;
    for n in 1..=3 {
        let store = cluster.store(n);
        let mut applied = store.applied();
        let raised = applied.wait_for(|_| store.state().level() == LEVEL_SUPPORTED);
        timeout(TIMEOUT, raised).await.expect("the level is raised").unwrap();
    }
    let done = cluster.store(3).propose(of_newest_level()).await.unwrap();
    assert_eq!(done.reply, Reply::Done);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_old_store_is_raised_before_its_first_write_although_a_member_is_lost() {
    const FIRST_RELEASE: u32 = 7;
    let mut cluster = Cluster::planned(3);
    for n in [1, 2] {
        cluster.start(NodeId(n)).await;
    }
    cluster.store(1).initialize(cluster.addresses.clone()).await.unwrap();
    cluster.leader().await;
    let Command::Bootstrap(bootstrap) = cluster.bootstrap() else { panic!("no bootstrap") };
    let old = Command::Bootstrap(Box::new(Bootstrap { level: FIRST_RELEASE, ..*bootstrap }));
    assert_eq!(cluster.store(1).propose(old).await.unwrap().reply, Reply::Done);
    assert_eq!(cluster.store(1).state().level(), FIRST_RELEASE);

    let done = cluster.store(1).propose(setting("dns", "1", Expect::Any)).await.unwrap();
    assert_matches!(done.reply, Reply::Documents { .. }, "{done:?}");
    assert_eq!(cluster.store(1).state().level(), LEVEL_SUPPORTED);
}

/// Returns a command that the level before [`LEVEL_SUPPORTED`] does not have.
fn of_newest_level() -> Command {
    let known = Some(model::KnownNames::default());
    Command::PutPlans(model::PlanSet { known, ..model::PlanSet::default() })
}
