//! DHCP as a service that can be stopped, and what it has done of late.

use super::Refusals;
use crate::http::extract::{Answer, Enveloped, Message, Read, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::services::change;
use api::ApiError;
use api::types::config::SetRequest;
use api::types::service::{ServiceLog, ServiceLogQuery};
use api::types::{Envelope, ErrorBody, MessageAnswer, timestamp};
use axum::extract::State;
use gateway::settings::scan;
use management::caller::{Caller, Meta};
use management::service::Api;
use model::{MacAddr, SessionKind};
use serde_json::json;
use std::sync::Arc;

async fn switch(api: &Api, stopped: bool, caller: &Caller) -> Result<Message, ApiError> {
    let value = SetRequest { path: "dhcp.stopped".to_owned(), value: json!(stopped) };
    let (_, meta) = change(api, &[value], caller).await?;
    let ends = "No DHCP client is answered; leases go on until they run out";
    Ok(Message(if stopped { ends } else { "DHCP clients are answered" }, meta))
}

/// Answer DHCP clients again
#[utoipa::path(
    post, path = "/api/v1/dhcp/start", tag = "dhcp",
    responses((status = 200, description = "They are answered", body = MessageAnswer), Refusals),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn start_dhcp(caller: Caller, State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    switch(&api, false, &caller).await
}

/// Answer no DHCP client
///
/// In all groups, and for good: `dhcp.stopped`. Subscribers lose their addresses when their leases run out.
#[utoipa::path(
    post, path = "/api/v1/dhcp/stop", tag = "dhcp",
    responses((status = 200, description = "None is answered", body = MessageAnswer), Refusals),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn stop_dhcp(caller: Caller, State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    switch(&api, true, &caller).await
}

/// Answer DHCP clients again, as a start does
///
/// The server is no process of its own, and has nothing that a new start would mend.
#[utoipa::path(
    post, path = "/api/v1/dhcp/restart", tag = "dhcp",
    responses((status = 200, description = "They are answered", body = MessageAnswer), Refusals),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn restart_dhcp(
    caller: Caller,
    State(api): State<Arc<Api>>,
) -> Result<Message, ApiError> {
    switch(&api, false, &caller).await
}

/// The last beginnings and ends of leases that have these words, the oldest first.
fn lines(state: &raft_store::State, count: usize, search: &str) -> Vec<String> {
    let present = state.sessions().filter_map(|session| {
        let SessionKind::Dhcp(lease) = &session.kind else { return None };
        let (mac, line) = (session.attachment.mac, session.attachment.line());
        let text = format!("{mac} has {} on {line} as {:?}", session.address, lease.hostname);
        (!session.waits_for_dhcp()).then_some((session.started_at, text))
    });
    // Accounting calls a DHCP client by its hardware address.
    let past = state.past_sessions(None).filter(|(name, _)| name.parse::<MacAddr>().is_ok());
    let past = past.flat_map(|(name, past)| {
        let (address, line) = (past.address, past.attachment.line());
        let end = format!("{name} has lost {address}: {}", past.reason.label());
        [(past.ended_at, end), (past.began_at, format!("{name} has {address} on {line}"))]
    });
    let is_wanted = |(_, text): &(_, String)| text.to_lowercase().contains(search);
    let mut all: Vec<_> =
        present.filter(is_wanted).chain(past.filter(is_wanted).take(2 * count)).collect();
    all.sort_unstable();
    let last = &all[all.len().saturating_sub(count)..];
    last.iter().map(|(at, text)| format!("{} {text}", timestamp(*at))).collect()
}

/// Show which leases have begun and ended
///
/// Of the whole cluster. Who was refused is under `subscribers/refused`.
#[utoipa::path(
    get, path = "/api/v1/dhcp/logs", tag = "dhcp", params(ServiceLogQuery),
    responses((status = 200, description = "The oldest first", body = Envelope<ServiceLog>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn dhcp_log(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<ServiceLogQuery>,
) -> Answer<ServiceLog> {
    check_limit(query.lines, ServiceLogQuery::LINES_MAX)?;
    let count = query.lines.unwrap_or(ServiceLogQuery::LINES_DEFAULT) as usize;
    let (state, search) = (api.read(level).await?, query.search.unwrap_or_default().to_lowercase());
    let (node, meta) = (api.process.config.name.clone(), Meta::at(state.applied()));
    let lines = scan(move || lines(&state, count, &search)).await?;
    Ok(Enveloped(ServiceLog { node, count: lines.len(), lines }, meta))
}

/// Choose who keeps the leases
///
/// Always refused: all members of the cluster do.
#[utoipa::path(
    put, path = "/api/v1/dhcp/ha/config", tag = "dhcp",
    responses((status = 409, description = "With the way to other members", body = ErrorBody)),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn set_dhcp_ha_config() -> ApiError {
    ApiError::conflict(
        "all members of the cluster keep the leases: `bngctl cluster add` and `remove` change who they are",
    )
}

pub(super) fn routes() -> Routes {
    routes![start_dhcp, stop_dhcp, restart_dhcp, dhcp_log, set_dhcp_ha_config]
}
