//! What a node says that is left alone, without a quorum.

use crate::support::trio::{Machine, client, config, eventually, init_request, join};
use api::types::LoginRequest;
use api::types::config::{CommitRequest, SetRequest};
use futures::future::join_all;
use management::process::Membership as _;
use model::{NodeRole, Secret};
use serde_json::{Value, json};

const KEY: &str = "165f9a790787fc38e5cc12c1640db230";

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_a_quorum_refuses_nobody() {
    let dir = tempfile::tempdir().unwrap();
    let alone = Machine::start(config("n1", NodeRole::Data, dir.path())).await;
    let other = Machine::start(config("n2", NodeRole::Data, dir.path())).await;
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
    join(&admin, &other).await;
    let store = &alone.daemon.member.get().unwrap().local.store;
    let both_vote = || store.status().borrow().membership.voters.iter().all(|set| set.len() == 2);
    eventually("both vote", || both_vote().then_some(())).await;
    other.crash().await;

    let http = reqwest::Client::builder().danger_accept_invalid_certs(true).build().unwrap();
    let ask = async |method: &str, path: &str, token: &str, body: &Value| {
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
        let (status, answer) = ask(method, path, token, body).await;
        let answer = (status, answer["code"].as_str().unwrap());
        // What was proposed may be done later, and is known by its id when it is told again.
        assert!(
            matches!(answer, (503, "no_leader") | (504, "timeout")),
            "{path} {token}: {answer:?}"
        );
    });
    let purenas = ["subscriber/getall", "ban/ip/198.51.100.1", "subscriber/allow/100.64.0.9"];
    let purenas = purenas.map(async |path| {
        let answer = ask("GET", &format!("{path}?key={KEY}"), "", &Value::Null).await;
        assert_eq!(answer, (200, json!({ "error": "No leader, try again in 1 s" })), "{path}");
    });
    let reload = async {
        let partly = ask("POST", "v1/reload", token.expose(), &Value::Null).await;
        let message = partly.1["message"].as_str().unwrap();
        assert!(partly.0 == 200 && message.starts_with("Partial reload: n2: "), "{partly:?}");
    };
    // A simulated node refuses another name for its machine by 409: the configuration is looked at first.
    let machine = async {
        let names = json!({ "hostname": "rack8", "name": "x" });
        let refused = ask("PUT", "v1/system/general", token.expose(), &names).await;
        assert_eq!((refused.0, &refused.1["code"]), (503, &json!("no_leader")), "{refused:?}");
    };
    tokio::join!(join_all(radius), join_all(purenas), reload, machine);
    eventually("nobody leads", || (!store.has_leader()).then_some(())).await;
    let (_, health) = ask("GET", "v1/health", "", &Value::Null).await;
    assert_eq!(
        (&health["data"]["status"], &health["data"]["has_leader"]),
        (&json!("degraded"), &json!(false))
    );
    let failover = ask("POST", "v1/groups/g1/failover", token.expose(), &Value::Null).await;
    assert_eq!((failover.0, &failover.1["code"]), (503, &json!("no_leader")));
}
