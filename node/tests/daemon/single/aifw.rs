//! The AiFw dialect on a running node: history and restore, commit-confirm, time series and the live WebSocket.

use crate::support::site::args;
use api::types::LoginRequest;
use client::{Client, ClientConfig, TlsTrust};
use futures::StreamExt as _;
use model::Secret;
use node::dev;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::{WebSocketStream, client_async};

const TIMEOUT: Duration = Duration::from_secs(30);

struct Site {
    at: SocketAddr,
    http: reqwest::Client,
    token: Secret,
    ca_pem: String,
    _data: tempfile::TempDir,
}

impl Site {
    async fn start() -> Self {
        raft_store::crypto_provider();
        let data = tempfile::tempdir().unwrap();
        let args = args(2);
        let daemon = dev::start(&args, data.path().join("node")).await.unwrap();
        let client = Client::new(ClientConfig {
            urls: vec![format!("https://{}", args.listen)],
            token: None,
            trust: TlsTrust::Insecure,
            timeout: TIMEOUT,
        });
        let login = LoginRequest { username: "admin".into(), password: Secret::new("tandem-dev") };
        let token = client.unwrap().login(&login).await.unwrap().data.access_token;
        let http = reqwest::Client::builder().danger_accept_invalid_certs(true).build().unwrap();
        let ca_pem = daemon.member.get().unwrap().identity.ca_pem.clone();
        Self { at: args.listen, http, token, ca_pem, _data: data }
    }

    /// Sends a request and returns the status and body.
    async fn call(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let url = format!("https://{}/api/v1/{path}", self.at);
        let mut request = self.http.request(method.parse().unwrap(), url);
        request = request.bearer_auth(self.token.expose());
        if !body.is_null() {
            request = request.json(&body);
        }
        let response = request.send().await.unwrap();
        (response.status().as_u16(), response.json().await.unwrap())
    }

    async fn data(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, mut reply) = self.call(method, path, body).await;
        assert_eq!(status, 200, "{method} {path}: {reply}");
        reply["data"].take()
    }

    async fn get(&self, path: &str) -> Value {
        self.data("GET", path, Value::Null).await
    }

    async fn name(&self) -> Value {
        self.get("system/general").await["name"].take()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_version_takes_effect_at_once_and_appears_in_the_history() {
    let site = Site::start().await;
    let before = site.get("config/version").await["version"].as_u64().unwrap();
    let changed = site.data("PUT", "system/general", json!({ "name": "one" })).await;
    let one = changed["version"].as_u64().unwrap();
    assert_eq!((&changed["ok"], &changed["requires_reboot"]), (&json!(true), &json!(false)));
    let same = site.data("PUT", "system/general", json!({ "name": "one" })).await;
    assert_eq!(same["version"], one, "an identical change creates no version");
    site.data("PUT", "system/general", json!({ "name": "two", "contact": "noc" })).await;

    let diff = site.get(&format!("config/diff?v1={one}")).await;
    assert_eq!((&diff["count"], &diff["identical"]), (&json!(2), &json!(false)));
    assert_ne!(diff["v1_hash"], diff["v2_hash"]);
    let preview = site.data("POST", "config/restore-preview", json!({ "version": one })).await;
    assert_eq!((&preview["count"], &preview["errors"]), (&json!(2), &json!([])));
    assert_eq!(site.name().await, "two", "a preview changes nothing");
    let restored = site.data("POST", "config/restore", json!({ "version": one })).await;
    assert_eq!(site.name().await, "one");
    site.data("POST", "config/restore", json!({ "version": before })).await;
    assert_eq!(site.name().await, "", "also the version before the first commit");
    assert_eq!(site.call("POST", "config/restore", json!({ "version": 1 })).await.0, 404);

    let history = site.get("config/history").await;
    let applied = |i: usize| history["versions"][i]["applied"].as_bool().unwrap();
    assert_eq!((applied(0), applied(1)), (true, false));
    assert_eq!(history["versions"][1]["version"], restored["version"]);
    assert_eq!(history["versions"][1]["hash"], history["versions"][3]["hash"], "{history}");

    let kept = site.data("PUT", "config/retention", json!({ "max_versions": 2 })).await;
    let retention = site.get("config/retention").await;
    assert_eq!(retention, json!({ "max_versions": 2, "current_count": 2 }));
    assert_eq!(site.get("config/history").await["versions"][0]["version"], kept["version"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_can_be_imported_unless_the_candidate_is_being_edited() {
    let site = Site::start().await;
    let (status, mut tree) = site.call("GET", "config/export", Value::Null).await;
    assert_eq!(status, 200);
    tree["system"]["name"] = json!("imported");
    let preview = site.data("POST", "config/import-preview", tree.clone()).await;
    assert_eq!(preview["count"], 1);
    site.data("POST", "config/import", tree.clone()).await;
    assert_eq!(site.name().await, "imported");

    let edit = json!({ "path": "system.location", "value": "rack 7" });
    site.data("POST", "system/config/set", edit).await;
    let (status, refused) = site.call("POST", "config/import", tree).await;
    assert_eq!(status, 409, "{refused}");
    assert!(refused["message"].as_str().unwrap().contains("admin is editing"), "{refused}");
    let pending = site.get("pending").await;
    assert_eq!((&pending["sections"], &pending["author"]), (&json!(["system"]), &json!("admin")));
    let check = site.get("config/check").await;
    assert_eq!(check["valid"], true);
    assert!(check["warnings"][0].as_str().unwrap().contains("uncommitted changes"), "{check}");
    // A direct change goes into both the running configuration and the candidate, so a later commit does not undo it.
    site.data("PUT", "system/banner", json!({ "login_banner": "Hands off" })).await;
    site.data("POST", "config/save", json!({ "comment": "before the move" })).await;
    assert_eq!(site.get("pending").await["count"], 1, "the candidate is still there");
    site.data("POST", "system/config/commit", Value::Null).await;
    assert_eq!(site.get("system/banner").await["login_banner"], "Hands off");
    assert_eq!(site.get("health").await["banner"], "Hands off");
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_in_a_window_roll_back_together_unless_confirmed() {
    let site = Site::start().await;
    site.data("PUT", "system/general", json!({ "name": "kept" })).await;
    let arm = json!({ "timeout_secs": 10, "description": "new cable" });
    site.data("POST", "config/commit-confirm", arm.clone()).await;
    assert_eq!(site.call("POST", "config/commit-confirm", arm.clone()).await.0, 409);
    // Neither a direct change nor a commit confirms the window.
    let changed = site.data("PUT", "system/general", json!({ "name": "lost" })).await;
    assert!(changed["warning"].as_str().unwrap().contains("rolls back"), "{changed}");
    let edit = json!({ "path": "system.contact", "value": "nobody" });
    site.data("POST", "system/config/set", edit).await;
    let done = site.data("POST", "system/config/commit", Value::Null).await;
    assert!(done["confirm_deadline"].is_u64() && done["confirmed"] == false, "{done}");
    let status = site.get("config/commit-confirm/status").await;
    assert_eq!((&status["active"], &status["description"]), (&json!(true), &json!("new cable")));
    let back = async {
        while site.name().await != "kept" {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, back).await.expect("automatic rollback");
    assert_eq!(site.get("system/general").await["contact"], "");
    assert_eq!(site.get("config/commit-confirm/status").await["active"], false);
    let history = site.get("config/history").await;
    let row = |version: &Value| {
        let rows = history["versions"].as_array().unwrap();
        rows.iter().find(|row| row["version"] == *version).unwrap().clone()
    };
    assert_eq!(row(&changed["version"])["rolled_back"], true);
    assert_eq!(history["versions"][0]["created_by"], "system");
    assert_eq!(history["versions"][0]["rolled_back"], false);

    site.data("POST", "config/commit-confirm", arm).await;
    site.data("PUT", "system/general", json!({ "name": "stays" })).await;
    site.data("POST", "config/commit-confirm/confirm", Value::Null).await;
    assert_eq!(site.get("config/commit-confirm/status").await["active"], false);
    assert_eq!(site.name().await, "stays");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_its_status_and_metrics() {
    let site = Site::start().await;
    let names = site.get("metrics/list").await;
    assert!(names["names"].as_array().unwrap().contains(&json!("traffic.bps_in")), "{names}");
    let recorded = async {
        loop {
            let series = site.get("metrics/series?name=sessions.total&range_secs=60").await;
            if series["count"].as_u64().unwrap() >= 2 {
                return series;
            }
        }
    };
    let series = tokio::time::timeout(TIMEOUT, recorded).await.expect("two seconds are recorded");
    assert_eq!((&series["tier"], &series["interval_secs"]), (&json!("live"), &json!(1)));
    assert_eq!(series["points"][1]["v"], 2.0, "{series}");
    assert!(site.get("metrics").await["values"]["system.memory_used"].as_f64().unwrap() > 0.0);
    let status = site.get("status").await;
    assert_eq!((&status["node"], &status["pf_running"]), (&json!("dev"), &json!(true)));
    let connections = site.get("connections").await;
    assert_eq!((&connections["node"], &connections["count"]), (&json!("dev"), &json!(0)));
    let about = site.get("about").await;
    assert!(about["memory"]["resident_bytes"].as_u64().unwrap() > 1 << 20, "{about}");
    let info = site.get("system/info").await;
    assert!(info["disk_total_bytes"].as_u64().unwrap() > 0, "{info}");
    assert!(site.get("system/timezones").await["count"].as_u64().unwrap() > 0);
    let named = json!({ "hostname": "other", "name": "x" });
    let (status, refused) = site.call("PUT", "system/general", named).await;
    assert_eq!(status, 409, "a simulated node leaves the machine alone: {refused}");
    assert_eq!(site.name().await, "");
    let (status, reload) = site.call("POST", "reload", Value::Null).await;
    assert_eq!((status, &reload["message"]), (200, &json!("Reloaded on 1 nodes")));
    assert_eq!(site.get("logs").await["node"], "dev");
}

/// Connects with a ticket, as a browser does.
async fn watch(site: &Site) -> WebSocketStream<TlsStream<TcpStream>> {
    let (_, ticket) = site.call("POST", "auth/ws-ticket", Value::Null).await;
    let url = format!("wss://{}/api/v1/ws?ticket={}", site.at, ticket["ticket"].as_str().unwrap());
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(site.ca_pem.as_bytes()).unwrap()).unwrap();
    let config = rustls::ClientConfig::builder_with_provider(raft_store::crypto_provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let tls = TlsConnector::from(Arc::new(config.with_no_client_auth()));
    let stream = TcpStream::connect(site.at).await.unwrap();
    let stream = tls.connect(site.at.ip().into(), stream).await.unwrap();
    client_async(url.into_client_request().unwrap(), stream).await.unwrap().0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_socket_sends_updates_every_second_until_logout() {
    let site = Site::start().await;
    let mut socket = watch(&site).await;
    let mut next = async || loop {
        match tokio::time::timeout(TIMEOUT, socket.next()).await.unwrap().unwrap().unwrap() {
            Message::Text(text) => {
                let frame: Value = serde_json::from_str(&text).unwrap();
                // Skip cluster events, which can arrive at any time.
                if frame.get("channel").is_none() {
                    return frame;
                }
            }
            Message::Close(frame) => return json!(frame.unwrap().reason.as_str()),
            Message::Ping(_) | Message::Pong(_) => {}
            other @ (Message::Binary(_) | Message::Frame(_)) => panic!("{other:?}"),
        }
    };
    assert_eq!(next().await["type"], "history");
    for _ in 0..2 {
        let update = next().await;
        assert_eq!(
            (&update["type"], &update["status"]["sessions"]),
            (&json!("status_update"), &json!(2))
        );
        assert_eq!(
            update["services"][0],
            json!({"name": "pppoe", "running": true, "enabled": true})
        );
    }
    site.call("POST", "auth/logout", Value::Null).await;
    let end = loop {
        let frame = next().await;
        if frame.is_string() {
            break frame;
        }
    };
    assert_eq!(end, "the login has ended");
    let _ = socket.close(None).await;
}
