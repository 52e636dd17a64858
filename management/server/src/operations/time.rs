//! NTP service: chrony on every data node.

use crate::http::extract::{
    ApiResult, Body, Enveloped, Message, NoQuery, PathArg, Read, WithMessage,
};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::items::Items;
use crate::operations::services::{change_settings, local_status, log, restart, switch};
use api::types::config::{TimeConfig, TimeSourceConfig};
use api::types::ntp::{TimeSettings, TimeSource, TimeSourceList, TimeStatus};
use api::types::service::{ServiceLog, ServiceLogQuery, ServiceSwitched};
use api::types::{ActionAnswer, Deleted, Envelope, ErrorBody, MessageAnswer};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::running;
use management::auth::caller::Caller;
use management::config::meta_of_running;
use management::service::Api;
use services::{NtpSource, TIME, sources, tracking};
use std::sync::Arc;

const SOURCES: Items<TimeSourceConfig> =
    Items { noun: "NTP server", at: &["time", "sources"], of: |all| &all.time.sources };

fn config(state: &raft_store::State) -> TimeConfig {
    running(state).config.time.clone()
}

fn milliseconds(seconds: f64) -> f64 {
    seconds * 1000.0
}

/// Show the NTP status
///
/// For the responding node; `/api/v1/services` covers all nodes.
#[utoipa::path(
    get, path = "/api/v1/time/status", tag = "time",
    responses((status = 200, description = "Service state and synchronization status", body = Envelope<TimeStatus>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn time_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<TimeStatus> {
    let state = api.read(level).await?;
    let service = local_status(&api, &TIME).await?;
    let tracked = if service.running { tracking().await } else { None };
    let clock = tracked.unwrap_or_default();
    let synchronised = clock.reference.is_some();
    let status = TimeStatus {
        node: api.process.config.name.clone(),
        running: service.running,
        version: service.version,
        sources_count: config(&state).enabled_sources().count(),
        synchronised,
        stratum: clock.stratum,
        offset_ms: if synchronised { Some(milliseconds(clock.ahead_s)) } else { None },
        reference: clock.reference,
        problem: service.problem,
    };
    Ok(Enveloped(status, meta_of_running(&state)))
}

/// Show the NTP settings
#[utoipa::path(
    get, path = "/api/v1/time/config", tag = "time",
    responses((status = 200, description = "The settings, without the sources", body = Envelope<TimeSettings>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn time_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<TimeSettings> {
    let state = api.read(level).await?;
    Ok(Enveloped(TimeSettings::from(&config(&state)), meta_of_running(&state)))
}

/// Update the NTP settings
///
/// Takes effect immediately on all data nodes. Omitted fields keep their values.
#[utoipa::path(
    put, path = "/api/v1/time/config", tag = "time", request_body = TimeSettings,
    responses(
        (status = 200, description = "The updated settings", body = ActionAnswer<TimeSettings>),
        (status = 503, description = "No data node has the Debian package chrony", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn set_time_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<TimeSettings>,
) -> Result<WithMessage<TimeSettings>, ApiError> {
    let (text, state, meta) = change_settings(&api, TIME.name, &request, &caller).await?;
    Ok(WithMessage(text, TimeSettings::from(&config(&state)), meta))
}

/// Apply the NTP settings
///
/// Does nothing: every change takes effect before its response is sent.
#[utoipa::path(
    post, path = "/api/v1/time/apply", tag = "time",
    responses((status = 200, description = "Nothing to apply", body = MessageAnswer)),
    security(("jwt" = ["settings:write"])),
)]
pub async fn apply_time(State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let text = "Nothing to apply: changes take effect immediately";
    Ok(Message(text, meta_of_running(&state)))
}

/// Start the NTP service
///
/// Sets `time.enabled`, which is persistent and affects all data nodes.
#[utoipa::path(
    post, path = "/api/v1/time/start", tag = "time",
    responses(
        (status = 200, description = "The service is running or starting", body = ActionAnswer<ServiceSwitched>),
        (status = 503, description = "No data node has the Debian package chrony", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn start_time(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    switch(&api, &TIME, true, &caller).await
}

/// Restart the NTP service
///
/// Affects all data nodes.
#[utoipa::path(
    post, path = "/api/v1/time/restart", tag = "time",
    responses(
        (status = 200, description = "The service is restarting", body = ActionAnswer<ServiceSwitched>),
        (status = 409, description = "The service is disabled", body = ErrorBody),
        (status = 503, description = "No data node has the Debian package chrony", body = ErrorBody),
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn restart_time(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    restart(&api, &TIME, config(&state).enabled, &caller).await
}

/// Stop the NTP service
///
/// Persistent, and affects all data nodes. A host whose own chrony service is enabled keeps running that one.
#[utoipa::path(
    post, path = "/api/v1/time/stop", tag = "time",
    responses(
        (status = 200, description = "The service is disabled", body = ActionAnswer<ServiceSwitched>),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn stop_time(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<WithMessage<ServiceSwitched>, ApiError> {
    switch(&api, &TIME, false, &caller).await
}

/// Show the NTP service log
#[utoipa::path(
    get, path = "/api/v1/time/logs", tag = "time", params(ServiceLogQuery),
    responses(
        (status = 200, description = "The latest lines on the responding node", body = Envelope<ServiceLog>),
        (status = 503, description = "This node lacks the Debian package chrony", body = ErrorBody),
    ),
    security(("jwt" = ["settings:read"])),
)]
pub async fn time_log(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<ServiceLogQuery>,
) -> ApiResult<ServiceLog> {
    log(&api, &TIME, query).await
}

/// Converts a source to API form, with its status on this node.
fn to_info(id: &str, config: &TimeSourceConfig, statuses: &[NtpSource]) -> TimeSource {
    let mut source = TimeSource::new(id, config);
    if let Some(status) = statuses.iter().find(|status| status.address == config.address) {
        source.state = Some(status.state.to_owned());
        // chrony reports stratum 0 until the server's first response.
        if status.stratum > 0 {
            source.stratum = Some(status.stratum);
            source.offset_ms = Some(milliseconds(status.ahead_s));
        }
    }
    source
}

/// List NTP servers
///
/// Includes each server's status on the responding node.
#[utoipa::path(
    get, path = "/api/v1/time/sources", tag = "time",
    responses((status = 200, description = "The complete list", body = Envelope<TimeSourceList>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn list_time_sources(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<TimeSourceList> {
    let state = api.read(level).await?;
    let is_running = api.member()?.services.is_running(TIME.name);
    let statuses = if is_running { sources().await } else { Vec::new() };
    let all = config(&state).sources;
    let sources: Vec<_> = all.iter().map(|(id, config)| to_info(id, config, &statuses)).collect();
    Ok(Enveloped(TimeSourceList { count: sources.len(), sources }, meta_of_running(&state)))
}

/// Add an NTP server
#[utoipa::path(
    post, path = "/api/v1/time/sources", tag = "time", request_body = TimeSourceConfig,
    responses((status = 201, description = "The new source", body = Envelope<TimeSource>), WriteErrors),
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

/// Replace an NTP server
#[utoipa::path(
    put, path = "/api/v1/time/sources/{id}", tag = "time",
    params(("id" = String, Path, description = "Object ID")),
    request_body = TimeSourceConfig,
    responses(
        (status = 200, description = "The updated object", body = Envelope<TimeSource>),
        (status = 404, description = "No such source", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn update_time_source(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<TimeSourceConfig>,
) -> ApiResult<TimeSource> {
    let meta = SOURCES.replace(&api, &id, &request, &caller).await?;
    Ok(Enveloped(TimeSource::new(&id, &request), meta))
}

/// Delete an NTP server
#[utoipa::path(
    delete, path = "/api/v1/time/sources/{id}", tag = "time",
    params(("id" = String, Path, description = "Object ID")),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "No such source", body = ErrorBody),
        WriteErrors,
    ),
    security(("jwt" = ["settings:write"])),
)]
pub async fn delete_time_source(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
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
