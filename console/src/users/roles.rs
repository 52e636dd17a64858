//! Roles: what their users may do.

use super::{Permissions, after};
use crate::client::{Console, Refused, User};
use crate::form::Sent;
use crate::layout::{Frame, again, go_to, html};
use crate::text::encoded;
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
    frame: Frame,
    form: Sent,
    /// Absent for a new one.
    name: Option<String>,
    is_builtin: bool,
    permissions: Permissions,
    keeps: Option<String>,
}

async fn page(user: &User, role: Option<&RoleInfo>, sent: Option<Sent>) -> Result<Page, Refused> {
    let title = role.map_or("New role", |role| &role.name);
    let is_builtin = role.is_some_and(|role| role.builtin);
    let given = match (&sent, role) {
        (Some(sent), _) => PermissionSet::parse(&sent.all("permissions")).unwrap_or_default(),
        (None, Some(role)) => role.permissions,
        (None, None) => PermissionSet::NONE,
    };
    let about = role.map(|role| role.description.clone()).unwrap_or_default();
    let builtin = is_builtin.then(|| "A built-in role never changes".to_owned());
    Ok(Page {
        frame: Frame::of(user, "/people", title).await,
        form: sent.unwrap_or_else(|| [("description", about)].into()),
        name: role.map(|role| role.name.clone()),
        is_builtin,
        permissions: Permissions::of(given, user),
        keeps: builtin.or_else(|| user.lacks(Permission::UsersWrite)),
    })
}

async fn known(user: &User, name: &str) -> Result<RoleInfo, Refused> {
    let list = user.get::<RoleList>("/api/v1/auth/roles").await?;
    let role = list.roles.into_iter().find(|role| role.name == name);
    role.ok_or_else(|| ApiError::not_found(format!("role {name}")).into())
}

async fn show(user: User, Path(name): Path<String>) -> Result<Response, Refused> {
    let role = known(&user, &name).await?;
    Ok(html(&page(&user, Some(&role), None).await?))
}

async fn show_new(user: User) -> Result<Response, Refused> {
    Ok(html(&page(&user, None, None).await?))
}

async fn add(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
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
    Form(form): Form<Sent>,
) -> Result<Response, Refused> {
    let role = known(&user, &name).await?;
    let request = RoleUpdate {
        permissions: Some(form.all("permissions")),
        description: Some(form.text("description").to_owned()),
        ..RoleUpdate::default()
    };
    let path = format!("/api/v1/auth/roles/{}", encoded(&name));
    let done = user.send::<RoleInfo>(Method::PUT, &path, Some(&request)).await;
    saved(&user, Some(&role), form, done).await
}

async fn saved(
    user: &User,
    role: Option<&RoleInfo>,
    form: Sent,
    done: Result<RoleInfo, Refused>,
) -> Result<Response, Refused> {
    match done {
        Ok(_) => Ok(go_to("/people#roles")),
        Err(refused) => Ok(again(&refused, &page(user, role, Some(form.refused(&refused))).await?)),
    }
}

async fn remove(user: User, Path(name): Path<String>) -> Result<Response, Refused> {
    let path = format!("/api/v1/auth/roles/{}", encoded(&name));
    let done = user.send::<Deleted>(Method::DELETE, &path, None::<&()>).await;
    after(&user, ("roles", Sent::default()), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/roles/add", get(show_new).post(add))
        .route("/people/role/{name}", get(show).post(change))
        .route("/people/role/{name}/remove", post(remove))
}
