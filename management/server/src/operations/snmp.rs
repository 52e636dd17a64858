//! SNMP: snmpd on every data node.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::services::request_all;
use api::types::Envelope;
use api::types::config::SnmpConfig;
use api::types::problem::HealthCheck;
use api::types::snmp::{SnmpAgent, SnmpStatus};
use axum::extract::State;
use context::peer::request;
use context::settings::running;
use management::config::meta_of_running;
use management::service::Api;
use services::snmpd;
use std::net::SocketAddr;
use std::sync::Arc;

/// Show the SNMP agents
///
/// For every data node: the address to poll, the SNMPv3 engine ID, and whether its agent works.
#[utoipa::path(
    get, path = "/api/v1/snmp/status", tag = "system",
    responses((status = 200, description = "Status of each agent", body = Envelope<SnmpStatus>)),
    security(("jwt" = ["settings:read"])),
)]
pub async fn snmp_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<SnmpStatus> {
    let state = api.read(level).await?;
    let responses = request_all(&api, &request::Services).await?;
    let problems = api.member()?.context.health.cluster_problems().unwrap_or_default();
    let mut agents = Vec::new();
    for (name, services) in responses {
        let Some(node) = state.nodes().find(|node| node.name == name) else { continue };
        let own_problems = problems
            .iter()
            .filter(|one| one.check == HealthCheck::Snmp && one.node.as_ref() == Some(&name))
            .map(|one| one.cause.clone())
            .collect();
        agents.push(SnmpAgent {
            address: SocketAddr::new(node.raft_addr.ip(), SnmpConfig::PORT),
            engine_id: hex::encode(snmpd::engine_id(&state, node.id)),
            service: services.into_iter().flatten().find(|one| one.name == snmpd::SNMP.name),
            problems: own_problems,
            node: name,
        });
    }
    let settings = running(&state);
    let status = SnmpStatus {
        enabled: settings.config.snmp.enabled,
        mib: snmpd::mib_root(&settings.config.snmp).to_string(),
        agents,
    };
    Ok(Enveloped(status, meta_of_running(&state)))
}

pub(crate) fn routes() -> Routes {
    routes![snmp_status]
}
