//! `api.allowed` on a real listener. Loopback is always allowed, so the clients come through a reverse proxy on the node.

use crate::http_contract::https::HttpsClient;
use crate::support::site::{Reply, send_request};
use crate::support::trio::{Machine, TIMEOUT, config, eventually, init_request};
use context::clock;
use management::system::process::Membership as _;
use model::NodeRole;
use serde_json::{Value, json};

const INSIDE: &str = "192.0.2.7";
/// A host that only the default allows.
const OUTSIDE: &str = "10.9.9.9";
const COMMIT: &str = "system/config/commit";

async fn call_from(
    client: &HttpsClient,
    from: &str,
    method: &str,
    path: &str,
    body: &str,
) -> Reply {
    send_request(client.request(method, path, body).header("x-forwarded-for", from)).await
}

/// Repeats a request from outside until the list refuses it, or until it no longer does.
async fn wait_for_refusal(client: &HttpsClient, method: &str, path: &str, is_refused: bool) {
    let deadline = clock::now() + TIMEOUT;
    while (call_from(client, OUTSIDE, method, path, "").await.status == 403) != is_refused {
        assert!(clock::now() < deadline, "{method} {path}: refused should be {is_refused}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_allowed_networks_connect_and_no_commit_locks_out_its_author() {
    let dir = tempfile::tempdir().unwrap();
    let machine = Machine::start(config("bng1", NodeRole::Data, dir.path())).await;
    let daemon = machine.daemon.clone();
    machine.run(async move { daemon.init(init_request().plan().unwrap()).await }).await.unwrap();
    let url = format!("https://{}", machine.daemon.config.api_addr);
    let login = r#"{"username":"admin","password":"test-password"}"#;
    let login = HttpsClient::at(&url, "").call("POST", "auth/login", login).await;
    let admin = HttpsClient::at(&url, login.body["access_token"].as_str().unwrap());

    // Without a list, only private networks may connect.
    let deadline = clock::now() + TIMEOUT;
    while call_from(&admin, INSIDE, "GET", "/metrics", "").await.status != 403 {
        assert!(clock::now() < deadline, "a public address is not refused");
    }
    assert_eq!(call_from(&admin, OUTSIDE, "GET", "/metrics", "").await.status, 200);

    for wrong in ["office", "::ffff:192.0.2.7"] {
        let apply = json!({ "changes": [{ "path": "api.allowed", "value": [wrong] }] });
        let refused = admin.call("POST", "system/config/apply", &apply.to_string()).await;
        assert!(refused.status == 422 && refused.refusal().2.contains(wrong), "{}", refused.body);
    }
    // The rollback of this commit would keep a direct change, so it is no safety net for one.
    let other = json!({ "path": "archive.versions", "value": 40 });
    admin.data("POST", "system/config/set", &other).await;
    admin.data("POST", COMMIT, &json!({ "confirm_s": 600 })).await;
    let list = json!({ "path": "api.allowed", "value": ["192.0.2.0/28"] });
    admin.data("POST", "system/config/set", &list).await;
    let apply = json!({ "changes": [list] }).to_string();
    for (path, body) in [(COMMIT, ""), ("system/config/apply", apply.as_str())] {
        let refused = call_from(&admin, OUTSIDE, "POST", path, body).await;
        let (status, _, message) = refused.refusal();
        assert!(
            status == 422 && message.contains(OUTSIDE) && message.contains("commit-confirm"),
            "{path}: {message}"
        );
    }
    let provisional = call_from(&admin, OUTSIDE, "POST", COMMIT, r#"{"confirm_s":600}"#).await;
    assert_eq!(provisional.status, 200, "{}", provisional.body);
    for path in ["/metrics", "/", "health", "/api/system"] {
        wait_for_refusal(&admin, "GET", path, true).await;
    }
    assert_eq!(machine.daemon.connections.not_allowed(), 5);
    let confirmed = call_from(&admin, INSIDE, "POST", COMMIT, "").await;
    assert_eq!(confirmed.body["data"]["confirmed"], true, "{}", confirmed.body);

    // A new node may ask for admission from anywhere, but only while a join token waits for it.
    wait_for_refusal(&admin, "POST", "cluster/admit", true).await;
    let token = admin.data("POST", "cluster/join-tokens", &Value::Null).await;
    wait_for_refusal(&admin, "POST", "cluster/admit", false).await;
    assert_eq!(call_from(&admin, OUTSIDE, "GET", "/metrics", "").await.status, 403);
    let path = format!("cluster/join-tokens/{}", token["id"].as_str().unwrap());
    admin.data("DELETE", &path, &Value::Null).await;
    wait_for_refusal(&admin, "POST", "cluster/admit", true).await;

    // The list also holds on a node that cannot open its store.
    let config = machine.crash().await;
    std::fs::remove_file(&config.storage_key).unwrap();
    let machine = Machine::start(config).await;
    eventually("it is out of service", || machine.daemon.out_of_service()).await;
    let anonymous = HttpsClient::at(&url, "");
    assert_eq!(call_from(&anonymous, OUTSIDE, "GET", "/metrics", "").await.status, 403);
    assert_eq!(call_from(&anonymous, INSIDE, "GET", "/metrics", "").await.status, 200);
}
