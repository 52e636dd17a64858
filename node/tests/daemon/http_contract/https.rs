//! Somebody who asks a node by HTTPS.

use crate::support::site::{Answer, Site, answer};
use crate::support::trio::PATIENCE;
use gateway::clock;
use serde_json::Value;

/// One who asks, with a credential.
pub(crate) struct HttpsClient {
    http: reqwest::Client,
    url: String,
    token: String,
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    /// Status, code and text of a refusal, which has the shape of all.
    pub(crate) fn refusal(&self) -> (u16, &str, &str) {
        let body = &self.body;
        assert_eq!(body["status"], "error", "{} {body}", self.status);
        assert_eq!((&body["error"], &body["detail"]), (&body["message"], &body["message"]));
        (self.status, body["code"].as_str().unwrap(), body["message"].as_str().unwrap())
    }
}

impl HttpsClient {
    /// An administrator's.
    pub(crate) async fn of(site: &Site) -> Self {
        Self::at(&site.url, &site.token("admin", "tandem-dev").await)
    }

    pub(crate) fn at(url: &str, token: &str) -> Self {
        let http = reqwest::Client::builder()
            .danger_accept_invalid_certs(true)
            .redirect(reqwest::redirect::Policy::none());
        Self { http: http.build().unwrap(), url: url.to_owned(), token: token.to_owned() }
    }

    /// A request to a path from the root, or below `/api/v1`, with a body that goes as it is.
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

    pub(crate) async fn ask(&self, method: &str, path: &str, body: &str) -> Answer {
        answer(self.request(method, path, body)).await
    }

    /// What stands in the envelope of a good answer. A busy machine may elect a leader at any time, and has done nothing then.
    pub(crate) async fn data(&self, method: &str, path: &str, body: &Value) -> Value {
        let text = if body.is_null() { String::new() } else { body.to_string() };
        let give_up = clock::now() + PATIENCE;
        let mut answer = self.ask(method, path, &text).await;
        while answer.body["code"] == "no_leader" && clock::now() < give_up {
            answer = self.ask(method, path, &text).await;
        }
        assert!(matches!(answer.status, 200 | 201), "{method} {path} {text}: {}", answer.body);
        assert_eq!(answer.body["status"], "ok", "{method} {path}");
        assert_eq!(answer.header("x-request-id").map(str::len), Some(16), "{method} {path}");
        answer.body["data"].take()
    }
}
