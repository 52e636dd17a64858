//! Download of an encrypted cluster backup.

use crate::client::{Console, RequestError, User};
use crate::download;
use crate::layout::{Layout, html, with_error_status};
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
    layout: Layout,
    key: Secret,
    error: Option<String>,
    disabled_reason: Option<String>,
}

async fn page(user: &User, key: Secret, error: Option<String>) -> Page {
    let layout = Layout::of(user, "/cluster", "Backup").await;
    let disabled_reason = user.missing_permission(Permission::HaManage);
    Page { layout, key, error, disabled_reason }
}

async fn show(user: User) -> Result<Response, RequestError> {
    let key = BackupRequest::new_key().map_err(RequestError::internal)?;
    Ok(html(&page(&user, key, None).await))
}

#[derive(Deserialize)]
struct BackupForm {
    key: Secret,
    /// Set if the user confirmed that the key is stored.
    kept: Option<String>,
}

async fn download(
    user: User,
    Form(BackupForm { key, kept }): Form<BackupForm>,
) -> Result<Response, RequestError> {
    let key = Secret::new(key.expose().trim());
    if kept.is_none() {
        let error = "Store the key first: the backup cannot be read without it.".to_owned();
        let page = page(&user, key, Some(error)).await;
        return Ok((StatusCode::UNPROCESSABLE_ENTITY, html(&page)).into_response());
    }
    let request = BackupRequest { key };
    match user.open(Method::POST, "/api/v1/cluster/backup", Some(&request)).await {
        Ok(backup) => {
            let clock = user.clock().await;
            let name = download::dated_name("tandem", "backup", &clock);
            Ok(download::file("application/octet-stream", &name, backup.into_body()))
        }
        Err(refused) => {
            let page = page(&user, request.key, Some(refused.to_string())).await;
            Ok(with_error_status(&refused, &page))
        }
    }
}

pub(super) fn routes() -> Router<Console> {
    Router::new().route("/cluster/backup", get(show).post(download))
}
