//! Configuration history, import and restore, modelled on AiFw's API. These operations take effect immediately, whereas
//! `/api/v1/system/config` edits a candidate. Both use the same store.

use super::config::{
    TREE_BYTES_MAX, WriteErrors, configuration, list_config_versions, show_config,
    show_config_version,
};
use crate::http::extract::{
    ApiResult, Body, Enveloped, Flat, NoQuery, OptionalBody, PathArg, Read, WithMessage,
    check_limit,
};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::config::{
    CommitResponse, CompareResponse, ConfigView, HistoryQuery, SetRequest, text,
};
use api::types::history::{
    CheckResponse, DiffQuery, DiffResponse, HistoryList, RestoreRequest, Retention,
    RetentionRequest, SaveRequest, VersionQuery,
};
use api::types::machine::SettingsChanged;
use api::types::{ActionAnswer, Envelope, ErrorBody};
use axum::extract::{DefaultBodyLimit, State};
use management::audit::Actor;
use management::auth::caller::Caller;
use management::config::TreeSource;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

/// Default and maximum number of archived versions.
const VERSIONS_MAX: u32 = 50;

/// List configuration versions
///
/// Newest first. These are the same versions as under `/api/v1/system/config/archive`.
#[utoipa::path(
    get, path = "/api/v1/config/history", tag = "configuration", params(HistoryQuery),
    responses((status = 200, description = "The versions", body = Envelope<HistoryList>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn list_history(
    State(api): State<Arc<Api>>,
    read: Read<HistoryQuery>,
) -> ApiResult<HistoryList> {
    check_limit(read.query.limit, VERSIONS_MAX)?;
    let Enveloped(list, meta) = list_config_versions(State(api), read).await?;
    let versions = list.versions.into_iter().map(Into::into).collect();
    Ok(Enveloped(HistoryList { versions, count: list.count }, meta))
}

/// Show a configuration version
///
/// Defaults to the running version. Secrets are masked.
#[utoipa::path(
    get, path = "/api/v1/config/version", tag = "configuration", params(VersionQuery),
    responses(
        (status = 200, description = "The version", body = Envelope<ConfigView>),
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_history_version(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<VersionQuery>,
) -> ApiResult<ConfigView> {
    let read = Read { level, query: NoQuery {} };
    match query.version {
        Some(version) => show_config_version(State(api), PathArg(version), read).await,
        None => show_config(State(api), read).await,
    }
}

/// Compare two configuration versions
///
/// Specify them as `v1` and `v2`, or as `from` and `to`. The second defaults to the running version.
#[utoipa::path(
    get, path = "/api/v1/config/diff", tag = "configuration", params(DiffQuery),
    responses(
        (status = 200, description = "The differences", body = Envelope<DiffResponse>),
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn diff_versions(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<DiffQuery>,
) -> ApiResult<DiffResponse> {
    let (from, to) = query.versions().map_err(|message| ApiError::BadRequest { message })?;
    let state = api.read(level).await?;
    let (diff, meta) = configuration(&api)?.diff(&state, from, to)?;
    Ok(Enveloped(diff, meta))
}

/// Validate the running configuration
///
/// Warnings report an uncommitted candidate, its errors, and an unconfirmed window.
#[utoipa::path(
    get, path = "/api/v1/config/check", tag = "configuration",
    responses((status = 200, description = "Errors, warnings and information", body = Envelope<CheckResponse>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn check_running_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<CheckResponse> {
    let state = api.read(level).await?;
    let (found, meta) = configuration(&api)?.check(&state)?;
    Ok(Enveloped(found, meta))
}

/// Export the running configuration
///
/// Returns the bare tree, in the format that an import accepts. Secrets are masked. On import, this cluster restores
/// its own secrets; another cluster reports each missing one as an error.
#[utoipa::path(
    get, path = "/api/v1/config/export", tag = "configuration",
    responses((status = 200, description = "The tree, without an envelope", body = Value)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn export_config(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> Result<Flat<Value>, ApiError> {
    let Enveloped(view, meta) = show_config(State(api), read).await?;
    Ok(Flat(view.config, meta))
}

/// Import a configuration
///
/// The body is the bare tree. It is validated on every data node and applied immediately, in one Raft log entry.
/// Returns 409 while the candidate has changes, since its commit would undo the import.
#[utoipa::path(
    post, path = "/api/v1/config/import", tag = "configuration", request_body = Value,
    responses(
        (status = 200, description = "Applied", body = ActionAnswer<CommitResponse>),
        WriteErrors,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn import_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(tree): Body<Value>,
) -> Result<WithMessage<CommitResponse>, ApiError> {
    let actor = Actor::from(&caller);
    let (preview, _) = configuration(&api)?.preview(TreeSource::Tree(tree.clone())).await?;
    // Only the last backups are kept, so those of refused imports would displace the ones that matter.
    if !preview.errors.is_empty() {
        return Err(ApiError::Invalid { errors: preview.errors });
    }
    management::cluster::backup::local::before_import(&api.member()?.context).await?;
    let source = TreeSource::Tree(tree);
    let (done, meta) = configuration(&api)?.apply(source, "imported", &actor).await?;
    let message = format!("Imported as version {}, {} values changed", done.version, done.count);
    Ok(WithMessage(message, done, meta))
}

/// Preview an import
///
/// Lists the changes and all errors, without applying anything.
#[utoipa::path(
    post, path = "/api/v1/config/import-preview", tag = "configuration", request_body = Value,
    responses(
        (status = 200, description = "The changes that would be applied", body = Envelope<CompareResponse>),
        (status = 422, description = "A masked secret has no current value", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn preview_import(
    State(api): State<Arc<Api>>,
    Body(tree): Body<Value>,
) -> ApiResult<CompareResponse> {
    let (preview, meta) = configuration(&api)?.preview(TreeSource::Tree(tree)).await?;
    Ok(Enveloped(preview, meta))
}

/// Archive the running configuration
///
/// Every commit is archived automatically. This adds a version with a comment, for example before network maintenance.
#[utoipa::path(
    post, path = "/api/v1/config/save", tag = "configuration", request_body = SaveRequest,
    responses(
        (status = 200, description = "The version", body = ActionAnswer<CommitResponse>),
        WriteErrors,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn save_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<SaveRequest>,
) -> Result<WithMessage<CommitResponse>, ApiError> {
    let comment = request.comment;
    let actor = Actor::from(&caller);
    let (done, meta) = configuration(&api)?.apply(TreeSource::Running, &comment, &actor).await?;
    Ok(WithMessage(format!("Saved as version {}", done.version), done, meta))
}

/// Restore a version
///
/// Applies it immediately, as a new version. `POST /api/v1/system/config/rollback` only loads it as the candidate.
#[utoipa::path(
    post, path = "/api/v1/config/restore", tag = "configuration", request_body = RestoreRequest,
    responses(
        (status = 200, description = "Applied", body = ActionAnswer<CommitResponse>),
        WriteErrors,
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn restore_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<RestoreRequest>,
) -> Result<WithMessage<CommitResponse>, ApiError> {
    let source = restore_source(&request)?;
    let comment = format!("version {} restored", request.version);
    let (done, meta) = configuration(&api)?.apply(source, &comment, &(&caller).into()).await?;
    let message = format!(
        "Version {} restored as version {}, {} values changed",
        request.version, done.version, done.count
    );
    Ok(WithMessage(message, done, meta))
}

fn restore_source(request: &RestoreRequest) -> Result<TreeSource, ApiError> {
    if !request.interface_map.is_empty() {
        let why = "is not supported: interfaces are assigned in each node's bngd.toml";
        return Err(ApiError::invalid("interface_map", why));
    }
    Ok(TreeSource::Version(request.version))
}

/// Preview a restore
///
/// Lists the changes and all errors, without applying anything.
#[utoipa::path(
    post, path = "/api/v1/config/restore-preview", tag = "configuration",
    request_body = RestoreRequest,
    responses(
        (status = 200, description = "The changes that would be applied", body = Envelope<CompareResponse>),
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn preview_restore(
    State(api): State<Arc<Api>>,
    Body(request): Body<RestoreRequest>,
) -> ApiResult<CompareResponse> {
    let source = restore_source(&request)?;
    let (preview, meta) = configuration(&api)?.preview(source).await?;
    Ok(Enveloped(preview, meta))
}

/// Preview a restore, with the version in the query
#[utoipa::path(
    get, path = "/api/v1/config/restore-preview", tag = "configuration", params(VersionQuery),
    responses(
        (status = 200, description = "The changes that would be applied", body = Envelope<CompareResponse>),
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_restore_preview(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<VersionQuery>,
) -> ApiResult<CompareResponse> {
    let source = query.version.map_or(TreeSource::Running, TreeSource::Version);
    let (preview, meta) = configuration(&api)?.preview(source).await?;
    Ok(Enveloped(preview, meta))
}

/// Show the archive size
#[utoipa::path(
    get, path = "/api/v1/config/retention", tag = "configuration",
    responses((status = 200, description = "The limit and the current number of versions", body = Envelope<Retention>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_retention(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<Retention> {
    let state = api.read(level).await?;
    let store = configuration(&api)?;
    let (view, meta) = store.view(&state)?;
    let (list, _) = store.history(&state, usize::MAX);
    let set = view.config.pointer("/archive/versions").and_then(Value::as_u64);
    let max_versions = set.and_then(|n| u32::try_from(n).ok()).unwrap_or(VERSIONS_MAX);
    Ok(Enveloped(Retention { max_versions, current_count: list.count }, meta))
}

/// Set the archive size
///
/// Sets `archive.versions`. Excess versions are deleted immediately.
#[utoipa::path(
    put, path = "/api/v1/config/retention", tag = "configuration",
    request_body = RetentionRequest,
    responses(
        (status = 200, description = "Done", body = ActionAnswer<SettingsChanged>),
        WriteErrors,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn set_retention(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<RetentionRequest>,
) -> Result<WithMessage<SettingsChanged>, ApiError> {
    if !(1..=VERSIONS_MAX).contains(&request.max_versions) {
        let why = format!("must be 1 to {VERSIONS_MAX}");
        return Err(ApiError::invalid("max_versions", why));
    }
    change(&api, &[("archive.versions", json!(request.max_versions))], &caller).await
}

/// Sets values of the running configuration immediately.
pub(crate) async fn change(
    api: &Api,
    values: &[(&str, Value)],
    caller: &Caller,
) -> Result<WithMessage<SettingsChanged>, ApiError> {
    let values: Vec<_> = values
        .iter()
        .map(|(path, value)| SetRequest { path: (*path).to_owned(), value: value.clone() })
        .collect();
    let (done, meta) = configuration(api)?.change(&values, "", &caller.into()).await?;
    let changed = SettingsChanged {
        ok: true,
        requires_reboot: false,
        requires_service_restart: false,
        warning: done.confirm_deadline.map(|at| {
            format!("rolls back at {at} (Unix time) unless the open window is confirmed")
        }),
        version: done.version,
    };
    let message = match done.count {
        0 => "Nothing to change".to_owned(),
        _ => format!("Changed:\n{}", text(&done.changes)),
    };
    Ok(WithMessage(message, changed, meta))
}

pub(crate) fn routes() -> Routes {
    let reads = routes![
        list_history,
        show_history_version,
        diff_versions,
        check_running_config,
        export_config,
    ];
    let trees = routes![import_config, preview_import].layer(DefaultBodyLimit::max(TREE_BYTES_MAX));
    reads.merge(trees).merge(routes![
        save_config,
        restore_config,
        preview_restore,
        show_restore_preview,
        show_retention,
        set_retention,
    ])
}
