//! The time service: chrony on every data node.

use crate::http::extract::{Answer, Body, Enveloped, Message, NoQuery, PathArg, Read, Told};
use crate::http::routes::{Routes, routes};
use crate::operations::config::Refusals;
use crate::operations::items::Items;
use crate::operations::services::{change_settings, here, log, restart, switch};
use api::types::config::{TimeConfig, TimeSourceConfig};
use api::types::ntp::{TimeSettings, TimeSource, TimeSourceList, TimeStatus};
use api::types::service::{ServiceLog, ServiceLogQuery, ServiceSwitched};
use api::types::{ActionAnswer, Deleted, Envelope, ErrorBody, MessageAnswer};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use gateway::services::{Heard, TIME, sources, tracking};
use gateway::settings::running;
use management::caller::Caller;
use management::config::meta_of_running;
use management::service::Api;
use std::sync::Arc;

const SOURCES: Items<TimeSourceConfig> =
    Items { at: &["time", "sources"], of: |all| &all.time.sources };

fn config(state: &raft_store::State) -> TimeConfig {
    running(state).config.time.clone()
}

fn milliseconds(seconds: f64) -> f64 {
    seconds * 1000.0
}

/// Show how the time service is
///
/// Of the node that answers; `/api/v1/services` tells of all of them.
#[utoipa::path(
    get, path = "/api/v1/time/status", tag = "time",
    responses((status = 200, description = "Whether it runs, and what it knows", body = Envelope<TimeStatus>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn time_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<TimeStatus> {
    let state = api.read(level).await?;
    let service = here(&api, &TIME).await?;
    let known = if service.running { tracking().await } else { None }.unwrap_or_default();
    let status = TimeStatus {
        node: api.process.config.name.clone(),
        running: service.running,
        version: service.version,
        sources_count: config(&state).asked().count(),
        synchronised: known.reference.is_some(),
        stratum: known.stratum,
        offset_ms: known.reference.as_ref().map(|_| milliseconds(known.ahead_s)),
        reference: known.reference,
        problem: service.problem,
    };
    Ok(Enveloped(status, meta_of_running(&state)))
}

/// Show the settings of the time service
#[utoipa::path(
    get, path = "/api/v1/time/config", tag = "time",
    responses((status = 200, description = "All but its sources", body = Envelope<TimeSettings>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn time_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<TimeSettings> {
    let state = api.read(level).await?;
    Ok(Enveloped(TimeSettings::from(&config(&state)), meta_of_running(&state)))
}

/// Change the settings of the time service
///
/// On all data nodes, at once; what is left out stays.
#[utoipa::path(
    put, path = "/api/v1/time/config", tag = "time", request_body = TimeSettings,
    responses(
        (status = 200, description = "As they are now", body = ActionAnswer<TimeSettings>),
        (status = 503, description = "The Debian package chrony is on no data node", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_time_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<TimeSettings>,
) -> Result<Told<TimeSettings>, ApiError> {
    let (text, state, meta) = change_settings(&api, TIME.name, &request, &caller).await?;
    Ok(Told(text, TimeSettings::from(&config(&state)), meta))
}

/// Apply the settings of the time service
///
/// Every change is in force when it is answered, so there is nothing left to do.
#[utoipa::path(
    post, path = "/api/v1/time/apply", tag = "time",
    responses((status = 200, description = "Says so", body = MessageAnswer)),
    security(("jwt" = ["settings:write"])),
)]
pub async fn apply_time(State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let text = "Nothing to apply: changes are in force when they are answered";
    Ok(Message(text, meta_of_running(&state)))
}

/// Start the time service
///
/// On all data nodes, for good: `time.enabled` of the configuration.
#[utoipa::path(
    post, path = "/api/v1/time/start", tag = "time",
    responses(
        (status = 200, description = "It runs, or is about to", body = ActionAnswer<ServiceSwitched>),
        (status = 503, description = "The Debian package chrony is on no data node", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn start_time(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    switch(&api, &TIME, true, &caller).await
}

/// Restart the time service
///
/// On all data nodes.
#[utoipa::path(
    post, path = "/api/v1/time/restart", tag = "time",
    responses(
        (status = 200, description = "It starts anew", body = ActionAnswer<ServiceSwitched>),
        (status = 409, description = "It is off", body = ErrorBody),
        (status = 503, description = "The Debian package chrony is on no data node", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn restart_time(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    restart(&api, &TIME, config(&state).enabled, &caller).await
}

/// Stop the time service
///
/// On all data nodes, for good. A machine whose own chrony is enabled goes on with that.
#[utoipa::path(
    post, path = "/api/v1/time/stop", tag = "time",
    responses(
        (status = 200, description = "It is off", body = ActionAnswer<ServiceSwitched>),
        Refusals,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn stop_time(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Told<ServiceSwitched>, ApiError> {
    switch(&api, &TIME, false, &caller).await
}

/// Show the log of the time service
#[utoipa::path(
    get, path = "/api/v1/time/logs", tag = "time", params(ServiceLogQuery),
    responses(
        (status = 200, description = "The newest lines of the node that answers", body = Envelope<ServiceLog>),
        (status = 503, description = "It lacks the Debian package chrony", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn time_log(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<ServiceLogQuery>,
) -> Answer<ServiceLog> {
    log(&api, &TIME, query).await
}

/// A source with what this node makes of it.
fn shown(id: &str, config: &TimeSourceConfig, heard: &[Heard]) -> TimeSource {
    let mut source = TimeSource::new(id, config);
    if let Some(heard) = heard.iter().find(|heard| heard.address == config.address) {
        source.state = Some(heard.state.to_owned());
        source.stratum = Some(heard.stratum).filter(|stratum| *stratum > 0);
        source.offset_ms = source.stratum.map(|_| milliseconds(heard.ahead_s));
    }
    source
}

/// List the servers that the nodes ask for the time
///
/// With what the node that answers makes of each.
#[utoipa::path(
    get, path = "/api/v1/time/sources", tag = "time",
    responses((status = 200, description = "All of them", body = Envelope<TimeSourceList>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_time_sources(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> Answer<TimeSourceList> {
    let state = api.read(level).await?;
    let is_running = api.member()?.companions.is_running(TIME.name);
    let heard = if is_running { sources().await } else { Vec::new() };
    let all = config(&state).sources;
    let sources: Vec<_> = all.iter().map(|(id, config)| shown(id, config, &heard)).collect();
    Ok(Enveloped(TimeSourceList { count: sources.len(), sources }, meta_of_running(&state)))
}

/// Add a server to ask for the time
#[utoipa::path(
    post, path = "/api/v1/time/sources", tag = "time", request_body = TimeSourceConfig,
    responses((status = 201, description = "The new source", body = Envelope<TimeSource>), Refusals),
    security(("jwt" = ["settings:write"])),
)]
pub async fn create_time_source(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<TimeSourceConfig>,
) -> Result<(StatusCode, Enveloped<TimeSource>), ApiError> {
    let (id, meta) = SOURCES.add(&api, &request, &caller).await?;
    Ok((StatusCode::CREATED, Enveloped(TimeSource::new(&id, &request), meta)))
}

/// Change a server that the nodes ask for the time
///
/// The body takes the place of what is there.
#[utoipa::path(
    put, path = "/api/v1/time/sources/{id}", tag = "time",
    params(("id" = String, Path, description = "Its id")),
    request_body = TimeSourceConfig,
    responses(
        (status = 200, description = "As it is now", body = Envelope<TimeSource>),
        (status = 404, description = "No such source", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn update_time_source(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<TimeSourceConfig>,
) -> Answer<TimeSource> {
    let meta = SOURCES.replace(&api, &id, &request, &caller).await?;
    Ok(Enveloped(TimeSource::new(&id, &request), meta))
}

/// Remove a server that the nodes ask for the time
#[utoipa::path(
    delete, path = "/api/v1/time/sources/{id}", tag = "time",
    params(("id" = String, Path, description = "Its id")),
    responses(
        (status = 200, description = "It is gone", body = Envelope<Deleted>),
        (status = 404, description = "No such source", body = ErrorBody),
        Refusals,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn delete_time_source(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<Deleted> {
    let meta = SOURCES.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

pub(crate) fn routes() -> Routes {
    routes![
        time_status,
        time_config,
        set_time_config,
        apply_time,
        start_time,
        restart_time,
        stop_time,
        time_log,
        list_time_sources,
        create_time_source,
        update_time_source,
        delete_time_source,
    ]
}
