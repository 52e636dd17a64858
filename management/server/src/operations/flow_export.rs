//! Flow export.

use super::services::request_all;
use crate::http::extract::{ApiResult, Enveloped, NoQuery, Read};
use crate::http::routes::{Routes, routes};
use api::types::Envelope;
use api::types::flow_export::{FlowExportNode, FlowExportStatus};
use axum::extract::State;
use context::peer::request;
use context::settings::running;
use management::auth::caller::Meta;
use management::service::Api;
use std::sync::Arc;

/// Show the status of flow export
///
/// Reports each data node's samples, and what it has sent to each collector.
#[utoipa::path(
    get, path = "/api/v1/flow-export/status", tag = "system",
    responses((status = 200, description = "The counters of each node", body = Envelope<FlowExportStatus>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn show_flow_export_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<FlowExportStatus> {
    let state = api.read(level).await?;
    let config = running(&state).config.flow_export.clone();
    let sampling = if config.collectors.is_empty() { None } else { Some(config.sampling) };
    let nodes = request_all(&api, &request::FlowExport).await?.into_iter();
    let nodes = nodes.map(|(node, exporter)| FlowExportNode { node, exporter }).collect();
    Ok(Enveloped(FlowExportStatus { sampling, nodes }, Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    routes![show_flow_export_status]
}
