//! What rules refer to: aliases and schedules.

use super::{Refusals, create, remove, running, update};
use crate::http::extract::{Answer, Body, Enveloped, Message, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::firewall::{
    Alias, AliasConfig, AliasList, AliasRequest, Schedule, ScheduleConfig, ScheduleList,
    ScheduleRequest,
};
use api::types::{Envelope, ErrorBody, MessageAnswer};
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use management::caller::Caller;
use management::service::Api;
use std::sync::Arc;

/// The largest alias that a request may bring, in octets: 10,000 networks with room to spare.
pub(crate) const ALIAS_OCTETS_MAX: usize = 512 * 1024;

/// List aliases
///
/// In order of their names.
#[utoipa::path(
    get, path = "/api/v1/aliases", tag = "firewall",
    responses((status = 200, description = "All of them", body = Envelope<AliasList>)),
    security(("jwt" = ["aliases:read"])),
)]
pub async fn list_aliases(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<AliasList> {
    let (firewall, meta) = running(&api, level).await?;
    let aliases = firewall.items::<AliasConfig>();
    Ok(Enveloped(AliasList { count: aliases.len(), aliases }, meta))
}

/// Make an alias
#[utoipa::path(
    post, path = "/api/v1/aliases", tag = "firewall",
    request_body = AliasRequest,
    responses((status = 201, description = "As it is", body = Envelope<Alias>), Refusals),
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
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "As it is", body = Envelope<Alias>),
        (status = 404, description = "No such alias", body = ErrorBody),
    ),
    security(("jwt" = ["aliases:read"])),
)]
pub async fn show_alias(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<Alias> {
    let (firewall, meta) = running(&api, level).await?;
    Ok(Enveloped(firewall.item::<AliasConfig>(&id)?, meta))
}

/// Change an alias
///
/// What the body leaves off stays.
#[utoipa::path(
    put, path = "/api/v1/aliases/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    request_body = AliasRequest,
    responses(
        (status = 200, description = "As it is now", body = Envelope<Alias>),
        (status = 404, description = "No such alias", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["aliases:write"])),
)]
pub async fn update_alias(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<AliasRequest>,
) -> Answer<Alias> {
    update::<AliasConfig>(&api, &caller, &id, request).await
}

/// Remove an alias
#[utoipa::path(
    delete, path = "/api/v1/aliases/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "It is gone", body = MessageAnswer),
        (status = 404, description = "No such alias", body = ErrorBody),
        Refusals,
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
/// In order of their ids. Their times go by `system.timezone`.
#[utoipa::path(
    get, path = "/api/v1/schedules", tag = "firewall",
    responses((status = 200, description = "All of them", body = Envelope<ScheduleList>)),
    security(("jwt" = ["rules:read"])),
)]
pub async fn list_schedules(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<ScheduleList> {
    let (firewall, meta) = running(&api, level).await?;
    let schedules = firewall.items::<ScheduleConfig>();
    Ok(Enveloped(ScheduleList { count: schedules.len(), schedules }, meta))
}

/// Make a schedule
#[utoipa::path(
    post, path = "/api/v1/schedules", tag = "firewall",
    request_body = ScheduleRequest,
    responses((status = 201, description = "As it is", body = Envelope<Schedule>), Refusals),
    security(("jwt" = ["rules:write"])),
)]
pub async fn create_schedule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<ScheduleRequest>,
) -> Result<(StatusCode, Enveloped<Schedule>), ApiError> {
    Ok((StatusCode::CREATED, create::<ScheduleConfig>(&api, &caller, request).await?))
}

/// Change a schedule
///
/// What the body leaves off stays.
#[utoipa::path(
    put, path = "/api/v1/schedules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    request_body = ScheduleRequest,
    responses(
        (status = 200, description = "As it is now", body = Envelope<Schedule>),
        (status = 404, description = "No such schedule", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["rules:write"])),
)]
pub async fn update_schedule(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<ScheduleRequest>,
) -> Answer<Schedule> {
    update::<ScheduleConfig>(&api, &caller, &id, request).await
}

/// Remove a schedule
#[utoipa::path(
    delete, path = "/api/v1/schedules/{id}", tag = "firewall",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "It is gone", body = MessageAnswer),
        (status = 404, description = "No such schedule", body = ErrorBody),
        Refusals,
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
    aliases.layer(DefaultBodyLimit::max(ALIAS_OCTETS_MAX)).merge(routes![
        list_schedules,
        create_schedule,
        update_schedule,
        delete_schedule,
    ])
}
