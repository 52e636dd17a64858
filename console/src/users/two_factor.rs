//! The second factor of whoever is logged in.

use super::after;
use crate::client::{Console, Refused, User};
use crate::form::Sent;
use crate::layout::{Frame, again, go_to, html};
use api::types::{CodeRequest, TotpSetup};
use askama::Template;
use axum::http::Method;
use axum::response::Response;
use axum::routing::post;
use axum::{Form, Router};
use serde_json::Value;

#[derive(Template)]
#[template(path = "users/two_factor.html")]
struct Page {
    frame: Frame,
    form: Sent,
    /// Absent when a first code was wrong: the key is shown only once.
    setup: Option<TotpSetup>,
}

impl Page {
    /// The key in groups of four, as people type it.
    fn key(&self) -> String {
        self.setup.as_ref().map(|setup| groups(setup.secret.expose())).unwrap_or_default()
    }
}

fn groups(key: &str) -> String {
    let mut text = String::with_capacity(key.len() * 5 / 4);
    for (n, letter) in key.chars().enumerate() {
        if n > 0 && n % 4 == 0 {
            text.push(' ');
        }
        text.push(letter);
    }
    text
}

async fn begin(user: User) -> Result<Response, Refused> {
    let sent = user.send::<TotpSetup>(Method::POST, "/api/v1/auth/totp/setup", None::<&()>).await;
    match sent {
        Ok(setup) => {
            let frame = Frame::of(&user, "/people", "Second factor").await;
            Ok(html(&Page { frame, form: Sent::default(), setup: Some(setup) }))
        }
        Err(refused) => after::<()>(&user, ("you", Sent::default()), Err(refused)).await,
    }
}

/// Sends a code; it is not shown again.
async fn with_code(user: &User, form: &Sent, path: &str) -> Result<Value, Refused> {
    let request = CodeRequest { code: form.secret("code").unwrap_or_default() };
    user.send(Method::POST, path, Some(&request)).await
}

async fn verify(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    match with_code(&user, &form, "/api/v1/auth/totp/verify").await {
        // Who could do nothing before can do everything now.
        Ok(_) => Ok(go_to(if user.needs_factor() { "/" } else { "/people#you" })),
        Err(refused) => {
            let frame = Frame::of(&user, "/people", "Second factor").await;
            let form = Sent::default().refused(&refused);
            Ok(again(&refused, &Page { frame, form, setup: None }))
        }
    }
}

async fn switch_off(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let done = with_code(&user, &form, "/api/v1/auth/totp/disable").await;
    after(&user, ("you", Sent::default()), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/factor/begin", post(begin))
        .route("/people/factor/verify", post(verify))
        .route("/people/factor/off", post(switch_off))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_can_be_read_aloud() {
        assert_eq!(groups("ABCDEFGHIJ"), "ABCD EFGH IJ");
    }
}
