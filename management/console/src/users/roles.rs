//! Roles and their permissions.

use super::{Permissions, finish};
use crate::client::{Console, RequestError, User};
use crate::form::FormData;
use crate::layout::{Layout, html, redirect, with_error_status};
use crate::text::url_encode;
use api::types::{Deleted, RoleCreate, RoleInfo, RoleList, RoleUpdate};
use api::{ApiError, Permission, PermissionSet};
use askama::Template;
use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};

#[derive(Template)]
#[template(path = "users/role.html")]
struct Page {
    layout: Layout,
    form: FormData,
    /// `None` for a new role.
    name: Option<String>,
    is_builtin: bool,
    permissions: Permissions,
    denied: Option<String>,
}

async fn page(
    user: &User,
    role: Option<&RoleInfo>,
    sent: Option<FormData>,
) -> Result<Page, RequestError> {
    let title = role.map_or("New role", |role| &role.name);
    let is_builtin = role.is_some_and(|role| role.builtin);
    let given = match (&sent, role) {
        (Some(sent), _) => PermissionSet::parse(&sent.all("permissions")).unwrap_or_default(),
        (None, Some(role)) => role.all_permissions(),
        (None, None) => PermissionSet::NONE,
    };
    let about = role.map(|role| role.description.clone()).unwrap_or_default();
    let denied = if is_builtin {
        Some("A built-in role cannot be changed".to_owned())
    } else {
        user.missing_permission(Permission::UsersWrite)
    };
    Ok(Page {
        layout: Layout::of(user, "/people", title).await,
        form: sent.unwrap_or_else(|| [("description", about)].into()),
        name: role.map(|role| role.name.clone()),
        is_builtin,
        permissions: Permissions::of(given, user),
        denied,
    })
}

async fn find_role(user: &User, name: &str) -> Result<RoleInfo, RequestError> {
    let list = user.get::<RoleList>("/api/v1/auth/roles").await?;
    let role = list.roles.into_iter().find(|role| role.name == name);
    role.ok_or_else(|| ApiError::not_found(format!("role {name}")).into())
}

async fn show(user: User, Path(name): Path<String>) -> Result<Response, RequestError> {
    let role = find_role(&user, &name).await?;
    Ok(html(&page(&user, Some(&role), None).await?))
}

async fn show_new(user: User) -> Result<Response, RequestError> {
    Ok(html(&page(&user, None, None).await?))
}

async fn add(user: User, Form(form): Form<FormData>) -> Result<Response, RequestError> {
    let request = RoleCreate {
        name: form.text("name").to_owned(),
        permissions: form.all("permissions"),
        description: form.text("description").to_owned(),
    };
    let done = user.send::<RoleInfo>(Method::POST, "/api/v1/auth/roles", Some(&request)).await;
    saved(&user, None, form, done).await
}

async fn change(
    user: User,
    Path(name): Path<String>,
    Form(form): Form<FormData>,
) -> Result<Response, RequestError> {
    let role = find_role(&user, &name).await?;
    let request = RoleUpdate {
        permissions: Some(form.all("permissions")),
        description: Some(form.text("description").to_owned()),
        ..RoleUpdate::default()
    };
    let path = format!("/api/v1/auth/roles/{}", url_encode(&name));
    let done = user.send::<RoleInfo>(Method::PUT, &path, Some(&request)).await;
    saved(&user, Some(&role), form, done).await
}

async fn saved(
    user: &User,
    role: Option<&RoleInfo>,
    form: FormData,
    done: Result<RoleInfo, RequestError>,
) -> Result<Response, RequestError> {
    match done {
        Ok(_) => Ok(redirect("/people#roles")),
        Err(refused) => {
            Ok(with_error_status(&refused, &page(user, role, Some(form.refused(&refused))).await?))
        }
    }
}

async fn remove(user: User, Path(name): Path<String>) -> Result<Response, RequestError> {
    let path = format!("/api/v1/auth/roles/{}", url_encode(&name));
    let done = user.send::<Deleted>(Method::DELETE, &path, None::<&()>).await;
    finish(&user, "roles", FormData::default(), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/roles/add", get(show_new).post(add))
        .route("/people/role/{name}", get(show).post(change))
        .route("/people/role/{name}/remove", post(remove))
}
