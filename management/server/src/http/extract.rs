//! Request extractors and response wrappers. Every rejection is an [`ApiError`].

use crate::http::router::{App, RequestId};
use api::ApiError;
use api::PermissionSet;
use api::ReadLevel;
use api::types::{ActionAnswer, CredentialKind, FieldError, MessageAnswer, OkStatus};
use api::{IDEMPOTENCY_HEADER, REVISION_HEADER};
use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{ConnectInfo, FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use management::auth::caller::jwt::Claims;
use management::auth::caller::{BootstrapAuth, Caller, IfMatch, LocalAuth, Meta, Origin};
use model::{ApiRole, Revision};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::error::Category;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Timeout for receiving a body. A slow sender occupies a request slot meanwhile.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of an `Idempotency-Key`.
const IDEMPOTENCY_KEY_BYTES_MAX: usize = 128;

/// Returns the lower-case scheme and the credential of `Authorization` (RFC 9110 §11.6.2).
pub(crate) fn authorization(headers: &HeaderMap) -> Option<(String, &str)> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, credential) = value.split_once(' ')?;
    let credential = credential.trim();
    if credential.is_empty() {
        return None;
    }
    Some((scheme.to_ascii_lowercase(), credential))
}

/// Returns the token of `Authorization: Bearer` (RFC 6750 §2.1).
fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = authorization(headers)?;
    if scheme == "bearer" { Some(token) } else { None }
}

/// Returns the `Idempotency-Key` scoped to method and path, since reusing a key for another operation is not a retry.
pub(crate) fn scoped_idempotency_key(parts: &Parts) -> Result<Option<String>, ApiError> {
    let key = idempotency_key(&parts.headers)?;
    Ok(key.map(|key| format!("{key} {} {}", parts.method, parts.uri.path())))
}

fn idempotency_key(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let Some(value) = headers.get(IDEMPOTENCY_HEADER) else { return Ok(None) };
    let key = value.to_str().unwrap_or_default();
    let has_valid_length = (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len());
    if has_valid_length && key.bytes().all(|b| b.is_ascii_graphic()) {
        return Ok(Some(key.to_owned()));
    }
    Err(ApiError::BadRequest {
        message: format!(
            "{IDEMPOTENCY_HEADER} must be 1 to {IDEMPOTENCY_KEY_BYTES_MAX} visible ASCII characters"
        ),
    })
}

/// Parses `If-Match`.
pub(crate) fn if_match(headers: &HeaderMap) -> Result<IfMatch, ApiError> {
    let Some(value) = headers.get(header::IF_MATCH) else { return Ok(IfMatch::Any) };
    let text = value.to_str().unwrap_or_default().trim();
    if text == "*" {
        return Ok(IfMatch::Present);
    }
    let bare = text.strip_circumfix('"', '"').unwrap_or(text);
    // `parse` alone would accept a leading `+`.
    let digits = !bare.is_empty() && bare.bytes().all(|b| b.is_ascii_digit());
    match bare.parse() {
        Ok(revision) if digits => Ok(IfMatch::Revision(Revision(revision))),
        Ok(_) | Err(_) => {
            let message = "If-Match must be one revision, such as \"42\", or *".to_owned();
            Err(ApiError::BadRequest { message })
        }
    }
}

pub(crate) fn request_id(parts: &Parts) -> String {
    parts.extensions.get::<RequestId>().map(|id| id.0.clone()).unwrap_or_default()
}

/// Extracts the caller that [`crate::http::access`] authenticated. Operations that require no credential have none.
impl FromRequestParts<App> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, ApiError> {
        parts.extensions.get::<Self>().cloned().ok_or(ApiError::Unauthorized)
    }
}

/// Returns the caller for a dialect's credential. Dialects have no users, so it has all permissions.
pub(crate) fn dialect_caller(parts: &Parts, username: String) -> Caller {
    Caller {
        username,
        role: ApiRole::admin(),
        permissions: PermissionSet::all(),
        credential: CredentialKind::DialectKey,
        address: peer(parts),
        request_id: request_id(parts),
        idempotency_key: None,
        if_match: IfMatch::Any,
    }
}

/// A caller with a login token. Account operations are not available to API keys.
pub struct LoginCaller(pub Caller);

impl FromRequestParts<App> for LoginCaller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &App) -> Result<Self, ApiError> {
        let caller = Caller::from_request_parts(parts, state).await?;
        match caller.credential {
            CredentialKind::Token => Ok(Self(caller)),
            CredentialKind::ApiKey | CredentialKind::Ticket | CredentialKind::DialectKey => {
                Err(ApiError::denied("This operation requires a login access token"))
            }
        }
    }
}

/// The claims of the caller's access token, if it used one.
pub struct TokenOf(pub Option<Claims>);

impl<S: Send + Sync> FromRequestParts<S> for TokenOf {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        Ok(Self(parts.extensions.get::<Claims>().cloned()))
    }
}

impl FromRequestParts<App> for Origin {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &App) -> Result<Self, ApiError> {
        Ok(Self { address: peer(parts), request_id: request_id(parts) })
    }
}

impl FromRequestParts<App> for BootstrapAuth {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, ApiError> {
        // An initialized node returns 409 to every caller. A missing token counts as a wrong one.
        app.api.check_bootstrap(bearer(&parts.headers).unwrap_or_default())?;
        Ok(Self {
            request_id: request_id(parts),
            idempotency_key: idempotency_key(&parts.headers)?,
        })
    }
}

impl FromRequestParts<App> for LocalAuth {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, ApiError> {
        app.api.check_local(bearer(&parts.headers).unwrap_or_default())?;
        Ok(Self { request_id: request_id(parts) })
    }
}

/// Returns the client's address, if the server provides it.
pub(crate) fn peer(parts: &Parts) -> Option<IpAddr> {
    let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
    peer.map(|ConnectInfo(addr)| addr.ip().to_canonical())
}

/// A path parameter.
pub struct PathArg<T>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for PathArg<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        match Path::<T>::from_request_parts(parts, state).await {
            Ok(Path(value)) => Ok(Self(value)),
            Err(rejection) => Err(ApiError::BadRequest { message: rejection.body_text() }),
        }
    }
}

/// A query without parameters other than `consistency`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NoQuery {}

/// Rejects a page limit of 0 or above `max`.
pub(crate) fn check_limit(limit: Option<u32>, max: u32) -> Result<(), ApiError> {
    if limit.is_none_or(|n| (1..=max).contains(&n)) {
        return Ok(());
    }
    Err(ApiError::BadRequest { message: format!("limit must be 1 to {max}") })
}

/// Query of a read operation.
pub struct Read<T> {
    /// Requested consistency level.
    pub level: ReadLevel,
    /// All parameters except `consistency`.
    pub query: T,
}

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Read<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let (level, uri) = split_consistency(&parts.uri)?;
        let Query(query) = Query::<T>::try_from_uri(&uri)
            .map_err(|e| ApiError::BadRequest { message: e.body_text() })?;
        Ok(Self { level, query })
    }
}

fn bad_query(message: &str) -> ApiError {
    ApiError::BadRequest { message: message.to_owned() }
}

/// Returns the `consistency` parameter of `uri`, and a URI with the rest of its query.
fn split_consistency(uri: &Uri) -> Result<(ReadLevel, Uri), ApiError> {
    let mut level = None;
    let mut rest = Vec::new();
    for pair in uri.query().unwrap_or_default().split('&') {
        match pair.strip_prefix("consistency=") {
            None => rest.push(pair),
            Some(_) if level.is_some() => {
                return Err(bad_query("consistency is given twice"));
            }
            Some("local") => level = Some(ReadLevel::Local),
            Some("linearizable") => level = Some(ReadLevel::Linearizable),
            Some(_) => {
                return Err(bad_query("consistency must be local or linearizable"));
            }
        }
    }
    let uri: Uri = format!("/?{}", rest.join("&"))
        .parse()
        .map_err(|_| bad_query("the query string is malformed"))?;
    Ok((level.unwrap_or_default(), uri))
}

/// A JSON body.
pub struct Body<T>(pub T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let (json, bytes) = receive(request).await?;
        if json { parse(&bytes).map(Self) } else { Err(ApiError::UnsupportedMediaType) }
    }
}

/// A JSON body that may be absent or `null`.
pub struct OptionalBody<T>(pub T);

impl<T: DeserializeOwned + Default, S: Send + Sync> FromRequest<S> for OptionalBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> Result<Self, ApiError> {
        let (json, bytes) = receive(request).await?;
        if bytes.is_empty() {
            return Ok(Self(T::default()));
        }
        if !json {
            return Err(ApiError::UnsupportedMediaType);
        }
        Ok(Self(parse::<Option<T>>(&bytes)?.unwrap_or_default()))
    }
}

/// Receives the body; returns whether it is declared as JSON, and its bytes.
async fn receive(request: Request) -> Result<(bool, Bytes), ApiError> {
    let json = is_json(request.headers());
    match tokio::time::timeout(BODY_TIMEOUT, Bytes::from_request(request, &())).await {
        Ok(bytes) => Ok((json, bytes.map_err(|e| bytes_error(&e))?)),
        Err(_) => Err(ApiError::TooSlow),
    }
}

fn is_json(headers: &HeaderMap) -> bool {
    let value = headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok());
    let essence = value.and_then(|v| v.split(';').next()).unwrap_or_default().trim();
    essence.eq_ignore_ascii_case("application/json")
}

fn bytes_error(rejection: &BytesRejection) -> ApiError {
    if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE {
        ApiError::TooLarge
    } else {
        ApiError::BadRequest { message: rejection.body_text() }
    }
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    let mut json = serde_json::Deserializer::from_slice(bytes);
    let value = serde_path_to_error::deserialize(&mut json).map_err(body_error)?;
    json.end().map_err(|e| not_json(&e))?;
    Ok(value)
}

/// Reads a body that its handler has received as a value and completed.
pub(crate) fn from_value<T: DeserializeOwned>(body: serde_json::Value) -> Result<T, ApiError> {
    serde_path_to_error::deserialize(body).map_err(body_error)
}

fn body_error(e: serde_path_to_error::Error<serde_json::Error>) -> ApiError {
    let path = e.path().to_string();
    let path = if path == "." { String::new() } else { path };
    let inner = e.into_inner();
    match inner.classify() {
        Category::Data => {
            ApiError::Invalid { errors: vec![FieldError::new(path, inner.to_string())] }
        }
        Category::Syntax | Category::Eof | Category::Io => not_json(&inner),
    }
}

fn not_json(e: &serde_json::Error) -> ApiError {
    ApiError::BadRequest { message: format!("The body is not JSON: {e}") }
}

/// Result of most operations.
pub type ApiResult<T> = Result<Enveloped<T>, ApiError>;

/// A successful response in the standard envelope, with revision and version in headers.
pub struct Enveloped<T>(pub T, pub Meta);

impl<T: Serialize> IntoResponse for Enveloped<T> {
    fn into_response(self) -> Response {
        with_revision(Json(api::types::Envelope::new(self.0)).into_response(), self.1)
    }
}

/// A response without the envelope.
pub struct Flat<T>(pub T, pub Meta);

impl<T: Serialize> IntoResponse for Flat<T> {
    fn into_response(self) -> Response {
        with_revision(Json(self.0).into_response(), self.1)
    }
}

/// Response to an action, with a message and no data.
pub struct Message(pub &'static str, pub Meta);

impl IntoResponse for Message {
    fn into_response(self) -> Response {
        let body = MessageAnswer {
            status: OkStatus::Ok,
            data: serde_json::Map::new(),
            message: self.0.to_owned(),
        };
        with_revision(Json(body).into_response(), self.1)
    }
}

/// Response to an action, with a message and data.
pub struct WithMessage<T>(pub String, pub T, pub Meta);

impl<T: Serialize> IntoResponse for WithMessage<T> {
    fn into_response(self) -> Response {
        let body = ActionAnswer { status: OkStatus::Ok, data: self.1, message: self.0 };
        with_revision(Json(body).into_response(), self.2)
    }
}

fn with_revision(mut response: Response, meta: Meta) -> Response {
    if let Some(revision) = meta.revision {
        response.headers_mut().insert(REVISION_HEADER, HeaderValue::from(revision.0));
    }
    // An entity tag is a quoted string (RFC 9110 §8.8.3).
    if let Some(version) = meta.version
        && let Ok(tag) = HeaderValue::from_str(&format!("\"{version}\""))
    {
        response.headers_mut().insert(header::ETAG, tag);
    }
    response
}
