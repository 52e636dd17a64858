//! Users: who they are, their role, and what an administrator does for them.

use super::{after, choices};
use crate::client::{Console, Refused, User};
use crate::form::Sent;
use crate::layout::{Frame, again, go_to, html};
use crate::text::encoded;
use api::Permission;
use api::types::{Deleted, RoleList, UserCreate, UserInfo, UserUpdate};
use askama::Template;
use axum::extract::Path;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Form, Router};

/// A user in the list, and on a page of its own.
pub(super) struct Person {
    pub(super) name: String,
    pub(super) role: String,
    pub(super) may_log_in: bool,
    pub(super) has_factor: bool,
    /// Empty when that is not known.
    pub(super) since: String,
}

impl Person {
    pub(super) fn of(user: UserInfo, frame: &Frame) -> Self {
        Self {
            since: user.created_at.map(|at| frame.clock.when(at)).unwrap_or_default(),
            role: user.role.to_string(),
            name: user.username,
            may_log_in: user.enabled,
            has_factor: user.totp_enabled,
        }
    }
}

#[derive(Template)]
#[template(path = "users/user.html")]
struct Page {
    frame: Frame,
    form: Sent,
    person: Person,
    roles: Vec<(String, String)>,
    keeps: Option<String>,
}

async fn page(user: &User, name: &str, sent: Option<Sent>) -> Result<Page, Refused> {
    let path = format!("/api/v1/auth/users/{}", encoded(name));
    let (frame, person, roles) = tokio::join!(
        Frame::of(user, "/people", name),
        user.get::<UserInfo>(&path),
        user.get::<RoleList>("/api/v1/auth/roles"),
    );
    let person = person?;
    let form = sent.unwrap_or_default().with("role", person.role.to_string());
    Ok(Page {
        form,
        person: Person::of(person, &frame),
        roles: choices(&roles?.roles),
        keeps: user.lacks(Permission::UsersWrite),
        frame,
    })
}

async fn show(user: User, Path(name): Path<String>) -> Result<Response, Refused> {
    Ok(html(&page(&user, &name, None).await?))
}

async fn add(user: User, Form(form): Form<Sent>) -> Result<Response, Refused> {
    let request = UserCreate {
        username: form.text("username").to_owned(),
        password: form.secret("password"),
        password_hash: None,
        role: form.given("role"),
    };
    let done = user.send::<UserInfo>(Method::POST, "/api/v1/auth/users", Some(&request)).await;
    after(&user, ("users", form), done).await
}

/// Each form of the page names what it changes; all else stays.
fn update(form: &Sent) -> UserUpdate {
    UserUpdate {
        role: form.given("role"),
        password: form.secret("password"),
        enabled: form.given("enabled").map(|enabled| enabled == "true"),
        totp_enabled: form.has("factor", "off").then_some(false),
        ..UserUpdate::default()
    }
}

async fn change(
    user: User,
    Path(name): Path<String>,
    Form(form): Form<Sent>,
) -> Result<Response, Refused> {
    let path = format!("/api/v1/auth/users/{}", encoded(&name));
    let request = update(&form);
    match user.send::<UserInfo>(Method::PUT, &path, Some(&request)).await {
        Ok(_) if request.password.is_none() || name == user.me.username => {
            // Whoever has changed the own password logs in again now.
            Ok(go_to(&format!("/people/user/{}", encoded(&name))))
        }
        Ok(_) => {
            let mut page = page(&user, &name, None).await?;
            let done = format!("The new password holds. {name} has to log in again everywhere.");
            page.frame.done = Some(done);
            Ok(html(&page))
        }
        Err(refused) => {
            Ok(again(&refused, &page(&user, &name, Some(form.refused(&refused))).await?))
        }
    }
}

async fn remove(user: User, Path(name): Path<String>) -> Result<Response, Refused> {
    let path = format!("/api/v1/auth/users/{}", encoded(&name));
    let done = user.send::<Deleted>(Method::DELETE, &path, None::<&()>).await;
    // Somebody else may have been faster: the list says so as well.
    let done = match done {
        Err(refused) if refused.status == StatusCode::NOT_FOUND => Ok(()),
        done => done.map(drop),
    };
    after(&user, ("users", Sent::default()), done).await
}

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/people/users/add", post(add))
        .route("/people/user/{name}", get(show).post(change))
        .route("/people/user/{name}/remove", post(remove))
}
