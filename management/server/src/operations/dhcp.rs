//! DHCP server operations, modelled on AiFw's API: DHCP pools, reservations and leases.

mod leases;
mod options;
mod reservations;
pub mod service;
mod subnets;

pub use leases::{end_lease, list_leases};
pub use reservations::{
    create_reservation, delete_reservation, list_reservations, update_reservation,
};
pub use subnets::{create_subnet, delete_subnet, list_subnets, update_subnet};

use crate::http::extract::{ApiResult, Body, Enveloped, Message, NoQuery, Read};
use crate::http::router::App;
use crate::http::routes::{Routes, routes};
use crate::operations::cluster::status_of_all;
use crate::operations::config::amend;
use api::types::dhcp::{
    DhcpHaConfig, DhcpHaStatus, DhcpPoolStats, DhcpPoolStatsList, DhcpStatus, DhcpV4Config,
};
use api::types::{Envelope, ErrorBody, MessageAnswer, RaftState};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;
use context::clock;
use context::settings::{running, settings};
use management::auth::caller::{Caller, Meta};
use management::config::{Amendment, meta_of_running};
use management::monitoring::{metrics, telemetry};
use management::service::Api;
use model::{Group, GroupService, Pool, Revision, Session, SessionKind};
use serde::Serialize;
use std::sync::Arc;
use utoipa::IntoResponses;

/// HA mode to report: leases are replicated by Raft.
const MODE: &str = "raft";
/// Name prefixes of the metrics about leases.
const METRICS: [&str; 2] = ["tandem_sessions", "tandem_pool_"];

/// Error responses of a DHCP write.
#[derive(IntoResponses)]
#[expect(dead_code, reason = "only documents responses")]
enum WriteErrors {
    /// No such object
    #[response(status = 404)]
    NotFound(ErrorBody),
    /// The object already exists or is in use, or there are too many concurrent changes
    #[response(status = 409)]
    Conflict(ErrorBody),
    /// The version of the configuration or lease does not match `If-Match`
    #[response(status = 412)]
    Changed(ErrorBody),
    /// Validation failed, here or on a data node
    #[response(status = 422)]
    Invalid(ErrorBody),
}

/// Waits until this node has applied the revision in `meta`; returns the state.
pub(crate) async fn caught_up(api: &Api, meta: Meta) -> Result<Arc<raft_store::State>, ApiError> {
    let store = &api.member()?.context.store;
    let revision = meta.revision.unwrap_or(Revision(0));
    // If the store has stopped, the next request reports it.
    let _ = store.applied().wait_for(|at| *at >= revision).await;
    Ok(store.state())
}

/// Returns the pools that serve DHCP.
fn pools(state: &raft_store::State) -> impl Iterator<Item = &Pool> {
    state.pools().filter(|pool| pool.service == GroupService::Dhcp)
}

fn pool<'a>(state: &'a raft_store::State, id: &str) -> Result<&'a Pool, ApiError> {
    pools(state)
        .find(|pool| pool.name == id)
        .ok_or_else(|| ApiError::not_found(format!("DHCP pool {id}")))
}

/// Returns a pool's network as text, or its range if it has no network.
fn network(pool: &Pool) -> String {
    match pool.network() {
        Some(network) => network.to_string(),
        None => pool.range.to_string(),
    }
}

/// Returns whether a group serves DHCP.
fn serves(group: &Group) -> bool {
    group.services.contains(&GroupService::Dhcp)
}

fn stats(state: &raft_store::State, pool: &Pool) -> DhcpPoolStats {
    let usage = state.pool_usage(&pool.name).unwrap_or_default();
    let allocated = usage.total.saturating_sub(usage.free);
    let per_mille = u32::try_from(allocated * 1000 / usage.total.max(1)).unwrap_or(1000);
    DhcpPoolStats {
        id: pool.name.clone(),
        subnet: network(pool),
        total: usage.total,
        allocated,
        available: usage.free,
        utilization: f64::from(per_mille) / 10.0,
    }
}

/// Returns the high availability status of DHCP, which is that of the cluster.
async fn ha_status(api: &Api) -> Result<DhcpHaStatus, ApiError> {
    let cluster = status_of_all(api).await?;
    let me = &api.process.config.name;
    let reachable = cluster.nodes.iter().filter(|node| node.reachable).count();
    let is_leader =
        cluster.nodes.iter().any(|node| node.name == *me && node.raft_state == RaftState::Leader);
    let role = if is_leader { "leader" } else { "follower" };
    Ok(DhcpHaStatus {
        mode: MODE.to_owned(),
        role: role.to_owned(),
        peer_state: format!("{reachable}/{} reachable", cluster.nodes.len()),
        healthy: cluster.leader.is_some() && reachable == cluster.nodes.len(),
    })
}

/// Returns the value if all are equal.
fn common<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    if values.all(|other| other == first) { Some(first) } else { None }
}

/// Returns the settings common to all DHCP pools. `api_port` is this node's.
fn general(state: &raft_store::State, api_port: u16) -> DhcpV4Config {
    let lease_s = common(pools(state).map(|pool| pool.lease_s));
    let (log_level, log_format) = telemetry::lines();
    let plain = DhcpV4Config {
        enabled: Some(state.groups().any(serves)),
        interfaces: Some(Vec::new()),
        authoritative: Some(true),
        accept_relayed: Some(true),
        relay_rate_limit_burst: Some(0),
        relay_rate_limit_pps: Some(0.0),
        default_lease_time: lease_s,
        max_lease_time: lease_s,
        dns_servers: common(pools(state).map(|pool| pool.dns.clone())),
        log_level: Some(log_level.to_owned()),
        log_format: Some(log_format.to_owned()),
        api_port: Some(api_port),
        workers: Some(1),
        ..DhcpV4Config::default()
    };
    options::show_all(&settings(state).dhcp.options, plain)
}

/// Returns whether a session's client has a DHCPv4 lease.
fn has_lease(session: &Session) -> bool {
    matches!(session.kind, SessionKind::Dhcp(_)) && !session.waits_for_dhcp()
}

/// Returns whether a line of the Prometheus text is a sample or a comment of one of the [`METRICS`].
fn is_lease_metric(line: &str) -> bool {
    let name = line.trim_start_matches("# HELP ").trim_start_matches("# TYPE ");
    METRICS.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the amendment that sets one value of a pool.
fn set<T: Serialize>(pool: &str, key: &str, value: &T) -> Result<Amendment, ApiError> {
    Amendment::put(&["pools", pool, key], value)
}

/// Show the DHCP server status
#[utoipa::path(
    get, path = "/api/v1/dhcp/status", tag = "dhcp",
    responses((status = 200, description = "Counts and pools", body = Envelope<DhcpStatus>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn dhcp_status(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DhcpStatus> {
    let state = api.read(level).await?;
    let ha = ha_status(&api).await?;
    let is_enabled = !running(&state).config.dhcp.stopped && state.groups().any(serves);
    let all_have_owner =
        state.groups().filter(|group| serves(group)).all(|group| group.owner.is_some());
    let leases = state.sessions().filter(|session| has_lease(session)).count();
    let pool_stats: Vec<_> = pools(&state).map(|pool| stats(&state, pool)).collect();
    let status = DhcpStatus {
        running: is_enabled && all_have_owner,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        uptime: clock::now().since(api.process.started).as_secs(),
        total_subnets: pool_stats.len(),
        total_reservations: pools(&state).map(|pool| pool.reservations.len()).sum(),
        active_leases: u64::try_from(leases).unwrap_or(u64::MAX),
        ha,
        pool_stats,
    };
    Ok(Enveloped(status, Meta::at(state.applied())))
}

/// Show the DHCP high availability status
#[utoipa::path(
    get, path = "/api/v1/dhcp/ha/status", tag = "dhcp",
    responses((status = 200, description = "Status of the cluster that replicates the leases", body = Envelope<DhcpHaStatus>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn dhcp_ha_status(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<DhcpHaStatus> {
    Ok(Enveloped(ha_status(&api).await?, Meta::default()))
}

/// Show the nodes that replicate the leases
///
/// Membership is managed under `/api/v1/cluster`.
#[utoipa::path(
    get, path = "/api/v1/dhcp/ha/config", tag = "dhcp",
    responses((status = 200, description = "The members", body = Envelope<DhcpHaConfig>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn dhcp_ha_config(
    State(api): State<Arc<Api>>,
    _: Read<NoQuery>,
) -> ApiResult<DhcpHaConfig> {
    let node_id = api.process.config.name.clone();
    let state = api.member()?.context.store.state();
    let peers = state.nodes().map(|node| node.name.clone()).filter(|name| *name != node_id);
    let config = DhcpHaConfig { mode: MODE.to_owned(), peers: peers.collect(), node_id };
    Ok(Enveloped(config, Meta::default()))
}

/// Show DHCP pool utilization
#[utoipa::path(
    get, path = "/api/v1/dhcp/pool-stats", tag = "dhcp",
    responses((status = 200, description = "All DHCP pools", body = Envelope<DhcpPoolStatsList>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn dhcp_pool_stats(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DhcpPoolStatsList> {
    let state = api.read(level).await?;
    let pools: Vec<_> = pools(&state).map(|pool| stats(&state, pool)).collect();
    let list = DhcpPoolStatsList { count: pools.len(), pools };
    Ok(Enveloped(list, Meta::at(state.applied())))
}

/// Show DHCP metrics
///
/// The session and pool metrics of `/metrics`.
#[utoipa::path(
    get, path = "/api/v1/dhcp/metrics", tag = "dhcp",
    responses((status = 200, description = "Prometheus text format", body = String, content_type = "text/plain")),
    security(("jwt" = ["dhcp:read"])),
)]
pub(crate) async fn dhcp_metrics(State(app): State<App>, _: Read<NoQuery>) -> impl IntoResponse {
    let all = metrics::text(&app.api.process, &app.counters.counts());
    let lines = all.lines().filter(|line| is_lease_metric(line));
    let text: String = lines.flat_map(|line| [line, "\n"]).collect();
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], text)
}

/// Show the settings common to all DHCP pools
#[utoipa::path(
    get, path = "/api/v1/dhcp/v4/config", tag = "dhcp",
    responses((status = 200, description = "The settings", body = Envelope<DhcpV4Config>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn dhcp_config(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DhcpV4Config> {
    let state = api.read(level).await?;
    let config = general(&state, api.process.config.api_addr.port());
    Ok(Enveloped(config, meta_of_running(&state)))
}

/// Update the settings common to all DHCP pools
///
/// Each value is set on every pool. Omitted fields keep their values.
#[utoipa::path(
    put, path = "/api/v1/dhcp/v4/config", tag = "dhcp",
    request_body = DhcpV4Config,
    responses((status = 200, description = "The updated object", body = Envelope<DhcpV4Config>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn set_dhcp_config(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DhcpV4Config>,
) -> ApiResult<DhcpV4Config> {
    let api_port = api.process.config.api_addr.port();
    let plan = |state: &raft_store::State| {
        let now = general(state, api_port);
        request.check(&now).map_err(|errors| ApiError::Invalid { errors })?;
        let mut all = options::change_all(&settings(state).dhcp.options, &request)?;
        for pool in pools(state) {
            if let Some(lease_s) = &request.default_lease_time {
                all.push(set(&pool.name, "lease_s", lease_s)?);
            }
            if let Some(dns) = &request.dns_servers {
                all.push(set(&pool.name, "dns", dns)?);
            }
        }
        Ok(all)
    };
    let meta = amend(&api, "all DHCP pools", &caller, &plan).await?;
    let state = caught_up(&api, meta).await?;
    Ok(Enveloped(general(&state, api_port), meta))
}

/// Apply the DHCP configuration
///
/// Does nothing: every change takes effect before its response is sent.
#[utoipa::path(
    post, path = "/api/v1/dhcp/v4/apply", tag = "dhcp",
    responses((status = 200, description = "Nothing to apply", body = MessageAnswer)),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn apply_dhcp(State(api): State<Arc<Api>>) -> Result<Message, ApiError> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let text = "Nothing to apply: changes take effect immediately";
    Ok(Message(text, meta_of_running(&state)))
}

pub(crate) fn routes() -> Routes {
    let general = routes![
        dhcp_status,
        dhcp_ha_status,
        dhcp_ha_config,
        dhcp_pool_stats,
        dhcp_metrics,
        dhcp_config,
        set_dhcp_config,
        apply_dhcp,
    ];
    general
        .merge(subnets::routes())
        .merge(reservations::routes())
        .merge(leases::routes())
        .merge(service::routes())
}
