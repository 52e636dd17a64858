//! The listener itself: binding, authentication, error format and CORS.

use super::{Firewall, wait_for};
use crate::http_dialects::aifw::{ROWS, filled};
use crate::support::ports::free;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};

#[tokio::test(flavor = "multi_thread")]
async fn the_listener_follows_the_configuration_and_reports_a_bind_failure() {
    let firewall = Firewall::start().await;
    let old = firewall.url.trim_start_matches("http://").to_owned();
    let warnings = async || {
        let health = firewall.site.call("", "GET", "health", &[], &Value::Null).await;
        health.body["data"]["warnings"].to_string()
    };
    assert_eq!(warnings().await, "null");
    let taken = TcpListener::bind(free(1)).await.unwrap();
    let address = taken.local_addr().unwrap().to_string();
    firewall.site.set(&[("api.aifw.address", json!(address))]).await;
    wait_for("health names the address", async || warnings().await.contains(&address)).await;
    assert!(TcpStream::connect(&old).await.is_err(), "the old address is closed");
    drop(taken);
    wait_for("it opens once it can", async || warnings().await == "null").await;
    assert!(TcpStream::connect(&address).await.is_ok());

    firewall.site.set(&[("api.aifw.tls", json!(true))]).await;
    let call = async |scheme: &str| {
        let url = format!("{scheme}://{address}/api/v1/status");
        firewall.site.http.get(url).bearer_auth(&firewall.token).send().await
    };
    wait_for("it speaks TLS", async || call("https").await.is_ok()).await;
    assert!(call("http").await.is_err());
    firewall.site.set(&[("api.aifw", json!({}))]).await;
    wait_for("it closes", async || TcpStream::connect(&address).await.is_err()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_permissions_and_lockout_are_those_of_the_api() {
    let firewall = Firewall::start().await;
    let (no_token, none) = ("", Value::Null);
    for (token, want) in [(no_token, 401), ("nonsense", 401), (&firewall.token, 200)] {
        let reply = firewall.call_as(token, "GET", "auth/users", &none).await;
        assert_eq!(reply.status, want, "{reply:?}");
    }
    let viewer = json!({ "username": "vera", "password": "Correct1horse", "role": "viewer" });
    firewall.expect_ok("POST", "auth/users", &viewer).await;
    let vera = firewall.log_in("vera", "Correct1horse").await;
    let rule = json!({ "action": "block", "direction": "in", "protocol": "tcp" });
    assert_eq!(firewall.call_as(&vera, "POST", "rules", &rule).await.status, 403);
    // A token from one listener is valid on the other.
    let own = firewall.site.call(&vera, "GET", "auth/me", &[], &none).await;
    assert_eq!(own.body["data"]["username"], "vera");
    let wrong = json!({ "username": "vera", "password": "Wrong1horse" });
    for _ in 0..5 {
        assert_eq!(firewall.call_as(no_token, "POST", "auth/login", &wrong).await.status, 401);
    }
    let locked = firewall.site.call(no_token, "POST", "auth/login", &[], &wrong).await;
    assert_eq!(locked.status, 429, "{}", locked.body);
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_are_plain_text_and_readable_cross_origin() {
    let firewall = Firewall::start().await;
    let missing = firewall.call("GET", "ids/rules/7", &Value::Null).await;
    assert_eq!((missing.status, missing.body), (404, json!("rule 7 not found")));
    for (method, path, want) in [
        ("POST", "updates/aifw/install-local", 501),
        ("GET", "no/such/path", 404),
        ("DELETE", "status", 405),
        ("GET", "config/version?version=x", 400),
    ] {
        let reply = firewall.call(method, path, &Value::Null).await;
        assert_eq!(reply.status, want, "{method} {path}: {reply:?}");
        assert!(reply.body.is_string(), "{method} {path}: {reply:?}");
    }
    let url = format!("{}/api/v1/rules/x", firewall.url);
    let preflight = firewall.site.http.request("OPTIONS".parse().unwrap(), url);
    let preflight = preflight
        .header("origin", "http://elsewhere.example")
        .header("access-control-request-method", "PUT")
        .header("access-control-request-headers", "authorization,content-type");
    let allowed = preflight.send().await.unwrap();
    assert_eq!(allowed.status(), 200);
    assert_eq!(allowed.headers()["access-control-allow-origin"], "*");
    assert_eq!(allowed.headers()["access-control-allow-headers"], "authorization,content-type");
    let refused = firewall.call_as("", "GET", "status", &Value::Null).await;
    assert_eq!(
        (refused.status, &refused.headers["access-control-allow-origin"]),
        (401, &"*".parse().unwrap())
    );
}

/// Most pages of AiFw's web interface show the HTTP reason phrase as the error.
#[tokio::test(flavor = "multi_thread")]
async fn the_error_text_is_also_the_reason_phrase() {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    let firewall = Firewall::start().await;
    let address = firewall.url.trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!(
        "GET /api/v1/ids/rules/7 HTTP/1.1\r\nhost: x\r\nconnection: close\r\nauthorization: Bearer {}\r\n\r\n",
        firewall.token
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 404 rule 7 not found\r\n"), "{answer}");
}

/// Operations in AiFw's reference that neither its server nor its web interface has.
const DOCUMENTED_ONLY: [&str; 8] = [
    "POST /api/v1/config/restore-preview",
    "GET /api/v1/dns/blocklists/enabled",
    "PUT /api/v1/dns/resolver/acls/{id}",
    "GET /api/v1/interfaces/config/{name}",
    "GET /api/v1/interfaces/{name}/role",
    "GET /api/v1/nat/{id}",
    "GET /api/v1/rules/block-logging",
    "PUT /api/v1/rules/block-logging",
];

#[tokio::test(flavor = "multi_thread")]
async fn every_row_of_the_reference_is_served_or_declined() {
    let firewall = Firewall::start().await;
    let check = async |row: &&str| {
        let (method, path) = row.split_once(' ').unwrap();
        let url = format!("{}{}", firewall.url, filled(path, "1"));
        let request = firewall.site.http.request(method.parse().unwrap(), url);
        let request = request.bearer_auth(&firewall.token).json("no object");
        let response = request.send().await.unwrap();
        let status = response.status().as_u16();
        // Read only error bodies, since some successful responses are endless streams.
        let text = if status < 400 { String::new() } else { response.text().await.unwrap() };
        let missing = status == 405 || text == "No such path" || status == 401 || status == 403;
        missing.then(|| (*row).to_owned())
    };
    let mut missing = Vec::new();
    for batch in ROWS.lines().collect::<Vec<_>>().chunks(16) {
        missing.extend(join_all(batch.iter().map(check)).await.into_iter().flatten());
    }
    missing.sort_by_key(|row| row.split_once(' ').map(|(_, path)| path.to_owned()));
    assert_eq!(missing, DOCUMENTED_ONLY);
}
