//! Several ways out: how the gateways are, and which way flows take.

pub mod kinds;
pub mod parts;

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::services::ask_all;
use api::types::config::UplinksConfig;
use api::types::uplinks::{
    ActiveGateways, GatewayHistory, NodeUplinks, PreviewRequest, SlaQuery, UplinkFlowList,
    UplinkGateway, UplinkStatus,
};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use futures::future::join_all;
use gateway::peer::{AboutUplinks, Request};
use gateway::settings::running;
use kinds::{GATEWAYS, GROUPS};
use management::caller::Meta;
use management::config::meta_of_running;
use management::service::Api;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use utoipa::IntoResponses;

/// How long a node may take to probe, or to go through its flows.
const SLOW: Duration = Duration::from_secs(12);

/// No such item
#[derive(IntoResponses)]
#[response(status = 404)]
#[expect(dead_code, reason = "only describes answers")]
struct Unknown(ErrorBody);

/// Asks the node whose word counts: the owner of the first redundancy group.
async fn seen<T: DeserializeOwned>(api: &Api, about: AboutUplinks) -> Result<T, ApiError> {
    let local = &api.member()?.local;
    let owner = local.store.state().groups().find_map(|group| group.owner).unwrap_or(local.me);
    let within =
        if matches!(about, AboutUplinks::Probe(_)) { SLOW } else { Duration::from_secs(1) };
    local.ask(owner, &Request::Uplinks { about }, within).await.map_err(ApiError::conflict)
}

async fn history(api: &Api, id: String, read: Read<SlaQuery>) -> Answer<GatewayHistory> {
    GATEWAYS.items.one(&*api.read(read.level).await?, &id)?;
    Ok(Enveloped(seen(api, AboutUplinks::History(id, read.query.window)).await?, Meta::default()))
}

/// The flows of all owners.
async fn flows(api: &Api, preview: Option<PreviewRequest>) -> Answer<UplinkFlowList> {
    let local = &api.member()?.local;
    let owners: BTreeSet<_> =
        local.store.state().groups().filter_map(|group| group.owner).collect();
    let request = Request::Uplinks { about: AboutUplinks::Flows(preview) };
    let mut all = UplinkFlowList::default();
    for told in join_all(owners.into_iter().map(|node| local.ask(node, &request, SLOW))).await {
        let told = told.unwrap_or(UplinkFlowList { is_partial: true, ..UplinkFlowList::default() });
        all.is_partial |= told.is_partial;
        all.count += told.count;
        all.flows.extend(told.flows);
    }
    Ok(Enveloped(all, Meta::default()))
}

/// Show the uplinks of every data node
///
/// Each probes and chooses for itself.
#[utoipa::path(
    get, path = "/api/v1/multiwan/status", tag = "uplinks",
    responses((status = 200, description = "By node", body = Envelope<UplinkStatus>)),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn uplink_status(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<UplinkStatus> {
    let told = ask_all(&api, &Request::Uplinks { about: AboutUplinks::Status }).await?;
    let silent = |node| NodeUplinks {
        node,
        problem: Some("it does not answer".into()),
        ..NodeUplinks::default()
    };
    let nodes: Vec<_> =
        told.into_iter().map(|(node, told)| told.unwrap_or_else(|| silent(node))).collect();
    Ok(Enveloped(UplinkStatus { count: nodes.len(), nodes }, Meta::default()))
}

/// Show the probes of a gateway over time
#[utoipa::path(
    get, path = "/api/v1/multiwan/gateways/{id}/sla", tag = "uplinks",
    params(("id" = String, Path, description = "Its id"), SlaQuery),
    responses((status = 200, description = "From the memory of one node", body = Envelope<GatewayHistory>), Unknown),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn gateway_sla(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<SlaQuery>,
) -> Answer<GatewayHistory> {
    history(&api, id, read).await
}

/// Show when a gateway went down and came back
#[utoipa::path(
    get, path = "/api/v1/multiwan/gateways/{id}/events", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    responses((status = 200, description = "Without samples", body = Envelope<GatewayHistory>), Unknown),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn gateway_events(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<NoQuery>,
) -> Answer<GatewayHistory> {
    let Enveloped(all, meta) =
        history(&api, id, Read { level: read.level, query: SlaQuery::default() }).await?;
    Ok(Enveloped(GatewayHistory { samples: Vec::new(), ..all }, meta))
}

/// Probe a gateway now
#[utoipa::path(
    post, path = "/api/v1/multiwan/gateways/{id}/probe-now", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    responses((status = 200, description = "With that probe", body = Envelope<UplinkGateway>), Unknown),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn probe_gateway(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> Answer<UplinkGateway> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let config = GATEWAYS.items.one(&state, &id)?;
    let health = seen(&api, AboutUplinks::Probe(id.clone())).await?;
    Ok(Enveloped(UplinkGateway { id, config, health }, meta_of_running(&state)))
}

/// Show which gateways carry the packets of a group
#[utoipa::path(
    get, path = "/api/v1/multiwan/groups/{id}/active", tag = "uplinks",
    params(("id" = String, Path, description = "Its id")),
    responses((status = 200, description = "Their ids", body = Envelope<ActiveGateways>), Unknown),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn active_gateways(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    read: Read<NoQuery>,
) -> Answer<ActiveGateways> {
    GROUPS.items.one(&*api.read(read.level).await?, &id)?;
    let NodeUplinks { node, mut groups, .. } = seen(&api, AboutUplinks::Status).await?;
    Ok(Enveloped(
        ActiveGateways { node, gateways: groups.remove(&id).unwrap_or_default() },
        Meta::default(),
    ))
}

/// List flows with the uplinks that they take
#[utoipa::path(
    get, path = "/api/v1/multiwan/flows", tag = "uplinks",
    responses((status = 200, description = "Of all owners", body = Envelope<UplinkFlowList>)),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn uplink_flows(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<UplinkFlowList> {
    flows(&api, None).await
}

/// List the flows that other policies would move
///
/// Nothing is changed.
#[utoipa::path(
    post, path = "/api/v1/multiwan/preview", tag = "uplinks",
    request_body = PreviewRequest,
    responses((status = 200, description = "Each with its way now and then", body = Envelope<UplinkFlowList>),
        (status = 422, description = "What is wrong with the policies", body = ErrorBody)),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn preview_uplinks(
    State(api): State<Arc<Api>>,
    Body(request): Body<PreviewRequest>,
) -> Answer<UplinkFlowList> {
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
    kinds::routes().merge(parts::routes()).merge(live)
}
