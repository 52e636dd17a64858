//! Opens stores written by earlier releases; see `tests/stored/README.md`.

use crate::support::{Cluster, TIMEOUT, copy, has, put};
use model::{ClusterId, Collection, DownReason, Epoch, GroupId, NodeId, Rate, SessionKind};
use raft_store::{
    ClusterCa, DayUsage, LEVEL_OLDEST, LEVEL_SUPPORTED, OpenError, Reply, RequestId, State,
};
use sha2::{Digest as _, Sha256};
use std::assert_matches;
use std::fs::Permissions;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use tokio::time::timeout;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored").join(name)
}

/// Returns a stopped single-node cluster whose store is a copy of the named fixture.
fn cluster_from(name: &str, id: &str, node: NodeId) -> Cluster {
    let mut cluster = Cluster::planned(0);
    cluster.id = ClusterId(id.to_owned());
    cluster.ca = ClusterCa::generate(&cluster.id).unwrap();
    cluster.add_address(node);
    let (dir, key) = (cluster.data_dir(node), cluster.key_file(node));
    copy(&fixture(name), &dir);
    std::fs::rename(dir.join("storage.key"), &key).unwrap();
    std::fs::set_permissions(&key, Permissions::from_mode(0o600)).unwrap();
    cluster
}

/// Hashes all snapshot records except the meta record, whose revision changes with every election.
fn records_sha256(state: &State) -> String {
    const META: u32 = 1;
    let mut hash = Sha256::new();
    let sections = state.sections().filter(|section| section.kind != META);
    sections.flat_map(|section| section.records).for_each(|record| hash.update(record));
    hex::encode(hash.finalize())
}

/// Checks the groups, pools and running sessions of the `segments` fixture.
fn assert_sessions(state: &State) {
    let group = state.group_by_name("east").unwrap();
    assert_eq!((group.owner, group.epoch), (Some(NodeId(1)), Epoch(1)));
    let pools: Vec<_> = state.pools().map(|p| format!("{} {}", p.name, p.range)).collect();
    assert_eq!(pools, ["dhcp 100.64.1.10-100.64.1.99", "ppp 100.64.0.10-100.64.0.99"]);
    let sessions: Vec<_> = state.sessions().map(|s| (&*s.username, s.address.octets())).collect();
    let want = [
        ("alice", [100, 64, 0, 10]),
        ("02:00:00:00:00:03", [100, 64, 1, 10]),
        ("carol", [100, 64, 0, 12]),
        ("02:00:00:00:00:05", [100, 64, 1, 11]),
    ];
    assert_eq!(sessions, want);
    let hostnames = state.sessions().filter_map(|session| match &session.kind {
        SessionKind::Dhcp(lease) => Some(&*lease.hostname),
        SessionKind::Ppp(_) | SessionKind::Static(_) => None,
    });
    assert_eq!(hostnames.collect::<Vec<_>>(), ["laptop", "printer"]);

    let alice = state.session_by_pppoe(GroupId(1), 1).unwrap();
    assert_eq!(alice.username, "alice");
    assert_eq!(alice.effective.rate, Rate { down_bps: 50_000_000, up_bps: 10_000_000 });
    assert_eq!(alice.authorisation.as_ref().unwrap().identity.nas_port, Some(7));
    assert_eq!(state.session_by_nat(Ipv4Addr::new(198, 51, 100, 2), 30_720), Some(alice));
    assert_eq!(state.nat_usage("ppp").unwrap().used, 2);
    assert_eq!(state.session_by_ipv6("2001:db8:7000:3ff::1".parse().unwrap()), Some(alice));
    assert!(alice.ipv6.as_ref().unwrap().link.is_some());
}

/// Checks the usage, history and documents of the `segments` fixture.
fn assert_records(state: &State) {
    let usage = |name| -> Vec<_> {
        let row = |day: &DayUsage| (day.day, day.octets_up, day.octets_down);
        state.usage_of(name).iter().map(row).collect()
    };
    assert_eq!(usage("alice"), [(20_254, 1_000, 20_000), (20_255, 500, 6_000)]);
    assert_eq!(usage("bob"), [(20_254, 300, 4_000)]);
    let ended = state.past_sessions_of("bob").next().unwrap();
    assert_eq!((ended.reason, ended.octets_down), (DownReason::LostCarrier, 4_000));
    let mut holders = state.nat_history(Ipv4Addr::new(198, 51, 100, 1), Some(57_344), None);
    assert_eq!(holders.next().unwrap().username, "bob");
    assert_eq!(state.accounting_len(), 1, "alice's Start is still queued");

    assert_eq!(state.subscriber("dave").unwrap().password.expose(), "pw");
    assert_eq!(state.reply_to(RequestId::new(7, 1)).as_deref(), Some(&Reply::Done));
    for (key, value) in [("before", r#"{"in":"snapshot"}"#), ("after", r#"{"in":"log"}"#)] {
        assert_eq!(&*state.document(Collection::Setting, key).unwrap().value, value.as_bytes());
    }
}

/// Checks the sessions, customers and plan of the `daemon` fixture.
fn assert_daemon(state: &State) {
    let names: Vec<_> = state.sessions().map(|session| &*session.username).collect();
    assert_eq!(names, ["user0@dev", "02:00:00:00:00:01", "02:00:00:00:00:03"]);
    let first = state.session_by_nat(Ipv4Addr::new(198, 51, 100, 2), 25_600).unwrap();
    assert_eq!(first.effective.rate, Rate { down_bps: 150_000_000, up_bps: 20_000_000 });
    assert_eq!(Vec::from_iter(first.routes().map(|net| net.to_string())), ["192.0.2.64/28"]);
    assert_eq!(state.session_by_ipv6("2001:db8:17c:aca9::1".parse().unwrap()), Some(first));
    assert_eq!(state.past_sessions_of("user2@dev").count(), 1);
    assert_eq!(state.subscriber("carol").unwrap().password.expose(), "pw");
}

/// Checks the sessions, customers and webhook of the `daemon-0.4` fixture.
fn assert_daemon_0_4(state: &State) {
    let names: Vec<_> = state.sessions().map(|session| &*session.username).collect();
    assert_eq!(names, ["user0@dev", "02:00:00:00:00:01", "02:00:00:00:00:03"]);
    let first = state.sessions().next().unwrap();
    assert_eq!(first.effective.rate, Rate { down_bps: 150_000_000, up_bps: 20_000_000 });
    assert_eq!(state.past_sessions_of("user2@dev").count(), 1);
    for name in ["alice", "carol"] {
        assert_eq!(state.subscriber(name).unwrap().password.expose(), "pw");
    }
    assert!(state.document(Collection::Webhook, "799c463c").is_some());
}

/// Checks the `daemon-0.5` fixture, above all the fields of level 14.
fn assert_daemon_0_5(state: &State) {
    let rates = Vec::from_iter(state.sessions().map(|s| (&*s.username, s.effective.rate.down_bps)));
    let want =
        [("user0@dev", 150_000_000), ("02:00:00:00:00:01", 30_000_000), ("02:00:00:00:00:03", 0)];
    assert_eq!(rates, want);
    assert_eq!(state.past_sessions_of("user2@dev").count(), 1);

    let served = state.group_by_name("dev").unwrap().served_hosts.as_ref().unwrap();
    assert_eq!(served.percent, 100);
    let dhcp = state.pools().find(|pool| pool.name == "dhcp").unwrap();
    assert!(dhcp.options.is_beside);
    assert_eq!(dhcp.options.first_packet, Some(model::FirstPacketLogin::Dhcp));

    assert_eq!(state.subscriber("alice").unwrap().street_address, "1 Example Road");
    assert_eq!(state.subscriber("carol").unwrap().email, "carol@example.net");
    let issuers = Vec::from_iter(state.join_tokens().map(|(_, token)| token.issuer.as_deref()));
    assert_eq!(issuers, [Some("admin")], "one of the two tokens is revoked");
}

/// Checks that a fixture opens with the state that its writer had, and keeps it across a write and a restart.
async fn assert_opens(name: &str, id: &str, node: NodeId, assert_contents: fn(&State)) {
    let mut cluster = cluster_from(name, id, node);
    let written = std::fs::read_to_string(fixture(&format!("{name}.sha256"))).unwrap();
    for is_restart in [false, true] {
        cluster.start(node).await;
        cluster.leader().await;
        let store = cluster.store(node.0);
        store.read_index().await.unwrap();
        let state = store.state();
        assert_eq!(state.check_invariants(), Ok(()));
        assert_contents(&state);
        assert_eq!(has(store, "new"), is_restart);
        if is_restart {
            assert!(state.level() >= LEVEL_OLDEST, "raised before the write");
            // The store of the latest release accepts writes at its own level, and is raised in the background.
            let mut applied = store.applied();
            let raised = applied.wait_for(|_| store.state().level() == LEVEL_SUPPORTED);
            timeout(TIMEOUT, raised).await.expect("the level is raised").unwrap();
        } else {
            assert_eq!(
                records_sha256(&state),
                written.trim(),
                "the state differs from the writer's"
            );
        }
        assert_eq!(store.propose(put("new")).await.unwrap().reply, Reply::Done);
        cluster.stop(node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_release_0_2_opens_with_all_its_data_and_accepts_writes() {
    assert_opens("segments", "lab", NodeId(1), |state| {
        assert_sessions(state);
        assert_records(state);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_release_0_3_opens_with_all_its_data_and_accepts_writes() {
    assert_opens("daemon", "dev-22355830", NodeId(1_048_592), assert_daemon).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_release_0_4_opens_with_all_its_data_and_accepts_writes() {
    assert_opens("daemon-0.4", "dev-c885d850", NodeId(1_048_594), assert_daemon_0_4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_of_release_0_5_opens_with_all_its_data_and_accepts_writes() {
    assert_opens("daemon-0.5", "dev-7c984bc9", NodeId(1_048_597), assert_daemon_0_5).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sled_store_is_migrated_and_accepts_writes() {
    let node = NodeId(1);
    let mut cluster = cluster_from("sled", "lab", node);
    let dir = cluster.data_dir(node);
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
    assert_matches!(missing, OpenError::StoreMissing { .. });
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
