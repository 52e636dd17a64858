//! Firewall aliases and schedules.

use super::{WriteErrors, create, remove, running, update};
use crate::http::extract::{ApiResult, Body, Enveloped, Message, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::firewall::{
    Alias, AliasConfig, AliasList, AliasRequest, Schedule, ScheduleConfig, ScheduleList,
    ScheduleRequest, item, items,
};
use api::types::{Envelope, ErrorBody, MessageAnswer};
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use management::auth::caller::Caller;
use management::service::Api;
use std::sync::Arc;

/// Maximum body size of an alias: ample for 10,000 networks.
pub(crate) const ALIAS_BYTES_MAX: usize = 512 * 1024;

/// List aliases
///
/// Sorted by name.
#[utoipa::path(
    get, path = "/api/v1/aliases", tag = "firewall",
    responses((status = 200, description = "The complete list", body = Envelope<AliasList>)),
    security(("jwt" = ["aliases:read"])),
)]
pub async fn list_aliases(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<AliasList> {
    let (firewall, meta) = running(&api, level).await?;
    let aliases = items::<AliasConfig>(&firewall);
    Ok(Enveloped(AliasList { count: aliases.len(), aliases }, meta))
}

/// Create an alias
#[utoipa::path(
    post, path = "/api/v1/aliases", tag = "firewall",
    request_body = AliasRequest,
    responses((status = 201, description = "The object", body = Envelope<Alias>), WriteErrors),
    security(("jwt" = ["aliases:write"])),
)]
pub async fn create_alias(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<AliasRequest>,
) -> Result<(StatusCode, Enveloped<Alias>), ApiError> {
    Ok((StatusCode::CREATED, create::<AliasConfig>(&api, &caller, request).await?))
}

/// Show an alias
#[utoipa::path(
    get, path = "/api/v1/aliases/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "The object", body = Envelope<Alias>),
        (status = 404, description = "No such alias", body = ErrorBody),
    ),
    security(("jwt" = ["aliases:read"])),
)]
pub async fn show_alias(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<Alias> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(item::<AliasConfig>(&firewall, &id)?, meta))
}

/// Update an alias
///
/// Omitted fields keep their values.
#[utoipa::path(
    put, path = "/api/v1/aliases/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    request_body = AliasRequest,
    responses(
        (status = 200, description = "The updated object", body = Envelope<Alias>),
        (status = 404, description = "No such alias", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["aliases:write"])),
)]
pub async fn update_alias(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<AliasRequest>,
) -> ApiResult<Alias> {
    update::<AliasConfig>(&api, &caller, &id, request).await
}

/// Delete an alias
#[utoipa::path(
    delete, path = "/api/v1/aliases/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = MessageAnswer),
        (status = 404, description = "No such alias", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["aliases:write"])),
)]
pub async fn delete_alias(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Result<Message, ApiError> {
    let meta = remove::<AliasConfig>(&api, &caller, &id).await?;
    Ok(Message("Alias removed", meta))
}

/// List schedules
///
/// Sorted by ID. Times are in the time zone `system.timezone`.
#[utoipa::path(
    get, path = "/api/v1/schedules", tag = "firewall",
    responses((status = 200, description = "The complete list", body = Envelope<ScheduleList>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn list_schedules(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<ScheduleList> {
    let (firewall, meta) = running(&api, level).await?;
    let schedules = items::<ScheduleConfig>(&firewall);
    Ok(Enveloped(ScheduleList { count: schedules.len(), schedules }, meta))
}

/// Create a schedule
#[utoipa::path(
    post, path = "/api/v1/schedules", tag = "firewall",
    request_body = ScheduleRequest,
    responses((status = 201, description = "The object", body = Envelope<Schedule>), WriteErrors),
    security(("jwt" = ["rules:write"])),
)]
pub async fn create_schedule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<ScheduleRequest>,
) -> Result<(StatusCode, Enveloped<Schedule>), ApiError> {
    Ok((StatusCode::CREATED, create::<ScheduleConfig>(&api, &caller, request).await?))
}

/// Update a schedule
///
/// Omitted fields keep their values.
#[utoipa::path(
    put, path = "/api/v1/schedules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    request_body = ScheduleRequest,
    responses(
        (status = 200, description = "The updated object", body = Envelope<Schedule>),
        (status = 404, description = "No such schedule", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["rules:write"])),
)]
pub async fn update_schedule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<ScheduleRequest>,
) -> ApiResult<Schedule> {
    update::<ScheduleConfig>(&api, &caller, &id, request).await
}

/// Delete a schedule
#[utoipa::path(
    delete, path = "/api/v1/schedules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = MessageAnswer),
        (status = 404, description = "No such schedule", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["rules:write"])),
)]
pub async fn delete_schedule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Result<Message, ApiError> {
    let meta = remove::<ScheduleConfig>(&api, &caller, &id).await?;
    Ok(Message("Schedule removed", meta))
}

pub(super) fn routes() -> Routes {
    let aliases = routes![list_aliases, create_alias, show_alias, update_alias, delete_alias];
    aliases.layer(DefaultBodyLimit::max(ALIAS_BYTES_MAX)).merge(routes![
        list_schedules,
        create_schedule,
        update_schedule,
        delete_schedule,
    ])
}
