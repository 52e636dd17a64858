//! The configuration: a candidate that is edited, what runs, and what ran before.

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, OptionalBody, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::config::{
    ArchiveList, CommitRequest, CommitResponse, CompareResponse, ConfigView, DeleteRequest,
    DiscardResponse, EditResponse, HistoryQuery, RollbackRequest, SetRequest,
};
use api::types::{Configuration, Envelope, ErrorBody};
use axum::Json;
use axum::extract::{DefaultBodyLimit, State};
use management::caller::{Caller, Meta};
use management::config::{Amendment, ConfigStore};
use management::service::Api;
use serde_json::Value;
use std::sync::Arc;
use utoipa::{IntoResponses, OpenApi};

/// The largest tree that a load may bring, in octets.
pub(crate) const TREE_OCTETS_MAX: usize = 2 * 1024 * 1024;
/// Versions that a history shows when the caller does not say.
const HISTORY_DEFAULT: u32 = 50;

/// How every write of the configuration may be refused.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "only describes answers")]
pub(super) enum Refusals {
    /// Somebody else was faster, or there is nothing to do
    #[response(status = 409)]
    Conflict(ErrorBody),
    /// Not the version that `If-Match` names
    #[response(status = 412)]
    Changed(ErrorBody),
    /// Everything that is wrong
    #[response(status = 422)]
    Invalid(ErrorBody),
}

/// The configuration as this node can read and propose it.
pub(crate) fn configuration(api: &Api) -> Result<ConfigStore, ApiError> {
    Ok(ConfigStore::new(api.member()?.local.clone()))
}

/// Changes the running configuration in one step.
pub(crate) async fn amend(
    api: &Api,
    comment: &str,
    caller: &Caller,
    plan: impl Fn(&raft_store::State) -> Result<Vec<Amendment>, ApiError> + Send + Sync,
) -> Result<Meta, ApiError> {
    Ok(configuration(api)?.amend(comment, &caller.into(), plan).await?.1)
}

/// Show the running configuration
///
/// Secrets are masked; a masked tree may be sent back.
#[utoipa::path(
    get, path = "/api/v1/system/config", tag = "configuration",
    responses(
        (status = 200, description = "Show the running configuration", body = Envelope<ConfigView>),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<ConfigView> {
    let state = api.read(level).await?;
    let (view, meta) = configuration(&api)?.view(&state)?;
    Ok(Enveloped(view, meta))
}

/// Show the candidate
///
/// The running configuration when there is none; secrets are masked.
#[utoipa::path(
    get, path = "/api/v1/system/config/candidate", tag = "configuration",
    responses(
        (status = 200, description = "Show the candidate", body = Envelope<ConfigView>),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_config_candidate(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<ConfigView> {
    let state = api.read(level).await?;
    let (view, meta) = configuration(&api)?.view_candidate(&state)?;
    Ok(Enveloped(view, meta))
}

/// Compare candidate and running configuration
///
/// Also tells everything that a commit would refuse.
#[utoipa::path(
    get, path = "/api/v1/system/config/compare", tag = "configuration",
    responses(
        (status = 200, description = "Compare candidate and running configuration", body = Envelope<CompareResponse>),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn compare_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<CompareResponse> {
    let state = api.read(level).await?;
    let store = configuration(&api)?;
    let (mut compared, meta) = store.compare(&state)?;
    compared.warnings.extend(store.lacking(&state).await);
    Ok(Enveloped(compared, meta))
}

/// List archived configurations
///
/// Newest first; the last 50 commits are kept.
#[utoipa::path(
    get, path = "/api/v1/system/config/archive", tag = "configuration", params(HistoryQuery),
    responses(
        (status = 200, description = "List archived configurations", body = Envelope<ArchiveList>),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn list_config_versions(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<HistoryQuery>,
) -> Answer<ArchiveList> {
    let state = api.read(level).await?;
    let limit = usize::try_from(query.limit.unwrap_or(HISTORY_DEFAULT)).unwrap_or(usize::MAX);
    let (list, meta) = configuration(&api)?.history(&state, limit);
    Ok(Enveloped(list, meta))
}

/// Show an archived configuration
///
/// Secrets are masked.
#[utoipa::path(
    get, path = "/api/v1/system/config/archive/{version}", tag = "configuration", params(("version" = u64, Path, description = "Its version")),
    responses(
        (status = 200, description = "Show an archived configuration", body = Envelope<ConfigView>),
        (status = 404, description = "No such version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_config_version(
    State(api): State<Arc<Api>>,
    PathArg(version): PathArg<u64>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<ConfigView> {
    let state = api.read(level).await?;
    let (view, meta) = configuration(&api)?.version(&state, version)?;
    Ok(Enveloped(view, meta))
}

/// Show the schema of the configuration
///
/// JSON Schema 2020-12; a property of the format `password` is a secret.
#[utoipa::path(
    get, path = "/api/v1/system/config/schema", tag = "configuration",
    responses((status = 200, description = "The schema itself, not enveloped", body = Value)),
    security(("jwt" = ["backup:read"])),
)]
pub async fn show_config_schema(_: Read<NoQuery>) -> Json<&'static Value> {
    Json(Configuration::schema())
}

/// Set one value of the candidate
///
/// The answer tells what a commit would refuse; nothing is applied.
#[utoipa::path(
    post, path = "/api/v1/system/config/set", tag = "configuration",
    request_body = SetRequest,
    responses(
        (status = 200, description = "Done", body = Envelope<EditResponse>),
        Refusals,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn set_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<SetRequest>,
) -> Answer<EditResponse> {
    let (edit, meta) = configuration(&api)?.set(&request, &(&caller).into()).await?;
    Ok(Enveloped(edit, meta))
}

/// Delete one key of the candidate
///
/// With everything below it; nothing is applied.
#[utoipa::path(
    post, path = "/api/v1/system/config/delete", tag = "configuration",
    request_body = DeleteRequest,
    responses(
        (status = 200, description = "Done", body = Envelope<EditResponse>),
        Refusals,
        (status = 404, description = "No such key or version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn delete_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DeleteRequest>,
) -> Answer<EditResponse> {
    let (edit, meta) = configuration(&api)?.delete(&request, &(&caller).into()).await?;
    Ok(Enveloped(edit, meta))
}

/// Replace the whole candidate
///
/// The body is the tree itself; masked secrets keep their values.
#[utoipa::path(
    post, path = "/api/v1/system/config/load", tag = "configuration",
    request_body = Value,
    responses(
        (status = 200, description = "Done", body = Envelope<EditResponse>),
        Refusals,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn load_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(tree): Body<Value>,
) -> Answer<EditResponse> {
    let (edit, meta) = configuration(&api)?.replace(&tree, &(&caller).into()).await?;
    Ok(Enveloped(edit, meta))
}

/// Commit the candidate
///
/// Checked here and on every data node, then applied everywhere by one entry of the log. With `confirm_s` it
/// goes back by itself unless a second commit confirms it, whichever node leads then.
#[utoipa::path(
    post, path = "/api/v1/system/config/commit", tag = "configuration",
    request_body = CommitRequest,
    responses(
        (status = 200, description = "Done", body = Envelope<CommitResponse>),
        Refusals,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn commit_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<CommitRequest>,
) -> Answer<CommitResponse> {
    let (done, meta) = configuration(&api)?.commit(&request, &(&caller).into()).await?;
    Ok(Enveloped(done, meta))
}

/// Load an archived configuration as the candidate
///
/// Nothing is applied until a commit.
#[utoipa::path(
    post, path = "/api/v1/system/config/rollback", tag = "configuration",
    request_body = RollbackRequest,
    responses(
        (status = 200, description = "Done", body = Envelope<EditResponse>),
        Refusals,
        (status = 404, description = "No such key or version", body = ErrorBody),
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn rollback_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    OptionalBody(request): OptionalBody<RollbackRequest>,
) -> Answer<EditResponse> {
    let (edit, meta) = configuration(&api)?.rollback(&request, &(&caller).into()).await?;
    Ok(Enveloped(edit, meta))
}

/// Drop the candidate
///
/// The running configuration stays.
#[utoipa::path(
    post, path = "/api/v1/system/config/discard", tag = "configuration",
    responses(
        (status = 200, description = "Done", body = Envelope<DiscardResponse>),
        Refusals,
    ),
    security(("jwt" = ["backup:write"])),
)]
pub async fn discard_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Answer<DiscardResponse> {
    let (dropped, meta) = configuration(&api)?.discard(&(&caller).into()).await?;
    Ok(Enveloped(dropped, meta))
}

/// The type of the tree. Operations take and give plain JSON, so that none of their documents names it.
#[derive(OpenApi)]
#[openapi(components(schemas(Configuration)))]
struct Schemas;

pub(crate) fn routes() -> Routes {
    let reads = routes![
        show_config,
        show_config_candidate,
        compare_config,
        list_config_versions,
        show_config_version,
        show_config_schema,
    ];
    let tree = routes![load_config].layer(DefaultBodyLimit::max(TREE_OCTETS_MAX));
    let mut all = reads.merge(routes![set_config, delete_config]).merge(tree).merge(routes![
        commit_config,
        rollback_config,
        discard_config
    ]);
    all.document.merge(Schemas::openapi());
    all
}
