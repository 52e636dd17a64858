//! Configuration commits while nodes fail.

use crate::support::call::admin_caller;
use crate::support::trio::{Machine, Trio, config, eventually, init_request};
use api::ApiError;
use api::types::config::{CommitRequest, CommitResponse, SetRequest};
use api::types::history::ArmRequest;
use api::types::{FieldError, InitRequest};
use client::{Client, ClientError};
use context::clock;
use context::peer::request;
use context::settings::settings;
use gateway::member::Member;
use management::config::Amendment;
use management::system::process::Membership as _;
use model::{Collection, NodeRole};
use serde_json::{Value, json};
use server::http::extract::OptionalBody;
use server::operations::confirm::open_window;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_confirm_window_rolls_back_although_the_leader_dies() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    trio.wait_for_active("the group is served", |_| true).await;
    let name = |member: &Arc<Member>| settings(&member.context.store.state()).system.name;
    let request = ArmRequest { timeout_secs: 10, description: "new cable".into() };
    open_window(admin_caller(), trio.api(0), OptionalBody(request.clone())).await.unwrap();
    change(&trio.client(1), "system.name", "lost").await.unwrap();
    let again = open_window(admin_caller(), trio.api(2), OptionalBody(request)).await;
    assert!(again.is_err_and(|e| e.to_string().contains("awaiting confirmation")));
    eventually("all have the change", || trio.members().all(|m| name(m) == "lost").then_some(()))
        .await;

    let leader = eventually("there is a leader", || trio.leader()).await;
    trio.member(leader).context.store.clone().shutdown().await;
    let rest: Vec<_> = trio.members().filter(|m| m.context.me != leader).collect();
    eventually("the other nodes roll back", || {
        rest.iter().all(|member| name(member).is_empty()).then_some(())
    })
    .await;
    let state = rest[0].context.store.state();
    // The initial version, the change and the rollback.
    assert_eq!(state.document_count(Collection::ConfigArchive), 3);
    assert!(
        state.document(Collection::Config, "confirm").is_none(),
        "no commit awaits confirmation"
    );
}

/// Commits one value, retrying until there is a leader.
async fn change(node: &Client, path: &str, value: &str) -> Result<CommitResponse, ClientError> {
    let set = SetRequest { path: path.into(), value: json!(value) };
    let commit = async || {
        node.config_set(&set).await?;
        node.config_commit(&CommitRequest::default()).await
    };
    loop {
        match commit().await {
            Err(refused) if refused.code() == Some("no_leader") => {
                clock::until(Some(clock::now() + Duration::from_millis(20))).await;
            }
            done => return done.map(|done| done.data),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_reports_an_unreachable_data_node_which_applies_it_later() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    trio.wait_for_active("the group is served", |_| true).await;
    let all = change(&trio.client(0), "system.name", "all").await.unwrap();
    assert_eq!(all.unchecked, [] as [&str; 0]);

    let config = trio.crash(1).await;
    let node = trio.client(0);
    let refused = change(&node, "pools.p.gateway", "nowhere").await.unwrap_err();
    assert_eq!(refused.code(), Some("invalid"), "the other nodes still validate: {refused}");
    node.config_discard().await.unwrap();
    let done = change(&node, "system.name", "one less").await.unwrap();
    assert_eq!(done.unchecked, ["n2"]);

    trio.restart(config).await;
    eventually("the restarted node has the change", || {
        let member = trio.daemons.last()?.member.get()?;
        (settings(&member.context.store.state()).system.name == "one less").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_validates_a_list_of_changes_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    trio.wait_for_active("the group is served", |_| true).await;
    let version = change(&trio.client(0), "system.name", "all").await.unwrap().version;
    let mut members = trio.members();
    let (sender, other) = (&members.next().unwrap().context, &members.next().unwrap().context);
    let validate = async |name: Value, version: u64| -> Option<Vec<FieldError>> {
        let changes = json!([Amendment::put(&["system", "name"], &name).unwrap()]);
        let revision = sender.store.state().applied();
        let request = request::TryChanges { changes, version, revision };
        sender.request(other.me, &request, Duration::from_secs(30)).await.unwrap()
    };
    assert_eq!(validate(json!("some"), version).await, Some(vec![]));
    let errors = validate(json!(1), version).await.unwrap();
    assert_eq!(errors[0].path, "system.name");
    assert_eq!(validate(json!("some"), version - 1).await, None, "the peer runs another version");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_bootstrapped_with_a_full_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let machine = Machine::start(config("n1", NodeRole::Data, dir.path())).await;
    let group = json!({
        "vrid": 1, "core_address": "10.0.0.1/24", "ac_name": "test", "services": ["pppoe"], "preempt": true,
    });
    let bootstrap = async |sections: Value| {
        let mut tree = json!({"groups": {"g": group}, "system": {"name": "south"}});
        tree.as_object_mut().unwrap().extend(sections.as_object().unwrap().clone());
        let request =
            InitRequest { config: Some(tree), groups: vec![], pools: vec![], ..init_request() };
        let (daemon, plan) = (machine.daemon.clone(), request.plan().unwrap());
        machine.run(async move { daemon.init(plan).await }).await
    };
    // This error is detected only against the cluster state, and must not leave a half-created cluster.
    let refused =
        bootstrap(json!({"nodes": {"nobody": {"interfaces": {"eth7": {"mtu": 1500}}}}})).await;
    let Err(ApiError::Invalid { errors }) = refused else { panic!("{refused:?}") };
    assert!(errors[0].path.starts_with("config.nodes.nobody"), "{errors:?}");

    bootstrap(json!({"pppoe": {"lcp_echo_interval": 7}})).await.unwrap();
    let state = machine.daemon.member.get().unwrap().context.store.state();
    let running = settings(&state);
    assert_eq!((running.system.name.as_str(), running.pppoe.lcp_echo_interval), ("south", 7));
    assert!(state.groups().all(|group| group.placement.preempt));
    assert_eq!(state.document_count(Collection::ConfigArchive), 1);
}
