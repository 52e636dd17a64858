//! Responses of the dialects on a node without a quorum.

use crate::support::trio::{Machine, client, config, eventually, init_request, join};
use api::types::LoginRequest;
use api::types::config::{CommitRequest, SetRequest};
use futures::future::join_all;
use management::system::process::Membership as _;
use model::{NodeRole, Secret};
use serde_json::{Value, json};
use std::assert_matches;

const KEY: &str = "165f9a790787fc38e5cc12c1640db230";

/// Abandons as many logins with the right password as would lock the user out if they failed.
async fn give_up(client: &client::Client, login: &LoginRequest) {
    let patience = std::time::Duration::from_secs(2);
    join_all((0..5).map(|_| tokio::time::timeout(patience, client.login(login)))).await;
    client.login(login).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_requests_fail_as_retryable_and_no_user_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let alone = Machine::start(config("n1", NodeRole::Data, dir.path())).await;
    let other = Machine::start(config("n2", NodeRole::Data, dir.path())).await;
    let witness = Machine::start(config("n3", NodeRole::Witness, dir.path())).await;
    let node = alone.daemon.clone();
    alone.run(async move { node.init(init_request().plan().unwrap()).await }).await.unwrap();
    let login = LoginRequest { username: "admin".into(), password: Secret::new("test-password") };
    let token = client(&alone.daemon, None).login(&login).await.unwrap().data.access_token;
    let admin = client(&alone.daemon, Some(token.clone()));
    for path in ["api.freeradius.token", "api.purenas.key"] {
        let set = SetRequest { path: path.into(), value: json!(KEY) };
        admin.config_set(&set).await.unwrap();
    }
    admin.config_commit(&CommitRequest::default()).await.unwrap();
    tokio::join!(join(&admin, &other), join(&admin, &witness));
    let store = &alone.daemon.member.get().unwrap().context.store;
    let all_vote = || store.status().borrow().membership.voters.iter().all(|set| set.len() == 3);
    eventually("all vote", || all_vote().then_some(())).await;
    tokio::join!(other.crash(), witness.crash());

    let http = reqwest::Client::builder().danger_accept_invalid_certs(true).build().unwrap();
    let call = async |method: &str, path: &str, token: &str, body: &Value| {
        let url = format!("https://{}/api/{path}", alone.daemon.config.api_addr);
        let request = http.request(method.parse().unwrap(), url).bearer_auth(token).json(body);
        let response = request.send().await.unwrap();
        (response.status().as_u16(), response.json::<Value>().await.unwrap())
    };
    let user = json!({ "username": "ann", "password": "x", "reply": "Access-Accept" });
    let report = json!({
        "status_type": "Start", "session_id": "s", "unique_id": "u", "nas_ip_address": "192.0.2.1"
    });
    let radius = [
        ("POST", "v1/authorize", &user),
        ("POST", "v1/postauth", &user),
        ("POST", "v1/accounting", &report),
        ("GET", "v1/accounting", &Value::Null),
    ];
    let tokens = [KEY, "nobody-knows-whether-it-is-right"];
    let radius = tokens.iter().flat_map(|token| radius.map(|row| (row, token)));
    let radius = radius.map(async |((method, path, body), token)| {
        let (status, reply) = call(method, path, token, body).await;
        let reply = (status, reply["code"].as_str().unwrap());
        // A proposal that timed out may still commit; a retry is recognised by its id.
        assert_matches!(reply, (503, "no_leader") | (504, "timeout"), "{path} {token}: {reply:?}");
    });
    let purenas = ["subscriber/getall", "ban/ip/198.51.100.1", "subscriber/allow/100.64.0.9"];
    let purenas = purenas.map(async |path| {
        let reply = call("GET", &format!("{path}?key={KEY}"), "", &Value::Null).await;
        assert_eq!(reply, (200, json!({ "error": "No leader, try again in 1 s" })), "{path}");
    });
    let reload = async {
        let partly = call("POST", "v1/reload", token.expose(), &Value::Null).await;
        let message = partly.1["message"].as_str().unwrap();
        assert!(partly.0 == 200 && message.starts_with("Partial reload: n2: "), "{partly:?}");
    };
    // A simulated node would refuse the hostname change with 409, but the configuration is checked first.
    let machine = async {
        let names = json!({ "hostname": "rack8", "name": "x" });
        let refused = call("PUT", "v1/system/general", token.expose(), &names).await;
        assert_eq!((refused.0, &refused.1["code"]), (503, &json!("no_leader")), "{refused:?}");
    };
    tokio::join!(join_all(radius), join_all(purenas), reload, machine, give_up(&admin, &login));
    eventually("there is no leader", || (!store.has_leader()).then_some(())).await;
    let (_, health) = call("GET", "v1/health", "", &Value::Null).await;
    assert_eq!(
        (&health["data"]["status"], &health["data"]["has_leader"]),
        (&json!("degraded"), &json!(false))
    );
    let failover = call("POST", "v1/groups/g1/failover", token.expose(), &Value::Null).await;
    assert_eq!((failover.0, &failover.1["code"]), (503, &json!("no_leader")));
}
