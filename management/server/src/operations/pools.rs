//! Address pools, plans, DHCP leases and address lookup.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, PathArg, Read, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::network::page;
use api::ApiError;
use api::types::address::{
    LeaseInfo, LeaseList, LookupPeriod, NatHolders, NatQuery, PoolInfo, PoolList,
};
use api::types::network::{CgnatPool, PageQuery};
use api::types::plan::{PlanInfo, PlanList};
use api::types::{Envelope, ErrorBody, zone};
use axum::extract::State;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::service::Api;
use model::{GroupService, Pool, Session, SessionKind};
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;

fn pool_info(state: &raft_store::State, pool: &Pool) -> PoolInfo {
    let usage = state.pool_usage(&pool.name).unwrap_or_default();
    let group = state.group(pool.group);
    let pppoe_default_order =
        if pool.options.has_pppoe { default_order(state, pool, GroupService::Pppoe) } else { None };
    PoolInfo {
        name: pool.name.clone(),
        group: group.map_or_else(|| pool.group.to_string(), |g| g.name.clone()),
        service: pool.service,
        range: pool.range.to_string(),
        extra_ranges: pool.options.extra_ranges.iter().map(ToString::to_string).collect(),
        prefix_len: pool.prefix_len,
        gateway: pool.gateway,
        dns: pool.dns.clone(),
        lease_s: pool.lease_s,
        rate_down: pool.rate.down_bps,
        rate_up: pool.rate.up_bps,
        total: usage.total,
        free: usage.free,
        sessions: usage.sessions,
        nat: cgnat_pool(state, pool),
        default_order: default_order(state, pool, pool.service),
        pppoe: pool.options.has_pppoe,
        pppoe_default_order,
        restricted: pool.options.is_restricted,
    }
}

/// Returns a pool's place, from 1, among the pools for subscribers for whom none is named or selected.
fn default_order(state: &raft_store::State, pool: &Pool, service: GroupService) -> Option<usize> {
    let mut defaults = state.pools_for((pool.group, service), None, Default::default());
    // A pool behind relay agents takes only the clients of those agents.
    defaults.retain(|other| !other.is_routed());
    let index = defaults.iter().position(|other| other.name == pool.name)?;
    Some(index + 1)
}

/// Returns a pool's CGNAT port block usage; `None` without NAT.
pub(crate) fn cgnat_pool(state: &raft_store::State, pool: &Pool) -> Option<CgnatPool> {
    let nat = pool.nat.as_ref()?;
    let usage = state.nat_usage(&pool.name)?;
    Some(CgnatPool {
        name: pool.name.clone(),
        public: nat.public.to_string(),
        ports_per_block: nat.ports_per_block,
        blocks: usage.blocks,
        used: usage.used,
        room_when_busy: nat.room_when_busy(),
    })
}

/// Returns a session's DHCPv4 lease, if it has one.
fn lease(state: &raft_store::State, session: &Session) -> Option<LeaseInfo> {
    let SessionKind::Dhcp(dhcp) = &session.kind else { return None };
    // A session that started over IPv6 has an IPv4 address reserved, but no lease yet.
    if session.waits_for_dhcp() {
        return None;
    }
    Some(LeaseInfo {
        id: session.id,
        ip_address: session.address,
        mac_address: session.attachment.mac,
        hostname: dhcp.hostname.clone(),
        expires_at: dhcp.expires_at.as_secs(),
        interface: session.line_name(),
        group: state.group_name(session.group),
        pool: session.pool.clone(),
    })
}

/// List address pools
///
/// Includes their utilization.
#[utoipa::path(
    get, path = "/api/v1/pools", tag = "subscribers",
    responses((status = 200, description = "All pools", body = Envelope<PoolList>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn list_pools(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<PoolList> {
    let state = api.read(level).await?;
    let pools: Vec<_> = state.pools().map(|pool| pool_info(&state, pool)).collect();
    Ok(Enveloped(PoolList { count: pools.len(), pools }, Meta::at(state.applied())))
}

/// Show an address pool
#[utoipa::path(
    get, path = "/api/v1/pools/{pool}", tag = "subscribers",
    params(("pool" = String, Path, description = "Name of the pool")),
    responses(
        (status = 200, description = "The pool", body = Envelope<PoolInfo>),
        (status = 404, description = "No such pool", body = ErrorBody),
    ),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn show_pool(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<PoolInfo> {
    let state = api.read(level).await?;
    let pool = state.pool(&name).ok_or_else(|| ApiError::not_found(format!("pool {name}")))?;
    Ok(Enveloped(pool_info(&state, pool), Meta::at(state.applied())))
}

/// List DHCP leases
#[utoipa::path(
    get, path = "/api/v1/leases", tag = "subscribers", params(PageQuery),
    responses((status = 200, description = "A page of leases", body = Envelope<LeaseList>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn list_leases(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<PageQuery>,
) -> ApiResult<LeaseList> {
    check_limit(query.limit, PageQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    let (leases, next) = page(&state, &query, |session| lease(&state, session));
    let list = LeaseList { count: leases.len(), leases, next };
    Ok(Enveloped(list, Meta::at(state.applied())))
}

/// List service plans
///
/// With the rates that their schedules give now. Plans are configured under `plans`.
#[utoipa::path(
    get, path = "/api/v1/plans", tag = "subscribers",
    responses((status = 200, description = "All plans", body = Envelope<PlanList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn list_plans(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<PlanList> {
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    Ok(Enveloped(management::scan(move || plans(&state)).await?, meta))
}

/// Returns all plans with the counts of their sessions.
fn plans(state: &raft_store::State) -> PlanList {
    let info = |plan: &model::Plan| PlanInfo {
        name: plan.name.clone(),
        rate_down: plan.down_bps,
        rate_up: plan.up_bps,
        sessions: 0,
        over_quota: 0,
        restricted: 0,
    };
    let mut plans: Vec<_> = state.plans().plans.iter().map(info).collect();
    for session in state.sessions() {
        let Some(name) = &session.effective.plan else { continue };
        // The state keeps the plans sorted by name.
        if let Ok(at) = plans.binary_search_by(|plan| plan.name.cmp(name)) {
            plans[at].sessions += 1;
            plans[at].over_quota += usize::from(session.marks.is_over_quota);
            plans[at].restricted += usize::from(session.effective.restriction.is_some());
        }
    }
    PlanList { count: plans.len(), plans }
}

/// Returns the seconds that a lookup asks for; `None` if it has no time.
fn period_of(query: &NatQuery, site_zone: &str) -> Result<Option<LookupPeriod>, ApiError> {
    let Some(text) = &query.at else { return Ok(None) };
    if let Ok(second) = text.trim().parse() {
        return Ok(Some(LookupPeriod::second(second)));
    }
    let zone = query.zone.as_deref().unwrap_or(site_zone);
    if !zone::is_zone(zone) {
        return Err(ApiError::invalid("zone", "is not a time zone such as Europe/Berlin"));
    }
    let period =
        zone::parse_period(text, zone).map_err(|why| ApiError::invalid("at", why.to_string()))?;
    Ok(Some(LookupPeriod { first: period.start.as_secs(), last: (period.end.0 - 1) / 1000 }))
}

/// Find who has or had an address
///
/// For any IPv4 or IPv6 address, with or without CGNAT. With a time, the assignment log is searched for every holder in
/// that second, minute or day; without, only running and recently ended sessions. Each lookup is recorded in the audit log.
#[utoipa::path(
    get, path = "/api/v1/cgnat/holders/{address}", tag = "cgnat",
    params(("address" = String, Path, description = "IPv4 or IPv6 address"), NatQuery),
    responses(
        (status = 200, description = "Newest first", body = Envelope<NatHolders>),
        (status = 422, description = "The time is malformed, has no zone or is in the future", body = ErrorBody),
    ),
    security(("jwt" = ["nat:read"])),
)]
pub async fn find_nat_holder(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(address): PathArg<IpAddr>,
    Read { level, query }: Read<NatQuery>,
) -> ApiResult<NatHolders> {
    let state = api.read(level).await?;
    let period = period_of(&query, &context::settings::running(&state).config.system.timezone)?;
    let asked =
        context::peer::request::Assignments::new(address.to_canonical(), query.port, period);
    let found =
        management::subscribers::assignments::search(&api.member()?.context, state.clone(), asked)
            .await?;
    let after =
        json!({ "port": query.port, "at": asked.at, "last": asked.last, "found": found.count });
    let audit = AuditEvent::new("address.ask", format!("address/{address}")).after(after);
    if !api.journal()?.record_done(&(&caller).into(), audit).await {
        tracing::warn!(by = caller.username, %address, port = query.port, "failed to audit a CGNAT address lookup");
    }
    Ok(Enveloped(found, Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    routes![list_pools, show_pool, list_leases, list_plans, find_nat_holder]
}
