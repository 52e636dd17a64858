//! Cluster time.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, Read};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::clock::ClockInfo;
use api::types::{Envelope, ErrorBody};
use axum::extract::State;
use failover::time::{self, Plan};
use management::audit::{AuditEvent, Write};
use management::auth::caller::{Caller, Meta};
use management::service::Api;
use serde_json::json;
use std::sync::Arc;

/// Show the cluster time
///
/// Also shows the offset of each member's clock.
#[utoipa::path(
    get, path = "/api/v1/cluster/clock", tag = "cluster",
    responses((status = 200, description = "Time and clocks", body = Envelope<ClockInfo>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn show_clock(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<ClockInfo> {
    let clock = time::status(&api.member()?.context).await;
    Ok(Enveloped(clock, Meta::default()))
}

/// Correct the cluster time
///
/// Aligns the cluster time with the members' clocks, which must agree. No lease expires early as a result. If the
/// cluster time is ahead, it runs at half speed until the clocks catch up. If it is behind, it steps forward and
/// existing leases are extended by the same amount.
#[utoipa::path(
    post, path = "/api/v1/cluster/clock", tag = "cluster",
    responses(
        (status = 200, description = "The correction has started", body = Envelope<ClockInfo>),
        (status = 409, description = "The clocks of most members do not agree", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn set_clock(caller: Caller, State(api): State<Arc<Api>>) -> ApiResult<ClockInfo> {
    let context = &api.member()?.context;
    let clock = time::status(context).await;
    let Some(offset_s) = clock.offset_s else {
        return Err(ApiError::conflict(
            "the clocks of most members do not agree, or too few members respond: see `bngctl cluster clock`. Synchronize them first, preferably with NTP",
        ));
    };
    let plan = Plan { requested: true, ..Plan::of(&context.store.state()) };
    let audit =
        AuditEvent::new("cluster.clock", "cluster/clock").before(json!({ "offset_s": offset_s }));
    let write = Write { ops: vec![plan.op()], ..Write::default() };
    let committed = api.commit(&(&caller).into(), write, audit).await?;
    Ok(Enveloped(ClockInfo { is_being_set: true, ..clock }, Meta::at(committed.revision)))
}

pub(crate) fn routes() -> Routes {
    routes![show_clock, set_clock]
}
