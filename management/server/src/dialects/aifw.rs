//! The AiFw dialect, served on its own listener so that AiFw's web UI and scripts work unchanged. Paths and permissions
//! come from the OpenAPI document; envelopes, field names, types and status codes are AiFw's. There is one module per
//! page of the web UI.

mod access;
mod acme;
mod ai;
mod aliases;
mod blocked;
mod ca;
mod cluster;
mod config;
mod countries;
mod ddns;
mod dhcp;
mod dns;
mod forms;
mod ids;
mod interfaces;
mod ipsec;
mod live;
mod mail;
mod nat;
mod ntp;
mod oauth;
mod opnsense;
mod plugins;
mod proxy;
mod rows;
mod rules;
mod s3_backup;
mod schedules;
mod settings;
mod static_routes;
mod status;
mod system;
mod updates;
mod uplinks;
mod users;
mod vlans;
mod vpn;

use crate::dialects::declined_except;
use crate::http::access::ExtraRoute;
use crate::http::extract::{Body, Read};
use crate::http::router::{self, App};
use api::types::timestamp;
use api::{ApiError, ReadLevel};
use axum::Router;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use hyper::ext::ReasonPhrase;
use model::UnixMs;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tower_http::cors::{AllowHeaders, Any, CorsLayer};

/// Returns the operations that AiFw has beyond its reference.
pub(crate) fn extra_routes() -> impl Iterator<Item = ExtraRoute> {
    let like_put = |method, path| ExtraRoute { method, path, like: ("PUT", path) };
    let methods = [
        like_put("DELETE", "/api/v1/interfaces/{name}/role"),
        like_put("POST", "/api/v1/rules/block-logging"),
    ];
    methods.into_iter().chain(cluster::EXTRA_ROUTES)
}

/// Paths that this dialect serves although the native API declines them.
const IMPLEMENTED: [&str; 2] = ["/api/v1/multiwan/enable-fibs", "/api/v1/multiwan/leaks/seed-mgmt"];

/// Result of most handlers.
pub(crate) type AifwResult<T> = Result<T, AifwError>;

/// Response of the form `{"data": …}`.
#[derive(Debug)]
pub(crate) struct Data<T>(pub(crate) T);

/// Like [`Data`], with status 201.
#[derive(Debug)]
pub(crate) struct Created<T>(pub(crate) T);

/// Response without an envelope.
#[derive(Debug)]
pub(crate) struct Bare<T>(pub(crate) T);

/// Response of the form `{"message": …}`, which reports the result of an action.
#[derive(Debug)]
pub(crate) struct Done(pub(crate) String);

#[derive(Serialize)]
struct Envelope<T> {
    data: T,
}

#[derive(Serialize)]
struct Message {
    message: String,
}

impl<T: Serialize> IntoResponse for Data<T> {
    fn into_response(self) -> Response {
        axum::Json(Envelope { data: self.0 }).into_response()
    }
}

impl<T: Serialize> IntoResponse for Created<T> {
    fn into_response(self) -> Response {
        (StatusCode::CREATED, Data(self.0)).into_response()
    }
}

impl<T: Serialize> IntoResponse for Bare<T> {
    fn into_response(self) -> Response {
        axum::Json(self.0).into_response()
    }
}

impl IntoResponse for Done {
    fn into_response(self) -> Response {
        axum::Json(Message { message: self.0 }).into_response()
    }
}

/// An error with the status code that AiFw uses for it.
#[derive(Debug)]
pub(crate) struct AifwError {
    pub(crate) status: StatusCode,
    pub(crate) error: ApiError,
}

impl From<ApiError> for AifwError {
    fn from(error: ApiError) -> Self {
        // AiFw returns 400 for a well-formed but invalid body.
        let invalid = matches!(error, ApiError::Invalid { .. });
        let status = if invalid { StatusCode::BAD_REQUEST } else { error.status_and_code().0 };
        Self { status, error }
    }
}

impl IntoResponse for AifwError {
    fn into_response(self) -> Response {
        (self.status, self.error).into_response()
    }
}

/// Returns a 400 error, typically for an AiFw feature that this product lacks.
pub(crate) fn bad_request(why: impl Into<String>) -> AifwError {
    ApiError::BadRequest { message: why.into() }.into()
}

/// Converts an error response to plain text, and repeats the text as the HTTP/1.1 reason phrase, which is all that most
/// UI pages display.
fn error_as_plain_text(mut response: Response) -> Response {
    let Some(error) = response.extensions_mut().remove::<ApiError>() else { return response };
    let text = error.to_string();
    if text.is_ascii()
        && let Ok(reason) = ReasonPhrase::try_from(text.as_bytes())
    {
        response.extensions_mut().insert(reason);
    }
    let headers = response.headers_mut();
    headers.remove(header::CONTENT_LENGTH);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    *response.body_mut() = text.into();
    response
}

/// A JSON request body. Unknown fields are ignored, because the UI sends back whole records.
#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Json<T> {
    type Rejection = AifwError;

    async fn from_request(request: Request, state: &S) -> Result<Self, AifwError> {
        match Body::from_request(request, state).await {
            Ok(Body(value)) => Ok(Self(value)),
            Err(error) => Err(AifwError { status: error.status_and_code().0, error }),
        }
    }
}

/// Wraps a query for a read operation at the default, linearizable consistency.
pub(crate) fn read<T>(query: T) -> Read<T> {
    Read { level: ReadLevel::default(), query }
}

/// Formats Unix time as RFC 3339.
pub(crate) fn time(seconds: u64) -> String {
    timestamp(UnixMs(seconds.saturating_mul(1000)))
}

/// Returns the router of the AiFw listener.
pub(crate) fn router(app: App) -> Router {
    let served = [
        access::routes(),
        acme::routes(),
        ai::routes(),
        aliases::routes(),
        blocked::routes(),
        ca::routes(),
        cluster::routes(),
        config::routes(),
        countries::routes(),
        ddns::routes(),
        dhcp::routes(),
        dns::routes(),
        ids::routes(),
        interfaces::routes(),
        ipsec::routes(),
        live::routes(),
        mail::routes(),
        nat::routes(),
        ntp::routes(),
        oauth::routes(),
        opnsense::routes(),
        plugins::routes(),
        proxy::routes(),
        rules::routes(),
        s3_backup::routes(),
        schedules::routes(),
        settings::routes(),
        static_routes::routes(),
        status::routes(),
        system::routes(),
        updates::routes(),
        uplinks::routes(),
        users::routes(),
        vlans::routes(),
        vpn::routes(),
    ];
    let routes = served.into_iter().fold(declined_except(&IMPLEMENTED).router, Router::merge);
    // The allowed headers mirror the request, because `*` would leave out `Authorization` (Fetch Standard,
    // CORS-preflight fetch).
    let cors = CorsLayer::new().allow_origin(Any).allow_methods(Any);
    router::serve(app, routes)
        .layer(map_response(async |response: Response| error_as_plain_text(response)))
        .layer(cors.allow_headers(AllowHeaders::mirror_request()))
}
