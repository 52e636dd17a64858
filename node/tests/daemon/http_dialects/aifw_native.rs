//! The separate AiFw listener, tested with the requests that AiFw's own web interface and scripts send.

mod access;
mod acme;
mod ca;
mod cluster;
mod config;
mod ddns;
mod dhcp;
mod geoip;
mod ids;
mod listener;
mod live;
mod mail;
mod network;
mod opnsense;
mod plugins;
mod proxy;
mod rules;
mod s3_backup;
mod services;
mod settings;
mod status;
mod updates;
mod uplinks;
mod users;
mod vpn;

use crate::support::ports::free;
use crate::support::site::Site;
use context::clock;
use reqwest::header::HeaderMap;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::net::TcpStream;

/// Timeout for a condition to become true.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Polls until `holds` returns true.
async fn wait_for(what: &str, holds: impl AsyncFn() -> bool) {
    let passes = async {
        while !holds().await {
            clock::until(Some(clock::now() + Duration::from_millis(20))).await;
        }
    };
    tokio::time::timeout(TIMEOUT, passes).await.expect(what);
}

/// A node with the AiFw listener enabled, and an administrator's token from that listener.
pub(crate) struct Firewall {
    pub(crate) site: Site,
    pub(crate) url: String,
    pub(crate) token: String,
}

/// A response. A body that is not JSON becomes a string, and an empty one `null`.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Value,
}

impl Firewall {
    pub(crate) async fn start() -> Self {
        let address = free(1);
        let site = Site::start(&[("api.aifw.address", json!(address.to_string()))]).await;
        let opens = async || TcpStream::connect(address).await.is_ok();
        wait_for("the AiFw listener opens", opens).await;
        let mut this = Self { site, url: format!("http://{address}"), token: String::new() };
        this.token = this.log_in("admin", "tandem-dev").await;
        this
    }

    /// Logs in and returns the access token.
    pub(crate) async fn log_in(&self, username: &str, password: &str) -> String {
        let login = json!({ "username": username, "password": password });
        let reply = self.call_as("", "POST", "auth/login", &login).await;
        reply.body["tokens"]["access_token"].as_str().unwrap().to_owned()
    }

    /// Sends a request below `/api/v1` as administrator.
    pub(crate) async fn call(&self, method: &str, path: &str, body: &Value) -> Reply {
        self.call_as(&self.token, method, path, body).await
    }

    /// Sends a request with this token, or unauthenticated if it is empty.
    pub(crate) async fn call_as(
        &self,
        token: &str,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Reply {
        let url = format!("{}/api/v1/{path}", self.url);
        let mut request = self.site.http.request(method.parse().unwrap(), url);
        if !token.is_empty() {
            request = request.bearer_auth(token);
        }
        if !body.is_null() {
            request = request.json(body);
        }
        let response = request.send().await.unwrap();
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let text = response.text().await.unwrap();
        let body = match serde_json::from_str(&text) {
            Ok(value) => value,
            Err(_) if text.is_empty() => Value::Null,
            Err(_) => Value::String(text),
        };
        Reply { status, headers, body }
    }

    /// Sends a GET request that must succeed, and returns the body.
    pub(crate) async fn get(&self, path: &str) -> Value {
        self.expect_ok("GET", path, &Value::Null).await
    }

    /// Sends a request that must succeed, and returns the body.
    pub(crate) async fn expect_ok(&self, method: &str, path: &str, body: &Value) -> Value {
        let reply = self.call(method, path, body).await;
        assert!((200..300).contains(&reply.status), "{method} {path} {body}: {reply:?}");
        reply.body
    }
}

/// Returns the sorted field names of an object.
pub(crate) fn fields(value: &Value) -> Vec<&str> {
    let mut names: Vec<_> = value.as_object().unwrap().keys().map(String::as_str).collect();
    names.sort_unstable();
    names
}

/// Asserts that an object has exactly the fields in the space-separated list.
#[track_caller]
pub(crate) fn assert_fields(value: &Value, field_names: &str) {
    let mut want: Vec<_> = field_names.split_whitespace().collect();
    want.sort_unstable();
    assert_eq!(fields(value), want, "{value}");
}
