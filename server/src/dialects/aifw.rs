//! AiFw's own words, at an address of their own: its web interface and scripts go on unchanged there. Paths and permissions are those of the
//! API's document; envelopes, names, types and status codes are AiFw's. One file per page of its interface.

mod access;
mod aliases;
mod blocked;
mod config;
mod countries;
mod ddns;
mod dhcp;
mod dns;
mod forms;
mod interfaces;
mod ipsec;
mod live;
mod nat;
mod ntp;
mod rules;
mod schedules;
mod static_routes;
mod status;
mod system;
mod updates;
mod uplinks;
mod users;
mod vlans;
mod vpn;

use crate::dialects::declined_but;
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

/// Operations that AiFw has at paths of the API: path, method, and the method there that needs the same permission.
pub(crate) const MORE: [(&str, &str, &str); 2] = [
    ("/api/v1/interfaces/{name}/role", "DELETE", "PUT"),
    ("/api/v1/rules/block-logging", "POST", "PUT"),
];

/// Paths that only the API declines.
const ANSWERED: [&str; 6] = [
    "dns/blocklists/schedule",
    "multiwan/fibs",
    "multiwan/enable-fibs",
    "multiwan/apply",
    "multiwan/flows/{label}/migrate",
    "multiwan/leaks/seed-mgmt",
];

/// What most handlers give.
pub(crate) type Answer<T> = Result<T, Wrong>;

/// `{"data": …}`.
#[derive(Debug)]
pub(crate) struct Data<T>(pub(crate) T);

/// The same with the status 201.
#[derive(Debug)]
pub(crate) struct Created<T>(pub(crate) T);

/// A value without an envelope.
#[derive(Debug)]
pub(crate) struct Bare<T>(pub(crate) T);

/// `{"message": …}`: what an action did.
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

/// Why something was not done: a status, and a sentence for the person before the interface.
#[derive(Debug)]
pub(crate) struct Wrong {
    pub(crate) status: StatusCode,
    pub(crate) error: ApiError,
}

impl From<ApiError> for Wrong {
    fn from(error: ApiError) -> Self {
        // A body that can be read and says something wrong is a 400 there.
        let invalid = matches!(error, ApiError::Invalid { .. });
        let status = if invalid { StatusCode::BAD_REQUEST } else { error.status_and_code().0 };
        Self { status, error }
    }
}

impl IntoResponse for Wrong {
    fn into_response(self) -> Response {
        (self.status, self.error).into_response()
    }
}

/// Refuses what AiFw can and this product cannot.
pub(crate) fn refused(why: impl Into<String>) -> Wrong {
    ApiError::BadRequest { message: why.into() }.into()
}

/// A refusal as plain text, and once more as the reason phrase of HTTP/1.1: most pages of the interface show only that.
fn in_a_sentence(mut response: Response) -> Response {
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

/// A body. What nobody asked for is ignored: the interface sends back whole records.
#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Json<T> {
    type Rejection = Wrong;

    async fn from_request(request: Request, state: &S) -> Result<Self, Wrong> {
        match Body::from_request(request, state).await {
            Ok(Body(value)) => Ok(Self(value)),
            Err(error) => Err(Wrong { status: error.status_and_code().0, error }),
        }
    }
}

/// What an operation takes that reads: everything that was written before shall be there.
pub(crate) fn read<T>(query: T) -> Read<T> {
    Read { level: ReadLevel::default(), query }
}

/// Seconds since 1970 in RFC 3339.
pub(crate) fn time(seconds: u64) -> String {
    timestamp(UnixMs(seconds.saturating_mul(1000)))
}

/// Everything at the address of AiFw's clients.
pub(crate) fn router(app: App) -> Router {
    let served = [
        access::routes(),
        aliases::routes(),
        blocked::routes(),
        config::routes(),
        countries::routes(),
        ddns::routes(),
        dhcp::routes(),
        dns::routes(),
        interfaces::routes(),
        ipsec::routes(),
        live::routes(),
        nat::routes(),
        ntp::routes(),
        rules::routes(),
        schedules::routes(),
        static_routes::routes(),
        status::routes(),
        system::routes(),
        updates::routes(),
        uplinks::routes(),
        users::routes(),
        vlans::routes(),
        vpn::routes(),
    ];
    let routes = served.into_iter().fold(declined_but(&ANSWERED).router, Router::merge);
    // `*` would leave out `Authorization` (Fetch Standard, CORS-preflight fetch).
    let cors = CorsLayer::new().allow_origin(Any).allow_methods(Any);
    router::serve(app, routes)
        .layer(map_response(async |response: Response| in_a_sentence(response)))
        .layer(cors.allow_headers(AllowHeaders::mirror_request()))
}
