//! A raw HTTPS client for the API.

use crate::support::site::{Reply, Site, send_request};
use crate::support::trio::TIMEOUT;
use context::clock;
use serde_json::Value;
use std::assert_matches;

/// An HTTPS client with a bearer token.
pub(crate) struct HttpsClient {
    http: reqwest::Client,
    url: String,
    token: String,
}

impl Reply {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    /// Checks the format of an error response, and returns its status, code and message.
    pub(crate) fn refusal(&self) -> (u16, &str, &str) {
        let body = &self.body;
        assert_eq!(body["status"], "error", "{} {body}", self.status);
        assert_eq!((&body["error"], &body["detail"]), (&body["message"], &body["message"]));
        (self.status, body["code"].as_str().unwrap(), body["message"].as_str().unwrap())
    }
}

impl HttpsClient {
    /// Returns a client logged in as administrator.
    pub(crate) async fn of(site: &Site) -> Self {
        Self::at(&site.url, &site.token("admin", "tandem-dev").await)
    }

    pub(crate) fn at(url: &str, token: &str) -> Self {
        let http = reqwest::Client::builder()
            .danger_accept_invalid_certs(true)
            .redirect(reqwest::redirect::Policy::none());
        Self { http: http.build().unwrap(), url: url.to_owned(), token: token.to_owned() }
    }

    /// Builds a request with an unmodified body. A relative path is below `/api/v1`.
    pub(crate) fn request(&self, method: &str, path: &str, body: &str) -> reqwest::RequestBuilder {
        let root = if path.starts_with('/') { "" } else { "/api/v1/" };
        let url = format!("{}{root}{path}", self.url);
        let mut request = self.http.request(method.parse().unwrap(), url);
        if !self.token.is_empty() {
            request = request.bearer_auth(&self.token);
        }
        if !body.is_empty() {
            request = request.header("content-type", "application/json").body(body.to_owned());
        }
        request
    }

    pub(crate) async fn call(&self, method: &str, path: &str, body: &str) -> Reply {
        send_request(self.request(method, path, body)).await
    }

    /// Returns the `data` of a successful response. Retries on `no_leader`, since a busy machine may start an election
    /// at any time and the request then has no effect.
    pub(crate) async fn data(&self, method: &str, path: &str, body: &Value) -> Value {
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let deadline = clock::now() + TIMEOUT;
        let mut reply = self.call(method, path, &text).await;
        while reply.body["code"] == "no_leader" && clock::now() < deadline {
            reply = self.call(method, path, &text).await;
        }
        assert_matches!(reply.status, 200 | 201, "{method} {path} {text}: {}", reply.body);
        assert_eq!(reply.body["status"], "ok", "{method} {path}");
        assert_eq!(reply.header("x-request-id").map(str::len), Some(16), "{method} {path}");
        reply.body["data"].take()
    }
}
