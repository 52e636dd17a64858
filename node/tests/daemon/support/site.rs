//! What every test of a single node needs.

use crate::support::call::ann;
use crate::support::ports::free;
use api::types::config::{CommitRequest, SetRequest};
use api::{Client, ClientConfig, TlsTrust};
use axum::extract::State;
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

/// A node alone that serves its API, without packets.
pub(crate) struct Site {
    pub(crate) daemon: Arc<Daemon>,
    pub(crate) url: String,
    pub(crate) http: reqwest::Client,
    _data: tempfile::TempDir,
}

/// What came back.
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    /// `Null` when it is no JSON.
    pub(crate) body: Value,
}

impl Site {
    /// With these settings of the configuration.
    pub(crate) async fn start(settings: &[(&str, Value)]) -> Self {
        let data = tempfile::tempdir().unwrap();
        let args = args(4);
        // Whoever comes first installs it.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let daemon = dev::start(&args, data.path().join("node")).await.unwrap();
        let http = reqwest::Client::builder().danger_accept_invalid_certs(true).build().unwrap();
        let this = Self { daemon, url: format!("https://{}", args.listen), http, _data: data };
        if !settings.is_empty() {
            this.set(settings).await;
        }
        this
    }

    /// Writes a document into the log, past the API; returns its revision.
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
        let store = &self.daemon.member.get().unwrap().local.store;
        let done = store.propose_as(command, (rand::random(), 1), None, Duration::from_secs(30));
        done.await.unwrap().accepted().unwrap().revision
    }

    /// What the operations of the node work on.
    pub(crate) fn api(&self) -> State<Arc<Api>> {
        State(self.daemon.api())
    }

    /// Changes the configuration.
    pub(crate) async fn set(&self, settings: &[(&str, Value)]) {
        for (path, value) in settings {
            let set = SetRequest { path: (*path).to_owned(), value: value.clone() };
            set_config(ann(), self.api(), Body(set)).await.unwrap();
        }
        let commit = OptionalBody(CommitRequest::default());
        commit_config(ann(), self.api(), commit).await.unwrap();
    }

    /// A client of the API, logged in as administrator.
    pub(crate) async fn client(&self) -> Client {
        let config = ClientConfig {
            urls: vec![self.url.clone()],
            token: Some(Secret::new(self.token("admin", "tandem-dev").await)),
            trust: TlsTrust::Insecure,
            timeout: Duration::from_secs(30),
        };
        Client::new(config).unwrap()
    }

    /// The access token of a login.
    pub(crate) async fn token(&self, username: &str, password: &str) -> String {
        let login = json!({ "username": username, "password": password });
        let answer = self.ask("", "POST", "auth/login", &[], &login).await;
        answer.body["access_token"].as_str().unwrap().to_owned()
    }

    /// Asks with a token, or without one when it is empty, below `/api/v1`.
    pub(crate) async fn ask(
        &self,
        token: &str,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Answer {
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
        answer(request).await
    }
}

/// What comes back.
pub(crate) async fn answer(request: reqwest::RequestBuilder) -> Answer {
    let response = request.send().await.unwrap();
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let octets = response.bytes().await.unwrap();
    Answer { status, headers, body: serde_json::from_slice(&octets).unwrap_or_default() }
}

/// A node with that many simulated sessions, on free ports.
pub(crate) fn args(sessions: u32) -> DevArgs {
    DevArgs { listen: free(3), data_dir: None, sessions, password: "tandem-dev".into() }
}
