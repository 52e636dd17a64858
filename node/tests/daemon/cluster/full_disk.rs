//! Stores that fail on really full file systems: the quorum lease outlives them, and they recover without a restart.

use crate::support::trio::{TIMEOUT, Trio, eventually};
use context::clock;
use context::eligibility::Fault;
use context::node_config::Profile;
use gateway::member::Member;
use model::NodeId;
use raft_store::{Command, Remedy, RequestId};
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command as Process;
use std::sync::Arc;

const TEST: &str = "cluster::full_disk::nodes_with_full_disks_vote_forward_and_recover";
/// Set in the child process that has its own mount namespace.
const IN_NAMESPACE: &str = "TANDEM_TEST_MOUNTS";
/// More than the log preallocates.
const LARGE_ENTRY_BYTES: usize = 600 << 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_full_disks_vote_forward_and_recover() {
    let Some(dir) = std::env::var_os(IN_NAMESPACE) else { return run_in_namespace() };
    let dir = Path::new(&dir);
    for name in ["n1", "n2", "n3"] {
        std::fs::create_dir(dir.join(name)).unwrap();
        let mut mount = Process::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=96m", "tmpfs"]).arg(dir.join(name));
        assert!(mount.status().unwrap().success());
    }
    let mut trio = Trio::start(dir).await;
    let active = trio.wait_for_active("the group is served", |_| true).await;
    // Disks this small get a warning before anything fails.
    let problems = trio.client(0).diagnose().await.unwrap().data.problems;
    let warned = problems.iter().filter(|problem| problem.cause.ends_with("running out of space"));
    assert_eq!(warned.count(), 3, "{problems:?}");
    standby_and_witness_fail(&mut trio, active).await;
    active_node_fails(&trio, active).await;
}

/// Runs the test again in a private mount namespace, whose mounts end with the process.
fn run_in_namespace() {
    let unshare = || {
        let mut command = Process::new("unshare");
        command.args(["--mount", "--map-root-user"]);
        command
    };
    if !unshare().arg("true").status().is_ok_and(|status| status.success()) {
        return println!("SKIPPED: no mount namespace, so no disk was filled");
    }
    let dir = tempfile::tempdir().unwrap();
    let mut child = unshare();
    child.arg(std::env::current_exe().unwrap()).args(["--exact", TEST, "--nocapture"]);
    assert!(child.env(IN_NAMESPACE, dir.path()).status().unwrap().success());
    assert!(dir.path().join("n1").exists(), "the child ran no test");
}

async fn standby_and_witness_fail(trio: &mut Trio, active: NodeId) {
    let (standby, group) = (trio.standby_of(active), trio.group());
    let witness = trio.daemons[2].member.get().unwrap().context.me;
    // After a reopen, the standby rebuilds its state from a snapshot and the witness from the log alone.
    trio.member(standby).context.store.snapshot_and_purge().await.unwrap();
    write(trio.member(active), 0).await;
    for node in [standby, witness] {
        fill(trio.member(node));
    }
    eventually("the only healthy node leads", || trio.leader().filter(|l| *l == active)).await;
    let epoch = trio.member(active).context.store.state().group(group).unwrap().epoch;
    write_until_failed(trio, active, &[standby, witness]).await;

    let index = trio.members().position(|m| m.context.me == standby).unwrap();
    let deadline = clock::now() + TIMEOUT;
    let status = loop {
        let status = trio.client(index).cluster().await.unwrap().data;
        if status.nodes.iter().all(|node| node.reachable) {
            break status;
        }
        assert!(clock::now() < deadline, "a node does not respond: {status:?}");
    };
    for node in &status.nodes {
        let is_full = node.store_failure.as_ref().is_some_and(|why| why.contains("No space left"));
        assert_eq!(is_full, node.id != active, "{node:?}");
    }
    let health = trio.client(index).health().await.unwrap().data;
    assert!(!health.has_leader && health.warnings[0].contains("store has failed"), "{health:?}");

    let config = trio.crash(2).await;
    let crashed = clock::now();
    trio.restart(config).await;
    eventually("the witness starts on a full disk", || trio.daemons[2].member.get()).await;
    let promised =
        |node| trio.member(node).context.lease.status().borrow().has_promised(group, epoch);
    eventually("the witness votes", || promised(witness).then_some(())).await;
    assert!(clock::now() > crashed + Profile::Wan.lease_timing().lease, "older promises are over");
    eventually("the standby votes", || promised(standby).then_some(())).await;
    let open = || trio.member(active).context.lease.status().borrow().open.get(&group).copied();
    assert_eq!(eventually("the active node forwards", open).await, epoch);

    for node in [standby, witness] {
        make_room(trio.member(node));
    }
    all_replicate(trio, active).await;
    assert_eq!(trio.wait_for_active("the group is served", |_| true).await, active);
}

async fn active_node_fails(trio: &Trio, active: NodeId) {
    let (standby, group) = (trio.standby_of(active), trio.group());
    trio.set(standby, Fault::Interface, Some("eth1 is missing"));
    let epoch = trio.member(active).context.store.state().group(group).unwrap().epoch;
    fill(trio.member(active));
    write_until_failed(trio, standby, &[active]).await;
    let context = &trio.member(active).context;
    eventually("it is ineligible", || context.eligibility.has(Fault::Store).then_some(())).await;
    assert_eq!(context.lease.status().borrow().open.get(&group), Some(&epoch), "it forwards");

    // Even a last resort with a working store is better.
    trio.set(standby, Fault::Kernel, Some("its kernel refuses a session"));
    trio.set(standby, Fault::Interface, None);
    let next = &trio.member(standby).context;
    eventually("the standby serves", || next.lease.status().borrow().open.get(&group).copied())
        .await;
    eventually("it stops", || context.lease.status().borrow().open.is_empty().then_some(())).await;
    assert!(next.store.state().takeovers().next_back().unwrap().reason.unwrap().is_planned());

    make_room(trio.member(active));
    all_replicate(trio, standby).await;
    eventually("its store is no fault", || (!context.eligibility.has(Fault::Store)).then_some(()))
        .await;
}

fn fill(member: &Member) {
    let mut filler = std::fs::File::create(member.context.config.data_dir.join("filler")).unwrap();
    let error = std::io::copy(&mut std::io::repeat(1), &mut filler).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
}

fn make_room(member: &Member) {
    std::fs::remove_file(member.context.config.data_dir.join("filler")).unwrap();
}

/// Proposes an entry of about `bytes` that even a leader with a full disk accepts.
async fn write(member: &Arc<Member>, bytes: usize) -> bool {
    let (id, padding) = (RequestId::new(rand::random(), 1), Some("x".repeat(bytes)));
    let store = &member.context.store;
    store.propose_as(Command::Expire, id, padding, TIMEOUT / 200).await.is_ok()
}

async fn write_until_failed(trio: &Trio, through: NodeId, nodes: &[NodeId]) {
    let remedy = |node: &NodeId| trio.member(*node).context.store.failure().map(|f| f.remedy);
    let deadline = clock::now() + TIMEOUT;
    while !nodes.iter().all(|node| remedy(node) == Some(Remedy::Reopen)) {
        assert!(clock::now() < deadline, "the stores of {nodes:?} did not fail");
        write(trio.member(through), LARGE_ENTRY_BYTES).await;
    }
}

/// Waits until a new entry is committed and all nodes have applied it.
async fn all_replicate(trio: &Trio, through: NodeId) {
    let deadline = clock::now() + TIMEOUT;
    while !write(trio.member(through), 0).await {
        assert!(clock::now() < deadline, "nothing is committed");
    }
    let revision = trio.members().map(|m| m.context.store.state().applied()).max().unwrap();
    let is_current = |m: &Arc<Member>| {
        m.context.store.failure().is_none() && m.context.store.state().applied() >= revision
    };
    eventually("all replicate", || trio.members().all(is_current).then_some(())).await;
}
