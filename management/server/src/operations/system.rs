//! Health, Prometheus metrics and version of this node.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, Read};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use api::types::{Envelope, Health, HealthStatus, Version};
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use context::clock;
use context::settings::running;
use management::auth::caller::Meta;
use management::monitoring::metrics;
use management::service::Api;
use std::sync::Arc;

/// Content type of OpenMetrics text, which ends with `# EOF`.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The older Prometheus text format.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
/// Warning of a node whose store has failed. It omits the reason, which may name files, as it needs no credential.
const STORE_FAILED: &str = "this node's store has failed: check the free space on its disk; `bngctl cluster status` shows the cause";

/// Show this node's health
///
/// Needs no credential. The status code is 200 whenever the daemon responds.
#[utoipa::path(
    get, path = "/api/v1/health", tag = "system",
    responses((status = 200, description = "The node's health", body = Envelope<Health>)),
)]
pub async fn health(State(api): State<Arc<Api>>) -> Enveloped<Health> {
    let process = &api.process;
    let uptime_s = clock::now().since(process.started).as_secs();
    let node = process.config.name.clone();
    let Some(member) = process.member.get() else {
        let initialised = process.belongs();
        let status = if initialised { HealthStatus::Degraded } else { HealthStatus::Uninitialised };
        let health = Health {
            status,
            node,
            initialised,
            out_of_service: process.phase.reason().is_some(),
            has_leader: false,
            uptime_s,
            sessions: 0,
            banner: String::new(),
            step: process.phase.step(),
            warnings: Vec::new(),
        };
        return Enveloped(health, Meta::default());
    };
    let state = member.context.store.state();
    let has_leader = member.context.store.has_leader();
    let is_eligible = member.context.eligibility.refusal().is_none();
    let healthy = has_leader && is_eligible && !process.phase.is_stopping();
    let mut warnings: Vec<String> = process.aifw_fault.borrow().iter().cloned().collect();
    if member.context.store.failure().is_some() {
        warnings.push(STORE_FAILED.to_owned());
    }
    let health = Health {
        status: if healthy { HealthStatus::Ok } else { HealthStatus::Degraded },
        node,
        initialised: true,
        out_of_service: false,
        has_leader,
        uptime_s,
        sessions: u64::try_from(state.sessions().len()).unwrap_or(u64::MAX),
        banner: running(&state).config.system.banner.clone(),
        step: process.phase.step(),
        warnings,
    };
    Enveloped(health, Meta::default())
}

/// Get this node's Prometheus metrics
///
/// Needs no credential.
#[utoipa::path(
    get, path = "/metrics", tag = "system",
    responses((
        status = 200, description = "Prometheus text format",
        body = String, content_type = "text/plain",
    )),
)]
pub(crate) async fn metrics(State(app): State<App>) -> Response {
    let text = metrics::text(&app.api.process, &app.counters.counts());
    let kind = if text.ends_with("# EOF\n") { OPEN_METRICS } else { PROMETHEUS };
    ([(header::CONTENT_TYPE, kind)], text).into_response()
}

/// Show this node's software versions
#[utoipa::path(
    get, path = "/api/v1/system/version", tag = "system",
    responses((status = 200, description = "Versions", body = Envelope<Version>)),
    security(("jwt" = ["dashboard:view"])),
)]
pub async fn version(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<Version> {
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let version = Version {
        product: "Tandem".into(),
        version: env!("CARGO_PKG_VERSION").into(),
        api: "v1".into(),
        node: api.process.config.name.clone(),
        kernel: kernel.trim().to_owned(),
    };
    Ok(Enveloped(version, Meta::default()))
}

pub(crate) fn routes() -> Routes {
    routes![version]
}

/// Returns the health and metrics routes, which need no credential.
pub(crate) fn open_routes() -> Routes {
    routes![health, metrics]
}
