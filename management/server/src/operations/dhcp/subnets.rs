//! DHCP pools, which the API calls subnets.

use super::{WriteErrors, caught_up, network, options, pool, pools, serves, set};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::amend;
use api::ApiError;
use api::types::config::{DhcpConfig, NewPool, PoolConfig, PoolLayout, PoolServices, Typed};
use api::types::dhcp::{DhcpSubnet, DhcpSubnetList, DhcpSubnetRequest};
use api::types::{Deleted, Envelope};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::settings;
use management::auth::caller::Caller;
use management::config::{Amendment, meta_of_running};
use management::service::Api;
use model::{Ipv4Net, Pool};
use std::collections::BTreeMap;
use std::sync::Arc;

const LEASE_DEFAULT_S: u32 = 3600;

/// Returns the addresses of a pool's relay agents.
fn relays(pool: &Pool) -> Vec<String> {
    pool.relays.keys().map(ToString::to_string).collect()
}

/// Converts a pool to API form.
fn subnet(state: &raft_store::State, dhcp_config: &DhcpConfig, pool: &Pool) -> DhcpSubnet {
    let group = state.group(pool.group);
    let own = dhcp_config.pools.get(&pool.name).cloned().unwrap_or_default();
    let plain = DhcpSubnet {
        id: pool.name.clone(),
        network: network(pool),
        pool_start: pool.range.first,
        pool_end: pool.range.last,
        gateway: pool.gateway,
        dns_servers: pool.dns.clone(),
        lease_time: pool.lease_s,
        group: group.map_or_else(|| pool.group.to_string(), |group| group.name.clone()),
        enabled: group.is_some_and(serves),
        reservations: pool.reservations.len(),
        subnet_type: DhcpSubnetRequest::TYPE.to_owned(),
        max_lease_time: pool.lease_s,
        renewal_time: 0,
        rebinding_time: 0,
        domain_name: None,
        ntp_servers: Vec::new(),
        options: Vec::new(),
        description: dhcp_config.descriptions.get(&pool.name).cloned().unwrap_or_default(),
        trusted_relays: relays(pool),
    };
    options::show_pool(&own, &dhcp_config.options, pool, plain)
}

/// Returns the group for a new pool: the named one, or the only one that serves DHCP.
fn group_for(state: &raft_store::State, name: Option<&String>) -> Result<String, ApiError> {
    if let Some(name) = name {
        return Ok(name.clone());
    }
    let mut serving = state.groups().filter(|group| serves(group));
    match (serving.next(), serving.next()) {
        (Some(only), None) => Ok(only.name.clone()),
        (None, _) => Err(ApiError::invalid("group", "no group serves DHCP; specify a group")),
        (Some(_), Some(_)) => {
            Err(ApiError::invalid("group", "several groups serve DHCP; specify which one to use"))
        }
    }
}

/// Returns the amendment for a pool's description, if it needs one. An empty description removes the stored one.
fn description_change(
    descriptions: &BTreeMap<String, String>,
    name: &str,
    request: &DhcpSubnetRequest,
) -> Result<Option<Amendment>, ApiError> {
    let path = ["dhcp", "descriptions", name];
    Ok(match request.description.as_deref() {
        Some("") if descriptions.contains_key(name) => Some(Amendment::remove(&path)),
        None | Some("") => None,
        Some(description) => Some(Amendment::put(&path, &description)?),
    })
}

/// Returns the amendments that create or update a pool.
fn subnet_change(
    state: &raft_store::State,
    id: Option<&str>,
    name: &str,
    request: &DhcpSubnetRequest,
) -> Result<Vec<Amendment>, ApiError> {
    let subnet_net: Ipv4Net = request
        .network
        .parse()
        .map_err(|e: model::ParseNetError| ApiError::invalid("network", e.to_string()))?;
    let old = match id {
        Some(id) => Some(pool(state, id)?),
        None => None,
    };
    if old.is_none() && state.pool(name).is_some() {
        return Err(ApiError::conflict(format!("pool {name:?} already exists")));
    }
    let range = format!("{}-{}", request.pool_start, request.pool_end);
    if !subnet_net.contains(request.pool_start) || !subnet_net.contains(request.pool_end) {
        return Err(ApiError::invalid("pool_start", format!("{range} is not within {subnet_net}")));
    }
    let lease_s = request.lease_time.or(old.map(|old| old.lease_s)).unwrap_or(LEASE_DEFAULT_S);
    // An existing pool stays in its group unless the request names one.
    let group = if let Some(old) = old
        && request.group.is_none()
    {
        state.group(old.group).map(|group| group.name.clone()).unwrap_or_default()
    } else {
        group_for(state, request.group.as_ref())?
    };
    let served = state.group_by_name(&group).is_some_and(serves);
    let relays = old.map(relays).unwrap_or_default();
    request.check(lease_s, served, &relays).map_err(|errors| ApiError::Invalid { errors })?;
    let dhcp_config = settings(state).dhcp;
    let own = dhcp_config.pools.get(name).cloned().unwrap_or_default();
    let mut more = options::change_pool(&own, &dhcp_config.options, name, lease_s, request)?;
    if let Some(amendment) = description_change(&dhcp_config.descriptions, name, request)? {
        more.push(amendment);
    }
    let Some(old) = old else {
        let config = PoolConfig { lease_s, ..new_pool(state, group, subnet_net, request)? };
        more.push(Amendment::put(&["pools", name], &config)?);
        return Ok(more);
    };
    // Set individual values, to keep the settings that this API does not cover.
    let mut all = vec![
        set(name, "range", &range)?,
        set(name, "prefix_len", &subnet_net.prefix_len())?,
        set(name, "gateway", &request.gateway)?,
        set(name, "dns", request.dns_servers.as_ref().unwrap_or(&old.dns))?,
        set(name, "lease_s", &lease_s)?,
        set(name, "group", &group)?,
    ];
    all.append(&mut more);
    Ok(all)
}

/// Returns a new pool, which inherits from the group's default pools as with `bngctl pool add`.
fn new_pool(
    state: &raft_store::State,
    group: String,
    network: Ipv4Net,
    request: &DhcpSubnetRequest,
) -> Result<PoolConfig, ApiError> {
    let range = model::Ipv4Range { first: request.pool_start, last: request.pool_end };
    let layout = PoolLayout { range, prefix_len: network.prefix_len(), gateway: request.gateway };
    let mut new = NewPool::new(group, PoolServices::Dhcp, layout);
    // This API has no fields for IPv6 and CGNAT.
    new.ipv6 = Typed::Without;
    let existing = management::config::groups_and_pools(state);
    if existing.pools.values().all(|pool| pool.group != new.group || pool.nat.is_none()) {
        new.nat = Typed::Without;
    }
    let mut pool = new.build(&existing).map_err(|questions| {
        let reasons = Vec::from_iter(questions.into_iter().map(|question| question.why));
        ApiError::conflict(format!("{}: add the pool with `bngctl pool add`", reasons.join("; ")))
    })?;
    if let Some(servers) = &request.dns_servers {
        pool.dns = servers.iter().copied().map(Into::into).collect();
    }
    Ok(pool)
}

/// Creates a pool, or updates the pool `id`.
async fn put_subnet(
    api: &Api,
    id: Option<&str>,
    request: &DhcpSubnetRequest,
    caller: &Caller,
) -> ApiResult<DhcpSubnet> {
    let name = match id.or(request.name.as_deref()) {
        Some(name) => name.to_owned(),
        None => request.network.replace('/', "-"),
    };
    let plan = |state: &raft_store::State| subnet_change(state, id, &name, request);
    let meta = amend(api, &format!("DHCP pool {name}"), caller, &plan).await?;
    let state = caught_up(api, meta).await?;
    Ok(Enveloped(subnet(&state, &settings(&state).dhcp, pool(&state, &name)?), meta))
}

/// List DHCP pools
#[utoipa::path(
    get, path = "/api/v1/dhcp/v4/subnets", tag = "dhcp",
    responses((status = 200, description = "All DHCP pools", body = Envelope<DhcpSubnetList>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn list_subnets(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DhcpSubnetList> {
    let state = api.read(level).await?;
    let dhcp_config = settings(&state).dhcp;
    let subnets: Vec<_> = pools(&state).map(|pool| subnet(&state, &dhcp_config, pool)).collect();
    let list = DhcpSubnetList { count: subnets.len(), subnets };
    Ok(Enveloped(list, meta_of_running(&state)))
}

/// Create a DHCP pool
#[utoipa::path(
    post, path = "/api/v1/dhcp/v4/subnets", tag = "dhcp",
    request_body = DhcpSubnetRequest,
    responses((status = 201, description = "The new pool", body = Envelope<DhcpSubnet>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn create_subnet(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DhcpSubnetRequest>,
) -> Result<(StatusCode, Enveloped<DhcpSubnet>), ApiError> {
    Ok((StatusCode::CREATED, put_subnet(&api, None, &request, &caller).await?))
}

/// Update a DHCP pool
///
/// Existing sessions are kept. A range that would exclude one is rejected.
#[utoipa::path(
    put, path = "/api/v1/dhcp/v4/subnets/{id}", tag = "dhcp",
    params(("id" = String, Path, description = "Name of the pool")),
    request_body = DhcpSubnetRequest,
    responses((status = 200, description = "The updated object", body = Envelope<DhcpSubnet>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn update_subnet(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(request): Body<DhcpSubnetRequest>,
) -> ApiResult<DhcpSubnet> {
    put_subnet(&api, Some(&id), &request, &caller).await
}

/// Delete a DHCP pool
///
/// Fails while sessions use the pool.
#[utoipa::path(
    delete, path = "/api/v1/dhcp/v4/subnets/{id}", tag = "dhcp",
    params(("id" = String, Path, description = "Name of the pool")),
    responses((status = 200, description = "Deleted", body = Envelope<Deleted>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn delete_subnet(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let plan = |state: &raft_store::State| {
        let pool = pool(state, &id)?;
        if state.pool_usage(&id).is_some_and(|usage| usage.sessions > 0) {
            return Err(ApiError::conflict(format!("pool {id:?} has active sessions")));
        }
        let mut all = vec![Amendment::remove(&["pools", &pool.name])];
        let dhcp_config = settings(state).dhcp;
        if dhcp_config.pools.contains_key(&pool.name) {
            all.push(Amendment::remove(&["dhcp", "pools", &pool.name]));
        }
        if dhcp_config.descriptions.contains_key(&pool.name) {
            all.push(Amendment::remove(&["dhcp", "descriptions", &pool.name]));
        }
        Ok(all)
    };
    let meta = amend(&api, &format!("no DHCP pool {id}"), &caller, &plan).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

pub(super) fn routes() -> Routes {
    routes![list_subnets, create_subnet, update_subnet, delete_subnet]
}
