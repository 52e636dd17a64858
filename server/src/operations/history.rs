//! Versions of the configuration in the words of AiFw: they take effect at once, where
//! `/api/v1/system/config` edits a candidate first. Both are the same store.

use super::config::{
    Refusals, TREE_OCTETS_MAX, configuration, list_config_versions, show_config,
    show_config_version,
};
use crate::http::extract::{
    Answer, Body, Enveloped, Flat, NoQuery, OptionalBody, PathArg, Read, Told, check_limit,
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
use management::audit::Who;
use management::caller::Caller;
use management::config::Wanted;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

/// Versions that are kept, as the configuration sets it or by default.
const VERSIONS_MAX: u32 = 50;

/// List versions of the configuration
///
/// Newest first. The same versions as under `/api/v1/system/config/archive`.
#[utoipa::path(
    get, path = "/api/v1/config/history", tag = "configuration", params(HistoryQuery),
    responses((status = 200, description = "The versions", body = Envelope<HistoryList>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn list_history(
    State(api): State<Arc<Api>>,
    read: Read<HistoryQuery>,
) -> Answer<HistoryList> {
    check_limit(read.query.limit, VERSIONS_MAX)?;
    let Enveloped(list, meta) = list_config_versions(State(api), read).await?;
    let versions = list.versions.into_iter().map(Into::into).collect();
    Ok(Enveloped(HistoryList { versions, count: list.count }, meta))
}

/// Show a version of the configuration
///
/// What runs, unless `version` names another. Secrets are masked.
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
) -> Answer<ConfigView> {
    let read = Read { level, query: NoQuery {} };
    match query.version {
        Some(version) => show_config_version(State(api), PathArg(version), read).await,
        None => show_config(State(api), read).await,
    }
}

/// Compare two versions of the configuration
///
/// As `v1` and `v2`, or as `from` and `to`; without the second, with what runs.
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
) -> Answer<DiffResponse> {
    let (from, to) = query.versions().map_err(|message| ApiError::BadRequest { message })?;
    let state = api.read(level).await?;
    let (diff, meta) = configuration(&api)?.diff(&state, from, to)?;
    Ok(Enveloped(diff, meta))
}

/// Check what runs
///
/// Warnings tell of a candidate that waits, of what it would be refused for, and of a window that
/// nobody has confirmed.
#[utoipa::path(
    get, path = "/api/v1/config/check", tag = "configuration",
    responses((status = 200, description = "What was found", body = Envelope<CheckResponse>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn check_running_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<CheckResponse> {
    let state = api.read(level).await?;
    let (found, meta) = configuration(&api)?.check(&state)?;
    Ok(Enveloped(found, meta))
}

/// Export what runs
///
/// The tree itself, as an import takes it. Secrets are masked: this cluster puts its own in their place,
/// another one refuses them by name.
#[utoipa::path(
    get, path = "/api/v1/config/export", tag = "configuration",
    responses((status = 200, description = "The tree, not enveloped", body = Value)),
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
/// The body is the tree itself. It is checked here and on every data node and runs at once, as one entry of the
/// log. Refused with 409 while somebody edits a candidate, whose commit would undo it.
#[utoipa::path(
    post, path = "/api/v1/config/import", tag = "configuration", request_body = Value,
    responses(
        (status = 200, description = "It runs", body = ActionAnswer<CommitResponse>),
        Refusals,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn import_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(tree): Body<Value>,
) -> Result<Told<CommitResponse>, ApiError> {
    let (wanted, who) = (Wanted::Tree(tree), Who::from(&caller));
    let (done, meta) = configuration(&api)?.apply(wanted, "imported", &who).await?;
    let words = format!("Imported: version {} runs, {} values changed", done.version, done.count);
    Ok(Told(words, done, meta))
}

/// Preview an import
///
/// What would change, and everything that would be refused. Changes nothing.
#[utoipa::path(
    post, path = "/api/v1/config/import-preview", tag = "configuration", request_body = Value,
    responses(
        (status = 200, description = "What would change", body = Envelope<CompareResponse>),
        (status = 422, description = "A masked secret that is not there", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn preview_import(
    State(api): State<Arc<Api>>,
    Body(tree): Body<Value>,
) -> Answer<CompareResponse> {
    let (preview, meta) = configuration(&api)?.preview(Wanted::Tree(tree)).await?;
    Ok(Enveloped(preview, meta))
}

/// Archive what runs
///
/// Every commit does so by itself; this adds a version with a comment, such as before a change of the network.
#[utoipa::path(
    post, path = "/api/v1/config/save", tag = "configuration", request_body = SaveRequest,
    responses(
        (status = 200, description = "The version", body = ActionAnswer<CommitResponse>),
        Refusals,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn save_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<SaveRequest>,
) -> Result<Told<CommitResponse>, ApiError> {
    let (comment, who) = (request.comment, Who::from(&caller));
    let (done, meta) = configuration(&api)?.apply(Wanted::Running, &comment, &who).await?;
    Ok(Told(format!("Saved as version {}", done.version), done, meta))
}

/// Restore a version
///
/// It runs at once, as a new version. `POST /api/v1/system/config/rollback` only loads it as the candidate.
#[utoipa::path(
    post, path = "/api/v1/config/restore", tag = "configuration", request_body = RestoreRequest,
    responses(
        (status = 200, description = "It runs", body = ActionAnswer<CommitResponse>),
        Refusals,
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn restore_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<RestoreRequest>,
) -> Result<Told<CommitResponse>, ApiError> {
    let wanted = wanted(&request)?;
    let comment = format!("version {} restored", request.version);
    let (done, meta) = configuration(&api)?.apply(wanted, &comment, &(&caller).into()).await?;
    let words = format!(
        "Version {} runs again as version {}, {} values changed",
        request.version, done.version, done.count
    );
    Ok(Told(words, done, meta))
}

fn wanted(request: &RestoreRequest) -> Result<Wanted, ApiError> {
    if !request.interface_map.is_empty() {
        let why = "a version names no interfaces: they stand in the file of each node (bngd.toml)";
        return Err(ApiError::invalid("interface_map", why));
    }
    Ok(Wanted::Version(request.version))
}

/// Preview a restore
///
/// What would change, and everything that would be refused. Changes nothing.
#[utoipa::path(
    post, path = "/api/v1/config/restore-preview", tag = "configuration",
    request_body = RestoreRequest,
    responses(
        (status = 200, description = "What would change", body = Envelope<CompareResponse>),
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn preview_restore(
    State(api): State<Arc<Api>>,
    Body(request): Body<RestoreRequest>,
) -> Answer<CompareResponse> {
    let wanted = wanted(&request)?;
    let (preview, meta) = configuration(&api)?.preview(wanted).await?;
    Ok(Enveloped(preview, meta))
}

/// Preview a restore, without a body
#[utoipa::path(
    get, path = "/api/v1/config/restore-preview", tag = "configuration", params(VersionQuery),
    responses(
        (status = 200, description = "What would change", body = Envelope<CompareResponse>),
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_restore_preview(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<VersionQuery>,
) -> Answer<CompareResponse> {
    let wanted = query.version.map_or(Wanted::Running, Wanted::Version);
    let (preview, meta) = configuration(&api)?.preview(wanted).await?;
    Ok(Enveloped(preview, meta))
}

/// Show how many versions are kept
#[utoipa::path(
    get, path = "/api/v1/config/retention", tag = "configuration",
    responses((status = 200, description = "The bound, and how many there are", body = Envelope<Retention>)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_retention(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<Retention> {
    let state = api.read(level).await?;
    let store = configuration(&api)?;
    let (view, meta) = store.view(&state)?;
    let (list, _) = store.history(&state, usize::MAX);
    let set = view.config.pointer("/archive/versions").and_then(Value::as_u64);
    let max_versions = set.and_then(|n| u32::try_from(n).ok()).unwrap_or(VERSIONS_MAX);
    Ok(Enveloped(Retention { max_versions, current_count: list.count }, meta))
}

/// Change how many versions are kept
///
/// Sets `archive.versions` of the configuration. Older versions go at once.
#[utoipa::path(
    put, path = "/api/v1/config/retention", tag = "configuration",
    request_body = RetentionRequest,
    responses(
        (status = 200, description = "Done", body = ActionAnswer<SettingsChanged>),
        Refusals,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn set_retention(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<RetentionRequest>,
) -> Result<Told<SettingsChanged>, ApiError> {
    if !(1..=VERSIONS_MAX).contains(&request.max_versions) {
        let why = format!("must be 1 to {VERSIONS_MAX}");
        return Err(ApiError::invalid("max_versions", why));
    }
    change(&api, &[("archive.versions", json!(request.max_versions))], &caller).await
}

/// Sets values of the running configuration at once.
pub(crate) async fn change(
    api: &Api,
    values: &[(&str, Value)],
    caller: &Caller,
) -> Result<Told<SettingsChanged>, ApiError> {
    let set = |(path, value): &(&str, Value)| SetRequest {
        path: (*path).to_owned(),
        value: value.clone(),
    };
    let values: Vec<_> = values.iter().map(set).collect();
    let (done, meta) = configuration(api)?.change(&values, "", &caller.into()).await?;
    let changed = SettingsChanged {
        ok: true,
        requires_reboot: false,
        requires_service_restart: false,
        warning: done.confirm_deadline.map(|at| {
            format!("goes back at {at} (seconds since 1970) unless the open window is confirmed")
        }),
        version: done.version,
    };
    let words = match done.count {
        0 => "Nothing to change".to_owned(),
        _ => format!("Changed:\n{}", text(&done.changes)),
    };
    Ok(Told(words, changed, meta))
}

pub(crate) fn routes() -> Routes {
    let reads = routes![
        list_history,
        show_history_version,
        diff_versions,
        check_running_config,
        export_config,
    ];
    let trees =
        routes![import_config, preview_import].layer(DefaultBodyLimit::max(TREE_OCTETS_MAX));
    reads.merge(trees).merge(routes![
        save_config,
        restore_config,
        preview_restore,
        show_restore_preview,
        show_retention,
        set_retention,
    ])
}
