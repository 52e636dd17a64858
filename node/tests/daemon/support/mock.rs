//! An HTTP server on loopback that records requests.

use axum::extract::Request;
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};

pub(crate) struct Mock {
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<Value>>>,
}

impl Mock {
    /// Gives one response to all requests.
    pub(crate) async fn start(response: Value) -> Self {
        Self::refusing(|_| false, response).await
    }

    /// Like [`Mock::start`], but returns 400 if `refuses` is true for the request's body.
    pub(crate) async fn refusing(refuses: fn(&Value) -> bool, response: Value) -> Self {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = requests.clone();
        let respond = move |request: Request| async move {
            let (head, body) = request.into_parts();
            let body: Value =
                serde_json::from_slice(&axum::body::to_bytes(body, 1 << 20).await.unwrap())
                    .unwrap_or_default();
            let authorization =
                head.headers.get("authorization").map(|value| value.to_str().unwrap());
            log.lock().unwrap().push(
                json!({ "path": head.uri.path(), "authorization": authorization, "body": body }),
            );
            let status = if refuses(&body) { StatusCode::BAD_REQUEST } else { StatusCode::OK };
            (status, axum::Json(response))
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
        Self { url, requests }
    }

    /// Returns the `path`, `authorization` and `body` of each request.
    pub(crate) fn requests(&self) -> Vec<Value> {
        self.requests.lock().unwrap().clone()
    }
}
