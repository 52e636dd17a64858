//! Authentication and authorisation on real nodes. Requests go straight to the router, without sockets.

mod cluster;
mod hostile;
mod permissions;
mod retention;
mod tls;
mod tokens;
mod urls;
mod users;

use crate::support::ports::free;
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Request, StatusCode};
use management::service::Api;
use model::Collection;
use node::daemon::Daemon;
use node::dev::{self, DevArgs};
use raft_store::{Command, DocKey, Document, DocumentOp, Expect};
use serde_json::{Value, json};
use std::sync::Arc;
use tempfile::TempDir;
use tower::ServiceExt as _;

const PASSWORD: &str = "tandem-test";

/// Counts a user's refresh token families, one per renewable login.
fn families(node: &Node, username: &str) -> usize {
    let state = node.state();
    let is_own = |document: &Document| {
        let record: Value = serde_json::from_slice(&document.value).unwrap();
        record["username"] == username
    };
    state.documents(Collection::RefreshToken).filter(|(_, document)| is_own(document)).count()
}

/// Waits until the address accepts connections.
async fn listens(address: std::net::SocketAddr) {
    while tokio::net::TcpStream::connect(address).await.is_err() {
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}

struct Node {
    daemon: Arc<Daemon>,
    api: Arc<Api>,
    router: Router,
    _dir: TempDir,
}

struct Reply {
    status: StatusCode,
    headers: HeaderMap,
    json: Value,
}

impl Reply {
    #[track_caller]
    fn is(self, status: u16) -> Value {
        assert_eq!(self.status.as_u16(), status, "{}", self.json);
        self.json
    }

    fn revision(&self) -> u64 {
        self.headers["x-tandem-revision"].to_str().unwrap().parse().unwrap()
    }
}

impl Node {
    /// Starts a single-node cluster with simulated sessions.
    async fn new(sessions: u32) -> Self {
        Self::start(sessions, false).await.0
    }

    /// Starts a node that also listens on its API address.
    async fn serving() -> (Self, tokio::task::JoinHandle<()>) {
        let (node, serving) = Self::start(0, true).await;
        (node, serving.unwrap())
    }

    async fn start(sessions: u32, serve: bool) -> (Self, Option<tokio::task::JoinHandle<()>>) {
        raft_store::crypto_provider();
        let dir = tempfile::tempdir().unwrap();
        let args = DevArgs {
            listen: free(3),
            data_dir: Some(dir.path().to_owned()),
            sessions,
            password: PASSWORD.into(),
        };
        let config = dev::config(&args, dir.path().to_owned());
        let daemon = Daemon::prepare(config).await.unwrap();
        let serving = serve.then(|| {
            let daemon = daemon.clone();
            tokio::spawn(async move { daemon.run().await.unwrap() })
        });
        if serve {
            listens(args.listen).await;
        }
        dev::begin(&daemon, &args).await.unwrap();
        (Self::of(daemon, dir), serving)
    }

    fn of(daemon: Arc<Daemon>, dir: TempDir) -> Self {
        let api = daemon.api();
        Self { router: server::http::routers(api.clone()).own, api, daemon, _dir: dir }
    }

    fn state(&self) -> Arc<raft_store::State> {
        self.daemon.member.get().unwrap().context.store.state()
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: String,
    ) -> Reply {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if !body.is_empty() {
            request = request.header("content-type", "application/json");
        }
        let request = request.body(Body::from(body)).unwrap();
        let response = self.router.clone().oneshot(request).await.unwrap();
        let (parts, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap();
        let json = serde_json::from_slice(&body).unwrap_or(Value::Null);
        Reply { status: parts.status, headers: parts.headers, json }
    }

    /// Sends a request; `path` is relative to `/api/v1/`.
    async fn call(&self, method: &str, path: &str, auth: &str, body: Value) -> Reply {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let path = format!("/api/v1/{path}");
        let headers = if auth.is_empty() { vec![] } else { vec![("authorization", auth)] };
        self.send(method, &path, &headers, body).await
    }

    async fn get(&self, path: &str, auth: &str) -> Reply {
        self.call("GET", path, auth, Value::Null).await
    }

    async fn login_as(&self, username: &str, password: &str) -> Reply {
        let body = json!({ "username": username, "password": password });
        self.call("POST", "auth/login", "", body).await
    }

    /// Logs in and returns the `Authorization` header.
    async fn auth(&self, username: &str, password: &str) -> String {
        bearer(&self.login_as(username, password).await.is(200))
    }

    async fn admin(&self) -> String {
        self.auth("admin", PASSWORD).await
    }

    /// Adds a user with password `password`.
    async fn add_user(&self, name: &str, role: &str) {
        let body = json!({ "username": name, "password": "password", "role": role });
        self.call("POST", "auth/users", &self.admin().await, body).await.is(201);
    }

    /// Adds a role.
    async fn add_role(&self, name: &str, permissions: &[&str]) {
        let body = json!({ "name": name, "permissions": permissions });
        self.call("POST", "auth/roles", &self.admin().await, body).await.is(201);
    }

    /// Writes documents to the Raft log, bypassing the API.
    async fn put_documents(&self, collection: Collection, key: DocKey, value: &[u8], count: usize) {
        let op = DocumentOp::Put { collection, key, value: value.to_vec(), expect: Expect::Any };
        for ops in vec![op; count].chunks(250) {
            self.api.propose(Command::Documents(ops.to_vec().into()), None).await.unwrap();
        }
    }

    /// Returns the newest audit records.
    async fn audit(&self, count: u32) -> Vec<Value> {
        let auth = self.admin().await;
        // Skip the record of the login above.
        let mut page = self.get(&format!("auth/audit?limit={}", count + 1), &auth).await.is(200);
        let mut all: Vec<Value> = serde_json::from_value(page["data"]["audit"].take()).unwrap();
        assert_eq!(all.remove(0)["action"], "login");
        all
    }
}

fn bearer(login: &Value) -> String {
    format!("Bearer {}", login["access_token"].as_str().unwrap())
}
