//! Login through an identity provider. A cookie binds the login to the browser that began it.

use super::{Next, Page, cookie, local_path, logged_in};
use crate::client::{Console, RequestError};
use crate::layout::{header_text, html, redirect, with_error_status};
use crate::subscribers::query_params;
use crate::text::url_encode;
use api::types::oauth::{AuthorizeAnswer, CallbackQuery, OauthLogins};
use api::types::{Envelope, LoginAnswer};
use axum::extract::{ConnectInfo, Path, Query, State};
use axum::http::header::{HOST, SET_COOKIE};
use axum::http::{HeaderMap, Method};
use axum::response::{AppendHeaders, IntoResponse as _, Response};
use std::net::SocketAddr;

/// Cookie with a random value, the provider's name and the page to open, in hex and separated by dots.
const COOKIE: &str = "__Host-tandem-sso";
const PATH: &str = "/api/v1/auth/oauth";

/// Returns each provider's name, and the link that begins a login. The password form works without them.
pub(super) async fn links(console: &Console, next: &str) -> Vec<(String, String)> {
    let logins =
        console.send::<Envelope<OauthLogins>>(None, None, Method::GET, PATH, None::<&()>).await;
    let Ok(logins) = logins else { return Vec::new() };
    let mut links = Vec::new();
    for name in logins.data.providers {
        let link = format!("/login/sso/{}?next={}", url_encode(&name), url_encode(next));
        links.push((name, link));
    }
    links
}

/// Sets the cookie on a response. It is `SameSite=Lax`, because the browser returns from another site.
fn with_cookie(value: &str, max_age_s: u32, response: Response) -> Response {
    let cookie =
        format!("{COOKIE}={value}; Path=/; Max-Age={max_age_s}; Secure; HttpOnly; SameSite=Lax");
    (AppendHeaders([(SET_COOKIE, cookie)]), response).into_response()
}

async fn refused(console: &Console, error: &RequestError, next: Option<&str>) -> Response {
    with_error_status(
        error,
        &Page { error: Some(error.to_string()), ..Page::new(console, next).await },
    )
}

pub(super) async fn begin(
    State(console): State<Console>,
    headers: HeaderMap,
    Path(provider): Path<String>,
    Query(Next { next }): Query<Next>,
) -> Response {
    let host = header_text(&headers, HOST).unwrap_or_default();
    let binding = hex::encode(rand::random::<[u8; 16]>());
    let query = query_params([
        ("redirect_uri", &format!("https://{host}/login/sso")),
        ("binding", &binding),
    ]);
    let path = format!("{PATH}/{}/authorize?{query}", url_encode(&provider));
    match console.send::<AuthorizeAnswer>(None, None, Method::GET, &path, None::<&()>).await {
        Ok(begun) => {
            let value =
                [&binding, &provider, local_path(next.as_deref())].map(hex::encode).join(".");
            with_cookie(&value, 600, redirect(&begun.authorize_url))
        }
        Err(error) => refused(&console, &error, next.as_deref()).await,
    }
}

pub(super) async fn finish(
    State(console): State<Console>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    Query(reply): Query<CallbackQuery>,
) -> Response {
    let stored = cookie(&headers, COOKIE);
    let parts = stored.iter().flat_map(|value| value.expose().split('.'));
    let parts: Vec<_> =
        parts.filter_map(|part| String::from_utf8(hex::decode(part).ok()?).ok()).collect();
    let [binding, provider, next] = parts.as_slice() else {
        let error =
            Some("This login has expired or began in another browser. Start again.".to_owned());
        return html(&Page { error, ..Page::new(&console, None).await });
    };
    let code = reply.code.unwrap_or_default();
    let state = reply.state.unwrap_or_default();
    let error = reply.error.unwrap_or_default();
    let query =
        query_params([("code", &code), ("state", &state), ("error", &error), ("binding", binding)]);
    let path = format!("{PATH}/{}/callback?{query}", url_encode(provider));
    let response = match console.send(Some(peer), None, Method::GET, &path, None::<&()>).await {
        Ok(LoginAnswer::Tokens(tokens)) => logged_in(&tokens, Some(next)),
        Ok(LoginAnswer::Challenge(required)) => html(&Page {
            challenge: Some(required.challenge.expose().to_owned()),
            ..Page::new(&console, Some(next)).await
        }),
        Err(error) => refused(&console, &error, Some(next)).await,
    };
    with_cookie("", 0, response)
}
