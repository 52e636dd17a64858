//! User accounts: creation, role, password, 2FA reset and removal.

use super::{choices, finish};
use crate::client::{Console, RequestError, User};
use crate::form::FormData;
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text::url_encode;
use api::Permission;
use api::types::{Deleted, RoleList, UserCreate, UserInfo, UserUpdate};
use askama::Template;
use axum::extract::Path;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};

/// A user account, for the list and for its own page.
pub(super) struct Account {
    pub(super) name: String,
    pub(super) role: String,
    pub(super) is_enabled: bool,
    pub(super) has_2fa: bool,
    /// Whether a RADIUS server asks for the second factor.
    pub(super) is_challenged: bool,
    /// The system that checks its password.
    pub(super) login: String,
    /// Creation time; empty if unknown.
    pub(super) since: String,
}

impl Account {
    pub(super) fn of(user: UserInfo, layout: &Layout) -> Self {
        Self {
            since: user.created_at.map(|at| layout.clock.when(at)).unwrap_or_default(),
            role: user.role.to_string(),
            name: user.username,
            is_enabled: user.enabled,
            has_2fa: user.totp_enabled,
            is_challenged: user.radius_challenge,
            login: user.auth_provider,
        }
    }
}

#[derive(Template)]
#[template(path = "users/user.html")]
struct Page {
    layout: Layout,
    form: FormData,
    account: Account,
    roles: Vec<(String, String)>,
    denied: Option<String>,
}

async fn page(user: &User, name: &str, sent: Option<FormData>) -> Result<Page, RequestError> {
    let path = format!("/api/v1/auth/users/{}", url_encode(name));
    let (layout, account, roles) = tokio::join!(
        Layout::of(user, "/people", name),
        user.get::<UserInfo>(&path),
        user.get::<RoleList>("/api/v1/auth/roles"),
    );
    let account = account?;
    let form = sent.unwrap_or_default().with("role", account.role.to_string());
    Ok(Page {
        form,
        account: Account::of(account, &layout),
        roles: choices(&roles?.roles),
        denied: user.missing_permission(Permission::UsersWrite),
        layout,
    })
}

async fn show(user: User, Path(name): Path<String>) -> Result<Response, RequestError> {
    Ok(html(&page(&user, &name, None).await?))
}

async fn add(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let request = UserCreate {
        username: form.text("username").to_owned(),
        password: form.secret("password"),
        password_hash: None,
        role: form.given("role"),
    };
    let done = user.send::<UserInfo>(Method::POST, "/api/v1/auth/users", Some(&request)).await;
    finish(&user, "users", form, done).await
}

/// Builds a partial update: each form on the page submits only the fields that it changes.
fn update(form: &FormData) -> UserUpdate {
    UserUpdate {
        role: form.given("role"),
        password: form.secret("password"),
        enabled: form.given("enabled").map(|enabled| enabled == "true"),
        totp_enabled: if form.has("factor", "off") { Some(false) } else { None },
        ..UserUpdate::default()
    }
}

async fn change(
    user: User,
    Path(name): Path<String>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    let path = format!("/api/v1/auth/users/{}", url_encode(&name));
    let request = update(&form);
    match user.send::<UserInfo>(Method::PUT, &path, Some(&request)).await {
        Ok(_) if request.password.is_none() || name == user.me.username => {
            // After a change of the user's own password, this redirect leads to the login page.
            Ok(redirect(&format!("/people/user/{}", url_encode(&name))))
        }
        Ok(_) => {
            let mut page = page(&user, &name, None).await?;
            let done = format!("Password changed. All logins of {name} have been ended.");
            page.layout.done = Some(done);
            Ok(html(&page))
        }
        Err(refused) => Ok(with_error_status(
            &refused,
            &page(&user, &name, Some(form.refused(&refused))).await?,
        )),
    }
}

async fn remove(user: User, Path(name): Path<String>) -> Result<Response, RequestError> {
    let path = format!("/api/v1/auth/users/{}", url_encode(&name));
    let done = user.send::<Deleted>(Method::DELETE, &path, None::<&()>).await;
    // If another administrator removed the user first, the result is the same.
    let done = match done {
        Err(refused) if refused.status == StatusCode::NOT_FOUND => Ok(()),
        done => done.map(drop),
    };
    finish(&user, "users", FormData::default(), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/users/add", post(add))
        .route("/people/user/{name}", get(show).post(change))
        .route("/people/user/{name}/remove", post(remove))
}
