//! Test cluster on loopback with real sockets, TLS and disks.

use model::{ClusterId, NodeId, NodeRole, Revision, Secret, Subscriber, UnixMs};
use raft_store::{
    Bootstrap, ChangeFeed, ClusterCa, Command, Engine, Identity, LEVEL_SUPPORTED, OpenError,
    RaftStatus, RaftTiming, Reply, Store, StoreConfig,
};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::timeout;

/// Generous timing for a loaded two-core machine.
pub(crate) const TIMING: RaftTiming = RaftTiming {
    heartbeat: Duration::from_millis(100),
    election_min: Duration::from_millis(400),
    election_max: Duration::from_millis(800),
};
/// Timeout for any awaited condition.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Cluster {
    pub(crate) id: ClusterId,
    pub(crate) ca: ClusterCa,
    pub(crate) dir: tempfile::TempDir,
    pub(crate) addresses: BTreeMap<NodeId, SocketAddr>,
    pub(crate) stores: BTreeMap<NodeId, Store>,
}

/// Returns `n` currently free loopback addresses.
///
/// The ports are below the ephemeral range, so a stopped node can rebind its own. The counter keeps the tests of one
/// process apart, and the process id spreads concurrent processes.
pub(crate) fn free_addresses(n: usize) -> Vec<SocketAddr> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let ports = std::iter::repeat_with(|| {
        let n = std::process::id().wrapping_mul(37).wrapping_add(NEXT.fetch_add(1, Relaxed));
        10_000 + u16::try_from(n % 20_000).unwrap()
    });
    let free = ports.filter(|port| std::net::TcpListener::bind(("127.0.0.1", *port)).is_ok());
    free.take(n).map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect()
}

impl Cluster {
    /// Allocates addresses for `n` nodes without starting them.
    pub(crate) fn planned(n: u64) -> Self {
        if std::env::var_os("RUST_LOG").is_some() {
            drop(
                tracing_subscriber::fmt()
                    .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
                    .with_writer(std::io::stderr)
                    .try_init(),
            );
        }
        let id = ClusterId("lab".to_owned());
        let ca = ClusterCa::generate(&id).unwrap();
        let free = free_addresses(usize::try_from(n).unwrap());
        let addresses = (1..=n).map(NodeId).zip(free).collect();
        let dir = tempfile::tempdir().unwrap();
        Self { id, ca, dir, addresses, stores: BTreeMap::new() }
    }

    /// Starts and bootstraps a cluster of `n` voters.
    pub(crate) async fn started(n: u64) -> Self {
        let mut cluster = Self::planned(n);
        for node in cluster.addresses.clone().into_keys() {
            cluster.start(node).await;
        }
        cluster.store(1).initialize(cluster.addresses.clone()).await.unwrap();
        cluster.leader().await;
        let done = cluster.store(1).propose(cluster.bootstrap()).await.unwrap();
        assert_eq!(done.reply, Reply::Done);
        // A majority commits it. The other nodes may know the leader already, but not yet the members' addresses.
        cluster.all_applied(done.revision).await;
        cluster
    }

    pub(crate) fn identity(&self, node: NodeId) -> Identity {
        let cert = self.ca.issue(node, &self.id, &[]).unwrap();
        Identity {
            node,
            cluster_id: self.id.clone(),
            ca_pem: self.ca.cert_pem.clone(),
            cert_pem: cert.cert_pem,
            key_pem: cert.key_pem,
        }
    }

    pub(crate) fn data_dir(&self, node: NodeId) -> PathBuf {
        self.dir.path().join(format!("node-{node}"))
    }

    pub(crate) fn key_file(&self, node: NodeId) -> PathBuf {
        self.dir.path().join(format!("node-{node}.key"))
    }

    pub(crate) fn config(&self, node: NodeId) -> StoreConfig {
        StoreConfig {
            node,
            cluster_id: self.id.clone(),
            data_dir: self.data_dir(node),
            key_file: self.key_file(node),
            listen: self.addresses[&node],
            identity: self.identity(node),
            timing: TIMING,
            engine: Engine::default(),
            clock: Arc::new(|| UnixMs(1_750_000_000_000)),
        }
    }

    pub(crate) async fn try_start(&mut self, node: NodeId) -> Result<(), OpenError> {
        let store = Store::open(self.config(node)).await?;
        self.stores.insert(node, store);
        Ok(())
    }

    pub(crate) async fn start(&mut self, node: NodeId) {
        self.try_start(node).await.unwrap();
    }

    pub(crate) async fn stop(&mut self, node: NodeId) {
        self.stores.remove(&node).unwrap().shutdown().await;
    }

    pub(crate) fn add_address(&mut self, node: NodeId) -> SocketAddr {
        let address = free_addresses(1)[0];
        self.addresses.insert(node, address);
        address
    }

    pub(crate) fn store(&self, node: u64) -> &Store {
        &self.stores[&NodeId(node)]
    }

    pub(crate) fn bootstrap(&self) -> Command {
        let node = |(id, address): (&NodeId, &SocketAddr)| model::Node {
            id: *id,
            name: format!("node{id}"),
            role: NodeRole::Data,
            raft_addr: *address,
            lease_addr: *address,
            api_addr: *address,
        };
        Command::Bootstrap(Box::new(Bootstrap {
            level: LEVEL_SUPPORTED,
            cluster_id: self.id.clone(),
            nodes: self.addresses.iter().map(node).collect(),
            groups: vec![],
            pools: vec![],
            subscribers: vec![],
            api_users: vec![],
            jwt_secret: Secret::new("jwt-secret-of-the-lab"),
            cookie_key: [7; 32],
        }))
    }

    /// Waits until all running nodes agree on a leader, and returns it.
    pub(crate) async fn leader(&self) -> NodeId {
        let agreed = async {
            loop {
                let leaders: Vec<_> =
                    self.stores.values().map(|s| s.status().borrow().leader).collect();
                if let Some(Some(first)) = leaders.first()
                    && leaders.iter().all(|l| *l == Some(*first))
                    && self.stores.contains_key(first)
                    && self.stores[first].status().borrow().leads_within(TIMING.election_max)
                {
                    return *first;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(TIMEOUT, agreed).await.expect("the nodes agree on a leader")
    }

    pub(crate) async fn followers(&self) -> Vec<NodeId> {
        let leader = self.leader().await;
        self.stores.keys().copied().filter(|n| *n != leader).collect()
    }

    /// Waits until every running node has applied `revision`.
    pub(crate) async fn all_applied(&self, revision: Revision) {
        for (node, store) in &self.stores {
            let mut applied = store.applied();
            let reached = applied.wait_for(|at| *at >= revision);
            timeout(TIMEOUT, reached)
                .await
                .unwrap_or_else(|_| panic!("node {node} applies {revision}"))
                .unwrap();
        }
    }
}

pub(crate) fn put(name: &str) -> Command {
    Command::PutSubscriber(Subscriber {
        username: name.to_owned(),
        password: Secret::new("pw"),
        ..Subscriber::default()
    })
}

pub(crate) fn has(store: &Store, name: &str) -> bool {
    store.state().subscriber(name).is_some()
}

pub(crate) async fn until(
    store: &Store,
    what: &str,
    check: impl Fn(&RaftStatus) -> bool,
) -> RaftStatus {
    let mut status = store.status();
    let found = timeout(TIMEOUT, status.wait_for(|s| check(s))).await;
    match found {
        Ok(found) => found.unwrap().clone(),
        Err(_) => panic!("{what}: {:?}", store.status().borrow().clone()),
    }
}

/// Reads `n` batches and checks that their revisions increase.
pub(crate) async fn read(feed: &mut ChangeFeed, n: usize) -> Vec<Revision> {
    let mut out: Vec<Revision> = vec![];
    for _ in 0..n {
        let batch = timeout(TIMEOUT, feed.next()).await.expect("a batch").unwrap();
        assert!(out.last().is_none_or(|last| *last < batch.revision), "{out:?} {batch:?}");
        out.push(batch.revision);
    }
    out
}

pub(crate) fn copy(from: &Path, to: &Path) {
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
