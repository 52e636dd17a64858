//! In-process API client, which sends requests with the credentials of the logged-in user.

use crate::cache::Cache;
use crate::clock::{Clock, now};
use crate::live::LiveView;
use api::types::network::SystemHealth;
use api::types::{Envelope, ErrorBody, Me};
use api::{Permission, PermissionSet};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::ConnectInfo;
use axum::http::request::Builder;
use axum::http::{Method, Request, StatusCode, header};
use axum::response::Response;
use model::Secret;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use tower::ServiceExt as _;

/// Largest API response that the console reads.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// State shared by all pages.
#[derive(Clone)]
pub(crate) struct Console(Arc<Shared>);

pub(crate) struct Shared {
    api: Router,
    /// Live content of the overview page.
    pub(crate) overview: Cache<Arc<LiveView>>,
    /// Daily growth rate of the session count.
    pub(crate) growth: Cache<Option<f64>>,
}

impl Deref for Console {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

/// An error response of the API.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", .body.message)]
pub(crate) struct RequestError {
    pub(crate) status: StatusCode,
    pub(crate) body: Box<ErrorBody>,
}

/// Represents an error of the console itself in the API's format.
impl From<api::ApiError> for RequestError {
    fn from(error: api::ApiError) -> Self {
        Self { status: error.status_and_code().0, body: Box::new(error.body()) }
    }
}

impl RequestError {
    /// Logs `cause` and returns an internal error.
    pub(crate) fn internal(cause: impl std::fmt::Display) -> Self {
        tracing::error!(%cause, "the console could not read an API response");
        api::ApiError::internal("").into()
    }
}

/// Reads a JSON response.
pub(crate) async fn parse<T: DeserializeOwned>(response: Response) -> Result<T, RequestError> {
    let bytes = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
    serde_json::from_slice(&bytes.map_err(RequestError::internal)?).map_err(RequestError::internal)
}

impl Console {
    pub(crate) fn new(api: Router) -> Self {
        Self(Arc::new(Shared { api, overview: Cache::default(), growth: Cache::default() }))
    }

    /// Sends a request and parses the JSON response. `peer` is the browser's address, which the login lockout uses.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        peer: Option<SocketAddr>,
        token: Option<&Secret>,
        method: Method,
        path: &str,
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<T, RequestError> {
        parse(self.open(peer, token, method, path, body).await?).await
    }

    /// Sends a request and returns the response unread, for bodies that are large or not JSON.
    async fn open(
        &self,
        peer: Option<SocketAddr>,
        token: Option<&Secret>,
        method: Method,
        path: &str,
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<Response, RequestError> {
        let mut request = Request::builder().method(method).uri(path);
        let body = match body {
            Some(body) => {
                request = request.header(header::CONTENT_TYPE, "application/json");
                Body::from(serde_json::to_vec(body).map_err(RequestError::internal)?)
            }
            None => Body::empty(),
        };
        self.call(peer, token, request, body).await
    }

    async fn call(
        &self,
        peer: Option<SocketAddr>,
        token: Option<&Secret>,
        mut request: Builder,
        body: Body,
    ) -> Result<Response, RequestError> {
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.expose()));
        }
        let mut request = request.body(body).map_err(RequestError::internal)?;
        if let Some(peer) = peer {
            request.extensions_mut().insert(ConnectInfo(peer));
        }
        let response = match self.api.clone().oneshot(request).await {
            Ok(response) => response,
            Err(never) => match never {},
        };
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        Err(RequestError { status, body: parse(response).await? })
    }
}

/// The logged-in user of a request.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) console: Console,
    pub(crate) me: Arc<Me>,
    token: Secret,
    peer: Option<SocketAddr>,
    /// The page that submitted the form.
    pub(crate) from: Option<String>,
    /// Whether the last form submission was discarded because the login had expired.
    pub(crate) was_discarded: bool,
}

impl User {
    /// Looks up the user of an access token.
    pub(crate) async fn of(
        console: Console,
        token: Secret,
        peer: Option<SocketAddr>,
    ) -> Result<Self, RequestError> {
        let path = "/api/v1/auth/me";
        let me: Envelope<Me> =
            console.send(peer, Some(&token), Method::GET, path, None::<&()>).await?;
        Ok(Self { console, me: Arc::new(me.data), token, peer, from: None, was_discarded: false })
    }

    /// Validates the token again and returns the user with current permissions.
    pub(crate) async fn revalidate(&self) -> Result<Self, RequestError> {
        Self::of(self.console.clone(), self.token.clone(), self.peer).await
    }

    /// Sends a GET request and returns the `data` of the response.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestError> {
        self.send(Method::GET, path, None::<&()>).await
    }

    /// Sends a request and returns the `data` of the response.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<T, RequestError> {
        let sent = self.console.send(self.peer, Some(&self.token), method, path, body);
        sent.await.map(|response: Envelope<T>| response.data)
    }

    /// Sends a request and returns the raw response, for text or a file.
    pub(crate) async fn open(
        &self,
        method: Method,
        path: &str,
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<Response, RequestError> {
        self.console.open(self.peer, Some(&self.token), method, path, body).await
    }

    /// Posts a file, and returns the raw response in the media type `accepted`.
    pub(crate) async fn upload(
        &self,
        path: &str,
        accepted: &str,
        file: Body,
    ) -> Result<Response, RequestError> {
        let request = Request::post(path).header(header::ACCEPT, accepted);
        self.console.call(self.peer, Some(&self.token), request, file).await
    }

    /// Returns the local node's Prometheus metrics; empty if they are unavailable.
    pub(crate) async fn metrics(&self) -> String {
        let Ok(response) = self.open(Method::GET, "/metrics", None::<&()>).await else {
            return String::new();
        };
        let bytes = to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await.unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub(crate) fn permissions(&self) -> PermissionSet {
        self.me.permissions.union(self.me.more_permissions)
    }

    /// Returns the current time in the site's time zone.
    pub(crate) async fn clock(&self) -> Clock {
        let health = self.get::<SystemHealth>("/api/v1/system/health").await;
        Clock::new(&health.map(|health| health.timezone).unwrap_or_default(), now())
    }

    /// Whether the user must set up 2FA before doing anything else.
    pub(crate) fn needs_2fa(&self) -> bool {
        self.permissions() == PermissionSet::NONE && !self.me.totp_enabled
    }

    /// Returns the tooltip for a disabled button if the user lacks `needed`.
    pub(crate) fn missing_permission(&self, needed: Permission) -> Option<String> {
        if self.permissions().contains(needed) {
            return None;
        }
        Some(format!("Your role lacks the permission {needed}"))
    }

    /// Returns the tooltip for a disabled button if the user may not change customers, other than their rates.
    pub(crate) fn missing_customer_permission(&self) -> Option<String> {
        if let Some(missing) = self.missing_permission(Permission::SubscribersWrite) {
            return Some(missing);
        }
        if self.me.customers_locked {
            return Some("Your role may only disconnect sessions and change rates".to_owned());
        }
        None
    }
}
