//! The time of the cluster.

use crate::http::extract::{Answer, Enveloped, NoQuery, Read};
use crate::http::routes::{Routes, routes};
use api::ApiError;
use api::types::clock::ClockInfo;
use api::types::{Envelope, ErrorBody};
use axum::extract::State;
use gateway::cluster::time::{self, Plan};
use management::audit::{Act, Write};
use management::caller::{Caller, Meta};
use management::service::Api;
use serde_json::json;
use std::sync::Arc;

/// The cluster's time
///
/// And how far the clocks of the members are from it.
#[utoipa::path(
    get, path = "/api/v1/cluster/clock", tag = "cluster",
    responses((status = 200, description = "Time and clocks", body = Envelope<ClockInfo>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn show_clock(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> Answer<ClockInfo> {
    let clock = time::look(&api.member()?.local).await;
    Ok(Enveloped(clock, Meta::default()))
}

/// Put the cluster's time right
///
/// Brings it to the clocks of the members, which have to agree. No lease ends early by it: a time that is ahead runs at half its speed
/// until the clocks have caught up; one that is behind steps forward, and leases that were given before last as much longer.
#[utoipa::path(
    post, path = "/api/v1/cluster/clock", tag = "cluster",
    responses(
        (status = 200, description = "It is being put right", body = Envelope<ClockInfo>),
        (status = 409, description = "The clocks of most members do not agree", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn set_clock(caller: Caller, State(api): State<Arc<Api>>) -> Answer<ClockInfo> {
    let local = &api.member()?.local;
    let clock = time::look(local).await;
    let Some(offset_s) = clock.offset_s else {
        return Err(ApiError::conflict(
            "the clocks of most members do not agree, or too few answer: `bngctl cluster clock` shows them. Set them first, best by NTP",
        ));
    };
    let plan = Plan { asked: true, ..Plan::of(&local.store.state()) };
    let act = Act::new("cluster.clock", "cluster/clock").before(json!({ "offset_s": offset_s }));
    let write = Write { ops: vec![plan.op()], ..Write::default() };
    let committed = api.commit(&(&caller).into(), write, act).await?;
    Ok(Enveloped(ClockInfo { is_being_set: true, ..clock }, Meta::at(committed.revision)))
}

pub(crate) fn routes() -> Routes {
    routes![show_clock, set_clock]
}
