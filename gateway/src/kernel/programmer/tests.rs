use super::*;
use dataplane::{Counters, LimitId, SharedLimit};
use model::SessionId;
use model::firewall::{ClusterAccess, Firewall};
use model::{ApiRole, ApiUser, ClusterId, Node, NodeId, NodeRole, Secret, UnixMs};
use raft_store::{
    Bootstrap, ClusterCa, Command, DocKey, DocumentOp, Engine, Expect, Identity, RaftTiming, Reply,
    Role, StoreConfig,
};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

mod resolvers;
mod shared_limits;

/// A mock data plane whose reconciliation fails while `refuses` is set.
#[derive(Default)]
struct MockPlane {
    refuses: AtomicBool,
    reconciles: AtomicU32,
    /// The time passed with the last firewall update.
    firewall_time: watch::Sender<UnixMs>,
    limits: watch::Sender<BTreeMap<String, LimitId>>,
    /// The download rate of each limit.
    limit_rates: watch::Sender<Vec<u64>>,
    /// Issues the IDs of the limits.
    simulated: std::sync::OnceLock<Dataplane>,
    exempt: watch::Sender<Vec<model::IpNet>>,
    services: watch::Sender<Services>,
    /// Every entry that was applied or reconciled, in order.
    entries: watch::Sender<Vec<SessionEntry>>,
}

impl Plane for MockPlane {
    async fn set_groups(
        &self,
        _: &[GroupConfig],
        _: RemoteSubscribers,
    ) -> Result<(), DataplaneError> {
        Ok(())
    }

    async fn apply(&self, changes: &[SessionChange]) -> Result<(), DataplaneError> {
        for change in changes {
            if let SessionChange::Put(entry) = change {
                self.entries.send_modify(|all| all.push(*entry));
            }
        }
        Ok(())
    }

    fn set_shared_limits(
        &self,
        limits: &[SharedLimit],
    ) -> Result<BTreeMap<String, LimitId>, DataplaneError> {
        let ids = self.simulated.get_or_init(Dataplane::simulated).set_shared_limits(limits)?;
        self.limits.send_replace(ids.clone());
        self.limit_rates.send_replace(limits.iter().map(|limit| limit.rate.down_bps).collect());
        Ok(ids)
    }

    fn set_exempt_networks(&self, networks: &[model::IpNet]) -> Result<(), DataplaneError> {
        self.exempt.send_replace(networks.to_vec());
        Ok(())
    }

    async fn reconcile(&self, desired: &[SessionEntry]) -> Result<Drift, DataplaneError> {
        self.entries.send_modify(|all| all.extend(desired));
        self.reconciles.fetch_add(1, Ordering::AcqRel);
        if self.refuses.load(Ordering::Acquire) {
            let detail = "planted".to_owned();
            return Err(DataplaneError::Map { map: "sessions", detail });
        }
        Ok(Drift::default())
    }

    fn set_bans(&self, _: &[model::Ban]) -> Result<Drift, DataplaneError> {
        Ok(Drift::default())
    }

    fn counters(&self, _: SessionId) -> Option<Counters> {
        None
    }

    async fn set_services(&self, services: &Services) -> Result<(), DataplaneError> {
        self.services.send_replace(services.clone());
        Ok(())
    }

    async fn set_firewall(
        &self,
        firewall: &Firewall,
        _: &ClusterAccess,
        at: UnixMs,
    ) -> Result<(), DataplaneError> {
        if !firewall.is_empty() {
            self.firewall_time.send_replace(at);
        }
        Ok(())
    }
}

async fn store(dir: &std::path::Path, now: UnixMs) -> Store {
    let cluster_id = ClusterId("test".into());
    let ca = ClusterCa::generate(&cluster_id).unwrap();
    let cert = ca.issue(NodeId(1), &cluster_id, &[]).unwrap();
    let ms = Duration::from_millis;
    Store::open(StoreConfig {
        node: NodeId(1),
        cluster_id: cluster_id.clone(),
        data_dir: dir.to_owned(),
        key_file: dir.join("storage.key"),
        listen: "127.0.0.1:0".parse().unwrap(),
        identity: Identity {
            node: NodeId(1),
            cluster_id,
            ca_pem: ca.cert_pem,
            cert_pem: cert.cert_pem,
            key_pem: cert.key_pem,
        },
        timing: RaftTiming { heartbeat: ms(100), election_min: ms(400), election_max: ms(800) },
        engine: Engine::Sled,
        clock: Arc::new(move || now),
    })
    .await
    .unwrap()
}

/// Timeout for each awaited condition.
const TIMEOUT: Duration = Duration::from_secs(30);

fn programmer(
    store: &Store,
    kernel: &Arc<MockPlane>,
    eligibility: &Eligibility,
) -> Programmer<MockPlane> {
    Programmer {
        store: store.clone(),
        dataplane: kernel.clone(),
        ports: BTreeMap::new(),
        programmed: watch::Sender::new(Revision(0)),
        drift: watch::Sender::new(0),
        eligibility: eligibility.clone(),
        resync: Resync::default(),
        last: LastCounts::default(),
        redirect: Default::default(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeated_kernel_errors_make_node_ineligible_until_success() {
    let dir = tempfile::tempdir().unwrap();
    let store = store(dir.path(), UnixMs(1)).await;
    let kernel = Arc::new(MockPlane::default());
    kernel.refuses.store(true, Ordering::Release);
    let eligibility = Eligibility::default();
    let mut faults = eligibility.subscribe();
    let running = tokio::spawn(programmer(&store, &kernel, &eligibility).run());
    let refused = faults.wait_for(|f| f.contains_key(&Fault::Kernel));
    tokio::time::timeout(TIMEOUT, refused).await.expect("ineligible").unwrap();
    assert!(kernel.reconciles.load(Ordering::Acquire) >= REFUSALS_MAX, "one refusal is not enough");
    let reason = eligibility.refusal().unwrap();
    assert!(reason.contains("planted"), "{reason}");
    assert!(allows_last_resort(&eligibility), "programmed sessions keep working");
    kernel.refuses.store(false, Ordering::Release);
    let accepted = faults.wait_for(|f| !f.contains_key(&Fault::Kernel));
    tokio::time::timeout(TIMEOUT, accepted).await.expect("eligible again").unwrap();
    running.abort();
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn firewall_is_reinstalled_when_a_schedule_starts() {
    const HOUR: UnixMs = UnixMs(60_000);
    let dir = tempfile::tempdir().unwrap();
    let store = store(dir.path(), UnixMs(HOUR.0 - 2_000)).await;
    let address = "127.0.0.1:1".parse().unwrap();
    store.initialize(BTreeMap::from([(NodeId(1), address)])).await.unwrap();
    let rule = serde_json::json!({ "config": { "firewall": {
        "schedules": { "s": { "time_ranges": "00:01-00:02" } },
        "rules": { "r": { "action": "block", "schedule": "s" } },
    } } });
    let running = DocumentOp::Put {
        collection: Collection::Config,
        key: DocKey::Named(RUNNING.to_owned()),
        value: rule.to_string().into_bytes(),
        expect: Expect::Absent,
    };
    let mut status = store.status();
    status.wait_for(|s| s.role == Role::Leader).await.unwrap();
    for command in
        [Command::Bootstrap(Box::new(bootstrap())), Command::Documents(vec![running].into())]
    {
        let reply = store.propose(command).await.unwrap().reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
    let kernel = Arc::new(MockPlane::default());
    let mut firewall_time = kernel.firewall_time.subscribe();
    let running = tokio::spawn(programmer(&store, &kernel, &Eligibility::default()).run());
    let reinstalled = firewall_time.wait_for(|at| *at >= HOUR);
    tokio::time::timeout(TIMEOUT, reinstalled).await.expect("firewall reinstalled").unwrap();
    running.abort();
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_forwards_only_with_all_of_its_firewall_rules() {
    let dir = tempfile::tempdir().unwrap();
    let store = store(dir.path(), UnixMs(1_000)).await;
    store.initialize(BTreeMap::from([(NodeId(1), "127.0.0.1:1".parse().unwrap())])).await.unwrap();
    store.status().wait_for(|s| s.role == Role::Leader).await.unwrap();
    store.propose(Command::Bootstrap(Box::new(bootstrap()))).await.unwrap().accepted().unwrap();
    let write = async |config: &str| {
        let running = DocumentOp::Put {
            collection: Collection::Config,
            key: DocKey::Named(RUNNING.to_owned()),
            value: format!(r#"{{"config":{config}}}"#).into_bytes(),
            expect: Expect::Any,
        };
        let written = store.propose(Command::Documents(vec![running].into())).await;
        written.unwrap().accepted().unwrap().revision
    };
    let unknown_in_rule = r#"{"firewall":{"rules":{"r":{"action":"block","mood":1}}}}"#;
    let unknown_elsewhere = r#"{"firewall":{"rules":{"r":{"action":"block"}}},"teleport":1}"#;
    write(unknown_in_rule).await;
    let (kernel, eligibility) = (Arc::new(MockPlane::default()), Eligibility::default());
    let programmer = programmer(&store, &kernel, &eligibility);
    let mut programmed = programmer.programmed.subscribe();
    let running = tokio::spawn(programmer.run());
    // configuration, whether the node gets its rules and may forward
    let rows = [
        (unknown_in_rule, false),
        (unknown_elsewhere, true),
        ("[[", false),
        (unknown_elsewhere, true),
    ];
    for (config, has_rules) in rows {
        kernel.firewall_time.send_replace(UnixMs(0));
        let revision = write(config).await;
        let reached = programmed.wait_for(|at| *at >= revision);
        tokio::time::timeout(TIMEOUT, reached).await.expect("programmed").unwrap();
        assert_eq!(*kernel.firewall_time.borrow() > UnixMs(0), has_rules, "{config}");
        assert_eq!(allows_last_resort(&eligibility), has_rules, "{config}");
    }
    running.abort();
    store.shutdown().await;
}

fn bootstrap() -> Bootstrap {
    Bootstrap {
        level: raft_store::LEVEL_SUPPORTED,
        cluster_id: ClusterId("test".into()),
        nodes: vec![Node {
            id: NodeId(1),
            name: "bng1".into(),
            role: NodeRole::Data,
            raft_addr: "127.0.0.1:1".parse().unwrap(),
            lease_addr: "127.0.0.1:2".parse().unwrap(),
            api_addr: "127.0.0.1:3".parse().unwrap(),
        }],
        groups: vec![],
        pools: vec![],
        subscribers: vec![],
        api_users: vec![ApiUser::new("admin", Secret::new("x"), ApiRole::admin())],
        jwt_secret: Secret::new("s"),
        cookie_key: [0; 32],
    }
}

fn allows_last_resort(eligibility: &Eligibility) -> bool {
    eligibility.subscribe().borrow().keys().copied().all(Fault::allows_last_resort)
}
