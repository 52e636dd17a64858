//! Who looks at the pages: a login, its tokens in cookies, and the way back to the page that was wanted.
//!
//! A cookie holds the access token, another one the refresh token. Both are good on every node of the cluster, and no script can read them.

use crate::client::{Console, Refused, User};
use crate::layout::{again, go_to, html, trouble};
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

/// Cookie with the access token. A browser takes the prefix only over TLS, for this host alone.
const ACCESS: &str = "__Host-tandem";
/// Cookie with the refresh token.
const REFRESH: &str = "__Host-tandem-next";

/// The value of a cookie.
fn cookie(headers: &HeaderMap, name: &str) -> Option<Secret> {
    let all = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = all.flat_map(|value| value.split(';')).filter_map(|one| one.split_once('='));
    let (_, value) = pairs.find(|(found, _)| found.trim() == name)?;
    (!value.is_empty()).then(|| Secret::new(value.trim()))
}

/// The access token that a browser sends along.
fn access_token(headers: &HeaderMap) -> Option<Secret> {
    cookie(headers, ACCESS)
}

fn set_cookie(name: &str, value: &str, max_age_s: u64) -> HeaderValue {
    let text =
        format!("{name}={value}; Path=/; Max-Age={max_age_s}; Secure; HttpOnly; SameSite=Strict");
    // Tokens have no character that a header refuses.
    HeaderValue::from_str(&text).unwrap_or(HeaderValue::from_static(""))
}

/// A page of this console, from what a form or an address says; everything else leads to the first one.
fn own_page(next: Option<&str>) -> &str {
    let next = next.filter(|next| next.starts_with('/') && !next.starts_with("/login"));
    // Browsers read `//host` and `/\host` as another host.
    next.filter(|next| !next[1..].starts_with(['/', '\\']) && next.bytes().all(|b| b > b' '))
        .unwrap_or("/")
}

/// What stands behind the address of a page that a form was sent from, when it was not sent on.
const UNDONE: &str = "undone=1";

/// Whether a page has to say that the last form was not sent on.
fn is_undone(uri: &Uri) -> bool {
    uri.query().is_some_and(|query| query.split('&').any(|pair| pair == UNDONE))
}

/// The page that a form was sent from, with `more` behind its address; none if it is on another host.
fn page_of_form(headers: &HeaderMap, more: &str) -> Option<String> {
    let text = |name| headers.get(name).and_then(|value: &HeaderValue| value.to_str().ok());
    let from: Uri = text(REFERER)?.parse().ok()?;
    let is_own = from.authority().map(Authority::as_str) == text(HOST);
    let pairs = from.query().unwrap_or_default().split('&').filter(|pair| *pair != UNDONE);
    let pairs: Vec<_> = pairs.chain([more]).filter(|pair| !pair.is_empty()).collect();
    let sign = if pairs.is_empty() { "" } else { "?" };
    is_own.then(|| format!("{}{sign}{}", from.path(), pairs.join("&")))
}

/// Why a page is not shown to this browser.
pub(crate) enum Away {
    /// It has no good access token; perhaps it has a refresh token.
    Renew {
        /// Where it goes afterwards.
        next: String,
    },
    /// Its user has to set a second factor up first.
    Factor,
    /// The API has no answer.
    Trouble(Refused),
}

impl Away {
    /// A page is shown after the login has been renewed. A form has to be sent again, by somebody who sees how things are now.
    pub(crate) fn renew(asked: &Parts) -> Self {
        let next = match asked.method {
            Method::GET | Method::HEAD => asked.uri.path_and_query().map(ToString::to_string),
            _ => page_of_form(&asked.headers, UNDONE).or_else(|| Some(format!("/?{UNDONE}"))),
        };
        Self::Renew { next: own_page(next.as_deref()).to_owned() }
    }
}

/// Without a good login the browser is sent to the page for it, and comes back afterwards.
impl FromRequestParts<Console> for User {
    type Rejection = Away;

    async fn from_request_parts(parts: &mut Parts, console: &Console) -> Result<Self, Away> {
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>().map(|info| info.0);
        let Some(token) = access_token(&parts.headers) else {
            return Err(Away::renew(parts));
        };
        match Self::of(console.clone(), token, peer).await {
            Ok(user) if user.needs_factor() && !parts.uri.path().starts_with("/people") => {
                Err(Away::Factor)
            }
            Ok(mut user) => {
                user.from = page_of_form(&parts.headers, "");
                user.is_undone = is_undone(&parts.uri);
                Ok(user)
            }
            Err(refused) if refused.status == StatusCode::UNAUTHORIZED => Err(Away::renew(parts)),
            Err(refused) => Err(Away::Trouble(refused)),
        }
    }
}

#[derive(Template)]
#[template(path = "renew.html")]
struct Renew {
    next: String,
}

impl IntoResponse for Away {
    fn into_response(self) -> Response {
        match self {
            // No redirect: a browser that came by a link of another site, such as a ticket, sends its cookies only once a page of
            // ours has led it on.
            Self::Renew { next } => html(&Renew { next }),
            Self::Factor => go_to("/people#you"),
            Self::Trouble(refused) => trouble(&refused),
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
    wrong: Option<String>,
}

impl Page {
    fn new(next: Option<&str>) -> Self {
        let next = own_page(next).to_owned();
        Self { next, username: String::new(), challenge: None, wrong: None }
    }
}

async fn show(Query(Next { next }): Query<Next>) -> Response {
    html(&Page::new(next.as_deref()))
}

/// The browser with its new cookies, on the page that was wanted.
fn logged_in(tokens: &TokenAnswer, next: Option<&str>) -> Response {
    let mut cookies =
        vec![(SET_COOKIE, set_cookie(ACCESS, tokens.access_token.expose(), tokens.expires_in))];
    if let Some(refresh) = &tokens.refresh_token {
        let until = tokens.refresh_expires_at.unwrap_or(tokens.access_expires_at);
        let since = tokens.access_expires_at.saturating_sub(tokens.expires_in);
        let max_age_s = until.saturating_sub(since);
        cookies.push((SET_COOKIE, set_cookie(REFRESH, refresh.expose(), max_age_s)));
    }
    (AppendHeaders(cookies), go_to(own_page(next))).into_response()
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
    let asked = (Method::POST, "/api/v1/auth/login");
    match console.send(Some(peer), None, asked, Some(&request)).await {
        Ok(LoginAnswer::Tokens(tokens)) => logged_in(&tokens, next.as_deref()),
        Ok(LoginAnswer::Challenge(wanted)) => {
            let challenge = Some(wanted.challenge.expose().to_owned());
            html(&Page { challenge, ..Page::new(next.as_deref()) })
        }
        Err(refused) => {
            let wrong = Some(refused.to_string());
            again(&refused, &Page { username, wrong, ..Page::new(next.as_deref()) })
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
    let asked = (Method::POST, "/api/v1/auth/totp/login");
    match console.send::<TokenAnswer>(Some(peer), None, asked, Some(&request)).await {
        Ok(tokens) => logged_in(&tokens, next.as_deref()),
        Err(refused) => {
            let wrong = Some(refused.to_string());
            again(&refused, &Page { challenge: same, wrong, ..Page::new(next.as_deref()) })
        }
    }
}

/// Exchanges the refresh token, which a node takes once more within ten seconds: two tabs may come at a time.
async fn renew(
    State(console): State<Console>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    Query(Next { next }): Query<Next>,
) -> Response {
    let Some(refresh_token) = cookie(&headers, REFRESH) else {
        return html(&Page::new(next.as_deref()));
    };
    let asked = (Method::POST, "/api/v1/auth/refresh");
    let request = RefreshRequest { refresh_token };
    match console.send::<TokenAnswer>(Some(peer), None, asked, Some(&request)).await {
        Ok(tokens) => logged_in(&tokens, next.as_deref()),
        Err(refused) if refused.status == StatusCode::UNAUTHORIZED => {
            html(&Page::new(next.as_deref()))
        }
        Err(refused) => trouble(&refused),
    }
}

async fn logout(
    State(console): State<Console>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
) -> Response {
    if let Some(token) = access_token(&headers) {
        let asked = (Method::POST, "/api/v1/auth/logout");
        let sent = console.send::<serde_json::Value>(Some(peer), Some(&token), asked, None::<&()>);
        match sent.await {
            // A login that has ended already is as wanted.
            Err(refused) if refused.status != StatusCode::UNAUTHORIZED => return trouble(&refused),
            Ok(_) | Err(_) => {}
        }
    }
    let gone = [ACCESS, REFRESH].map(|name| (SET_COOKIE, set_cookie(name, "", 0)));
    (AppendHeaders(gone), go_to("/login")).into_response()
}

pub(crate) fn routes() -> axum::Router<Console> {
    axum::Router::new()
        .route("/login", get(show).post(by_password))
        .route("/login/code", post(by_code))
        .route("/login/renew", get(renew))
        .route("/logout", post(logout))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_to_a_page_of_this_console_only() {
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
            assert_eq!(own_page(next), want, "{next:?}");
        }
    }

    #[test]
    fn a_form_that_was_not_sent_on_leads_back_to_its_own_page() {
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
    fn the_right_one_of_several_cookies_is_read() {
        let mut headers = HeaderMap::new();
        headers.append(COOKIE, HeaderValue::from_static("a=b; __Host-tandem-next=two"));
        headers.append(COOKIE, HeaderValue::from_static("__Host-tandem=one"));
        let read = |name| cookie(&headers, name).map(|value| value.expose().to_owned());
        assert_eq!(read(ACCESS).as_deref(), Some("one"));
        assert_eq!(read(REFRESH).as_deref(), Some("two"));
        assert_eq!(read("a2"), None);
    }
}
