//! Start, stop and log of the DHCP server.

use super::WriteErrors;
use crate::http::extract::{ApiResult, Enveloped, Message, Read, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::services::change;
use api::ApiError;
use api::types::config::SetRequest;
use api::types::service::{ServiceLog, ServiceLogQuery};
use api::types::{Envelope, ErrorBody, MessageAnswer, timestamp};
use axum::extract::State;
use management::auth::caller::{Caller, Meta};
use management::scan;
use management::service::Api;
use model::{MacAddr, SessionKind};
use serde_json::json;
use std::sync::Arc;

async fn switch(api: &Api, stopped: bool, caller: &Caller) -> Result<Message, ApiError> {
    let value = SetRequest { path: "dhcp.stopped".to_owned(), value: json!(stopped) };
    let (_, meta) = change(api, &[value], caller).await?;
    let message = if stopped {
        "DHCP server stopped; existing leases stay valid until they expire"
    } else {
        "DHCP server started"
    };
    Ok(Message(message, meta))
}

/// Start the DHCP server
#[utoipa::path(
    post, path = "/api/v1/dhcp/start", tag = "dhcp",
    responses((status = 200, description = "The server is running", body = MessageAnswer), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn start_dhcp(caller: Caller, State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    switch(&api, false, &caller).await
}

/// Stop the DHCP server
///
/// Sets `dhcp.stopped`, which is persistent and affects all groups. Subscribers lose their addresses when their leases
/// expire.
#[utoipa::path(
    post, path = "/api/v1/dhcp/stop", tag = "dhcp",
    responses((status = 200, description = "The server is stopped", body = MessageAnswer), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn stop_dhcp(caller: Caller, State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    switch(&api, true, &caller).await
}

/// Restart the DHCP server
///
/// The same as a start: the server is not a separate process.
#[utoipa::path(
    post, path = "/api/v1/dhcp/restart", tag = "dhcp",
    responses((status = 200, description = "The server is running", body = MessageAnswer), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn restart_dhcp(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Message, ApiError> {
    switch(&api, false, &caller).await
}

/// Returns the latest lease start and end events that contain `search`, oldest first.
fn lines(state: &raft_store::State, count: usize, search: &str) -> Vec<String> {
    let active = state.sessions().filter_map(|session| {
        let SessionKind::Dhcp(lease) = &session.kind else { return None };
        if session.waits_for_dhcp() {
            return None;
        }
        let mac = session.attachment.mac;
        let line = session.attachment.line();
        let text = format!("{mac} has {} on {line} as {:?}", session.address, lease.hostname);
        Some((session.started_at, text))
    });
    // Accounting identifies a DHCP client by its MAC address.
    let past = state.past_sessions(None).filter(|(name, _)| name.parse::<MacAddr>().is_ok());
    let past = past.flat_map(|(name, past)| {
        let address = past.address;
        let line = past.attachment.line();
        let end = format!("{name} has lost {address}: {}", past.reason.label());
        [(past.ended_at, end), (past.began_at, format!("{name} has {address} on {line}"))]
    });
    let is_wanted = |(_, text): &(_, String)| text.to_lowercase().contains(search);
    let mut all: Vec<_> =
        active.filter(is_wanted).chain(past.filter(is_wanted).take(2 * count)).collect();
    all.sort_unstable();
    let last = &all[all.len().saturating_sub(count)..];
    last.iter().map(|(at, text)| format!("{} {text}", timestamp(*at))).collect()
}

/// Show the DHCP lease log
///
/// Lists lease starts and ends in the whole cluster. Rejected clients are listed under `subscribers/refused`.
#[utoipa::path(
    get, path = "/api/v1/dhcp/logs", tag = "dhcp", params(ServiceLogQuery),
    responses((status = 200, description = "Oldest first", body = Envelope<ServiceLog>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn dhcp_log(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<ServiceLogQuery>,
) -> ApiResult<ServiceLog> {
    check_limit(query.lines, ServiceLogQuery::LINES_MAX)?;
    let count = query.lines.unwrap_or(ServiceLogQuery::LINES_DEFAULT) as usize;
    let state = api.read(level).await?;
    let search = query.search.unwrap_or_default().to_lowercase();
    let node = api.process.config.name.clone();
    let meta = Meta::at(state.applied());
    let lines = scan(move || lines(&state, count, &search)).await?;
    Ok(Enveloped(ServiceLog { node, count: lines.len(), lines }, meta))
}

/// Set the DHCP high availability peers
///
/// Always fails: all cluster members replicate the leases.
#[utoipa::path(
    put, path = "/api/v1/dhcp/ha/config", tag = "dhcp",
    responses((status = 409, description = "Explains how to change the cluster's members", body = ErrorBody)),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn set_dhcp_ha_config() -> ApiError {
    ApiError::conflict(
        "all cluster members replicate the leases: change them with `bngctl cluster add` and `remove`",
    )
}

pub(super) fn routes() -> Routes {
    routes![start_dhcp, stop_dhcp, restart_dhcp, dhcp_log, set_dhcp_ha_config]
}
