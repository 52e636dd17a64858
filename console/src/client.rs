//! The API, asked within the process as the user of a browser.

use crate::cache::Kept;
use crate::clock::{Clock, now};
use crate::live::Now;
use api::types::network::SystemHealth;
use api::types::{Envelope, ErrorBody, Me};
use api::{Permission, PermissionSet};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::ConnectInfo;
use axum::http::{Method, Request, StatusCode, header};
use axum::response::Response;
use model::Secret;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use tower::ServiceExt as _;

/// The longest answer that a page is made of, in octets.
const ANSWER_OCTETS_MAX: usize = 16 << 20;

/// What all pages share.
#[derive(Clone)]
pub(crate) struct Console(Arc<Shared>);

pub(crate) struct Shared {
    api: Router,
    /// What moves on the first page.
    pub(crate) overview: Kept<Arc<Now>>,
    /// How fast the number of sessions grows.
    pub(crate) growth: Kept<Option<f64>>,
}

impl Deref for Console {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

/// Why the API gave no answer to make a page of.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", .body.message)]
pub(crate) struct Refused {
    pub(crate) status: StatusCode,
    pub(crate) body: Box<ErrorBody>,
}

/// A refusal of the console itself, in the words of the API.
impl From<api::ApiError> for Refused {
    fn from(error: api::ApiError) -> Self {
        Self { status: error.status_and_code().0, body: Box::new(error.body()) }
    }
}

impl Refused {
    /// A fault of the console itself.
    pub(crate) fn fault(cause: impl std::fmt::Display) -> Self {
        tracing::error!(%cause, "the console could not read an answer of the API");
        api::ApiError::internal("").into()
    }
}

impl Console {
    pub(crate) fn new(api: Router) -> Self {
        Self(Arc::new(Shared { api, overview: Kept::default(), growth: Kept::default() }))
    }

    /// Sends one request, and reads the answer; `peer` is the browser, whose failed logins count.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        peer: Option<SocketAddr>,
        token: Option<&Secret>,
        asked: (Method, &str),
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<T, Refused> {
        let response = self.open(peer, token, asked, body).await?;
        let octets = to_bytes(response.into_body(), ANSWER_OCTETS_MAX).await;
        serde_json::from_slice(&octets.map_err(Refused::fault)?).map_err(Refused::fault)
    }

    /// Sends one request, whose answer may be no JSON, or too long to be kept.
    async fn open(
        &self,
        peer: Option<SocketAddr>,
        token: Option<&Secret>,
        (method, path): (Method, &str),
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<Response, Refused> {
        let mut request = Request::builder().method(method).uri(path);
        if let Some(token) = token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {}", token.expose()));
        }
        let body = match body {
            Some(body) => {
                request = request.header(header::CONTENT_TYPE, "application/json");
                Body::from(serde_json::to_vec(body).map_err(Refused::fault)?)
            }
            None => Body::empty(),
        };
        let mut request = request.body(body).map_err(Refused::fault)?;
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
        let octets = to_bytes(response.into_body(), ANSWER_OCTETS_MAX).await;
        let body = serde_json::from_slice(&octets.map_err(Refused::fault)?);
        let body = body.map_err(Refused::fault)?;
        Err(Refused { status, body: Box::new(body) })
    }
}

/// Whoever is logged in at a browser.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) console: Console,
    pub(crate) me: Arc<Me>,
    token: Secret,
    peer: Option<SocketAddr>,
    /// The page that a form was sent from.
    pub(crate) from: Option<String>,
    /// Whether the last form was not sent on, because the login had run out.
    pub(crate) is_undone: bool,
}

impl User {
    /// The user of an access token.
    pub(crate) async fn of(
        console: Console,
        token: Secret,
        peer: Option<SocketAddr>,
    ) -> Result<Self, Refused> {
        let asked = (Method::GET, "/api/v1/auth/me");
        let me: Envelope<Me> = console.send(peer, Some(&token), asked, None::<&()>).await?;
        Ok(Self { console, me: Arc::new(me.data), token, peer, from: None, is_undone: false })
    }

    /// The same user, as the cluster knows it now.
    pub(crate) async fn again(&self) -> Result<Self, Refused> {
        Self::of(self.console.clone(), self.token.clone(), self.peer).await
    }

    /// What a path of the API shows.
    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Refused> {
        self.send(Method::GET, path, None::<&()>).await
    }

    /// Does something; the answer is what stands in the envelope.
    pub(crate) async fn send<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<T, Refused> {
        let sent = self.console.send(self.peer, Some(&self.token), (method, path), body);
        sent.await.map(|answer: Envelope<T>| answer.data)
    }

    /// An answer as it comes: text, or a file.
    pub(crate) async fn open(
        &self,
        method: Method,
        path: &str,
        body: Option<&(impl Serialize + ?Sized)>,
    ) -> Result<Response, Refused> {
        self.console.open(self.peer, Some(&self.token), (method, path), body).await
    }

    /// The metrics of the node that answers; none when they cannot be had.
    pub(crate) async fn metrics(&self) -> String {
        let Ok(answer) = self.open(Method::GET, "/metrics", None::<&()>).await else {
            return String::new();
        };
        let octets = to_bytes(answer.into_body(), ANSWER_OCTETS_MAX).await.unwrap_or_default();
        String::from_utf8_lossy(&octets).into_owned()
    }

    pub(crate) fn may(&self) -> PermissionSet {
        self.me.permissions
    }

    /// What the clocks of the site show now.
    pub(crate) async fn clock(&self) -> Clock {
        let health = self.get::<SystemHealth>("/api/v1/system/health").await;
        Clock::new(&health.map(|health| health.timezone).unwrap_or_default(), now())
    }

    /// Whether it may do nothing before it has a second factor.
    pub(crate) fn needs_factor(&self) -> bool {
        self.may() == PermissionSet::NONE && !self.me.totp_enabled
    }

    /// Why a button for which a permission is needed is greyed.
    pub(crate) fn lacks(&self, needed: Permission) -> Option<String> {
        let text = || format!("Your role lacks the permission {needed}");
        (!self.may().contains(needed)).then(text)
    }
}
