//! Routing tables, and actions on the uplinks as a whole.

use super::kinds::POLICIES;
use super::uplink_status;
use crate::http::extract::{ApiResult, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use api::types::uplinks::{Migrated, RoutingTables, UplinkStatus};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::peer::request;
use context::settings::running;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::service::Api;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Number of values of an instance's `fib_number`.
pub(crate) const FIBS: u32 = 65_536;
const MIGRATE_TIMEOUT: Duration = Duration::from_secs(10);

/// List the routing tables in use
#[utoipa::path(
    get, path = "/api/v1/multiwan/fibs", tag = "uplinks",
    responses(
        (status = 200, description = "Done", body = Envelope<RoutingTables>),
    ),
    security(("jwt" = ["multiwan:read"])),
)]
pub async fn list_fibs(
    State(api): State<Arc<Api>>,
    read: Read<NoQuery>,
) -> ApiResult<RoutingTables> {
    let state = api.read(read.level).await?;
    let used = running(&state)
        .config
        .uplinks
        .instances
        .values()
        .map(|one| one.fib_number)
        .chain([0])
        .collect();
    Ok(Enveloped(RoutingTables { net_fibs: FIBS, used }, meta_of_running(&state)))
}

/// Confirm that the uplinks are configured in every kernel
///
/// Changes take effect when they are saved. This reports a data node on which they have not.
#[utoipa::path(
    post, path = "/api/v1/multiwan/apply", tag = "uplinks",
    responses(
        (status = 200, description = "Done", body = Envelope<UplinkStatus>),
        (status = 409, description = "A data node has a problem", body = ErrorBody),
    ),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn apply_uplinks(api: State<Arc<Api>>) -> ApiResult<UplinkStatus> {
    let status =
        uplink_status(api, Read { level: ReadLevel::default(), query: NoQuery {} }).await?;
    for node in &status.0.nodes {
        if let Some(why) = &node.problem {
            return Err(ApiError::conflict(format!("node {}: {why}", node.node)));
        }
    }
    Ok(status)
}

/// Restart the flows that a policy routes
///
/// A flow follows a new route at once, but keeps its NAT address. This makes the active nodes forget all flows of the subscribers concerned, so that the address is chosen again.
#[utoipa::path(
    post, path = "/api/v1/multiwan/flows/{label}/migrate", tag = "uplinks",
    params(("label" = String, Path, description = "The policy's ID")),
    responses(
        (status = 200, description = "Done", body = Envelope<Migrated>),
        (status = 404, description = "No such object", body = ErrorBody),
        (status = 409, description = "An active node does not respond, or has too many flows", body = ErrorBody),
    ),
    security(("jwt" = ["multiwan:write"])),
)]
pub async fn migrate_flows(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(policy): PathArg<String>,
) -> ApiResult<Migrated> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let context = &api.member()?.context;
    POLICIES.items.one(&state, &policy)?;
    let audit = AuditEvent::new("uplinks.migrate", format!("policy/{policy}"));
    let active: BTreeSet<_> = state.groups().filter_map(|group| group.owner).collect();
    let request = request::UplinkMigrate { policy };
    let work = async {
        let mut killed = 0;
        for node in active {
            killed += context
                .request(node, &request, MIGRATE_TIMEOUT)
                .await
                .map_err(|error| ApiError::conflict(error.to_string()))?;
        }
        Ok(Migrated { killed })
    };
    Ok(Enveloped(api.audited(&(&caller).into(), audit, Value::Null, work).await?, Meta::default()))
}

pub(super) fn routes() -> Routes {
    routes![list_fibs, apply_uplinks, migrate_flows]
}
