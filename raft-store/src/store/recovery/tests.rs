//! Entries that cannot be decoded. They bypass the proposal pipeline, as the entries of a faulty build would.

use super::*;
use crate::raft::Payload;
use crate::{Bootstrap, ClusterCa, Command, Engine, LEVEL_SUPPORTED, Reply, Store};
use model::{NodeRole, Secret, Subscriber, UnixMs};
use std::assert_matches;
use std::sync::Arc;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts and bootstraps a cluster of `n` voters.
async fn start(dir: &Path, n: u64) -> Vec<(StoreConfig, Node, Store)> {
    let cluster_id = ClusterId("lab".to_owned());
    let ca = ClusterCa::generate(&cluster_id).unwrap();
    let ms = Duration::from_millis;
    let mut all = Vec::new();
    for id in (1..=n).map(NodeId) {
        let cert = ca.issue(id, &cluster_id, &[]).unwrap();
        let cfg = StoreConfig {
            node: id,
            cluster_id: cluster_id.clone(),
            data_dir: dir.join(format!("node-{id}")),
            key_file: dir.join(format!("key-{id}")),
            listen: ([127, 0, 0, 1], 0).into(),
            identity: Identity {
                node: id,
                cluster_id: cluster_id.clone(),
                ca_pem: ca.cert_pem.clone(),
                cert_pem: cert.cert_pem,
                key_pem: cert.key_pem,
            },
            timing: RaftTiming { heartbeat: ms(100), election_min: ms(400), election_max: ms(800) },
            engine: Engine::default(),
            clock: Arc::new(|| UnixMs(1_750_000_000_000)),
        };
        let store = Store::open(cfg.clone()).await.unwrap();
        let (name, at) = (format!("node{id}"), store.local_addr());
        let role = NodeRole::Data;
        let node = Node { id, name, role, raft_addr: at, lease_addr: at, api_addr: at };
        all.push((cfg, node, store));
    }
    let nodes: Vec<Node> = all.iter().map(|(_, node, _)| node.clone()).collect();
    let first = &all[0].2;
    first.initialize(nodes.iter().map(|node| (node.id, node.raft_addr)).collect()).await.unwrap();
    let bootstrap = Bootstrap {
        level: LEVEL_SUPPORTED,
        cluster_id,
        nodes,
        groups: vec![],
        pools: vec![],
        subscribers: vec![],
        api_users: vec![],
        jwt_secret: Secret::new("secret"),
        cookie_key: [7; 32],
    };
    commit(first, Command::Bootstrap(Box::new(bootstrap))).await;
    all
}

/// Proposes a command until a leader commits it.
async fn commit(store: &Store, command: Command) -> crate::Committed {
    let retries = async {
        loop {
            if let Ok(committed) = store.propose(command.clone()).await {
                return committed;
            }
        }
    };
    timeout(TIMEOUT, retries).await.expect("the command is committed")
}

fn put(name: &str) -> Command {
    let (username, password) = (name.to_owned(), Secret::new("pw"));
    Command::PutSubscriber(Subscriber { username, password, ..Subscriber::default() })
}

/// Appends an undecodable entry and a valid one, if `store` is the leader.
async fn append_garbage(store: &Store) {
    let valid = Entry { at: UnixMs(0), client: None, trace: None, command: put("after") };
    let entries = [vec![0xff; 3], valid.encode()].map(|bytes| Payload(bytes.into()));
    drop(store.inner.raft().client_write_many(entries, Default::default()).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn followers_refuse_an_undecodable_entry_and_replace_its_leader() {
    let dir = tempfile::tempdir().unwrap();
    let all = start(dir.path(), 3).await;
    let term = all[0].2.status().borrow().term;
    let mut status = all[0].2.status();
    let elected = async {
        // Repeated, because there may be no leader at the moment.
        while status.borrow().term == term {
            for (_, _, store) in &all {
                append_garbage(store).await;
            }
            let changed = status.wait_for(|status| status.term > term);
            drop(timeout(Duration::from_secs(5), changed).await);
        }
    };
    timeout(TIMEOUT, elected).await.expect("a new term begins");
    let done = commit(&all[0].2, put("later")).await;
    for (_, _, store) in &all {
        let mut applied = store.applied();
        let reached = applied.wait_for(|at| *at >= done.revision);
        drop(timeout(TIMEOUT, reached).await.expect("it applies later entries").unwrap());
        assert!(store.state().subscriber("later").is_some());
        assert_eq!(store.inner.published.fatal.reason(), None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_store_that_stops_at_an_entry_is_recovered_up_to_the_one_before() {
    let dir = tempfile::tempdir().unwrap();
    let (cfg, node, store) = start(dir.path(), 1).await.remove(0);
    store.snapshot_and_purge().await.unwrap();
    let good = commit(&store, put("before")).await.revision;
    append_garbage(&store).await;
    let mut fatal = store.fatal();
    drop(timeout(TIMEOUT, fatal.wait_for(Option::is_some)).await.expect("it fails").unwrap());
    let advice = format!("`bngctl cluster recover --up-to {good}`");
    let reason = store.inner.published.fatal.reason().unwrap();
    assert!(reason.contains(&advice), "{reason}");
    store.shutdown().await;

    let refusals = [(None, &*advice), (Some(1), "its newest snapshot"), (Some(99), "last entry")];
    for (up_to, part) in refusals {
        let refused = recover(&cfg, &node, up_to.map(Revision)).unwrap_err();
        assert!(refused.to_string().contains(part), "{up_to:?}: {refused}");
    }
    assert!(recover(&cfg, &node, Some(good)).unwrap().expect("there was a store").exists());
    let store = Store::open(cfg).await.unwrap();
    let done = commit(&store, put("later")).await;
    assert_eq!(done.reply, Reply::Done);
    assert!(done.revision.0 > good.0 + State::RECOVERY_OFFSET, "revisions are not reused");
    let has = |name| store.state().subscriber(name).is_some();
    assert_eq!(["before", "after", "later"].map(has), [true, false, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_leader_does_not_append_a_command_that_it_could_not_decode() {
    let dir = tempfile::tempdir().unwrap();
    let (_, _, store) = start(dir.path(), 1).await.remove(0);
    let (low, high) = ([10, 0, 0, 1].into(), [10, 0, 0, 9].into());
    let backwards = Command::PutPool(model::Pool {
        name: "p".to_owned(),
        group: model::GroupId(1),
        service: model::GroupService::Dhcp,
        range: model::Ipv4Range { first: high, last: low },
        prefix_len: 24,
        gateway: low,
        dns: vec![],
        lease_s: 600,
        nat: None,
        rate: model::Rate::default(),
        reservations: imbl::OrdMap::new(),
        ipv6: None,
        relays: BTreeMap::new(),
        options: Default::default(),
    });
    assert!(Command::decode(&backwards.encode()).is_err());
    let refused = commit(&store, backwards).await;
    assert_matches!(refused.reply, Reply::Refused(crate::Refusal::Invalid(_)), "{refused:?}");
    assert_eq!(refused.revision, Revision(0), "no entry is written");
    assert_eq!(commit(&store, put("later")).await.reply, Reply::Done);
}
