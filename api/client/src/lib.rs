//! Typed HTTP client of the API, with failover between nodes.

mod acme;
mod auth;
mod ca;
mod calls;
mod clock;
mod config;
mod events;
mod firewall;
mod flow_export;
mod ids;
mod interfaces;
mod l2tp;
mod limits;
mod local_users;
mod mail;
mod network;
mod node_url;
mod operations;
mod opnsense;
mod past;
mod plugin;
mod policy;
mod problems;
mod radius;
mod s3_backup;
mod services;
mod stream;
mod tls;
mod trace;
mod updates;
mod uplinks;
mod vpn;

pub use events::EventFollower;
pub use operations::BackupDownload;
pub use stream::ResponseStream;
pub use tls::crypto_provider;

use api::types::{Envelope, ErrorBody};
use api::{API_KEY_PREFIX, IDEMPOTENCY_HEADER, REVISION_HEADER, ReadLevel};
use model::{Revision, Secret};
use reqwest::{Method, Response, StatusCode, Url, header};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// Time to wait for a connection before trying the next node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Idle timeout of pooled connections. Shorter than the server's, so that a node never closes one just as it is reused.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response body, in bytes.
const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Delay between retries while a node is starting.
const STARTUP_RETRY_DELAY: Duration = Duration::from_millis(200);

/// Method of verifying a node's TLS certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TlsTrust {
    /// Trust the operating system's CAs and, for root on a member, the cluster's CA.
    System,
    /// Trust this CA, and check the host name or address in the URL.
    Ca {
        /// One or more certificates in PEM format.
        pem: String,
    },
    /// Trust the certificate with this SHA-256 fingerprint, or any signed by it. The host name is not checked: a
    /// cluster's CA signs only for its members.
    Fingerprint {
        /// 64 hexadecimal digits, colons allowed.
        sha256: String,
    },
    /// Skip certificate verification. For testing only.
    Insecure,
}

/// Connection settings for a cluster.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Node URLs, such as `https://192.0.2.1:8443`, in the order in which they are tried.
    pub urls: Vec<String>,
    /// An access token, or an API key.
    pub token: Option<Secret>,
    /// Certificate verification.
    pub trust: TlsTrust,
    /// Timeout of one request.
    pub timeout: Duration,
}

/// Error of an API request.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The list of URLs is empty.
    #[error("no node URL was given")]
    NoUrl,
    /// A URL is invalid.
    #[error("{url:?} is not a valid node URL: {reason}")]
    Url {
        /// The URL.
        url: String,
        /// Reason why it is invalid.
        reason: String,
    },
    /// A name cannot be part of a URL's path.
    #[error("{0:?} is not a valid name")]
    Name(String),
    /// The trust anchor or the TLS set-up is unusable.
    #[error("TLS set-up: {0}")]
    Tls(String),
    /// No node accepted a connection; nothing was sent.
    #[error("no node reachable: {}", tried.iter().map(|(url, cause)| format!("{url}: {cause}")).collect::<Vec<_>>().join("; "))]
    Unreachable {
        /// URL and error of each node that was tried.
        tried: Vec<(String, String)>,
    },
    /// The request timed out. A write may or may not have been applied.
    #[error("{url} did not answer in time; the outcome is unknown")]
    Timeout {
        /// URL of the node.
        url: String,
    },
    /// The connection broke. A write may or may not have been applied.
    #[error("connection to {url} broke; the outcome is unknown: {cause}")]
    Broken {
        /// URL of the node.
        url: String,
        /// The connection error.
        cause: String,
    },
    /// The node returned an error response.
    #[error("{}", api_text(.body))]
    Api {
        /// URL of the node.
        url: String,
        /// HTTP status.
        status: u16,
        /// The parsed error body.
        body: Box<ErrorBody>,
        /// The body as received.
        raw: String,
        /// Value of the `Retry-After` header, in seconds.
        retry_after_s: Option<u64>,
    },
    /// The password is correct, but the user has 2FA: continue with [`Client::totp_login`].
    #[error("a 2FA code is required")]
    CodeNeeded {
        /// Challenge for the second step.
        challenge: Secret,
        /// The question of a RADIUS server.
        prompt: Option<String>,
    },
    /// The response is not in this API's format: it comes from another server or version.
    #[error("{url} returned status {status} with an unexpected body: {cause}")]
    Foreign {
        /// URL of the node.
        url: String,
        /// HTTP status.
        status: u16,
        /// The parse error.
        cause: String,
    },
}

fn api_text(body: &ErrorBody) -> String {
    let mut text = body.message.clone();
    if body.errors.len() > 1 {
        for e in &body.errors {
            text.push_str(&format!("\n  {}: {}", e.path, e.message));
        }
    }
    text
}

impl ClientError {
    /// Returns the stable error code, if the node sent an error response.
    #[must_use]
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Api { body, .. } => Some(&body.code),
            Self::NoUrl
            | Self::Url { .. }
            | Self::Name(_)
            | Self::Tls(_)
            | Self::Unreachable { .. }
            | Self::Timeout { .. }
            | Self::Broken { .. }
            | Self::CodeNeeded { .. }
            | Self::Foreign { .. } => None,
        }
    }

    /// Returns the position in [`TRY_NEXT_NODE`], if this error allows trying another node.
    fn rank(&self) -> Option<usize> {
        TRY_NEXT_NODE.iter().position(|code| self.code() == Some(code))
    }

    fn allows_next_node(&self) -> bool {
        self.rank().is_some()
    }
}

/// A successful response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer<T> {
    /// The payload of the envelope.
    pub data: T,
    /// Revision that the request read or created, if the node reported one.
    pub revision: Option<Revision>,
    /// The body as received.
    pub body: String,
}

impl<T> Answer<T> {
    /// Maps the payload and keeps the revision and body.
    pub fn map<U>(self, part: impl FnOnce(T) -> U) -> Answer<U> {
        Answer { data: part(self.data), revision: self.revision, body: self.body }
    }
}

/// Error codes of a node that did nothing, so that another may be tried. Ordered from least to most informative about
/// the cluster.
const TRY_NEXT_NODE: [&str; 5] =
    ["not_initialised", "out_of_service", "stopping", "no_leader", "starting"];

/// Callback that receives a node's startup progress.
type ProgressCallback = Arc<dyn Fn(&str) + Send + Sync>;

/// Settings for waiting on nodes that are starting.
#[derive(Clone)]
struct StartupWait {
    timeout: Duration,
    on_progress: ProgressCallback,
}

impl std::fmt::Debug for StartupWait {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StartupWait").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

/// Client of a cluster's API, with one method per endpoint.
///
/// If a node is unreachable, has no leader, or is starting or stopping, it has done nothing and the next node is tried.
/// Any other failure is final, because a write may have been applied. Init and join requests go to the first node only,
/// since they concern that node.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    urls: Arc<[Url]>,
    /// Index of the node that responded last; only a hint.
    preferred: Arc<AtomicUsize>,
    token: Option<Secret>,
    idempotency_key: Option<String>,
    startup_wait: Option<StartupWait>,
    timeout: Duration,
}

enum Credential<'a> {
    None,
    Token,
    Bootstrap(&'a Secret),
}

struct Call<'a> {
    method: Method,
    path: &'a [&'a str],
    query: Option<String>,
    body: Option<Vec<u8>>,
    credential: Credential<'a>,
    first_only: bool,
}

impl<'a> Call<'a> {
    fn new(method: Method, path: &'a [&'a str]) -> Self {
        Self {
            method,
            path,
            query: None,
            body: None,
            credential: Credential::Token,
            first_only: false,
        }
    }

    fn level(mut self, level: ReadLevel) -> Self {
        if level == ReadLevel::Local {
            let before = self.query.map(|query| query + "&").unwrap_or_default();
            self.query = Some(before + "consistency=local");
        }
        self
    }

    fn json(mut self, body: &impl Serialize) -> Self {
        let json = serde_json::to_vec(body).expect("API types always serialise");
        self.body = Some(json);
        self
    }

    fn query(mut self, query: &impl Serialize) -> Self {
        self.query = query_of(query);
        self
    }

    fn credential(mut self, credential: Credential<'a>) -> Self {
        self.credential = credential;
        self
    }

    fn first_only(mut self) -> Self {
        self.first_only = true;
        self
    }
}

/// A response whose body is not parsed yet.
struct RawResponse {
    url: String,
    status: StatusCode,
    revision: Option<Revision>,
    body: String,
}

impl RawResponse {
    fn enveloped<T: DeserializeOwned>(self) -> Result<Answer<T>, ClientError> {
        match serde_json::from_str::<Envelope<T>>(&self.body) {
            Ok(Envelope { data, .. }) => {
                Ok(Answer { data, revision: self.revision, body: self.body })
            }
            Err(e) => Err(self.unexpected_body(&e)),
        }
    }

    fn unexpected_body(&self, cause: &serde_json::Error) -> ClientError {
        let url = self.url.clone();
        let status = self.status.as_u16();
        ClientError::Foreign { url, status, cause: cause.to_string() }
    }
}

impl Client {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// [`ClientError::NoUrl`], [`ClientError::Url`] and [`ClientError::Tls`].
    pub fn new(config: ClientConfig) -> Result<Self, ClientError> {
        let urls: Arc<[Url]> =
            config.urls.iter().map(|u| node_url::parse(u)).collect::<Result<_, _>>()?;
        if urls.is_empty() {
            return Err(ClientError::NoUrl);
        }
        let builder = reqwest::Client::builder()
            .connect_timeout(CONNECT_TIMEOUT.min(config.timeout))
            .pool_idle_timeout(IDLE_TIMEOUT)
            // Send the credential only to the named node: no redirects, no proxy.
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy();
        let http = tls::apply(builder, &config.trust)?.build();
        Ok(Self {
            http: http.map_err(|e| ClientError::Tls(root_cause(&e)))?,
            urls,
            preferred: Arc::new(AtomicUsize::new(0)),
            token: config.token,
            idempotency_key: None,
            startup_wait: None,
            timeout: config.timeout,
        })
    }

    /// Returns a client that retries for up to `timeout` while a request fails because a node is starting.
    /// `on_progress` is called with each new status message of that node.
    #[must_use]
    pub fn with_startup_wait(
        &self,
        timeout: Duration,
        on_progress: impl Fn(&str) + Send + Sync + 'static,
    ) -> Self {
        Self {
            startup_wait: Some(StartupWait { timeout, on_progress: Arc::new(on_progress) }),
            ..self.clone()
        }
    }

    /// Returns a client with another timeout for each request.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Returns a client that uses another access token.
    #[must_use]
    pub fn with_token(&self, token: Secret) -> Self {
        Self { token: Some(token), ..self.clone() }
    }

    /// Returns a client whose writes carry the idempotency key `key`, so that a retry is applied only once.
    #[must_use]
    pub fn with_idempotency_key(&self, key: impl Into<String>) -> Self {
        Self { idempotency_key: Some(key.into()), ..self.clone() }
    }

    async fn enveloped<T: DeserializeOwned>(
        &self,
        call: Call<'_>,
    ) -> Result<Answer<T>, ClientError> {
        self.send(call).await?.enveloped()
    }

    /// Sends a request. With a startup wait, it repeats the request while the error is that a node is starting.
    async fn send(&self, call: Call<'_>) -> Result<RawResponse, ClientError> {
        // A URL drops these segments, so the request would go to another resource.
        if let Some(name) = call.path.iter().find(|name| matches!(**name, "." | "..")) {
            return Err(ClientError::Name((*name).to_owned()));
        }
        let started = Instant::now();
        let mut last_message = String::new();
        loop {
            let failed = match self.send_once(&call).await {
                Err(e) if e.code() == Some("starting") => e,
                answer => return answer,
            };
            match &self.startup_wait {
                Some(startup_wait) if started.elapsed() < startup_wait.timeout => {
                    let message = failed.to_string();
                    if message != last_message {
                        (startup_wait.on_progress)(&message);
                        last_message = message;
                    }
                }
                Some(_) | None => return Err(failed),
            }
            tokio::time::sleep(STARTUP_RETRY_DELAY).await;
        }
    }

    /// Tries each node once, until one responds.
    async fn send_once(&self, call: &Call<'_>) -> Result<RawResponse, ClientError> {
        // A request that concerns one particular node goes only to the first URL. Other requests begin with the node
        // that responded last.
        let count = if call.first_only { 1 } else { self.urls.len() };
        let start = if call.first_only { 0 } else { self.preferred.load(Ordering::Relaxed) };
        let mut tried = Vec::new();
        // The most informative refusal so far, with its rank in `TRY_NEXT_NODE`.
        let mut refused: Option<(usize, ClientError)> = None;
        for turn in 0..count {
            let at = (start + turn) % self.urls.len();
            match self.send_to(&self.urls[at], call).await {
                Ok(raw) => {
                    self.preferred.store(at, Ordering::Relaxed);
                    return Ok(raw);
                }
                Err(ClientError::Unreachable { tried: one }) => tried.extend(one),
                Err(e) => {
                    // An error without a rank is final, because a write may have been applied.
                    let Some(rank) = e.rank() else { return Err(e) };
                    if refused.as_ref().is_none_or(|(highest, _)| rank >= *highest) {
                        refused = Some((rank, e));
                    }
                }
            }
        }

        match refused {
            // Rank 0 is `not_initialised`. Such a node is not part of the cluster, so report the nodes that were
            // unreachable.
            Some((0, ClientError::Api { url, body, .. })) if !tried.is_empty() => {
                tried.push((url, body.message));
                Err(ClientError::Unreachable { tried })
            }
            Some((_, e)) => Err(e),
            None => Err(ClientError::Unreachable { tried }),
        }
    }

    async fn send_to(&self, base: &Url, call: &Call<'_>) -> Result<RawResponse, ClientError> {
        let name = display_url(base);
        let response = self.request(base, call).send().await.map_err(|e| transport(&name, &e))?;
        receive(name, response).await
    }

    /// Builds the HTTP request of a call for the node at `base`.
    fn request(&self, base: &Url, call: &Call<'_>) -> reqwest::RequestBuilder {
        let mut url = base.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(call.path);
        }
        url.set_query(call.query.as_deref());
        let mut request = self.http.request(call.method.clone(), url).timeout(self.timeout);

        let credential = match call.credential {
            Credential::Bootstrap(token) => Some(token),
            Credential::Token => self.token.as_ref(),
            Credential::None => None,
        };
        if let Some(credential) = credential {
            let text = credential.expose();
            request = if text.starts_with(API_KEY_PREFIX) {
                request.header(header::AUTHORIZATION, format!("ApiKey {text}"))
            } else {
                request.bearer_auth(text)
            };
        }

        // Only a write needs an idempotency key.
        if call.method != Method::GET
            && let Some(key) = &self.idempotency_key
        {
            request = request.header(IDEMPOTENCY_HEADER, key);
        }
        if let Some(body) = &call.body {
            request = request.header(header::CONTENT_TYPE, "application/json").body(body.clone());
        }
        request
    }
}

/// Builds a query string from the parameters that have a value; `None` if there are none.
fn query_string(pairs: &[(&str, Option<String>)]) -> Option<String> {
    let mut url = Url::parse("http://x/").expect("a constant URL");
    for (key, value) in pairs {
        if let Some(value) = value {
            url.query_pairs_mut().append_pair(key, value);
        }
    }
    url.query().map(str::to_owned)
}

/// Builds a query string from the fields that a query type serialises.
fn query_of(query: &impl Serialize) -> Option<String> {
    let fields = serde_json::to_value(query).expect("API types always serialise");
    let mut pairs = Vec::new();
    for (name, value) in fields.as_object()? {
        // A string goes into the query without the quotes of JSON.
        let text = match value.as_str() {
            Some(text) => text.to_owned(),
            None => value.to_string(),
        };
        pairs.push((name.as_str(), Some(text)));
    }
    query_string(&pairs)
}

/// Returns a node's URL as shown in messages.
fn display_url(base: &Url) -> String {
    base.as_str().trim_end_matches('/').to_owned()
}

/// Returns the value of a response header, if it is a number.
fn numeric_header(response: &Response, name: &str) -> Option<u64> {
    response.headers().get(name)?.to_str().ok()?.parse().ok()
}

/// Reads a whole response. A status other than 2xx becomes an error.
async fn receive(url: String, mut response: Response) -> Result<RawResponse, ClientError> {
    let status = response.status();
    let revision = numeric_header(&response, REVISION_HEADER).map(Revision);
    let retry_after_s = numeric_header(&response, header::RETRY_AFTER.as_str());

    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(|e| transport(&url, &e))? {
        body.extend_from_slice(&chunk);
        if body.len() > RESPONSE_BYTES_MAX {
            let cause = format!("more than {RESPONSE_BYTES_MAX} bytes");
            return Err(ClientError::Foreign { url, status: status.as_u16(), cause });
        }
    }

    let body = String::from_utf8_lossy(&body).into_owned();
    let raw = RawResponse { url, status, revision, body };
    if status.is_success() {
        return Ok(raw);
    }
    match serde_json::from_str::<ErrorBody>(&raw.body) {
        Ok(body) => Err(ClientError::Api {
            url: raw.url,
            status: status.as_u16(),
            body: Box::new(body),
            raw: raw.body,
            retry_after_s,
        }),
        Err(e) => Err(raw.unexpected_body(&e)),
    }
}

/// Classifies an error of the HTTP library. Only a failure to connect proves that nothing was sent.
fn transport(url: &str, e: &reqwest::Error) -> ClientError {
    let url = url.to_owned();
    if e.is_connect() {
        ClientError::Unreachable { tried: vec![(url, root_cause(e))] }
    } else if e.is_timeout() {
        ClientError::Timeout { url }
    } else {
        ClientError::Broken { url, cause: root_cause(e) }
    }
}

/// Returns the innermost causes of an error; the HTTP library's outer messages are only "request failed".
fn root_cause(e: &dyn Error) -> String {
    let mut causes = Vec::new();
    let mut next = e.source();
    while let Some(cause) = next {
        causes.push(cause.to_string());
        next = cause.source();
    }
    match causes.as_slice() {
        [] => e.to_string(),
        [.., before, last] if !before.contains(last.as_str()) => format!("{before}: {last}"),
        [.., last] => last.clone(),
    }
}
