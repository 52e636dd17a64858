//! Backups in an S3 bucket.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, OptionalBody, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{WriteErrors, configuration};
use crate::operations::services::{masked, replace_section, unmasked};
use api::ReadLevel;
use api::types::config::{EditResponse, S3BackupConfig};
use api::types::s3_backup::{
    S3BackupList, S3BackupStatus, S3ImportRequest, S3ListQuery, S3Object, S3Test,
};
use api::types::{Envelope, ErrorBody};
use axum::extract::State;
use context::settings::running;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::cluster::backup;
use management::config::{meta_of_running, shown_url, unmasked_url};
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

const LISTED_DEFAULT: usize = 500;

fn stored(state: &raft_store::State) -> S3BackupConfig {
    running(state).config.s3_backup.clone()
}

/// Returns the settings, with their secrets masked.
fn settings(state: &raft_store::State) -> S3BackupConfig {
    let config = stored(state);
    let secret_access_key = masked(config.secret_access_key.as_ref());
    let key = masked(config.key.as_ref());
    S3BackupConfig { endpoint: shown_url(&config.endpoint), secret_access_key, key, ..config }
}

/// Show the S3 backup settings
#[utoipa::path(
    get, path = "/api/v1/backup/s3/config", tag = "backup",
    responses((status = 200, description = "The settings, with the secrets masked", body = Envelope<S3BackupConfig>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_s3_backup(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<S3BackupConfig> {
    let state = api.read(level).await?;
    Ok(Enveloped(settings(&state), meta_of_running(&state)))
}

/// Replace the S3 backup settings
///
/// A masked secret keeps the stored one. A change also needs the permission `ha:manage`.
#[utoipa::path(
    put, path = "/api/v1/backup/s3/config", tag = "backup", request_body = S3BackupConfig,
    responses((status = 200, description = "The updated object", body = Envelope<S3BackupConfig>), WriteErrors),
    security(("jwt" = ["backup:write"])),
)]
pub async fn set_s3_backup(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<S3BackupConfig>,
) -> ApiResult<S3BackupConfig> {
    let (state, meta) = replace_section(&api, "s3_backup", &request, &caller).await?;
    Ok(Enveloped(settings(&state), meta))
}

/// Show the outcome of the latest S3 backups
#[utoipa::path(
    get, path = "/api/v1/backup/s3/status", tag = "backup",
    responses((status = 200, description = "The outcome", body = Envelope<S3BackupStatus>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_s3_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<S3BackupStatus> {
    let state = api.read(level).await?;
    Ok(Enveloped(backup::status(&state), Meta::at(state.applied())))
}

/// List the backups in the bucket
#[utoipa::path(
    get, path = "/api/v1/backup/s3/list", tag = "backup", params(S3ListQuery),
    responses(
        (status = 200, description = "The backups", body = Envelope<S3BackupList>),
        (status = 422, description = "The settings are incomplete", body = ErrorBody),
        (status = 502, description = "The server is unreachable or refuses the request", body = ErrorBody),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn list_s3_backups(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<S3ListQuery>,
) -> ApiResult<S3BackupList> {
    let state = api.read(level).await?;
    let mut backups = backup::list(&stored(&state)).await?;
    backups.truncate(query.max.unwrap_or(LISTED_DEFAULT));
    Ok(Enveloped(S3BackupList { backups }, Meta::at(state.applied())))
}

/// Test the bucket
///
/// The responding node writes, lists, reads and deletes a small object.
#[utoipa::path(
    post, path = "/api/v1/backup/s3/test", tag = "backup",
    request_body(content = Option<S3BackupConfig>, description = "Settings to try instead of the running ones"),
    responses(
        (status = 200, description = "The result, successful or not", body = Envelope<S3Test>),
        (status = 422, description = "The settings are incomplete", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn test_s3_backup(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<Option<S3BackupConfig>>,
) -> ApiResult<S3Test> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let stored = stored(&state);
    let given = request.unwrap_or_else(|| stored.clone());
    let secret_access_key = unmasked(given.secret_access_key, stored.secret_access_key.as_ref());
    let endpoint = unmasked_url(given.endpoint, &stored.endpoint);
    // The test needs no encryption key.
    let config = S3BackupConfig { endpoint, secret_access_key, enabled: false, key: None, ..given };
    let audit = AuditEvent::new("s3_backup.test", "s3_backup");
    let after = json!({ "endpoint": config.url().map(String::from), "bucket": config.bucket });
    let result = api.audited(&(&caller).into(), audit, after, backup::test(&config)).await?;
    Ok(Enveloped(result, Meta::at(state.applied())))
}

/// Store a backup in the bucket now
#[utoipa::path(
    post, path = "/api/v1/backup/s3/run", tag = "backup",
    responses(
        (status = 200, description = "The stored backup", body = Envelope<S3Object>),
        (status = 422, description = "The settings are incomplete", body = ErrorBody),
        (status = 502, description = "The server is unreachable or refuses the request", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn run_s3_backup(caller: Caller, State(api): State<Arc<Api>>) -> ApiResult<S3Object> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let stored = backup::run_once(&api.member()?.context, &state);
    let audit = AuditEvent::new("cluster.s3_backup", "cluster");
    let object = api.audited(&(&caller).into(), audit, Value::Null, stored).await?;
    Ok(Enveloped(object, Meta::at(state.applied())))
}

/// Load a backup's configuration as the candidate
///
/// Nothing changes until the candidate is committed. Customers and sessions are not loaded; for those, restore the cluster.
#[utoipa::path(
    post, path = "/api/v1/backup/s3/import", tag = "backup", request_body = S3ImportRequest,
    responses(
        (status = 200, description = "The candidate was replaced", body = Envelope<EditResponse>),
        (status = 404, description = "No such backup", body = ErrorBody),
        (status = 422, description = "The settings are incomplete, or the backup has another key", body = ErrorBody),
        (status = 502, description = "The server is unreachable or refuses the request", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn import_s3_backup(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(S3ImportRequest { key }): Body<S3ImportRequest>,
) -> ApiResult<EditResponse> {
    let config = stored(&*api.read(ReadLevel::Linearizable).await?);
    let saved = backup::fetch(&api.member()?.context, &config, &key).await?;
    let (edited, meta) = configuration(&api)?.load_from(&saved, &(&caller).into()).await?;
    Ok(Enveloped(edited, meta))
}

pub(crate) fn routes() -> Routes {
    routes![show_s3_backup, set_s3_backup, show_s3_status, list_s3_backups, test_s3_backup]
}

/// Returns the operations that transfer a backup.
pub(crate) fn long_routes() -> Routes {
    routes![run_s3_backup, import_s3_backup]
}
