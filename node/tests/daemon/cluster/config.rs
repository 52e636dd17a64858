//! The configuration of a cluster that loses nodes.

use crate::support::call::ann;
use crate::support::trio::{Machine, Trio, config, eventually, init_request};
use api::types::config::{CommitRequest, CommitResponse, SetRequest};
use api::types::history::ArmRequest;
use api::types::{FieldError, InitRequest};
use api::{ApiError, Client, ClientError};
use gateway::clock;
use gateway::member::Member;
use gateway::peer::Request;
use gateway::settings::settings;
use management::config::Amendment;
use management::process::Membership as _;
use model::{Collection, NodeRole};
use serde_json::{Value, json};
use server::http::extract::OptionalBody;
use server::operations::confirm::open_window;
use std::sync::Arc;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_window_ends_in_time_though_the_leader_dies_in_it() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    trio.served_by("the group is served", |_| true).await;
    let name = |member: &Arc<Member>| settings(&member.local.store.state()).system.name;
    let request = ArmRequest { timeout_secs: 10, description: "new cable".into() };
    open_window(ann(), trio.api(0), OptionalBody(request.clone())).await.unwrap();
    change(&trio.client(1), "system.name", "lost").await.unwrap();
    let again = open_window(ann(), trio.api(2), OptionalBody(request)).await;
    assert!(again.is_err_and(|e| e.to_string().contains("wait for their confirmation")));
    eventually("all have the change", || trio.members().all(|m| name(m) == "lost").then_some(()))
        .await;

    let leader = eventually("somebody leads", || trio.leader()).await;
    trio.member(leader).local.store.clone().shutdown().await;
    let rest: Vec<_> = trio.members().filter(|m| m.local.me != leader).collect();
    eventually("it went back on the others", || {
        rest.iter().all(|member| name(member).is_empty()).then_some(())
    })
    .await;
    let state = rest[0].local.store.state();
    // The first tree, the change, and the way back.
    assert_eq!(state.document_count(Collection::ConfigArchive), 3);
    assert!(state.document(Collection::Config, "confirm").is_none(), "nothing waits any more");
}

/// Commits one value, as soon as somebody leads.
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
async fn a_commit_names_the_data_node_that_cannot_be_asked_and_it_follows_later() {
    let dir = tempfile::tempdir().unwrap();
    let mut trio = Trio::start(dir.path()).await;
    trio.served_by("the group is served", |_| true).await;
    let all = change(&trio.client(0), "system.name", "all").await.unwrap();
    assert_eq!(all.unchecked, [] as [&str; 0]);

    let config = trio.crash(1).await;
    let node = trio.client(0);
    let refused = change(&node, "pools.p.gateway", "nowhere").await.unwrap_err();
    assert_eq!(refused.code(), Some("invalid"), "the others still look: {refused}");
    node.config_discard().await.unwrap();
    let done = change(&node, "system.name", "one less").await.unwrap();
    assert_eq!(done.unchecked, ["n2"]);

    trio.start_again(config).await;
    eventually("the node that was away has the change", || {
        let member = trio.daemons.last()?.member.get()?;
        (settings(&member.local.store.state()).system.name == "one less").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_told_the_changes_alone_judges_them_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let trio = Trio::start(dir.path()).await;
    trio.served_by("the group is served", |_| true).await;
    let version = change(&trio.client(0), "system.name", "all").await.unwrap().version;
    let mut members = trio.members();
    let (asking, other) = (&members.next().unwrap().local, &members.next().unwrap().local);
    let ask = async |name: Value, version: u64| -> Option<Vec<FieldError>> {
        let changes = json!([Amendment::put(&["system", "name"], &name).unwrap()]);
        let revision = asking.store.state().applied();
        let request = Request::TryChanges { changes, version, revision };
        asking.ask(other.me, &request, Duration::from_secs(30)).await.unwrap()
    };
    assert_eq!(ask(json!("some"), version).await, Some(vec![]));
    let errors = ask(json!(1), version).await.unwrap();
    assert_eq!(errors[0].path, "system.name");
    assert_eq!(ask(json!("some"), version - 1).await, None, "something else runs there");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_begins_with_its_whole_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let machine = Machine::start(config("n1", NodeRole::Data, dir.path())).await;
    let group = json!({
        "vrid": 1, "core_address": "10.0.0.1/24", "ac_name": "test", "services": ["pppoe"], "preempt": true,
    });
    let found = async |sections: Value| {
        let mut tree = json!({"groups": {"g": group}, "system": {"name": "south"}});
        tree.as_object_mut().unwrap().extend(sections.as_object().unwrap().clone());
        let request =
            InitRequest { config: Some(tree), groups: vec![], pools: vec![], ..init_request() };
        let (daemon, plan) = (machine.daemon.clone(), request.plan().unwrap());
        machine.run(async move { daemon.init(plan).await }).await
    };
    // Known only once there is a cluster, and no reason to have half of one.
    let refused =
        found(json!({"nodes": {"nobody": {"interfaces": {"eth7": {"mtu": 1500}}}}})).await;
    let Err(ApiError::Invalid { errors }) = refused else { panic!("{refused:?}") };
    assert!(errors[0].path.starts_with("config.nodes.nobody"), "{errors:?}");

    found(json!({"pppoe": {"lcp_echo_interval": 7}})).await.unwrap();
    let state = machine.daemon.member.get().unwrap().local.store.state();
    let running = settings(&state);
    assert_eq!((running.system.name.as_str(), running.pppoe.lcp_echo_interval), ("south", 7));
    assert!(state.groups().all(|group| group.placement.preempt));
    assert_eq!(state.document_count(Collection::ConfigArchive), 1);
}
