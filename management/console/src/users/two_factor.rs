//! Setup and removal of the logged-in user's two-factor authentication (TOTP).

use super::finish;
use crate::client::{Console, RequestError, User};
use crate::form::FormData;
use crate::layout::{Layout, html, redirect, with_error_status};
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
    layout: Layout,
    form: FormData,
    /// `None` after a wrong code, since the key is shown only once.
    setup: Option<TotpSetup>,
}

impl Page {
    /// Returns the key in groups of four characters, for easier typing.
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

async fn begin(user: User) -> Result<Response, RequestError> {
    let sent = user.send::<TotpSetup>(Method::POST, "/api/v1/auth/totp/setup", None::<&()>).await;
    match sent {
        Ok(setup) => {
            let layout = Layout::of(&user, "/people", "Two-factor authentication").await;
            Ok(html(&Page { layout, form: FormData::default(), setup: Some(setup) }))
        }
        Err(refused) => finish::<()>(&user, "you", FormData::default(), Err(refused)).await,
    }
}

/// Sends the form's code to `path`. The code is never echoed back.
async fn with_code(user: &User, form: &FormData, path: &str) -> Result<Value, RequestError> {
    let request = CodeRequest { code: form.secret("code").unwrap_or_default() };
    user.send(Method::POST, path, Some(&request)).await
}

async fn verify(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    match with_code(&user, &form, "/api/v1/auth/totp/verify").await {
        // A user who was restricted to this setup now has access to the other pages.
        Ok(_) => Ok(redirect(if user.needs_2fa() { "/" } else { "/people#you" })),
        Err(refused) => {
            let layout = Layout::of(&user, "/people", "Two-factor authentication").await;
            let form = FormData::default().refused(&refused);
            Ok(with_error_status(&refused, &Page { layout, form, setup: None }))
        }
    }
}

async fn disable(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let done = with_code(&user, &form, "/api/v1/auth/totp/disable").await;
    finish(&user, "you", FormData::default(), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/factor/begin", post(begin))
        .route("/people/factor/verify", post(verify))
        .route("/people/factor/off", post(disable))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_shown_in_groups_of_four() {
        assert_eq!(groups("ABCDEFGHIJ"), "ABCD EFGH IJ");
    }
}
