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
use axum::Router;
use axum::extract::{DefaultBodyLimit, FromRef, OriginalUri, Request, State};
use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use management::counters::Counters;
use management::service::Api;
use model::Secret;
use reqwest::Url;
use std::ops::Deref;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;
use utoipa::openapi::OpenApi;

/// The largest body of an ordinary request, in octets.
const BODY_OCTETS_MAX: usize = 64 * 1024;
/// How long an ordinary request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long init, join and admission may take: they write a store and wait for a quorum.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(120);
/// Requests that are worked on at once; more are refused, not queued.
const REQUESTS_MAX: usize = 512;
/// Logins that wait for others; more are refused. They must not take all places of requests.
const LOGINS_WAITING_MAX: usize = 128;
/// Streams of events that are open at once.
const STREAMS_MAX: usize = 256;
/// The longest request id that a caller may give, in octets.
const REQUEST_ID_OCTETS_MAX: usize = 64;

/// What stands behind the paths of an address. An operation takes the part that it needs, most of them the [`Api`].
#[derive(Clone)]
pub(crate) struct App {
    shared: Arc<Shared>,
    pub(crate) rules: Arc<Rules>,
}

/// The API of the node, and what the server keeps beside it for all its addresses.
pub(crate) struct Shared {
    pub(crate) api: Arc<Api>,
    pub(crate) lockout: Mutex<Lockout>,
    pub(crate) tokens: Tokens,
    pub(crate) counters: Counters,
    /// Logins that may wait because there are too many at one time.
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

/// What a node serves, by address. Credentials, permissions and limits are the same at all of them.
pub struct Routers {
    /// The API.
    pub own: Router,
    /// AiFw's own words, for its clients.
    pub aifw: Router,
}

impl FromRef<App> for Arc<Api> {
    fn from_ref(app: &App) -> Self {
        app.api.clone()
    }
}

/// The id of a request.
#[derive(Clone, Debug)]
pub(crate) struct RequestId(pub(crate) String);

/// The credential of a dialect whose clients put it into the query.
#[derive(Clone, Debug)]
pub(crate) struct QueryCredential(pub(crate) Secret);

/// Every path, ready to be served.
///
/// Serve them with `into_make_service_with_connect_info::<SocketAddr>()`, so that the lockout of
/// logins can tell peers apart.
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
    let more = rules.clone().with(&dialects::aifw::MORE);
    let aifw = App { shared: shared.clone(), rules: Arc::new(more) };
    let own = App { shared, rules: Arc::new(rules) };
    Routers { own: own_paths(own, paths, document), aifw: dialects::aifw::router(aifw) }
}

/// All paths of the API, by how they are served. It takes long enough to make them that a node does it once.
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

fn own_paths(app: App, paths: Paths, document: OpenApi) -> Router {
    let ordinary = guarded(&app, paths.ordinary.router.merge(paths.declined.router))
        .merge(paths.own_credentials.router)
        .layer(from_fn(|request: Request, next: Next| limit_time(REQUEST_TIMEOUT, request, next)));
    let membership =
        guarded(&app, paths.long.router).layer(from_fn(|request: Request, next: Next| {
            limit_time(MEMBERSHIP_TIMEOUT, request, next)
        }));
    let limited = ordinary
        .merge(membership)
        .layer(from_fn_with_state(app.clone(), access::check_conditions))
        .layer(from_fn_with_state(app.requests.clone(), limit_number));
    let routes = paths.open.router.merge(limited);
    let router = answer_all(app, routes).merge(swagger_ui::router(document));
    with_limits(router)
}

/// Routes at another address, as the ordinary ones of the API: behind the same credentials, permissions and limits.
pub(crate) fn serve(app: App, routes: Router<App>) -> Router {
    let routes = guarded(&app, routes)
        .layer(from_fn(|request: Request, next: Next| limit_time(REQUEST_TIMEOUT, request, next)))
        .layer(from_fn_with_state(app.requests.clone(), limit_number));
    with_limits(answer_all(app, routes))
}

fn guarded(app: &App, routes: Router<App>) -> Router<App> {
    routes.layer(from_fn_with_state(app.clone(), access::check))
}

fn answer_all(app: App, routes: Router<App>) -> Router {
    routes.method_not_allowed_fallback(async || ApiError::MethodNotAllowed).with_state(app)
}

fn with_limits(router: Router) -> Router {
    router
        .fallback(async || ApiError::NoSuchPath)
        .layer(DefaultBodyLimit::max(BODY_OCTETS_MAX))
        .layer(from_fn(identify))
}

/// Gives every request an id, and forbids caches to keep any answer.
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

/// Takes the credential of a dialect out of the URI, before anything that may log or trace the URI sees
/// it.
fn hide_credential(request: &mut Request) {
    let Some(parameter) = dialects::query_credential(request.uri().path()) else { return };
    let mut url = Url::parse("http://x/").expect("a constant URL");
    url.set_query(request.uri().query());
    let (found, rest): (Vec<_>, Vec<_>) =
        url.query_pairs().into_owned().partition(|(name, _)| name == parameter);
    url.query_pairs_mut().clear().extend_pairs(rest);
    let query = url.query().filter(|q| !q.is_empty()).map_or_else(String::new, |q| format!("?{q}"));
    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = format!("{}{query}", request.uri().path()).parse().ok();
    // The path of a URI is one, and what was encoded just now a query: this never fails.
    let uri = Uri::from_parts(parts).unwrap_or_default();
    request.extensions_mut().insert(OriginalUri(uri.clone()));
    *request.uri_mut() = uri;
    // Of two it is not known which one is meant.
    if let [(_, credential)] = found.as_slice() {
        request.extensions_mut().insert(QueryCredential(Secret::new(credential.as_str())));
    }
}

fn given_id(headers: &HeaderMap) -> Option<String> {
    let id = headers.get(REQUEST_ID_HEADER)?.to_str().ok()?;
    let fits = (1..=REQUEST_ID_OCTETS_MAX).contains(&id.len())
        && id.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b));
    fits.then(|| id.to_owned())
}

async fn limit_time(limit: Duration, request: Request, next: Next) -> Response {
    match tokio::time::timeout(limit, next.run(request)).await {
        Ok(response) => response,
        Err(_) => ApiError::Timeout.into_response(),
    }
}

async fn limit_number(
    State(places): State<Arc<Semaphore>>,
    request: Request,
    next: Next,
) -> Response {
    match places.try_acquire() {
        Ok(_place) => next.run(request).await,
        Err(_) => ApiError::Overloaded { retry_after_s: 1 }.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use futures::future::join_all;
    use tower::ServiceExt as _;

    #[tokio::test(start_paused = true)]
    async fn requests_that_hang_are_given_up_and_until_then_the_next_one_too_many_is_refused() {
        let app = Router::new()
            .route("/", get(std::future::pending::<()>))
            .layer(from_fn(|request: Request, next: Next| {
                limit_time(REQUEST_TIMEOUT, request, next)
            }))
            .layer(from_fn_with_state(Arc::new(Semaphore::new(2)), limit_number));
        let ask = || async { app.clone().oneshot(Request::new(Body::empty())).await.unwrap() };
        for _ in 0..2 {
            let answers = join_all([ask(), ask(), ask()]).await;
            assert_eq!(
                answers.iter().map(|a| a.status().as_u16()).collect::<Vec<_>>(),
                [504, 504, 503]
            );
            assert_eq!(answers[2].headers()["retry-after"], "1");
        }
    }

    #[test]
    fn a_credential_in_the_query_is_seen_by_nobody_who_looks_at_the_uri() {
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
