//! The django-freeradius dialect, which FreeRADIUS uses through rlm_rest.
//!
//! rlm_rest's handling of responses dictates the status codes: 5xx fails over to another node, 403 locks the user out,
//! 401 rejects it, and an empty body is ignored. Cluster problems must therefore always be reported as 5xx.

mod batch;
mod fields;

use crate::http::extract::dialect_caller;
use crate::http::router::{App, QueryCredential};
use crate::http::routes::Routes;
use crate::operations::radius::batch_writer;
use api::types::FieldError;
use api::types::radius::{
    AccessAccept, AccessRequest, AccountingAttributes, AccountingQuery, AccountingRecord,
    AccountingReport, AccountingStatus, Authorized, PostAuth, Proof, RadiusBatch, Usage,
};
use api::{ApiError, ReadLevel};
use axum::extract::{DefaultBodyLimit, FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use axum::{Json, Router};
use context::settings::{running, users};
use fields::{Fields, Validator};
use management::auth::caller::Caller;
use management::auth::secret::same_secret;
use management::errors::propose_error;
use management::scan;
use management::service::Api;
use management::subscribers::radius::{self, Entry};
use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use utoipa::{OpenApi, ToSchema};

/// The dialect's original paths and their openwisp-radius equivalents. Each is also served with a trailing slash.
const AUTHORIZE: [&str; 2] = ["/api/v1/authorize", "/api/v1/freeradius/authorize"];
const POSTAUTH: [&str; 2] = ["/api/v1/postauth", "/api/v1/freeradius/postauth"];
const ACCOUNTING: [&str; 2] = ["/api/v1/accounting", "/api/v1/freeradius/accounting"];
const BATCH: [&str; 2] = ["/api/v1/batch", "/api/v1/radius/batch"];

/// Maximum body size of a batch: enough for about ten thousand users.
const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// Default and maximum page size.
const PAGE_SIZE: usize = 10;
const PAGE_SIZE_MAX: usize = 100;
/// Username in logs for requests with the configured token.
const CALLER: &str = "freeradius";

/// Returns whether a path belongs to the dialect.
pub(crate) fn is_path(path: &str) -> bool {
    let path = path.trim_suffix('/');
    [AUTHORIZE, POSTAUTH, ACCOUNTING, BATCH].iter().flatten().any(|known| *known == path)
}

/// An error in one of the dialect's three formats.
#[derive(Debug)]
pub(crate) enum DialectError {
    /// `{"detail": …}`.
    Detail(StatusCode, String),
    /// `{"field": ["…"]}` with status 400.
    Fields(Vec<FieldError>),
    /// A cluster error, always sent as 5xx.
    Cluster(ApiError),
}

impl From<ApiError> for DialectError {
    fn from(error: ApiError) -> Self {
        if let ApiError::Invalid { errors } = error {
            Self::Fields(errors)
        } else {
            Self::Cluster(error)
        }
    }
}

/// An error that does not concern a specific field.
#[derive(Serialize, ToSchema)]
pub(crate) struct Detail {
    /// Error message.
    #[schema(example = "Token authentication failed")]
    detail: String,
}

impl IntoResponse for DialectError {
    fn into_response(self) -> Response {
        match self {
            Self::Detail(status, detail) => (status, Json(Detail { detail })).into_response(),
            Self::Fields(errors) => {
                let mut body: BTreeMap<String, Vec<String>> = BTreeMap::new();
                for FieldError { path, message } in errors {
                    let field = if path.is_empty() { "non_field_errors".to_owned() } else { path };
                    body.entry(field).or_default().push(message);
                }
                (StatusCode::BAD_REQUEST, Json(body)).into_response()
            }
            Self::Cluster(error) => {
                let mut response = error.into_response();
                if !response.status().is_server_error() {
                    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
                }
                response
            }
        }
    }
}

/// Returns a request's token. Any authorization scheme is accepted, as in django-freeradius.
fn token(parts: &Parts) -> Result<Secret, DialectError> {
    let Some(header) = parts.headers.get(header::AUTHORIZATION) else {
        return Ok(match parts.extensions.get::<QueryCredential>() {
            Some(QueryCredential(token)) => token.clone(),
            None => Secret::new(""),
        });
    };
    let first = header.to_str().unwrap_or_default().split(',').next().unwrap_or_default();
    match first.split(' ').nth(1) {
        Some(token) => Ok(Secret::new(token)),
        None => Err(DialectError::Detail(StatusCode::BAD_REQUEST, "Invalid token".to_owned())),
    }
}

/// Returns whether `token` is the one that is configured in `state`.
fn is_configured_token(state: &raft_store::State, token: &Secret) -> bool {
    let running = running(state);
    let configured = running.config.api.freeradius.token.as_ref();
    configured.is_some_and(|expected| same_secret(token.expose(), expected.expose()))
}

/// Returns whether `token` is the configured one. Rejects it only after catching up with the leader.
async fn is_valid_token(api: &Api, token: &Secret) -> Result<bool, ApiError> {
    let store = &api.member()?.context.store;
    if is_configured_token(&store.state(), token) {
        return Ok(true);
    }
    // This node may be lagging, and a false rejection would lock subscribers out.
    store.read_index().await.map_err(|e| propose_error(&e))?;
    Ok(is_configured_token(&store.state(), token))
}

/// Extractor that requires the configured token.
pub(crate) struct Authenticated(Caller);

impl FromRequestParts<App> for Authenticated {
    type Rejection = DialectError;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, DialectError> {
        let token = token(parts)?;
        if !is_valid_token(&app.api, &token).await? {
            app.counters.unauthorized.add();
            let detail = "Token authentication failed".to_owned();
            return Err(DialectError::Detail(StatusCode::FORBIDDEN, detail));
        }
        Ok(Self(dialect_caller(parts, CALLER.to_owned())))
    }
}

/// Decodes FreeRADIUS's `0x0123` notation.
fn octets(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.strip_prefix("0x")?).ok()
}

/// Extracts the PAP or CHAP credentials; `None` if they are missing or malformed.
fn proof(fields: &Fields) -> Option<Proof> {
    let Some(chap) = fields.get("chap_password") else {
        return Some(Proof::Password(Secret::new(fields.get("password")?)));
    };
    let chap = octets(chap)?;
    let (id, response) = chap.split_first()?;
    let challenge = octets(fields.get("chap_challenge")?)?;
    Some(Proof::Chap { id: *id, challenge, response: response.try_into().ok()? })
}

/// Authenticate a user
///
/// Requires `password`, or `chap_password` and `chap_challenge` in the form `0x…`. A rejected user gets an empty 200
/// response, unless `api.freeradius.authorize_reject` is set. Also at `/api/v1/freeradius/authorize/`.
#[utoipa::path(
    post, path = "/api/v1/authorize/", tag = "freeradius",
    request_body(content = AccessForm, content_type = "application/json"),
    responses(
        (status = 200, description = "The user is accepted, or rejected if the body is empty", body = Authorized),
        (status = 401, description = "The user is rejected", body = Authorized),
        (status = 403, description = "Permission required: the token is missing or invalid", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_authorize(
    _: Authenticated,
    State(api): State<Arc<Api>>,
    fields: Fields,
) -> Result<Response, DialectError> {
    let offered = match (proof(&fields), fields.get("username")) {
        (Some(proof), Some(username)) => {
            Some(radius::credentials(AccessRequest { username: username.to_owned(), proof }))
        }
        _ => None,
    };
    let state = api.read(ReadLevel::Linearizable).await?;
    let now = api.member()?.context.store.now();
    if let Some(offered) = offered
        && let Some(account) = users::account(&state, offered.username(), now)
        && offered.verify(account.password.expose())
        && !is_restricted(&state, offered.username())
    {
        let body = Authorized { auth_type: "Accept".to_owned(), reply: account.accept };
        return Ok(Json(body).into_response());
    }
    if running(&state).config.api.freeradius.authorize_reject {
        let body = Authorized { auth_type: "Reject".to_owned(), reply: AccessAccept::default() };
        return Ok((StatusCode::UNAUTHORIZED, Json(body)).into_response());
    }
    Ok(StatusCode::OK.into_response())
}

/// Returns whether a customer belongs in the walled garden. Another NAS has none, and would give full service.
fn is_restricted(state: &raft_store::State, username: &str) -> bool {
    let Some(customer) = state.subscriber_by_login(username) else { return false };
    !management::subscribers::customers::record_restrictions(state, customer).is_empty()
}

/// Fields of an authentication request.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the body")]
pub(crate) struct AccessForm {
    /// Username.
    username: String,
    /// PAP password.
    password: Option<String>,
    /// CHAP identifier and response, instead of `password`.
    #[schema(example = "0x01d2a4…")]
    chap_password: Option<String>,
    /// CHAP challenge.
    chap_challenge: Option<String>,
}

/// Record the outcome of an authentication
///
/// The response has no body, so that FreeRADIUS does not parse it for attributes. Also at
/// `/api/v1/freeradius/postauth/`.
#[utoipa::path(
    post, path = "/api/v1/postauth/", tag = "freeradius",
    request_body = PostAuth,
    responses(
        (status = 201, description = "Recorded"),
        (status = 400, description = "Validation errors, by field"),
        (status = 403, description = "Permission required: the token is missing or invalid", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_postauth(
    _: Authenticated,
    State(api): State<Arc<Api>>,
    fields: Fields,
) -> Result<StatusCode, DialectError> {
    let mut validator = Validator::new(&fields);
    let outcome = PostAuth {
        username: validator.required("username"),
        reply: validator.required("reply"),
        called_station_id: validator.text("called_station_id"),
        calling_station_id: validator.text("calling_station_id"),
    };
    let outcome = validator.done(outcome)?;
    api.recorder()?.keep(Entry::PostAuth(outcome)).await?;
    Ok(StatusCode::CREATED)
}

/// Returns whether a field has a value other than 0.
fn is_set(fields: &Fields, name: &str) -> bool {
    fields.get(name).is_some_and(|text| !matches!(text, "" | "0"))
}

/// Infers the kind of a report without `status_type` from the fields that only later reports have.
fn implied_status(fields: &Fields) -> AccountingStatus {
    if is_set(fields, "stop_time") || is_set(fields, "terminate_cause") {
        AccountingStatus::Stop
    } else if is_set(fields, "update_time") || is_set(fields, "session_time") {
        AccountingStatus::Interim
    } else {
        AccountingStatus::Start
    }
}

fn report(fields: &Fields) -> Result<AccountingReport, DialectError> {
    let mut validator = Validator::new(fields);
    let status = match fields.get("status_type") {
        Some("Start") => AccountingStatus::Start,
        Some("Interim-Update") => AccountingStatus::Interim,
        Some("Stop") => AccountingStatus::Stop,
        Some(other) => {
            validator.reject("status_type", format!("\"{other:.40}\" is not a valid choice."));
            AccountingStatus::Interim
        }
        None => implied_status(fields),
    };
    validator.required("session_id");
    validator.required("nas_ip_address");
    let mut attributes = AccountingAttributes::default();
    for (name, value) in attributes.all() {
        *value = validator.text(name);
    }
    for name in ["nas_ip_address", "framed_ip_address", "framed_ipv6_address"] {
        if fields.get(name).is_some_and(|text| text.parse::<IpAddr>().is_err()) {
            validator.reject(name, "Enter a valid IPv4 or IPv6 address.".to_owned());
        }
    }
    let report = AccountingReport {
        unique_id: validator.required("unique_id"),
        status,
        start_time: validator.time("start_time"),
        update_time: validator.time("update_time"),
        stop_time: validator.time("stop_time"),
        usage: Usage {
            interval: validator.number("interval"),
            session_time: validator.number("session_time"),
            input_octets: validator.number("input_octets"),
            output_octets: validator.number("output_octets"),
        },
        attributes,
    };
    validator.done(report)
}

/// Record an accounting report
///
/// There is one record per `unique_id`. Reports may be repeated, late or sent to any node, and counters never decrease.
/// `Accounting-On` and `Accounting-Off` are accepted and ignored. The response has no body. Also at
/// `/api/v1/freeradius/accounting/`.
#[utoipa::path(
    post, path = "/api/v1/accounting/", tag = "freeradius",
    request_body(content = ReportForm, content_type = "application/json"),
    responses(
        (status = 200, description = "An existing session was updated"),
        (status = 201, description = "A new session was recorded"),
        (status = 400, description = "Validation errors, by field"),
        (status = 403, description = "Permission required: the token is missing or invalid", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_account(
    _: Authenticated,
    State(api): State<Arc<Api>>,
    fields: Fields,
) -> Result<StatusCode, DialectError> {
    if matches!(fields.get("status_type"), Some("Accounting-On" | "Accounting-Off")) {
        return Ok(StatusCode::OK);
    }
    let report = Box::new(report(&fields)?);
    let is_new = api.recorder()?.keep(Entry::Session(report)).await?;
    Ok(if is_new { StatusCode::CREATED } else { StatusCode::OK })
}

/// Fields of an accounting report. Numbers may be sent as strings, and an empty field counts as absent.
#[derive(Deserialize, ToSchema)]
#[expect(dead_code, reason = "only describes the body")]
pub(crate) struct ReportForm {
    /// `Start`, `Interim-Update` or `Stop`. Without it, a report with `stop_time` or `terminate_cause` is a stop.
    status_type: Option<String>,
    /// Unique session ID; the same in all reports of a session.
    unique_id: String,
    /// Start of the session. Defaults to now minus `session_time`.
    start_time: Option<String>,
    /// Time of this update. Defaults to now.
    update_time: Option<String>,
    /// End of the session. Defaults to now.
    stop_time: Option<String>,
    #[serde(flatten)]
    usage: Usage,
    #[serde(flatten)]
    attributes: AccountingAttributes,
}

/// Parses a query number as Django REST framework does: 0 and invalid values count as absent.
fn positive(fields: &Fields, name: &str) -> Option<usize> {
    fields.get(name)?.parse().ok().filter(|n| *n > 0)
}

fn query(fields: &Fields) -> Result<AccountingQuery, DialectError> {
    let mut validator = Validator::new(fields);
    let query = AccountingQuery {
        username: validator.text("username"),
        called_station_id: validator.text("called_station_id"),
        calling_station_id: validator.text("calling_station_id"),
        start_time: validator.time("start_time"),
        stop_time: validator.time("stop_time"),
        is_open: match fields.get("is_open") {
            Some("true" | "True" | "1") => Some(true),
            Some("false" | "False" | "0") => Some(false),
            Some(_) | None => None,
        },
        page: positive(fields, "page").unwrap_or(1),
        page_size: positive(fields, "page_size").unwrap_or(PAGE_SIZE).min(PAGE_SIZE_MAX),
    };
    validator.done(query)
}

/// Builds the `Link` header (RFC 8288) for the other pages; `None` if there are none.
fn links(host: &str, target: &str, page: usize, pages: usize) -> Option<HeaderValue> {
    let mut url = reqwest::Url::parse(&format!("https://{host}{target}")).ok()?;
    let others = url.query_pairs().into_owned().filter(|(name, _)| name != "page");
    let others: Vec<_> = others.collect();
    let mut relations: Vec<(&str, usize)> = Vec::new();
    if page > 1 {
        relations.extend([("first", 1), ("prev", page - 1)]);
    }
    if page < pages {
        relations.extend([("next", page + 1), ("last", pages)]);
    }
    if relations.is_empty() {
        return None;
    }
    let mut links = Vec::new();
    for (relation, number) in relations {
        let number = number.to_string();
        url.query_pairs_mut().clear().extend_pairs(&others).append_pair("page", &number);
        links.push(format!("<{url}>; rel=\"{relation}\""));
    }
    HeaderValue::from_str(&links.join(", ")).ok()
}

/// List accounting sessions
///
/// Newest first. The `Link` header points to the other pages. Also at `/api/v1/freeradius/accounting/`.
#[utoipa::path(
    get, path = "/api/v1/accounting/", tag = "freeradius",
    params(
        ("username" = Option<String>, Query, description = "Filter by username"),
        ("called_station_id" = Option<String>, Query, description = "Filter by Called-Station-Id"),
        ("calling_station_id" = Option<String>, Query, description = "Filter by Calling-Station-Id"),
        ("start_time" = Option<String>, Query, description = "Started at or after this time (ISO 8601)"),
        ("stop_time" = Option<String>, Query, description = "Ended at or before this time"),
        ("is_open" = Option<bool>, Query, description = "Whether the session is open"),
        ("page" = Option<u64>, Query, description = "Page number, starting at 1"),
        ("page_size" = Option<u64>, Query, description = "1 to 100; default 10"),
    ),
    responses(
        (status = 200, description = "One page", body = Vec<AccountingRecord>),
        (status = 403, description = "Permission required: the token is missing or invalid", body = Detail),
        (status = 404, description = "No such page", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_accounting(
    _: Authenticated,
    State(api): State<Arc<Api>>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response, DialectError> {
    let query = query(&Fields::of_query(&uri))?;
    let page = query.page;
    let size = query.page_size;
    let state = api.read(ReadLevel::Linearizable).await?;
    let found = scan(move || radius::page(&state, &query)).await?;
    let pages = found.count.div_ceil(size).max(1);
    if page > pages {
        return Err(DialectError::Detail(StatusCode::NOT_FOUND, "Invalid page.".to_owned()));
    }
    let mut response = Json(found.records).into_response();
    // An HTTP/2 request has its host in the URI instead of a `Host` header.
    let named = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = named.or_else(|| uri.authority().map(|a| a.as_str())).unwrap_or_default();
    let target = uri.path_and_query().map_or("/", |target| target.as_str());
    if let Some(link) = links(host, target, page, pages) {
        response.headers_mut().insert(header::LINK, link);
    }
    Ok(response)
}

/// Create a batch of users
///
/// Creates users from the rows of a file (`csv`) or from a prefix and a count (`prefix`), either all or none. Generated
/// passwords appear only in this response. Also at `/api/v1/radius/batch/`.
#[utoipa::path(
    post, path = "/api/v1/batch/", tag = "freeradius",
    request_body(content = batch::BatchForm, content_type = "multipart/form-data"),
    responses(
        (status = 201, description = "The batch and its users", body = RadiusBatch),
        (status = 400, description = "Validation errors, by field"),
        (status = 403, description = "Permission required: the token is missing or invalid", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_batch(
    Authenticated(caller): Authenticated,
    State(api): State<Arc<Api>>,
    fields: Fields,
) -> Result<(StatusCode, Json<RadiusBatch>), DialectError> {
    let request = batch::request(&fields)?;
    let (made, _) = batch_writer(&api)?.make(request, &(&caller).into()).await?;
    Ok((StatusCode::CREATED, Json(made)))
}

/// Routes each path with and without a trailing slash.
fn at(paths: [&str; 2], methods: &MethodRouter<App>) -> Router<App> {
    paths.iter().fold(Router::new(), |router, path| {
        router.route(path, methods.clone()).route(&format!("{path}/"), methods.clone())
    })
}

#[derive(OpenApi)]
#[openapi(paths(
    freeradius_authorize,
    freeradius_postauth,
    freeradius_accounting,
    freeradius_account,
    freeradius_batch
))]
struct Documented;

pub(crate) fn routes() -> Routes {
    let batch = post(freeradius_batch).layer(DefaultBodyLimit::max(BATCH_BYTES_MAX));
    let router = at(AUTHORIZE, &post(freeradius_authorize))
        .merge(at(POSTAUTH, &post(freeradius_postauth)))
        .merge(at(ACCOUNTING, &get(freeradius_accounting).post(freeradius_account)))
        .merge(at(BATCH, &batch));
    Routes { router, document: Documented::openapi() }
}
