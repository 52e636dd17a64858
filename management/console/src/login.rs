//! Login, logout and token renewal, and the redirect back to the requested page.
//!
//! The access token and the refresh token are each kept in an `HttpOnly` cookie. Both are valid on every node of the
//! cluster.

mod sso;

use crate::client::{Console, RequestError, User};
use crate::layout::{error_page, header_text, html, redirect, with_error_status};
use api::types::{LoginAnswer, LoginRequest, RefreshRequest, TokenAnswer, TotpLoginRequest};
use askama::Template;
use axum::Form;
use axum::extract::{ConnectInfo, FromRequestParts, Query, State};
use axum::http::header::{COOKIE, HOST, REFERER, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::routing::{get, post};
use model::Secret;
use serde::Deserialize;
use std::net::SocketAddr;

/// Cookie with the access token. The `__Host-` prefix restricts it to HTTPS and this host.
const ACCESS: &str = "__Host-tandem";
/// Cookie with the refresh token.
const REFRESH: &str = "__Host-tandem-next";

/// Returns the value of a cookie.
fn cookie(headers: &HeaderMap, name: &str) -> Option<Secret> {
    let all = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = all.flat_map(|value| value.split(';')).filter_map(|one| one.split_once('='));
    let (_, value) = pairs.find(|(found, _)| found.trim() == name)?;
    if value.is_empty() { None } else { Some(Secret::new(value.trim())) }
}

/// Returns the access token from the request's cookies.
fn access_token(headers: &HeaderMap) -> Option<Secret> {
    cookie(headers, ACCESS)
}

fn set_cookie(name: &str, value: &str, max_age_s: u64) -> HeaderValue {
    let text =
        format!("{name}={value}; Path=/; Max-Age={max_age_s}; Secure; HttpOnly; SameSite=Strict");
    // Tokens contain only characters that are valid in a header.
    HeaderValue::from_str(&text).unwrap_or(HeaderValue::from_static(""))
}

/// Returns `next` if it is a local path, and `/` otherwise. This prevents open redirects.
fn local_path(next: Option<&str>) -> &str {
    let Some(next) = next else { return "/" };
    let Some(after_slash) = next.strip_prefix('/') else { return "/" };
    // Browsers read `//host` and `/\host` as another host.
    let is_other_host = after_slash.starts_with(['/', '\\']);
    let has_space_or_control = next.bytes().any(|byte| byte <= b' ');
    let is_login_page = next.starts_with("/login");
    if is_other_host || has_space_or_control || is_login_page { "/" } else { next }
}

/// Query parameter that marks a form submission as discarded because the login had expired.
const UNDONE: &str = "undone=1";

/// Whether the URL has the [`UNDONE`] parameter.
fn was_discarded(uri: &Uri) -> bool {
    uri.query().is_some_and(|query| query.split('&').any(|pair| pair == UNDONE))
}

/// Returns the path of the page that submitted a form, with the query parameter `more` appended; `None` if it is on
/// another host.
fn page_of_form(headers: &HeaderMap, more: &str) -> Option<String> {
    let from: Uri = header_text(headers, REFERER)?.parse().ok()?;
    if from.authority().map(Authority::as_str) != header_text(headers, HOST) {
        return None;
    }
    let pairs = from.query().unwrap_or_default().split('&').filter(|pair| *pair != UNDONE);
    let pairs: Vec<_> = pairs.chain([more]).filter(|pair| !pair.is_empty()).collect();
    let sign = if pairs.is_empty() { "" } else { "?" };
    Some(format!("{}{sign}{}", from.path(), pairs.join("&")))
}

/// The reason why a request has no usable login.
pub(crate) enum LoginRejection {
    /// The access token is missing or invalid; a refresh token may still be valid.
    Renew {
        /// The page to open after renewal.
        next: String,
    },
    /// The user must set up 2FA first.
    TwoFactorRequired,
    /// The API returned another error.
    Api(RequestError),
}

impl LoginRejection {
    /// After renewal, a GET is repeated. A form is not replayed: the user returns to its page, sees the current state
    /// and submits it again.
    pub(crate) fn renew(request: &Parts) -> Self {
        let next = match request.method {
            Method::GET | Method::HEAD => request.uri.path_and_query().map(ToString::to_string),
            _ => page_of_form(&request.headers, UNDONE).or_else(|| Some(format!("/?{UNDONE}"))),
        };
        Self::Renew { next: local_path(next.as_deref()).to_owned() }
    }
}

/// Extracts the logged-in user. Without a valid login the browser goes through renewal or the login page, and then
/// returns.
impl FromRequestParts<Console> for User {
    type Rejection = LoginRejection;

    async fn from_request_parts(
        parts: &mut Parts,
        console: &Console,
    ) -> Result<Self, LoginRejection> {
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0);
        let Some(token) = access_token(&parts.headers) else {
            return Err(LoginRejection::renew(parts));
        };
        match Self::of(console.clone(), token, peer).await {
            Ok(user) if user.needs_2fa() && !parts.uri.path().starts_with("/people") => {
                Err(LoginRejection::TwoFactorRequired)
            }
            Ok(mut user) => {
                user.from = page_of_form(&parts.headers, "");
                user.was_discarded = was_discarded(&parts.uri);
                Ok(user)
            }
            Err(refused) if refused.status == StatusCode::UNAUTHORIZED => {
                Err(LoginRejection::renew(parts))
            }
            Err(refused) => Err(LoginRejection::Api(refused)),
        }
    }
}

#[derive(Template)]
#[template(path = "renew.html")]
struct Renew {
    next: String,
}

impl IntoResponse for LoginRejection {
    fn into_response(self) -> Response {
        match self {
            // Not an HTTP redirect: after a link from another site, such as a ticket system, the browser sends
            // `SameSite=Strict` cookies only once one of our own pages starts the navigation.
            Self::Renew { next } => html(&Renew { next }),
            Self::TwoFactorRequired => redirect("/people#you"),
            Self::Api(refused) => error_page(&refused),
        }
    }
}

#[derive(Deserialize)]
struct Next {
    next: Option<String>,
}

#[derive(Template)]
#[template(path = "login.html")]
struct Page {
    next: String,
    username: String,
    challenge: Option<String>,
    /// The question of a RADIUS server.
    prompt: Option<String>,
    error: Option<String>,
    /// The name and link of each identity provider.
    providers: Vec<(String, String)>,
}

impl Page {
    async fn new(console: &Console, next: Option<&str>) -> Self {
        let next = local_path(next).to_owned();
        let providers = sso::links(console, &next).await;
        Self {
            next,
            username: String::new(),
            challenge: None,
            prompt: None,
            error: None,
            providers,
        }
    }
}

async fn show(State(console): State<Console>, Query(Next { next }): Query<Next>) -> Response {
    html(&Page::new(&console, next.as_deref()).await)
}

/// Sets the token cookies and redirects to the requested page.
fn logged_in(tokens: &TokenAnswer, next: Option<&str>) -> Response {
    let mut cookies =
        vec![(SET_COOKIE, set_cookie(ACCESS, tokens.access_token.expose(), tokens.expires_in))];
    if let Some(refresh) = &tokens.refresh_token {
        let until = tokens.refresh_expires_at.unwrap_or(tokens.access_expires_at);
        let since = tokens.access_expires_at.saturating_sub(tokens.expires_in);
        let max_age_s = until.saturating_sub(since);
        cookies.push((SET_COOKIE, set_cookie(REFRESH, refresh.expose(), max_age_s)));
    }
    (AppendHeaders(cookies), redirect(local_path(next))).into_response()
}

#[derive(Deserialize)]
struct Password {
    username: String,
    password: Secret,
    next: Option<String>,
}

async fn by_password(
    State(console): State<Console>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    Form(Password { username, password, next }): Form<Password>,
) -> Response {
    let request = LoginRequest { username: username.trim().to_owned(), password };
    let path = "/api/v1/auth/login";
    match console.send(Some(peer), None, Method::POST, path, Some(&request)).await {
        Ok(LoginAnswer::Tokens(tokens)) => logged_in(&tokens, next.as_deref()),
        Ok(LoginAnswer::Challenge(required)) => {
            let challenge = Some(required.challenge.expose().to_owned());
            html(&Page {
                challenge,
                prompt: required.prompt,
                ..Page::new(&console, next.as_deref()).await
            })
        }
        Err(refused) => {
            let error = Some(refused.to_string());
            with_error_status(
                &refused,
                &Page { username, error, ..Page::new(&console, next.as_deref()).await },
            )
        }
    }
}

#[derive(Deserialize)]
struct Code {
    challenge: Secret,
    code: Secret,
    next: Option<String>,
}

async fn by_code(
    State(console): State<Console>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    Form(Code { challenge, code, next }): Form<Code>,
) -> Response {
    let same = Some(challenge.expose().to_owned());
    let request = TotpLoginRequest {
        challenge: Some(challenge),
        code: Some(code),
        ..TotpLoginRequest::default()
    };
    let path = "/api/v1/auth/totp/login";
    match console.send::<TokenAnswer>(Some(peer), None, Method::POST, path, Some(&request)).await {
        Ok(tokens) => logged_in(&tokens, next.as_deref()),
        Err(refused) => {
            let error = Some(refused.to_string());
            with_error_status(
                &refused,
                &Page { challenge: same, error, ..Page::new(&console, next.as_deref()).await },
            )
        }
    }
}

/// Exchanges the refresh token. A node accepts the same token again within ten seconds, since two tabs may renew at
/// once.
async fn renew(
    State(console): State<Console>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    Query(Next { next }): Query<Next>,
) -> Response {
    let Some(refresh_token) = cookie(&headers, REFRESH) else {
        return html(&Page::new(&console, next.as_deref()).await);
    };
    let path = "/api/v1/auth/refresh";
    let request = RefreshRequest { refresh_token };
    match console.send::<TokenAnswer>(Some(peer), None, Method::POST, path, Some(&request)).await {
        Ok(tokens) => logged_in(&tokens, next.as_deref()),
        Err(refused) if refused.status == StatusCode::UNAUTHORIZED => {
            html(&Page::new(&console, next.as_deref()).await)
        }
        Err(refused) => error_page(&refused),
    }
}

async fn logout(
    State(console): State<Console>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
) -> Response {
    if let Some(token) = access_token(&headers) {
        let path = "/api/v1/auth/logout";
        let sent = console.send::<serde_json::Value>(
            Some(peer),
            Some(&token),
            Method::POST,
            path,
            None::<&()>,
        );
        match sent.await {
            // A login that has already expired counts as logged out.
            Err(refused) if refused.status != StatusCode::UNAUTHORIZED => {
                return error_page(&refused);
            }
            Ok(_) | Err(_) => {}
        }
    }
    let expired = [ACCESS, REFRESH].map(|name| (SET_COOKIE, set_cookie(name, "", 0)));
    (AppendHeaders(expired), redirect("/login")).into_response()
}

pub(crate) fn routes() -> axum::Router<Console> {
    axum::Router::new()
        .route("/login", get(show).post(by_password))
        .route("/login/code", post(by_code))
        .route("/login/renew", get(renew))
        .route("/login/sso", get(sso::finish))
        .route("/login/sso/{provider}", get(sso::begin))
        .route("/logout", post(logout))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_redirects_only_to_local_paths() {
        for (next, want) in [
            (None, "/"),
            (Some("/subscriber/7?day=2"), "/subscriber/7?day=2"),
            (Some("//elsewhere.example/"), "/"),
            (Some("/\\elsewhere.example/"), "/"),
            (Some("https://elsewhere.example/"), "/"),
            (Some("/a\r\nset-cookie: x"), "/"),
            (Some("/login"), "/"),
            (Some(""), "/"),
        ] {
            assert_eq!(local_path(next), want, "{next:?}");
        }
    }

    #[test]
    fn a_discarded_form_redirects_to_its_page() {
        for (from, want) in [
            ("https://n1.example:8443/customer/ann", Some("/customer/ann?undone=1")),
            ("https://n1.example:8443/access?list=bans", Some("/access?list=bans&undone=1")),
            ("https://n1.example:8443/access?undone=1", Some("/access?undone=1")),
            ("https://elsewhere.example/access", None),
            ("https://n1.example/access", None),
            ("/access", None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(HOST, HeaderValue::from_static("n1.example:8443"));
            headers.insert(REFERER, HeaderValue::from_static(from));
            assert_eq!(page_of_form(&headers, UNDONE).as_deref(), want, "{from}");
            let plain = page_of_form(&headers, "");
            assert!(plain.is_none_or(|page| !page.contains("undone")), "{from}");
        }
    }

    #[test]
    fn a_cookie_is_found_by_its_exact_name() {
        let mut headers = HeaderMap::new();
        headers.append(COOKIE, HeaderValue::from_static("a=b; __Host-tandem-next=two"));
        headers.append(COOKIE, HeaderValue::from_static("__Host-tandem=one"));
        let read = |name| cookie(&headers, name).map(|value| value.expose().to_owned());
        assert_eq!(read(ACCESS).as_deref(), Some("one"));
        assert_eq!(read(REFRESH).as_deref(), Some("two"));
        assert_eq!(read("a2"), None);
    }
}
