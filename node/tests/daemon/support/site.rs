//! Fixture for tests of a single node.

use crate::support::call::admin_caller;
use crate::support::ports::free;
use api::types::config::{CommitRequest, SetRequest};
use axum::extract::State;
use client::{Client, ClientConfig, TlsTrust};
use management::service::Api;
use model::{Collection, Revision, Secret};
use node::daemon::Daemon;
use node::dev::{self, DevArgs};
use raft_store::{Command, DocKey, DocumentOp, Expect};
use reqwest::header::HeaderMap;
use serde_json::{Value, json};
use server::http::extract::{Body, OptionalBody};
use server::operations::config::{commit_config, set_config};
use std::sync::Arc;
use std::time::Duration;

/// A single node with its API listener and a simulated data plane.
pub(crate) struct Site {
    pub(crate) daemon: Arc<Daemon>,
    pub(crate) url: String,
    pub(crate) http: reqwest::Client,
    _data: tempfile::TempDir,
}

/// An HTTP response.
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    /// `Null` if the body is not JSON.
    pub(crate) body: Value,
}

impl Site {
    /// Starts a node and commits these configuration values.
    pub(crate) async fn start(settings: &[(&str, Value)]) -> Self {
        Self::with_sessions(4, settings).await
    }

    /// Like [`Self::start`], with this many simulated sessions.
    pub(crate) async fn with_sessions(sessions: u32, settings: &[(&str, Value)]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let args = args(sessions);
        raft_store::crypto_provider();
        let daemon = dev::start(&args, data.path().join("node")).await.unwrap();
        let this = Self::around(daemon, &args, data);
        if !settings.is_empty() {
            this.set(settings).await;
        }
        this
    }

    /// Starts the node of `bngd dev --provider`.
    pub(crate) async fn provider(sessions: u32) -> Self {
        let data = tempfile::tempdir().unwrap();
        let args = args(sessions);
        raft_store::crypto_provider();
        let daemon = dev::start_provider(&args, data.path().join("node")).await.unwrap();
        Self::around(daemon, &args, data)
    }

    fn around(daemon: Arc<Daemon>, args: &DevArgs, data: tempfile::TempDir) -> Self {
        let http = reqwest::Client::builder().danger_accept_invalid_certs(true).build().unwrap();
        Self { daemon, url: format!("https://{}", args.listen), http, _data: data }
    }

    /// Writes a document to the Raft log, bypassing the API, and returns its revision.
    pub(crate) async fn put_document(
        &self,
        collection: Collection,
        key: &str,
        value: &Value,
    ) -> Revision {
        let key = DocKey::Named(key.to_owned());
        let value = value.to_string().into_bytes();
        let op = DocumentOp::Put { collection, key, value, expect: Expect::Any };
        let command = Command::Documents(vec![op].into());
        let store = &self.daemon.member.get().unwrap().context.store;
        let done = store.propose_as(
            command,
            raft_store::RequestId::new(rand::random(), 1),
            None,
            Duration::from_secs(30),
        );
        done.await.unwrap().accepted().unwrap().revision
    }

    /// Returns the state argument of the API handlers.
    pub(crate) fn api(&self) -> State<Arc<Api>> {
        State(self.daemon.api())
    }

    /// Sets and commits configuration values.
    pub(crate) async fn set(&self, settings: &[(&str, Value)]) {
        for (path, value) in settings {
            let set = SetRequest { path: (*path).to_owned(), value: value.clone() };
            set_config(admin_caller(), self.api(), Body(set)).await.unwrap();
        }
        let commit = OptionalBody(CommitRequest::default());
        commit_config(admin_caller(), self.api(), commit).await.unwrap();
    }

    /// Declares that the pools' subscribers are meant to have no download limit.
    pub(crate) async fn allow_unlimited(&self) {
        let unlimited = Value::from("unlimited");
        self.set(&[
            ("pools.pppoe.rate_down", unlimited.clone()),
            ("pools.dhcp.rate_down", unlimited),
        ])
        .await;
    }

    /// Commits plans with these names, which grant nothing.
    pub(crate) async fn add_plans(&self, names: &[&str]) {
        let mut changes = Vec::new();
        for name in names {
            changes
                .push(SetRequest { path: format!("plans.{name}"), value: serde_json::json!({}) });
        }
        let request = api::types::config::ApplyRequest { changes, comment: String::new() };
        self.client().await.config_apply(&request).await.unwrap();
    }

    /// Returns a typed client logged in as administrator.
    pub(crate) async fn client(&self) -> Client {
        let config = ClientConfig {
            urls: vec![self.url.clone()],
            token: Some(Secret::new(self.token("admin", "tandem-dev").await)),
            trust: TlsTrust::Insecure,
            timeout: Duration::from_secs(30),
        };
        Client::new(config).unwrap()
    }

    /// Logs in and returns the access token.
    pub(crate) async fn token(&self, username: &str, password: &str) -> String {
        let login = json!({ "username": username, "password": password });
        let reply = self.call("", "POST", "auth/login", &[], &login).await;
        reply.body["access_token"].as_str().unwrap().to_owned()
    }

    /// Returns a page of the web console.
    pub(crate) async fn page(&self, token: &str, path: &str) -> String {
        let request = self.http.get(format!("{}{path}", self.url));
        let request = request.header("cookie", format!("__Host-tandem={token}"));
        request.send().await.unwrap().text().await.unwrap()
    }

    /// Submits a form of the web console, and returns the response's body.
    pub(crate) async fn submit(&self, token: &str, path: &str, fields: &[(&str, &str)]) -> String {
        let encoded = reqwest::Url::parse_with_params(&self.url, fields).unwrap();
        let request = (self.http.post(format!("{}{path}", self.url)))
            .header("content-type", "application/x-www-form-urlencoded")
            .header("cookie", format!("__Host-tandem={token}"))
            .header("origin", &self.url)
            .body(encoded.query().unwrap_or_default().to_owned());
        request.send().await.unwrap().text().await.unwrap()
    }

    /// Sends a request below `/api/v1`, unauthenticated if `token` is empty.
    pub(crate) async fn call(
        &self,
        token: &str,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Reply {
        let url = format!("{}/api/v1/{path}", self.url);
        let mut request = self.http.request(method.parse().unwrap(), url);
        if !token.is_empty() {
            request = request.bearer_auth(token);
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        if !body.is_null() {
            request = request.json(body);
        }
        send_request(request).await
    }
}

/// Sends a request and reads the response.
pub(crate) async fn send_request(request: reqwest::RequestBuilder) -> Reply {
    let response = request.send().await.unwrap();
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let bytes = response.bytes().await.unwrap();
    Reply { status, headers, body: serde_json::from_slice(&bytes).unwrap_or_default() }
}

/// Returns the arguments for a node with this many simulated sessions, on free ports.
pub(crate) fn args(sessions: u32) -> DevArgs {
    DevArgs { listen: free(3), data_dir: None, sessions, password: "tandem-dev".into() }
}
