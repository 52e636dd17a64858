//! What AiFw's own web interface and scripts send to the address that speaks its words, and what they read.

mod access;
mod address;
mod config;
mod ddns;
mod dhcp;
mod geoip;
mod live;
mod network;
mod rules;
mod services;
mod status;
mod updates;
mod uplinks;
mod users;
mod vpn;

use crate::support::ports::free;
use crate::support::site::Site;
use gateway::clock;
use reqwest::header::HeaderMap;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::net::TcpStream;

/// A condition that does not hold by then fails the test.
const PATIENCE: Duration = Duration::from_secs(30);

/// Waits until `holds`, which only asking the node shows.
async fn wait_for(what: &str, holds: impl AsyncFn() -> bool) {
    let passes = async {
        while !holds().await {
            clock::until(Some(clock::now() + Duration::from_millis(20))).await;
        }
    };
    tokio::time::timeout(PATIENCE, passes).await.expect(what);
}

/// A node whose second address is open, and the administrator's token of a login there.
pub(crate) struct Firewall {
    pub(crate) site: Site,
    pub(crate) url: String,
    pub(crate) token: String,
}

/// What came back. The body is text when it is no JSON, and `null` when there is none.
#[derive(Debug)]
pub(crate) struct Told {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Value,
}

impl Firewall {
    pub(crate) async fn start() -> Self {
        let address = free(1);
        let site = Site::start(&[("api.aifw.address", json!(address.to_string()))]).await;
        let opens = async || TcpStream::connect(address).await.is_ok();
        wait_for("the second address opens", opens).await;
        let mut this = Self { site, url: format!("http://{address}"), token: String::new() };
        this.token = this.log_in("admin", "tandem-dev").await;
        this
    }

    /// The token that the interface keeps after a login.
    pub(crate) async fn log_in(&self, username: &str, password: &str) -> String {
        let login = json!({ "username": username, "password": password });
        let told = self.ask_as("", "POST", "auth/login", &login).await;
        told.body["tokens"]["access_token"].as_str().unwrap().to_owned()
    }

    /// Asks as administrator below `/api/v1`.
    pub(crate) async fn ask(&self, method: &str, path: &str, body: &Value) -> Told {
        self.ask_as(&self.token, method, path, body).await
    }

    /// With this token, or without one when it is empty.
    pub(crate) async fn ask_as(&self, token: &str, method: &str, path: &str, body: &Value) -> Told {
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
        Told { status, headers, body }
    }

    /// What a read gives that succeeds.
    pub(crate) async fn get(&self, path: &str) -> Value {
        self.done("GET", path, &Value::Null).await
    }

    /// What comes back from something that succeeds.
    pub(crate) async fn done(&self, method: &str, path: &str, body: &Value) -> Value {
        let told = self.ask(method, path, body).await;
        assert!((200..300).contains(&told.status), "{method} {path} {body}: {told:?}");
        told.body
    }
}

/// The names of an object's fields, in order of the alphabet.
pub(crate) fn fields(value: &Value) -> Vec<&str> {
    let mut names: Vec<_> = value.as_object().unwrap().keys().map(String::as_str).collect();
    names.sort_unstable();
    names
}

/// Compares the fields with a list of words.
#[track_caller]
pub(crate) fn assert_fields(value: &Value, words: &str) {
    let mut want: Vec<_> = words.split_whitespace().collect();
    want.sort_unstable();
    assert_eq!(fields(value), want, "{value}");
}
