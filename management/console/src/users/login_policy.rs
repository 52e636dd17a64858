//! Login policy: 2FA requirement, password length, lockout and token lifetimes.

use crate::client::{Console, RequestError, User};
use crate::form::{FormData, invalid};
use crate::layout::{Layout, html, redirect, with_error_status};
use api::Permission;
use api::types::{AuthSettings, AuthSettingsUpdate};
use askama::Template;
use axum::http::Method;
use axum::response::Response;
use axum::routing::get;
use axum::{Form, Router};

const PATH: &str = "/api/v1/auth/settings";
const YES: &[(&str, &str)] = &[("false", "No"), ("true", "Yes")];

#[derive(Template)]
#[template(path = "users/login_policy.html")]
struct Page {
    layout: Layout,
    form: FormData,
    denied: Option<String>,
}

fn form_of(settings: &AuthSettings) -> FormData {
    FormData::from([
        ("require_totp", settings.require_totp.to_string()),
        ("password_min_length", settings.password_min_length.to_string()),
        ("max_login_attempts", settings.max_login_attempts.to_string()),
        ("lockout_duration_secs", settings.lockout_duration_secs.to_string()),
        ("access_token_expiry_mins", settings.access_token_expiry_mins.to_string()),
        ("refresh_token_expiry_days", settings.refresh_token_expiry_days.to_string()),
        ("allow_registration", settings.allow_registration.to_string()),
    ])
}

/// Parses a field that must be a whole number.
fn number(form: &FormData, name: &str) -> Result<u32, RequestError> {
    form.text(name).parse().map_err(|_| invalid(name, "must be a whole number"))
}

fn update(form: &FormData) -> Result<AuthSettingsUpdate, RequestError> {
    Ok(AuthSettingsUpdate {
        require_totp: Some(form.has("require_totp", "true")),
        password_min_length: Some(number(form, "password_min_length")?),
        max_login_attempts: Some(number(form, "max_login_attempts")?),
        lockout_duration_secs: Some(number(form, "lockout_duration_secs")?),
        access_token_expiry_mins: Some(number(form, "access_token_expiry_mins")?),
        refresh_token_expiry_days: Some(number(form, "refresh_token_expiry_days")?),
        allow_registration: Some(form.has("allow_registration", "true")),
        ..AuthSettingsUpdate::default()
    })
}

async fn page(user: &User, form: FormData) -> Result<Page, RequestError> {
    let layout = Layout::of(user, "/people", "Login policy").await;
    Ok(Page { layout, form, denied: user.missing_permission(Permission::SettingsWrite) })
}

async fn show(user: User) -> Result<Response, RequestError> {
    let settings = user.get::<AuthSettings>(PATH).await?;
    Ok(html(&page(&user, form_of(&settings)).await?))
}

async fn save(user: &User, form: &FormData) -> Result<AuthSettings, RequestError> {
    user.send(Method::PUT, PATH, Some(&update(form)?)).await
}

async fn change(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    match save(&user, &form).await {
        Ok(_) => Ok(redirect("/people#users")),
        Err(refused) => {
            Ok(with_error_status(&refused, &page(&user, form.refused(&refused)).await?))
        }
    }
}

pub(super) fn routes() -> Router<Console> {
    Router::new().route("/people/logins", get(show).post(change))
}
