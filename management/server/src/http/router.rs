//! Routers and common middleware: timeouts, concurrency limits and request IDs.

use crate::dialects;
use crate::http::access::{self, Rules};
use crate::http::lockout::Lockout;
use crate::http::openapi;
use crate::http::routes::Routes;
use crate::http::swagger_ui;
use crate::http::tokens::Tokens;
use crate::operations;
use api::ApiError;
use api::REQUEST_ID_HEADER;
use api::types::config::OperatorLoginConfig;
use axum::Router;
use axum::extract::{DefaultBodyLimit, FromRef, OriginalUri, Request, State};
use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use management::service::Api;
use management::subscribers::counters::Counters;
use model::Secret;
use reqwest::Url;
use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;
use utoipa::openapi::OpenApi;

/// Maximum body size of an ordinary request.
const BODY_BYTES_MAX: usize = 64 * 1024;
/// Timeout of an ordinary request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The operations that send an operator's login to a RADIUS server, which may wait for a push approval.
const LOGIN_PATHS: [&str; 3] =
    ["/api/v1/auth/login", "/api/v1/auth/totp/login", "/api/v1/auth/radius/test"];
/// Timeout of bootstrap, join and admission, which write a store and wait for a quorum.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(120);
/// Maximum number of concurrent requests. Further ones are rejected, not queued.
const REQUESTS_MAX: usize = 512;
/// Maximum number of logins that wait for other attempts, so that they cannot occupy all request slots.
const LOGINS_WAITING_MAX: usize = 128;
/// Maximum number of open streams.
const STREAMS_MAX: usize = 256;
/// Maximum length of a client-supplied request ID.
const REQUEST_ID_BYTES_MAX: usize = 64;

/// Router state of one listener. Handlers extract the part that they need, usually the [`Api`].
#[derive(Clone)]
pub(crate) struct App {
    shared: Arc<Shared>,
    pub(crate) rules: Arc<Rules>,
}

/// State shared by all listeners.
pub(crate) struct Shared {
    pub(crate) api: Arc<Api>,
    pub(crate) lockout: Mutex<Lockout>,
    pub(crate) tokens: Tokens,
    pub(crate) counters: Counters,
    /// Slots for logins that wait because too many attempts are pending.
    pub(crate) waiting: Semaphore,
    pub(crate) streams: Arc<Semaphore>,
    requests: Arc<Semaphore>,
}

impl Deref for App {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// The router of each listener. All share the same credentials, permissions and limits.
pub struct Routers {
    /// The native API.
    pub own: Router,
    /// The AiFw dialect.
    pub aifw: Router,
}

impl FromRef<App> for Arc<Api> {
    fn from_ref(app: &App) -> Self {
        app.api.clone()
    }
}

/// The ID of a request.
#[derive(Clone, Debug)]
pub(crate) struct RequestId(pub(crate) String);

/// A dialect's credential, taken from the query string.
#[derive(Clone, Debug)]
pub(crate) struct QueryCredential(pub(crate) Secret);

/// Builds the routers.
///
/// Serve them with `into_make_service_with_connect_info::<SocketAddr>()`, so that the login lockout can distinguish
/// clients.
pub fn routers(api: Arc<Api>) -> Routers {
    let mut paths = Paths::all();
    let document = openapi::of(&mut paths);
    let rules = Rules::of(&document);
    let shared = Arc::new(Shared {
        api,
        tokens: Tokens::default(),
        lockout: Mutex::new(Lockout::default()),
        counters: Counters::default(),
        waiting: Semaphore::new(LOGINS_WAITING_MAX),
        streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
    });
    let more = rules.clone().with(dialects::aifw::extra_routes());
    let aifw = App { shared: shared.clone(), rules: Arc::new(more) };
    let own = App { shared, rules: Arc::new(rules) };
    Routers { own: native_router(own, paths, document), aifw: dialects::aifw::router(aifw) }
}

/// All routes of the native API, grouped by middleware. Building them is slow, so a node does it once.
pub(crate) struct Paths {
    pub(crate) ordinary: Routes,
    pub(crate) long: Routes,
    pub(crate) open: Routes,
    pub(crate) own_credentials: Routes,
    pub(crate) declined: Routes,
}

impl Paths {
    pub(crate) fn all() -> Self {
        Self {
            ordinary: operations::ordinary(),
            long: operations::long(),
            open: operations::open(),
            own_credentials: dialects::own_credentials(),
            declined: dialects::declined(),
        }
    }
}

fn native_router(app: App, paths: Paths, document: OpenApi) -> Router {
    let ordinary = guarded(&app, paths.ordinary.router.merge(paths.declined.router))
        .merge(paths.own_credentials.router)
        .layer(from_fn(limit_ordinary_time));
    let membership =
        guarded(&app, paths.long.router).layer(from_fn(|request: Request, next: Next| {
            limit_time(MEMBERSHIP_TIMEOUT, request, next)
        }));
    let limited = ordinary
        .merge(membership)
        .layer(from_fn_with_state(app.clone(), access::check_conditions))
        .layer(from_fn_with_state(app.requests.clone(), limit_concurrency));
    let routes = paths.open.router.merge(limited);
    let router = with_method_fallback(app, routes).merge(swagger_ui::router(document));
    with_limits(router)
}

/// Wraps another listener's routes in the authentication, permissions and limits of ordinary routes.
pub(crate) fn serve(app: App, routes: Router<App>) -> Router {
    let routes = guarded(&app, routes)
        .layer(from_fn(limit_ordinary_time))
        .layer(from_fn_with_state(app.requests.clone(), limit_concurrency));
    with_limits(with_method_fallback(app, routes))
}

fn guarded(app: &App, routes: Router<App>) -> Router<App> {
    routes.layer(from_fn_with_state(app.clone(), access::check))
}

fn with_method_fallback(app: App, routes: Router<App>) -> Router {
    routes.method_not_allowed_fallback(async || ApiError::MethodNotAllowed).with_state(app)
}

fn with_limits(router: Router) -> Router {
    router
        .fallback(async || ApiError::NoSuchPath)
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .layer(from_fn(identify))
}

/// Middleware that assigns a request ID and disables response caching.
async fn identify(mut request: Request, next: Next) -> Response {
    let id =
        given_id(request.headers()).unwrap_or_else(|| format!("{:016x}", rand::random::<u64>()));
    let value = HeaderValue::from_str(&id);
    hide_credential(&mut request);
    request.extensions_mut().insert(RequestId(id));
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    if let Ok(value) = value {
        headers.insert(REQUEST_ID_HEADER, value);
    }
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// Strips a dialect's credential from the URI before it can be logged or traced.
fn hide_credential(request: &mut Request) {
    let Some(parameter) = dialects::query_credential(request.uri().path()) else { return };
    let mut url = Url::parse("http://x/").expect("a constant URL");
    url.set_query(request.uri().query());
    let (found, rest): (Vec<_>, Vec<_>) =
        url.query_pairs().into_owned().partition(|(name, _)| name == parameter);
    url.query_pairs_mut().clear().extend_pairs(rest);
    let query = match url.query() {
        None | Some("") => String::new(),
        Some(query) => format!("?{query}"),
    };
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = format!("{}{query}", request.uri().path()).parse().ok();
    // Cannot fail: the path came from a URI and the query was just encoded.
    let uri = Uri::from_parts(parts).unwrap_or_default();
    request.extensions_mut().insert(OriginalUri(uri.clone()));
    *request.uri_mut() = uri;
    // Two credentials are ambiguous, so use neither.
    if let [(_, credential)] = found.as_slice() {
        request.extensions_mut().insert(QueryCredential(Secret::new(credential.as_str())));
    }
}

/// Returns the request ID that the client sent, if it is well-formed.
fn given_id(headers: &HeaderMap) -> Option<String> {
    let id = headers.get(REQUEST_ID_HEADER)?.to_str().ok()?;
    let has_valid_length = (1..=REQUEST_ID_BYTES_MAX).contains(&id.len());
    let is_plain = id.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    if has_valid_length && is_plain { Some(id.to_owned()) } else { None }
}

async fn limit_ordinary_time(request: Request, next: Next) -> Response {
    let is_login = LOGIN_PATHS.contains(&request.uri().path());
    let limit = if is_login { OperatorLoginConfig::LOGIN_TIME_MAX } else { REQUEST_TIMEOUT };
    limit_time(limit, request, next).await
}

async fn limit_time(limit: Duration, request: Request, next: Next) -> Response {
    match tokio::time::timeout(limit, next.run(request)).await {
        Ok(response) => response,
        Err(_) => ApiError::Timeout.into_response(),
    }
}

async fn limit_concurrency(
    State(slots): State<Arc<Semaphore>>,
    request: Request,
    next: Next,
) -> Response {
    match slots.try_acquire() {
        Ok(_slot) => next.run(request).await,
        Err(_) => ApiError::Overloaded { retry_after_s: 1 }.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use axum::routing::get;
    use futures::future::join_all;
    use tower::ServiceExt as _;

    #[tokio::test(start_paused = true)]
    async fn only_a_login_may_take_two_minutes() {
        let app = Router::new()
            .fallback(async || tokio::time::sleep(Duration::from_secs(120)).await)
            .layer(from_fn(limit_ordinary_time));
        for (path, succeeds) in [("/api/v1/auth/login", true), ("/api/v1/auth/refresh", false)] {
            let request = Request::post(path).body(Body::empty()).unwrap();
            let response = app.clone().oneshot(request).await.unwrap();
            assert_eq!(response.status().is_success(), succeeds, "{path}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn hung_requests_time_out_and_excess_requests_are_rejected() {
        let app = Router::new()
            .route("/", get(std::future::pending::<()>))
            .layer(from_fn(|request: Request, next: Next| {
                limit_time(REQUEST_TIMEOUT, request, next)
            }))
            .layer(from_fn_with_state(Arc::new(Semaphore::new(2)), limit_concurrency));
        let send = || async { app.clone().oneshot(Request::new(Body::empty())).await.unwrap() };
        for _ in 0..2 {
            let responses = join_all([send(), send(), send()]).await;
            assert_eq!(
                responses.iter().map(|a| a.status().as_u16()).collect::<Vec<_>>(),
                [504, 504, 503]
            );
            assert_eq!(responses[2].headers()["retry-after"], "1");
        }
    }

    #[test]
    fn a_query_credential_is_stripped_from_the_uri() {
        for (uri, want, hidden) in [
            (
                "/api/subscriber/allow/192.0.2.1?key=open+sesame%21",
                "/api/subscriber/allow/192.0.2.1",
                true,
            ),
            ("/api/system?x=1&key=open+sesame%21", "/api/system?x=1", true),
            ("/api/v1/accounting/?token=open+sesame%21&page=2", "/api/v1/accounting/?page=2", true),
            ("/api/v1/accounting?t%6fken=open+sesame%21", "/api/v1/accounting", true),
            ("https://n1/api/v1/batch?token=open%20sesame!", "https://n1/api/v1/batch", true),
            ("/api/v1/subscribers?type=dhcp", "/api/v1/subscribers?type=dhcp", false),
            ("/api/systematic?key=other", "/api/systematic?key=other", false),
        ] {
            let mut request = Request::new(Body::empty());
            let parsed: Uri = uri.parse().unwrap();
            *request.uri_mut() = parsed.clone();
            request.extensions_mut().insert(OriginalUri(parsed));
            hide_credential(&mut request);
            let original = request.extensions().get::<OriginalUri>().unwrap();
            assert_eq!(request.uri(), want);
            assert_eq!(original.0, want);
            let found = request.extensions().get::<QueryCredential>();
            assert_eq!(found.map(|found| found.0.expose()), hidden.then_some("open sesame!"));
            assert!(!format!("{found:?} {:?}", request.uri()).contains("sesame"));
        }
    }
}
