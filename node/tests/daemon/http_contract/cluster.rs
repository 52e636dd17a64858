//! Cluster bootstrap and join, member operations, and behaviour without a leader.

use crate::http_contract::client::dead_url;
use crate::http_contract::https::HttpsClient;
use crate::support::ports::free;
use crate::support::trio::{Machine, client, config, eventually, init_request, join};
use api::JoinTicket;
use api::types::{
    AdmitRequest, FailoverRequest, InitRequest, JoinTokenRequest, LoginRequest, UserCreate,
};
use client::{Client, ClientConfig, ClientError, TlsTrust};
use context::clock;
use context::node_config::{Config, Profile};
use futures::future::join_all;
use management::system::process::Membership as _;
use model::{NodeRole, Secret};
use serde_json::{Value, json};
use std::assert_matches;
use std::path::Path;
use std::time::Duration;

const INIT: &str = include_str!("../../../../api/tests/support/init.json");
const NONE: Value = Value::Null;

fn url(machine: &Machine) -> String {
    format!("https://{}", machine.daemon.config.api_addr)
}

/// Returns a client with the node's bootstrap token, which proves access to its data directory.
fn bootstrap_client(machine: &Machine) -> HttpsClient {
    HttpsClient::at(&url(machine), machine.daemon.bootstrap.expose())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_cluster_accepts_only_init_or_join() {
    let dir = tempfile::tempdir().unwrap();
    let mut config_of_first = config("bng1", NodeRole::Data, dir.path());
    config_of_first.dataplane.as_mut().unwrap().access[0].group = "south".into();
    let first = Machine::start(config_of_first).await;
    let local = bootstrap_client(&first);
    assert_eq!(local.data("GET", "health", &NONE).await["status"], "uninitialised");
    let login = r#"{"username":"ann","password":"correct horse"}"#;
    for (method, path, body) in [("GET", "groups", ""), ("POST", "auth/login", login)] {
        let refused = local.call(method, path, body).await;
        assert_eq!(refused.refusal().1, "not_initialised", "{path}");
        assert_eq!(refused.status, 503, "{path}");
    }
    for wrong in ["", "guess"] {
        let refused = HttpsClient::at(&url(&first), wrong).call("POST", "cluster/init", INIT).await;
        assert_eq!(refused.refusal().1, "unauthorized", "{wrong:?}");
    }
    let mut wrong: Value = serde_json::from_str(INIT).unwrap();
    (wrong["groups"][0]["vrid"], wrong["pools"][1]["gateway"]) = (json!(0), json!("nowhere"));
    let refused = local.call("POST", "cluster/init", &wrong.to_string()).await;
    assert_eq!(refused.refusal().1, "invalid");
    let path = |n: usize| refused.body["errors"][n]["path"].as_str();
    assert_eq!(
        [path(0), path(1), path(2)],
        [Some("groups[0].vrid"), Some("pools[1].gateway"), None]
    );
    wrong["groups"][0]["vrrid"] = json!(1);
    let refused = local.call("POST", "cluster/init", &wrong.to_string()).await;
    assert_eq!(refused.body["errors"][0]["path"], "groups[0].vrrid");

    // Init goes only to the first URL and never falls back to another node.
    let init: InitRequest = serde_json::from_str(INIT).unwrap();
    let settings = ClientConfig {
        urls: vec![dead_url().await, url(&first)],
        token: None,
        trust: TlsTrust::Insecure,
        timeout: Duration::from_secs(30),
    };
    let lost = Client::new(settings).unwrap().cluster_init(&init, &first.daemon.bootstrap).await;
    assert_matches!(lost, Err(ClientError::Unreachable { .. }));

    // An init request can carry many subscribers, so its size limit is higher.
    let large = format!("{INIT}{}", " ".repeat(3_000_000));
    let created = local.call("POST", "cluster/init", &large).await;
    assert_eq!(created.body["data"]["node_id"], 1, "{}", created.body);
    assert_eq!(local.call("POST", "cluster/init", INIT).await.refusal().1, "already_initialised");

    let ann = LoginRequest { username: "ann".into(), password: Secret::new("correct horse") };
    let anonymous = client(&first.daemon, None);
    let admin = anonymous.with_token(anonymous.login(&ann).await.unwrap().data.access_token);
    admission(&admin).await;
    let token_request =
        JoinTokenRequest { role: Some(NodeRole::Witness), ..JoinTokenRequest::default() };
    let ticket = admin.join_token(&token_request).await.unwrap().data.token;
    let second = Machine::start(config("wit", NodeRole::Witness, dir.path())).await;
    let local = bootstrap_client(&second);
    let refused = local.call("POST", "cluster/join", r#"{"token":"tandem1.junk"}"#).await;
    assert_eq!(refused.refusal(), (422, "invalid", "token: join token is damaged"));
    let request = api::types::JoinRequest { token: ticket };
    let (at_second, token) = (client(&second.daemon, None), &second.daemon.bootstrap);
    let joined = at_second.cluster_join(&request, token).await.unwrap().data;
    assert_eq!(joined.cluster_id.0, created.body["data"]["cluster_id"]);
    let again = at_second.cluster_join(&request, token).await.unwrap_err();
    assert_eq!(again.code(), Some("already_initialised"));
    while !admin.cluster().await.unwrap().data.nodes.iter().all(|node| node.reachable) {}
    a_witness_takes_no_group(&admin).await;
}

async fn a_witness_takes_no_group(admin: &Client) {
    let to = FailoverRequest { to: Some("wit".into()), force: false };
    let refused = loop {
        // The leader may be placing the group at this moment.
        let refused = admin.failover("south", &to).await.unwrap_err();
        if !refused.to_string().contains(&failover::ownership::SwitchError::Busy.to_string()) {
            break refused;
        }
    };
    assert_eq!(refused.code(), Some("not_eligible"));
    assert!(refused.to_string().contains("witness"), "{refused}");
}

/// A join token admits one node, which can then be removed.
async fn admission(admin: &Client) {
    let spare = admin.join_token(&JoinTokenRequest::default()).await.unwrap().data;
    let later = spare.expires_at;
    let token_request = JoinTokenRequest {
        ttl_s: Some(60),
        name: Some("late".into()),
        role: Some(NodeRole::Witness),
        replace: false,
    };
    let token = admin.join_token(&token_request).await.unwrap().data;
    assert!((3000..=3540).contains(&(later - token.expires_at)), "an hour, and a minute");

    let at = free(3);
    let mut request = AdmitRequest {
        token: Secret::new("guess"),
        name: "late".into(),
        role: NodeRole::Witness,
        csr_pem: raft_store::JoinRequest::generate().unwrap().csr_pem,
        raft_addr: at,
        lease_addr: (at.ip(), at.port() + 1).into(),
        api_addr: (at.ip(), at.port() + 2).into(),
    };
    assert_eq!(admin.admit(&request).await.unwrap_err().code(), Some("unauthorized"));
    let listed = admin.join_tokens().await.unwrap().data.tokens;
    assert_eq!(listed.iter().map(|one| &one.id).collect::<Vec<_>>(), [&token.id, &spare.id]);
    assert_eq!(listed[0].created_by.as_deref(), Some("ann"));
    admin.revoke_join_token(&spare.id).await.unwrap();
    assert_eq!(admin.revoke_join_token(&spare.id).await.unwrap_err().code(), Some("not_found"));
    request.token = JoinTicket::decode(spare.token.expose()).unwrap().secret;
    assert_eq!(admin.admit(&request).await.unwrap_err().code(), Some("unauthorized"));
    a_token_ends_with_its_creator(admin, request.clone()).await;

    request.token = JoinTicket::decode(token.token.expose()).unwrap().secret;
    let malformed = AdmitRequest { csr_pem: "junk".into(), ..request.clone() };
    let refused = admin.admit(&malformed).await.unwrap_err();
    assert_matches!(refused, ClientError::Api { status: 400, .. });
    assert_eq!(admin.members().await.unwrap().data.count, 1);
    let admitted = admin.admit(&request).await.unwrap().data;
    let names: Vec<_> = admitted.peers.iter().map(|peer| peer.name.as_str()).collect();
    assert_eq!(names, ["bng1"]);

    assert_eq!(admin.remove_member(admitted.node_id).await.unwrap().data.name, "late");
    assert_eq!(admin.members().await.unwrap().data.count, 1);
}

async fn a_token_ends_with_its_creator(admin: &Client, mut request: AdmitRequest) {
    let login = LoginRequest { username: "eve".into(), password: Secret::new("a long password") };
    let user = UserCreate {
        username: login.username.clone(),
        password: Some(login.password.clone()),
        password_hash: None,
        role: Some("admin".into()),
    };
    admin.create_user(&user).await.unwrap();
    let eve = admin.with_token(admin.login(&login).await.unwrap().data.access_token);
    let witness = JoinTokenRequest { role: Some(NodeRole::Witness), ..JoinTokenRequest::default() };
    let token = eve.join_token(&witness).await.unwrap().data;

    admin.delete_user("eve").await.unwrap();
    request.token = JoinTicket::decode(token.token.expose()).unwrap().secret;
    assert_eq!(admin.admit(&request).await.unwrap_err().code(), Some("unauthorized"));
    assert!(admin.join_tokens().await.unwrap().data.tokens.iter().all(|one| one.id != token.id));
}

/// Starts a cluster of two data nodes, with an administrator's client for each.
async fn pair(dir: &Path) -> (Vec<Machine>, Vec<HttpsClient>) {
    let mut machines = Vec::new();
    for name in ["bng1", "bng2"] {
        machines.push(Machine::start(config(name, NodeRole::Data, dir)).await);
    }
    let first = machines[0].daemon.clone();
    let init = async move { first.init(init_request().plan().unwrap()).await };
    machines[0].run(init).await.unwrap();
    let lease = machines[0].daemon.member.get().unwrap().context.lease.status();
    eventually("it serves the group", || (!lease.borrow().open.is_empty()).then_some(())).await;
    let anonymous = client(&machines[0].daemon, None);
    let login = LoginRequest { username: "admin".into(), password: Secret::new("test-password") };
    let token = anonymous.login(&login).await.unwrap().data.access_token;
    join(&anonymous.with_token(token.clone()), &machines[1]).await;
    let nodes =
        machines.iter().map(|machine| HttpsClient::at(&url(machine), token.expose())).collect();
    (machines, nodes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_operations_work_and_without_a_leader_only_local_reads_succeed() {
    let dir = tempfile::tempdir().unwrap();
    let (mut machines, nodes) = pair(dir.path()).await;
    // Retry until the other node has known the members for one lease period.
    let moved = loop {
        let mut moved = nodes[0].call("POST", "groups/g1/failover", "").await;
        if !matches!(moved.status, 409 | 503) {
            break moved.body["data"].take();
        }
        clock::until(Some(clock::now() + Duration::from_millis(50))).await;
    };
    assert_eq!((&moved["from"], &moved["to"]), (&json!("bng1"), &json!("bng2")));
    // Transfer to the standby, since the active node would not keep leadership.
    let leader = nodes[0].data("POST", "cluster/leader", &json!({ "to": "bng1" })).await;
    assert_eq!(leader["to"], "bng1");

    let members = nodes[0].data("GET", "cluster/members", &NONE).await;
    for member in members["members"].as_array().unwrap() {
        let path = format!("cluster/members/{}", member["id"]);
        let promoted = nodes[1].data("POST", &format!("{path}/promote"), &NONE).await;
        assert_eq!(promoted["name"], member["name"]);
        for drained in [true, false].map(|drained| json!({ "drained": drained })) {
            let done = nodes[1].data("PUT", &format!("{path}/drain"), &drained).await;
            assert_eq!((&done["name"], &done["drained"]), (&member["name"], &drained["drained"]));
        }
    }

    // A node that restarts alone has no leader, and reports that promptly.
    machines.pop().unwrap().crash().await;
    let config = machines.pop().unwrap().crash().await;
    let back = Machine::start(Config { profile: Profile::Default, ..config }).await;
    eventually("it is a member again", || back.daemon.member.get()).await;
    let refused = [
        ("GET", "subscribers"),
        ("GET", "subscribers/1?consistency=linearizable"),
        ("DELETE", "subscribers/1"),
    ];
    let call = |(method, path)| nodes[0].call(method, path, "");
    for refused in join_all(refused.map(call)).await {
        assert_eq!((refused.status, refused.refusal().1), (503, "no_leader"));
        assert_eq!(refused.header("retry-after"), Some("1"));
    }
    for path in ["subscribers?type=pppoe&consistency=local", "cluster"] {
        nodes[0].data("GET", path, &NONE).await;
    }
}
