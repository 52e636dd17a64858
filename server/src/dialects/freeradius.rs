//! The dialect of django-freeradius, as FreeRADIUS speaks it through rlm_rest.
//!
//! What rlm_rest makes of an answer decides what stands here: 5xx sends it to another node, 403 locks the
//! user out, 401 refuses it, and an empty body is not looked at. So no state of the cluster may be
//! told by anything but 5xx.

mod batch;
mod fields;

use crate::http::extract::dialect_caller;
use crate::http::router::{App, QueryCredential};
use crate::http::routes::Routes;
use crate::operations::radius::batch_maker;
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
use fields::{Checked, Fields};
use gateway::settings::{running, scan, users};
use management::caller::Caller;
use management::errors::propose_error;
use management::radius::{self, Entry};
use management::secret::same_secret;
use management::service::Api;
use model::Secret;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use utoipa::{OpenApi, ToSchema};

/// The paths of the dialect and those that openwisp-radius gave them later; each also with a slash
/// at its end.
const AUTHORIZE: [&str; 2] = ["/api/v1/authorize", "/api/v1/freeradius/authorize"];
const POSTAUTH: [&str; 2] = ["/api/v1/postauth", "/api/v1/freeradius/postauth"];
const ACCOUNTING: [&str; 2] = ["/api/v1/accounting", "/api/v1/freeradius/accounting"];
const BATCH: [&str; 2] = ["/api/v1/batch", "/api/v1/radius/batch"];

/// The largest body of a batch, in octets: a file of some ten thousand users.
const BATCH_OCTETS_MAX: usize = 1024 * 1024;
/// Records of a page that does not say how many, and the most that one has.
const PAGE_SIZE: usize = 10;
const PAGE_SIZE_MAX: usize = 100;
/// Who a request with the configured token is, in logs.
const CALLER: &str = "freeradius";

/// Whether a path belongs to the dialect.
pub(crate) fn is_path(path: &str) -> bool {
    let path = path.strip_suffix('/').unwrap_or(path);
    [AUTHORIZE, POSTAUTH, ACCOUNTING, BATCH].iter().flatten().any(|known| *known == path)
}

/// Why nothing was done, in the three forms of the dialect.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// `{"detail": …}`.
    Detail(StatusCode, String),
    /// `{"field": ["…"]}` with status 400.
    Fields(Vec<FieldError>),
    /// The cluster cannot do it now.
    Cluster(ApiError),
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        if let ApiError::Invalid { errors } = error {
            Self::Fields(errors)
        } else {
            Self::Cluster(error)
        }
    }
}

/// The body of a refusal that is not about a field.
#[derive(Serialize, ToSchema)]
pub(crate) struct Detail {
    /// In words.
    #[schema(example = "Token authentication failed")]
    detail: String,
}

impl IntoResponse for Refusal {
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

/// The token of a request; any word may stand before it, as in the original.
fn token(parts: &Parts) -> Result<Secret, Refusal> {
    let Some(header) = parts.headers.get(header::AUTHORIZATION) else {
        let given = parts.extensions.get::<QueryCredential>();
        return Ok(given.map_or_else(|| Secret::new(""), |given| given.0.clone()));
    };
    let first = header.to_str().unwrap_or_default().split(',').next().unwrap_or_default();
    match first.split(' ').nth(1) {
        Some(token) => Ok(Secret::new(token)),
        None => Err(Refusal::Detail(StatusCode::BAD_REQUEST, "Invalid token".to_owned())),
    }
}

/// Whether this is the token of the dialect. Only a node that knows the present configuration says no.
async fn is_right(api: &Api, token: &Secret) -> Result<bool, ApiError> {
    let store = &api.member()?.local.store;
    let is_configured = || {
        let running = running(&store.state());
        let configured = running.config.api.freeradius.token.as_ref();
        configured.is_some_and(|right| same_secret(token.expose(), right.expose()))
    };
    if is_configured() {
        return Ok(true);
    }
    // This node may lag behind, and a no would lock subscribers out.
    store.read_index().await.map_err(|e| propose_error(&e))?;
    Ok(is_configured())
}

/// A request with the right token.
pub(crate) struct Admitted(Caller);

impl FromRequestParts<App> for Admitted {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Refusal> {
        let token = token(parts)?;
        if !is_right(&app.api, &token).await? {
            app.counters.unauthorized.add();
            let detail = "Token authentication failed".to_owned();
            return Err(Refusal::Detail(StatusCode::FORBIDDEN, detail));
        }
        Ok(Self(dialect_caller(parts, CALLER.to_owned())))
    }
}

/// The octets that FreeRADIUS writes as `0x0123`.
fn octets(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.strip_prefix("0x")?).ok()
}

/// What a user offers; `None` when it is not even the form of a proof.
fn proof(fields: &Fields) -> Option<Proof> {
    let Some(chap) = fields.get("chap_password") else {
        return Some(Proof::Password(Secret::new(fields.get("password")?)));
    };
    let chap = octets(chap)?;
    let (id, response) = chap.split_first()?;
    let challenge = octets(fields.get("chap_challenge")?)?;
    Some(Proof::Chap { id: *id, challenge, response: response.try_into().ok()? })
}

/// Let a user in
///
/// Asks for the password, or for `chap_password` and `chap_challenge` as `0x…`. A refused user is an empty 200, unless
/// `api.freeradius.authorize_reject` is set. Also at `/api/v1/freeradius/authorize/`.
#[utoipa::path(
    post, path = "/api/v1/authorize/", tag = "freeradius",
    request_body(content = AccessForm, content_type = "application/json"),
    responses(
        (status = 200, description = "The user may come in; without a body it may not", body = Authorized),
        (status = 401, description = "The user may not come in", body = Authorized),
        (status = 403, description = "Wrong token", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_authorize(
    _: Admitted,
    State(api): State<Arc<Api>>,
    fields: Fields,
) -> Result<Response, Refusal> {
    let offered = proof(&fields).and_then(|proof| {
        let username = fields.get("username")?.to_owned();
        Some(radius::credentials(AccessRequest { username, proof }))
    });
    let state = api.read(ReadLevel::Linearizable).await?;
    let now = api.member()?.local.store.now();
    let accept = offered.and_then(|offered| {
        let account = users::account(&state, offered.username(), now)?;
        offered.verify(account.password.expose()).then_some(account.accept)
    });
    let answer = |auth_type: &str, reply| Authorized { auth_type: auth_type.to_owned(), reply };
    Ok(match accept {
        Some(reply) => Json(answer("Accept", reply)).into_response(),
        None if running(&state).config.api.freeradius.authorize_reject => {
            let body = answer("Reject", AccessAccept::default());
            (StatusCode::UNAUTHORIZED, Json(body)).into_response()
        }
        None => StatusCode::OK.into_response(),
    })
}

/// The fields of a request to let a user in.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only describes the body")]
pub(crate) struct AccessForm {
    /// Its name.
    username: String,
    /// Its password (PAP).
    password: Option<String>,
    /// Instead of the password: identifier and response of CHAP.
    #[schema(example = "0x01d2a4…")]
    chap_password: Option<String>,
    /// The challenge of CHAP.
    chap_challenge: Option<String>,
}

/// Keep the outcome of an authentication
///
/// The answer has no body, so that FreeRADIUS does not look for attributes. Also at `/api/v1/freeradius/postauth/`.
#[utoipa::path(
    post, path = "/api/v1/postauth/", tag = "freeradius",
    request_body = PostAuth,
    responses(
        (status = 201, description = "It is kept"),
        (status = 400, description = "What is wrong, by field"),
        (status = 403, description = "Wrong token", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_postauth(
    _: Admitted,
    State(api): State<Arc<Api>>,
    fields: Fields,
) -> Result<StatusCode, Refusal> {
    let mut checked = Checked::new(&fields);
    let outcome = PostAuth {
        username: checked.required("username"),
        reply: checked.required("reply"),
        called_station_id: checked.text("called_station_id"),
        calling_station_id: checked.text("calling_station_id"),
    };
    let outcome = checked.done(outcome)?;
    api.recorder()?.keep(Entry::PostAuth(outcome)).await?;
    Ok(StatusCode::CREATED)
}

fn report(fields: &Fields) -> Result<AccountingReport, Refusal> {
    let mut checked = Checked::new(fields);
    let status = match fields.get("status_type") {
        Some("Start") => AccountingStatus::Start,
        Some("Interim-Update") => AccountingStatus::Interim,
        Some("Stop") => AccountingStatus::Stop,
        Some(other) => {
            checked.wrong("status_type", format!("\"{other:.40}\" is not a valid choice."));
            AccountingStatus::Interim
        }
        None => {
            checked.required("status_type");
            AccountingStatus::Interim
        }
    };
    checked.required("session_id");
    checked.required("nas_ip_address");
    let mut attributes = AccountingAttributes::default();
    for (name, value) in attributes.all() {
        *value = checked.text(name);
    }
    for name in ["nas_ip_address", "framed_ip_address", "framed_ipv6_address"] {
        if fields.get(name).is_some_and(|text| text.parse::<IpAddr>().is_err()) {
            checked.wrong(name, "Enter a valid IPv4 or IPv6 address.".to_owned());
        }
    }
    let report = AccountingReport {
        unique_id: checked.required("unique_id"),
        status,
        start_time: checked.time("start_time"),
        update_time: checked.time("update_time"),
        stop_time: checked.time("stop_time"),
        usage: Usage {
            interval: checked.number("interval"),
            session_time: checked.number("session_time"),
            input_octets: checked.number("input_octets"),
            output_octets: checked.number("output_octets"),
        },
        attributes,
    };
    checked.done(report)
}

/// Report about a session
///
/// One record for each `unique_id`: a report that is repeated, late or sent to another node changes nothing, and
/// counters never run backwards. `Accounting-On` and `Accounting-Off` are taken and ignored. The answer has no body.
/// Also at `/api/v1/freeradius/accounting/`.
#[utoipa::path(
    post, path = "/api/v1/accounting/", tag = "freeradius",
    request_body(content = ReportForm, content_type = "application/json"),
    responses(
        (status = 200, description = "A session that was known"),
        (status = 201, description = "A new session"),
        (status = 400, description = "What is wrong, by field"),
        (status = 403, description = "Wrong token", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_account(
    _: Admitted,
    State(api): State<Arc<Api>>,
    fields: Fields,
) -> Result<StatusCode, Refusal> {
    if matches!(fields.get("status_type"), Some("Accounting-On" | "Accounting-Off")) {
        return Ok(StatusCode::OK);
    }
    let report = Box::new(report(&fields)?);
    let is_new = api.recorder()?.keep(Entry::Session(report)).await?;
    Ok(if is_new { StatusCode::CREATED } else { StatusCode::OK })
}

/// The fields of a report. Texts and numbers may both be written as texts, and what is empty was not said.
#[derive(Deserialize, ToSchema)]
#[expect(dead_code, reason = "only describes the body")]
pub(crate) struct ReportForm {
    /// `Start`, `Interim-Update` or `Stop`.
    status_type: String,
    /// The same in all reports of a session.
    unique_id: String,
    /// When the session began, instead of now less `session_time`.
    start_time: Option<String>,
    /// When this was so, instead of now.
    update_time: Option<String>,
    /// When the session ended, instead of now.
    stop_time: Option<String>,
    #[serde(flatten)]
    usage: Usage,
    #[serde(flatten)]
    attributes: AccountingAttributes,
}

/// A number of the query as Django REST framework reads it: what is none, or 0, was not said.
fn positive(fields: &Fields, name: &str) -> Option<usize> {
    fields.get(name)?.parse().ok().filter(|n| *n > 0)
}

fn query(fields: &Fields) -> Result<AccountingQuery, Refusal> {
    let mut checked = Checked::new(fields);
    let query = AccountingQuery {
        username: checked.text("username"),
        called_station_id: checked.text("called_station_id"),
        calling_station_id: checked.text("calling_station_id"),
        start_time: checked.time("start_time"),
        stop_time: checked.time("stop_time"),
        is_open: match fields.get("is_open") {
            Some("true" | "True" | "1") => Some(true),
            Some("false" | "False" | "0") => Some(false),
            Some(_) | None => None,
        },
        page: positive(fields, "page").unwrap_or(1),
        page_size: positive(fields, "page_size").unwrap_or(PAGE_SIZE).min(PAGE_SIZE_MAX),
    };
    checked.done(query)
}

/// The places of other pages (RFC 8288), as far as there are any.
fn links(host: &str, place: &str, page: usize, pages: usize) -> Option<HeaderValue> {
    let mut url = reqwest::Url::parse(&format!("https://{host}{place}")).ok()?;
    let others = url.query_pairs().into_owned().filter(|(name, _)| name != "page");
    let others: Vec<_> = others.collect();
    let mut link = |relation: &str, page: usize| {
        let page = page.to_string();
        url.query_pairs_mut().clear().extend_pairs(&others).append_pair("page", &page);
        format!("<{url}>; rel=\"{relation}\"")
    };
    let mut all = Vec::new();
    if page > 1 {
        all.extend([link("first", 1), link("prev", page - 1)]);
    }
    if page < pages {
        all.extend([link("next", page + 1), link("last", pages)]);
    }
    HeaderValue::from_str(&all.join(", ")).ok().filter(|_| !all.is_empty())
}

/// List sessions
///
/// Newest first; the header `Link` names the other pages. Also at `/api/v1/freeradius/accounting/`.
#[utoipa::path(
    get, path = "/api/v1/accounting/", tag = "freeradius",
    params(
        ("username" = Option<String>, Query, description = "Of this user"),
        ("called_station_id" = Option<String>, Query, description = "At this station"),
        ("calling_station_id" = Option<String>, Query, description = "From this station"),
        ("start_time" = Option<String>, Query, description = "Begun then or later (ISO 8601)"),
        ("stop_time" = Option<String>, Query, description = "Ended then or earlier"),
        ("is_open" = Option<bool>, Query, description = "Whether the session is open"),
        ("page" = Option<u64>, Query, description = "From 1"),
        ("page_size" = Option<u64>, Query, description = "1 to 100, else 10"),
    ),
    responses(
        (status = 200, description = "One page", body = Vec<AccountingRecord>),
        (status = 403, description = "Wrong token", body = Detail),
        (status = 404, description = "No such page", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_accounting(
    _: Admitted,
    State(api): State<Arc<Api>>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Response, Refusal> {
    let query = query(&Fields::of_query(&uri))?;
    let (page, size) = (query.page, query.page_size);
    let state = api.read(ReadLevel::Linearizable).await?;
    let found = scan(move || radius::page(&state, &query)).await?;
    let pages = found.count.div_ceil(size).max(1);
    if page > pages {
        return Err(Refusal::Detail(StatusCode::NOT_FOUND, "Invalid page.".to_owned()));
    }
    let mut response = Json(found.records).into_response();
    let named = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = named.or_else(|| uri.authority().map(|a| a.as_str())).unwrap_or_default();
    let place = uri.path_and_query().map_or("/", |place| place.as_str());
    if let Some(link) = links(host, place, page, pages) {
        response.headers_mut().insert(header::LINK, link);
    }
    Ok(response)
}

/// Make users
///
/// From the rows of a file (`csv`), or numbers behind a prefix (`prefix`); all or none. Passwords that were made up are
/// in this answer and in no other. Also at `/api/v1/radius/batch/`.
#[utoipa::path(
    post, path = "/api/v1/batch/", tag = "freeradius",
    request_body(content = batch::BatchForm, content_type = "multipart/form-data"),
    responses(
        (status = 201, description = "The users", body = RadiusBatch),
        (status = 400, description = "What is wrong, by field"),
        (status = 403, description = "Wrong token", body = Detail),
    ),
    security(("freeradius_token" = [])),
)]
pub(crate) async fn freeradius_batch(
    Admitted(caller): Admitted,
    State(api): State<Arc<Api>>,
    fields: Fields,
) -> Result<(StatusCode, Json<RadiusBatch>), Refusal> {
    let request = batch::request(&fields)?;
    let (made, _) = batch_maker(&api)?.make(request, &(&caller).into()).await?;
    Ok((StatusCode::CREATED, Json(made)))
}

/// Both forms of each path.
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
    let batch = post(freeradius_batch).layer(DefaultBodyLimit::max(BATCH_OCTETS_MAX));
    let router = at(AUTHORIZE, &post(freeradius_authorize))
        .merge(at(POSTAUTH, &post(freeradius_postauth)))
        .merge(at(ACCOUNTING, &get(freeradius_accounting).post(freeradius_account)))
        .merge(at(BATCH, &batch));
    Routes { router, document: Documented::openapi() }
}
