//! Recovery from the loss of a disk, of the quorum or of all nodes, with real stores.

use crate::cluster::events::connect_pppoe;
use crate::support::trio::{Machine, Trio, client, config, eventually, join};
use api::types::operations::{RecoverRequest, RejoinRequest};
use api::types::{JoinTokenRequest, LoginRequest};
use gateway::member::Member;
use model::{Epoch, NodeRole, Revision, Secret, SessionId};
use node::daemon::DaemonError;
use raft_store::{Command, LEVEL_SUPPORTED, State};
use std::assert_matches;
use std::io::Write as _;
use std::sync::Arc;

pub(super) const KEY: &str =
    "tandem-backup-key-1:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

fn sessions(member: &Member) -> Vec<SessionId> {
    member.context.store.state().sessions().map(|s| s.id).collect()
}

async fn log_in(daemon: &node::daemon::Daemon) -> client::Client {
    let client = client(daemon, None);
    let login = LoginRequest { username: "admin".into(), password: Secret::new("test-password") };
    let token = client.login(&login).await.unwrap().data.access_token;
    client.with_token(token)
}

/// Waits until the node's fence for the group is open, and returns the epoch.
async fn wait_until_active(member: &Arc<Member>) -> Epoch {
    eventually("it serves the group", || {
        let open = member.context.lease.status().borrow().open.clone();
        open.into_values().next()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_restored_only_once_the_old_cluster_is_down() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let ids = connect_pppoe(&trio, 1..5).await;
    let before = trio.any().context.store.state();
    let old_epoch = before.group(trio.group()).unwrap().epoch;

    let mut download = trio.client(2).backup(Secret::new(KEY)).await.unwrap();
    let path = dir.path().join("backup");
    let mut file = std::fs::File::create(&path).unwrap();
    while let Some(chunk) = download.next().await.unwrap() {
        file.write_all(&chunk).unwrap();
    }
    assert!(download.info.revision >= before.applied());
    let text = std::fs::read(&path).unwrap();
    let contains = |secret: &[u8]| text.windows(secret.len()).any(|window| window == secret);
    let jwt = before.jwt_secret().unwrap().expose().as_bytes();
    assert!(
        !contains(jwt) && !contains(b"user1") && contains(download.info.cluster_id.0.as_bytes())
    );
    assert_eq!(trio.client(0).backup(Secret::new("x")).await.unwrap_err().code(), Some("invalid"));

    let fresh = Machine::start(config("n9", NodeRole::Data, dir.path())).await;
    let (c, token) = (client(&fresh.daemon, None), fresh.daemon.bootstrap.clone());
    let open = || std::fs::File::open(&path).unwrap();
    let refused = c.restore(open(), &Secret::new(KEY), false, &token).await.unwrap_err();
    assert!(refused.to_string().contains("still run"), "{refused}");
    let wrong = Secret::new(KEY.replace("00", "11"));
    let refused = c.restore(open(), &wrong, true, &token).await.unwrap_err();
    assert_eq!(refused.code(), Some("invalid"), "{refused}");

    for _ in 0..3 {
        trio.crash(0).await;
    }
    let created = c.restore(open(), &Secret::new(KEY), false, &token).await.unwrap().data;
    assert_eq!((created.sessions, &created.former_id), (4, &download.info.cluster_id));
    assert_ne!(created.cluster_id, created.former_id);
    let member = fresh.daemon.member.get().unwrap();
    assert_eq!(sessions(member), ids);
    assert!(wait_until_active(member).await.0 > old_epoch.0 + State::RECOVERY_OFFSET);
    log_in(&fresh.daemon).await.cluster().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_survivor_recovers_and_returning_nodes_stay_out_of_service() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let ids = connect_pppoe(&trio, 1..5).await;
    let group = trio.group();
    let old_epoch = trio.any().context.store.state().group(group).unwrap().epoch;
    let cluster_id = trio.any().identity.cluster_id.clone();
    let context = trio.daemons[0].bootstrap.clone();
    let recover = RecoverRequest { cluster_id, up_to: None };
    let refused = trio.client(0).recover(&recover, &context).await.unwrap_err();
    assert!(refused.to_string().contains("has a quorum"), "{refused}");

    // The survivor must have all sessions, and a follower applies them slightly later.
    eventually("the survivor has all sessions", || (sessions(trio.any()) == ids).then_some(()))
        .await;
    let other = trio.crash(1).await;
    trio.crash(1).await;
    let wrong = RecoverRequest { cluster_id: model::ClusterId("another".into()), up_to: None };
    assert_eq!(trio.client(0).recover(&wrong, &context).await.unwrap_err().code(), Some("invalid"));
    let wrong_token = Secret::new("guess");
    let refused = trio.client(0).recover(&recover, &wrong_token).await.unwrap_err();
    assert_eq!(refused.code(), Some("unauthorized"));
    let done = trio.client(0).recover(&recover, &context).await.unwrap().data;
    assert_eq!(done.lost, ["n2", "n3"]);
    let ended = trio.machine(0).ended().await;
    assert_matches!(ended, Err(DaemonError::Restart(_)));
    let survivor = trio.crash(0).await;
    trio.restart(survivor).await;
    let member = eventually("it is a member again", || trio.daemons[0].member.get().cloned()).await;
    assert_eq!(sessions(&member), ids);
    assert!(wait_until_active(&member).await.0 > old_epoch.0 + State::RECOVERY_OFFSET);
    let admin = log_in(&trio.daemons[0]).await;
    let nodes = admin.members().await.unwrap().data.members;
    assert_eq!(nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>(), ["n1"]);

    // A lost node returns with its old disk, learns from the survivor that it was removed, and goes out of service.
    trio.restart(other).await;
    let ended = trio.machine(1).ended().await;
    assert_matches!(ended, Err(DaemonError::Restart(_)));
    let other = trio.crash(1).await;
    trio.restart(other).await;
    eventually("it is out of service", || trio.daemons[1].out_of_service()).await;
    assert!(trio.daemons[1].member.get().is_none());

    // It rejoins with one command, and votes once a new node has joined too.
    let context = trio.daemons[1].bootstrap.clone();
    let refused = trio.client(1).recover(&recover, &context).await.unwrap_err();
    assert!(refused.to_string().contains("still running"), "only its last resort: {refused}");
    let garbled = RejoinRequest { token: Some(Secret::new("not a token")) };
    assert_eq!(
        trio.client(1).rejoin(&garbled, &context).await.unwrap_err().code(),
        Some("invalid")
    );
    trio.client(1).rejoin(&RejoinRequest { token: None }, &context).await.unwrap();
    assert!(trio.daemons[1].config.data_dir.join("raft.old").is_dir());
    let membership = || member.context.store.status().borrow().membership.clone();
    eventually("it replicates", || (membership().learners.len() == 1).then_some(())).await;
    let fresh = Machine::start(config("n5", NodeRole::Witness, dir.path())).await;
    join(&admin, &fresh).await;
    let all_vote = || membership().voters.iter().map(|set| set.len()).eq([3]);
    eventually("all three vote", || all_vote().then_some(())).await;
    eventually("it has the sessions", || {
        (sessions(fresh.daemon.member.get()?) == ids).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_stops_at_an_entry_at_each_start_is_recovered_up_to_the_one_before() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let ids = connect_pppoe(&trio, 1..5).await;
    let cluster_id = trio.any().identity.cluster_id.clone();
    // No node can apply this entry.
    let store = trio.any().context.store.clone();
    tokio::spawn(
        async move { store.propose(Command::RaiseLevel { level: LEVEL_SUPPORTED + 1 }).await },
    );
    let failed = eventually("a store fails", || {
        trio.daemons.iter().position(|daemon| {
            daemon.member.get().is_some_and(|m| m.context.store.fatal().borrow().is_some())
        })
    })
    .await;
    let survivor = trio.crash(failed).await;
    trio.restart(survivor).await;
    let reason = eventually("it is out of service", || trio.daemons[2].out_of_service()).await;
    let advised = reason.split_once("--up-to ").and_then(|(_, rest)| rest.split_once('`'));
    let good = Revision(advised.expect(&reason).0.parse().unwrap());

    let token = trio.daemons[2].bootstrap.clone();
    let request = |up_to| RecoverRequest { cluster_id: cluster_id.clone(), up_to };
    for (up_to, part) in [(None, "--up-to"), (Some(good), "still running")] {
        let refused = trio.client(2).recover(&request(up_to), &token).await.unwrap_err();
        assert!(refused.to_string().contains(part), "{up_to:?}: {refused}");
    }
    trio.crash(0).await;
    trio.crash(0).await;
    let done = trio.client(0).recover(&request(Some(good)), &token).await.unwrap().data;
    assert_eq!((done.revision, done.lost.len()), (good, 2));
    let ended = trio.machine(0).ended().await;
    assert_matches!(ended, Err(DaemonError::Restart(_)));
    let survivor = trio.crash(0).await;
    trio.restart(survivor).await;
    let member = eventually("it is a member again", || trio.daemons[0].member.get().cloned()).await;
    assert_eq!(sessions(&member), ids);
    eventually("it leads", || member.context.store.has_leader().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_damaged_store_rejoins_under_a_new_id() {
    rejoin_after_damage(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_damaged_store_rejoins_with_a_token() {
    rejoin_after_damage(true).await;
}

async fn rejoin_after_damage(has_token: bool) {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    let ids = connect_pppoe(&trio, 1..5).await;
    let (first, old) = (trio.any().clone(), trio.daemons[1].member.get().unwrap().context.me);
    let context = trio.daemons[1].bootstrap.clone();
    let healthy = trio.client(1).rejoin(&RejoinRequest::default(), &context).await.unwrap_err();
    assert!(healthy.to_string().contains("does not need to rejoin"), "{healthy}");

    let damaged = trio.crash(1).await;
    // Delete the record of the votes and entries that this node has acknowledged.
    std::fs::remove_file(damaged.data_dir.join("raft/mark")).unwrap();
    trio.restart(damaged).await;
    let reason = eventually("it is out of service", || trio.daemons[2].out_of_service()).await;
    assert!(reason.contains("cannot be trusted"), "{reason}");
    let health = trio.client(2).health().await.unwrap().data;
    assert!(health.initialised && !health.has_leader);
    assert_eq!(trio.client(2).cluster().await.unwrap_err().code(), Some("out_of_service"));

    let mut request = RejoinRequest::default();
    if has_token {
        let replace = JoinTokenRequest {
            name: Some("n2".to_owned()),
            replace: true,
            ..JoinTokenRequest::default()
        };
        request.token = Some(trio.client(0).join_token(&replace).await.unwrap().data.token);
    }
    let joined = trio.client(2).rejoin(&request, &context).await.unwrap().data;
    assert_ne!(joined.node_id, old);
    trio.all_vote().await;
    let state = first.context.store.state();
    assert!(state.is_retired(old) && state.node(joined.node_id).is_some_and(|n| n.name == "n2"));
    let back = trio.daemons[2].member.get().unwrap();
    eventually("it has the sessions", || (sessions(back) == ids).then_some(())).await;
}
