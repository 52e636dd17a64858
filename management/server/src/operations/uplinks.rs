//! Multi-WAN: gateway health and the uplinks that flows use.

pub mod actions;
pub mod kinds;
pub mod parts;

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::services::request_all;
use api::types::config::UplinksConfig;
use api::types::uplinks::{
    ActiveGateways, GatewayHistory, NodeUplinks, PreviewRequest, SlaQuery, UplinkFlowList,
    UplinkGateway, UplinkStatus,
};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::peer::{PeerRequest, Request, UplinkQuery, request};
use context::settings::running;
use futures::future::join_all;
use kinds::{GATEWAYS, GROUPS};
use management::auth::caller::Meta;
use management::config::meta_of_running;
use management::service::Api;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use utoipa::IntoResponses;

/// Timeout for a node to run a probe or to list its flows.
const SLOW_REQUEST_TIMEOUT: Duration = Duration::from_secs(12);

/// No such item
#[derive(IntoResponses)]
#[response(status = 404)]
#[expect(dead_code, reason = "only documents responses")]
struct NotFound(ErrorBody);

/// Queries the authoritative node: the active node of the first redundancy group.
async fn query_active<R: PeerRequest>(api: &Api, request: R) -> Result<R::Response, ApiError> {
    let context = &api.member()?.context;
    let owner = context.store.state().groups().find_map(|group| group.owner).unwrap_or(context.me);
    let is_probe =
        matches!(request.clone().into(), Request::Uplinks { about: UplinkQuery::Probe(_) });
    let timeout = if is_probe { SLOW_REQUEST_TIMEOUT } else { Duration::from_secs(1) };
    context.request(owner, &request, timeout).await.map_err(|e| ApiError::conflict(e.to_string()))
}

/// Returns a gateway's probe history from the active node; fails if there is no such gateway.
async fn history(api: &Api, id: String, read: Read<SlaQuery>) -> ApiResult<GatewayHistory> {
    GATEWAYS.items.one(&*api.read(read.level).await?, &id)?;
    let request = request::UplinkHistory { id, window: read.query.window };
    Ok(Enveloped(query_active(api, request).await?, Meta::default()))
}

/// Collects the flows of all active nodes.
async fn flows(api: &Api, preview: Option<PreviewRequest>) -> ApiResult<UplinkFlowList> {
    let context = &api.member()?.context;
    let owners: BTreeSet<_> =
        context.store.state().groups().filter_map(|group| group.owner).collect();
    let request = request::UplinkFlows { preview };
    let mut all = UplinkFlowList::default();
    let requests =
        owners.into_iter().map(|node| context.request(node, &request, SLOW_REQUEST_TIMEOUT));
    for response in join_all(requests).await {
        // The flows of a node that does not respond are missing, so the list is partial.
        let response =
            response.unwrap_or(UplinkFlowList { is_partial: true, ..UplinkFlowList::default() });
        all.is_partial |= response.is_partial;
        all.count += response.count;
        all.flows.extend(response.flows);
    }
    Ok(Enveloped(all, Meta::default()))
}

/// Show the multi-WAN status of every data node
///
/// Each node probes and selects gateways independently.
#[utoipa::path(
    get, path = "/api/v1/multiwan/status", tag = "uplinks",
    responses((status = 200, description = "Status of each node", body = Envelope<UplinkStatus>)),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn uplink_status(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<UplinkStatus> {
    let responses = request_all(&api, &request::UplinkStatus).await?;
    let nodes: Vec<_> = responses
        .into_iter()
        .map(|(node, response)| match response {
            Some(status) => status,
            None => NodeUplinks {
                node,
                problem: Some("it does not respond".into()),
                ..NodeUplinks::default()
            },
        })
        .collect();
    Ok(Enveloped(UplinkStatus { count: nodes.len(), nodes }, Meta::default()))
}

/// Show a gateway's probe history
#[utoipa::path(
    get, path = "/api/v1/multiwan/gateways/{id}/sla", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID"), SlaQuery),
    responses((status = 200, description = "The history, from one node's memory", body = Envelope<GatewayHistory>), NotFound),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn gateway_sla(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<SlaQuery>,
) -> ApiResult<GatewayHistory> {
    history(&api, id, read).await
}

/// Show a gateway's state changes
#[utoipa::path(
    get, path = "/api/v1/multiwan/gateways/{id}/events", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    responses((status = 200, description = "The state changes, without probe samples", body = Envelope<GatewayHistory>), NotFound),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn gateway_events(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<GatewayHistory> {
    let Enveloped(all, meta) =
        history(&api, id, Read { level: read.level, query: SlaQuery::default() }).await?;
    Ok(Enveloped(GatewayHistory { samples: Vec::new(), ..all }, meta))
}

/// Probe a gateway now
#[utoipa::path(
    post, path = "/api/v1/multiwan/gateways/{id}/probe-now", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    responses((status = 200, description = "The gateway, including the probe's result", body = Envelope<UplinkGateway>), NotFound),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn probe_gateway(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<UplinkGateway> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let config = GATEWAYS.items.one(&state, &id)?;
    let health = query_active(&api, request::UplinkProbe { id: id.clone() }).await?;
    Ok(Enveloped(UplinkGateway { id, config, health }, meta_of_running(&state)))
}

/// Show the active gateways of a group
#[utoipa::path(
    get, path = "/api/v1/multiwan/groups/{id}/active", tag = "uplinks",
    params(("id" = String, Path, description = "Object ID")),
    responses((status = 200, description = "The gateway IDs", body = Envelope<ActiveGateways>), NotFound),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn active_gateways(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<NoQuery>,
) -> ApiResult<ActiveGateways> {
    GROUPS.items.one(&*api.read(read.level).await?, &id)?;
    let NodeUplinks { node, mut groups, .. } = query_active(&api, request::UplinkStatus).await?;
    Ok(Enveloped(
        ActiveGateways { node, gateways: groups.remove(&id).unwrap_or_default() },
        Meta::default(),
    ))
}

/// List flows with their uplinks
#[utoipa::path(
    get, path = "/api/v1/multiwan/flows", tag = "uplinks",
    responses((status = 200, description = "Flows of all active nodes", body = Envelope<UplinkFlowList>)),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn uplink_flows(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<UplinkFlowList> {
    flows(&api, None).await
}

/// Preview which flows new policies would move
///
/// Nothing is changed.
#[utoipa::path(
    post, path = "/api/v1/multiwan/preview", tag = "uplinks",
    request_body = PreviewRequest,
    responses((status = 200, description = "The affected flows, with their current and future uplinks", body = Envelope<UplinkFlowList>),
        (status = 422, description = "The policies are invalid", body = ErrorBody)),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn preview_uplinks(
    State(api): State<Arc<Api>>,
    Body(request): Body<PreviewRequest>,
) -> ApiResult<UplinkFlowList> {
    let now = running(&*api.read(ReadLevel::Linearizable).await?).config.uplinks.clone();
    let uplinks = UplinksConfig { policies: request.policies.clone(), ..now };
    api::types::Configuration::check(&serde_json::json!({ "uplinks": uplinks }))
        .map_err(|errors| ApiError::Invalid { errors })?;
    flows(&api, Some(request)).await
}

pub(crate) fn routes() -> Routes {
    let live = routes![
        uplink_status,
        gateway_sla,
        gateway_events,
        probe_gateway,
        active_gateways,
        uplink_flows,
        preview_uplinks
    ];
    kinds::routes().merge(parts::routes()).merge(live).merge(actions::routes())
}
