//! The S3 sections of the settings and backup pages.

use super::forms::{Form, extract, fields, secret, text, to_form};
use super::{AifwResult, Bare, Json, read};
use crate::http::extract::{Body, NoQuery, OptionalBody};
use crate::http::router::App;
use crate::http::routes::{get, post, put};
use crate::operations::s3_backup;
use api::types::config::S3BackupConfig;
use api::types::s3_backup::{S3ImportRequest, S3ListQuery, S3Object, S3Test};
use axum::Router;
use axum::extract::{Query, State};
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

const SAME: [&str; 7] =
    ["enabled", "bucket", "region", "endpoint", "prefix", "path_style", "access_key_id"];

fn form_of(config: &S3BackupConfig) -> Bare<Form> {
    Bare(to_form(
        config,
        &SAME,
        fields(json!({ "has_secret": config.secret_access_key.is_some() })),
    ))
}

async fn current(api: State<Arc<Api>>) -> AifwResult<S3BackupConfig> {
    Ok(s3_backup::show_s3_backup(api, read(NoQuery {})).await?.0)
}

/// The form has no fields for the key, the schedule and the retention, so those stay as they are.
async fn settings_of(form: Form, api: State<Arc<Api>>) -> AifwResult<S3BackupConfig> {
    let S3BackupConfig { secret_access_key, key, interval_hours, keep, .. } = current(api).await?;
    let secret_access_key = secret(&form, "secret_access_key", secret_access_key);
    Ok(S3BackupConfig { secret_access_key, key, interval_hours, keep, ..extract(form, &SAME)? })
}

async fn show(api: State<Arc<Api>>) -> AifwResult<Bare<Form>> {
    Ok(form_of(&current(api).await?))
}

async fn set(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<Form>> {
    let settings = settings_of(form, api.clone()).await?;
    Ok(form_of(&s3_backup::set_s3_backup(caller, api, Body(settings)).await?.0))
}

async fn list(
    api: State<Arc<Api>>,
    Query(query): Query<S3ListQuery>,
) -> AifwResult<Bare<Vec<S3Object>>> {
    Ok(Bare(s3_backup::list_s3_backups(api, read(query)).await?.0.backups))
}

async fn test(
    caller: Caller,
    api: State<Arc<Api>>,
    OptionalBody(form): OptionalBody<Option<Form>>,
) -> AifwResult<Bare<Value>> {
    let settings = match form {
        Some(form) => Some(settings_of(form, api.clone()).await?),
        None => None,
    };
    let S3Test { write, read, delete, error } =
        match s3_backup::test_s3_backup(caller, api, OptionalBody(settings)).await {
            Ok(result) => result.0,
            Err(error) => S3Test { error: Some(error.to_string()), ..S3Test::default() },
        };
    let message = error.as_deref().unwrap_or("The bucket works");
    Ok(Bare(
        json!({ "ok": error.is_none(), "message": message, "write": write, "read": read, "delete": delete }),
    ))
}

/// Loads a backup as the candidate. AiFw adds a version instead, but our archive holds only configurations that have
/// run, so `version` in the response is still the running one.
async fn import(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> AifwResult<Bare<Value>> {
    let request = S3ImportRequest { key: text(&form, "key") };
    s3_backup::import_s3_backup(caller, api.clone(), Body(request)).await?;
    let version = super::config::versions(api).await?.first().map_or(0, |entry| entry.version);
    let message =
        "Loaded as the candidate: review and commit it in Tandem's console or with bngctl";
    Ok(Bare(json!({ "version": version, "message": message })))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/backup/s3/config", get(show).merge(put(set)))
        .route("/api/v1/backup/s3/list", get(list))
        .route("/api/v1/backup/s3/test", post(test))
        .route("/api/v1/backup/s3/import", post(import))
}
