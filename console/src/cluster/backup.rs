//! A backup of the cluster, as a file for the browser.

use crate::client::{Console, Refused, User};
use crate::download;
use crate::layout::{Frame, again, html};
use api::Permission;
use api::types::operations::BackupRequest;
use askama::Template;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Form, Router};
use model::Secret;
use serde::Deserialize;

#[derive(Template)]
#[template(path = "cluster/backup.html")]
struct Page {
    frame: Frame,
    key: Secret,
    wrong: Option<String>,
    why_not: Option<String>,
}

async fn page(user: &User, key: Secret, wrong: Option<String>) -> Page {
    let frame = Frame::of(user, "/cluster", "Backup").await;
    let why_not = user.lacks(Permission::HaManage);
    Page { frame, key, wrong, why_not }
}

async fn show(user: User) -> Result<Response, Refused> {
    let key = BackupRequest::new_key().map_err(Refused::fault)?;
    Ok(html(&page(&user, key, None).await))
}

#[derive(Deserialize)]
struct Wanted {
    key: Secret,
    /// Whether the person says that it is kept.
    kept: Option<String>,
}

async fn download(
    user: User,
    Form(Wanted { key, kept }): Form<Wanted>,
) -> Result<Response, Refused> {
    let key = Secret::new(key.expose().trim());
    if kept.is_none() {
        let wrong = "Keep the key first: without it nobody can read the file.".to_owned();
        let page = page(&user, key, Some(wrong)).await;
        return Ok((StatusCode::UNPROCESSABLE_ENTITY, html(&page)).into_response());
    }
    let request = BackupRequest { key };
    match user.open(Method::POST, "/api/v1/cluster/backup", Some(&request)).await {
        Ok(made) => {
            let clock = user.clock().await;
            let name = ("tandem", "backup");
            Ok(download::file("application/octet-stream", name, &clock, made.into_body()))
        }
        Err(refused) => {
            let page = page(&user, request.key, Some(refused.to_string())).await;
            Ok(again(&refused, &page))
        }
    }
}

pub(super) fn routes() -> Router<Console> {
    Router::new().route("/cluster/backup", get(show).post(download))
}
