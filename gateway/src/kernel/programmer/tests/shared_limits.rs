//! Tests that the kernel's sessions follow the shared limits.

use super::*;
use config::Configuration;
use context::settings::document;
use model::{Attachment, Epoch, Group, MacAddr, Placement, Rate, Vlans};
use raft_store::{DocumentBatch, PppUp, SessionBatch, SessionOp};
use serde_json::{Value, json};

pub(super) const GROUP: GroupId = GroupId(1);

pub(super) async fn propose(store: &Store, command: Command) -> Revision {
    store.propose(command).await.unwrap().accepted().unwrap().revision
}

pub(super) async fn commit(store: &Store, config: Value) -> Revision {
    let plans = Configuration::check(&config).unwrap().plans_at(UnixMs(0));
    let put = document::put(Collection::Config, RUNNING, &json!({ "config": config }), Expect::Any);
    let batch = DocumentBatch { ops: vec![put], also: vec![Command::PutPlans(plans)] };
    propose(store, Command::Documents(batch)).await
}

/// Starts the session `u{n}` on the VLAN `n`.
async fn connect(store: &Store, n: u8) -> Revision {
    let (vlans, mac) = (Vlans { outer: n.into(), inner: 0 }, MacAddr([2, 0, 0, 0, 0, n]));
    let up = PppUp::new(Attachment { port: PortId(1), vlans, mac }, n.into(), format!("u{n}"));
    let (node, epoch, ops) = (NodeId(1), Epoch(1), vec![SessionOp::PppUp(up)]);
    propose(store, Command::Sessions(SessionBatch { group: GROUP, node, epoch, ops })).await
}

/// Returns a store with a group, and a pool that has the plan `gold`.
pub(super) async fn site(dir: &std::path::Path) -> Store {
    let store = store(dir, UnixMs(1_000)).await;
    store.initialize(BTreeMap::from([(NodeId(1), "127.0.0.1:1".parse().unwrap())])).await.unwrap();
    store.status().wait_for(|s| s.role == Role::Leader).await.unwrap();
    let group = Group {
        id: GROUP,
        name: "g".to_owned(),
        vrid: 1,
        core_address: [10, 0, 0, 1].into(),
        core_prefix_len: 24,
        preferred: Vec::new(),
        placement: Placement::default(),
        ac_name: "ac".to_owned(),
        served_hosts: None,
        services: vec![GroupService::Pppoe],
        owner: None,
        epoch: Epoch(0),
        revision: Revision(0),
    };
    let config = json!({
        "groups": { "g": { "vrid": 1, "core_address": "10.0.0.1/24", "ac_name": "ac", "services": ["pppoe"] } },
        "plans": { "gold": {} },
        "pools": { "p": {
            "group": "g", "service": "pppoe", "range": "100.64.0.2-100.64.0.9", "prefix_len": 24,
            "gateway": "100.64.0.1", "plan": "gold", "dns": ["10.0.0.53"],
        } },
    });
    let pool = Configuration::check(&config).unwrap().plan().unwrap().1.remove(0);
    let (groups, pools) = (vec![group], vec![Pool { group: GROUP, ..pool }]);
    propose(&store, Command::Bootstrap(Box::new(Bootstrap { groups, pools, ..bootstrap() }))).await;
    propose(&store, Command::Acquire { group: GROUP, node: NodeId(1), epoch: Epoch(1) }).await;
    store
}

/// Returns the VLAN and the limit of each entry that was written since the last call.
fn written(kernel: &MockPlane) -> Vec<String> {
    let (limits, entries) = (kernel.limits.borrow().clone(), kernel.entries.send_replace(vec![]));
    let text = |entry: &SessionEntry| {
        let name =
            |id| limits.iter().find(|(_, own)| **own == id).map_or("stale", |(name, _)| name);
        let Rate { down_bps, .. } = entry.guaranteed;
        format!("{} {} {down_bps}", entry.attachment.vlans, entry.limit.map_or("none", name))
    };
    entries.iter().map(text).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_rewrites_only_the_sessions_whose_limit_or_guarantee_changes() {
    let dir = tempfile::tempdir().unwrap();
    let (store, kernel) = (site(dir.path()).await, Arc::new(MockPlane::default()));
    commit(&store, json!({ "limits": { "a": { "vlans": "1-2" } } })).await;
    let first = connect(&store, 1).await;
    let ports = BTreeMap::from([("g".to_owned(), vec![PortId(1)])]);
    let programmer = Programmer { ports, ..programmer(&store, &kernel, &Eligibility::default()) };
    let mut programmed = programmer.programmed.subscribe();
    let running = tokio::spawn(programmer.run());
    let mut written_by = async |revision: Revision| {
        let reached = programmed.wait_for(|at| *at >= revision);
        tokio::time::timeout(TIMEOUT, reached).await.expect("programmed").unwrap();
        written(&kernel)
    };
    assert_eq!(written_by(first).await, ["1 a 0"], "at the start");
    assert_eq!(written_by(connect(&store, 2).await).await, ["2 a 0"]);
    let two = json!({ "a": { "vlans": "1-2" }, "b": { "usernames": ["u2"], "parent": "a" } });
    let exempt = json!({ "networks": ["192.0.2.7/24"] });
    let rows: [(Value, &[&str]); 5] = [
        (json!({ "limits": { "a": { "vlans": "1-2", "rate_down": "1G" } } }), &[]),
        (json!({ "limits": two }), &["2 b 0"]),
        (
            json!({ "limits": two, "plans": { "gold": { "guaranteed_down": "5k" } } }),
            &["1 a 5000", "2 b 5000"],
        ),
        (json!({ "limits": two }), &["1 a 0", "2 b 0"]),
        (json!({ "rate_exempt": exempt }), &["1 none 0", "2 none 0"]),
    ];
    for (config, want) in rows {
        assert_eq!(written_by(commit(&store, config.clone()).await).await, want, "{config}");
    }
    assert_eq!(*kernel.exempt.borrow(), ["192.0.2.0/24".parse().unwrap()]);
    running.abort();
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_the_feed_has_yet_to_deliver_is_not_moved() {
    let dir = tempfile::tempdir().unwrap();
    let (store, kernel) = (site(dir.path()).await, MockPlane::default());
    let programmed = connect(&store, 1).await;
    let mut limits = InstalledLimits::install(&kernel, &store.state()).unwrap();
    commit(&store, json!({ "limits": { "a": { "ports": ["port1"] } } })).await;
    connect(&store, 2).await;
    limits.update(&kernel, &store.state(), programmed).await.unwrap();
    assert_eq!(written(&kernel), ["1 a 0"]);
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_with_members_on_two_nodes_allows_each_node_half_of_its_rate() {
    let dir = tempfile::tempdir().unwrap();
    let (store, kernel) = (site(dir.path()).await, MockPlane::default());
    let limits = json!({
        "tower": { "rate_down": "900k" },
        "a": { "parent": "tower", "rate_down": "200k", "vlans": "1" },
        "b": { "parent": "tower", "vlans": "2" },
    });
    commit(&store, json!({ "limits": limits })).await;
    connect(&store, 1).await;

    // The second node exists only in this copy, because the store would need its vote.
    let mut state = State::clone(&store.state());
    let mut installed = InstalledLimits::install(&kernel, &state).unwrap();
    let (group, node) = (GroupId(2), NodeId(2));
    let address = "127.0.0.1:2".parse().unwrap();
    let other_node = Node {
        id: node,
        name: "n2".to_owned(),
        role: NodeRole::Data,
        raft_addr: address,
        lease_addr: address,
        api_addr: address,
    };
    let other_group = Group {
        id: group,
        name: "h".to_owned(),
        vrid: 2,
        core_address: [10, 0, 0, 2].into(),
        ..state.group(GROUP).unwrap().clone()
    };
    let other_pool = Pool {
        name: "q".to_owned(),
        group,
        range: "100.64.1.2-100.64.1.9".parse().unwrap(),
        gateway: [100, 64, 1, 1].into(),
        ..state.pool("p").unwrap().clone()
    };
    let (vlans, mac) = (Vlans { outer: 2, inner: 0 }, MacAddr([2, 0, 0, 0, 0, 2]));
    let up = PppUp::new(Attachment { port: PortId(1), vlans, mac }, 2, "u2".to_owned());
    let login = SessionBatch { group, node, epoch: Epoch(1), ops: vec![SessionOp::PppUp(up)] };
    let first = state.sessions().next().unwrap().id;
    let (whole, halved) = ([900_000, 200_000, 0], [450_000, 200_000, 0]);
    let rows = [
        (Command::PutNode(other_node), whole),
        (Command::PutGroup(other_group), whole),
        (Command::PutPool(other_pool), whole),
        (Command::Acquire { group, node, epoch: Epoch(1) }, whole),
        (Command::Sessions(login), halved),
        (Command::Acquire { group, node: NodeId(1), epoch: Epoch(2) }, whole),
        (Command::Acquire { group, node, epoch: Epoch(3) }, halved),
        (Command::Disconnect { session: first, reason: model::DownReason::AdminReset }, whole),
    ];
    for (n, (command, want)) in rows.into_iter().enumerate() {
        let entry = raft_store::Entry { at: state.time(), client: None, trace: None, command };
        let (reply, changes) = state.apply(Revision(state.applied().0 + 1), &entry);
        assert!(!matches!(reply, Reply::Refused(_)), "row {n}: {reply:?}");
        installed.follow_members(&kernel, changes.iter(), &state).unwrap();
        assert_eq!(*kernel.limit_rates.borrow(), want, "row {n}");
        InstalledLimits::install(&kernel, &state).unwrap();
        assert_eq!(*kernel.limit_rates.borrow(), want, "row {n}, after a restart");
    }
    store.shutdown().await;
}
