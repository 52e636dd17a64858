//! Mock API server with canned responses.

use crate::site::Site;
use api::ApiError;
use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Responses by method and path below `/api/v1`, such as `GET cluster`.
#[derive(Default)]
pub(crate) struct MockServer(Mutex<BTreeMap<&'static str, Result<Value, ApiError>>>);

impl MockServer {
    /// Starts the server and returns a `bngctl` environment that points to it.
    pub(crate) async fn start<const N: usize>(
        responses: [(&'static str, Value); N],
    ) -> (Site, Arc<Self>) {
        let mock = Arc::new(Self::default());
        for (route, data) in responses {
            mock.set_response(route, Ok(data));
        }
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut site = Site::new(&format!("http://{}", listener.local_addr().unwrap()));
        site.env = vec![("BNGCTL_URL", site.url.clone()), ("BNGCTL_TOKEN", "t".to_owned())];
        let router = Router::new().fallback(answer).with_state(mock.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        (site, mock)
    }

    /// Sets the response for a route. A string is sent as is; other values are wrapped in an envelope.
    pub(crate) fn set_response(&self, route: &'static str, answer: Result<Value, ApiError>) {
        self.0.lock().unwrap().insert(route, answer);
    }
}

async fn answer(State(mock): State<Arc<MockServer>>, request: Request) -> Response {
    let path = request.uri().path_and_query().unwrap().as_str();
    let route = format!("{} {}", request.method(), path.trim_start_matches("/api/v1/"));
    match mock.0.lock().unwrap().get(route.as_str()) {
        Some(Ok(Value::String(text))) => text.clone().into_response(),
        Some(Ok(data)) => json!({ "status": "ok", "data": data }).to_string().into_response(),
        Some(Err(error)) => error.clone().into_response(),
        None => ApiError::not_found(route).into_response(),
    }
}
