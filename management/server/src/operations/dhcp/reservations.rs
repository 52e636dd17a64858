//! DHCP reservations.

use super::{WriteErrors, caught_up, pool, pools};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::amend;
use api::ApiError;
use api::types::config::ReservationConfig;
use api::types::dhcp::{DhcpReservation, DhcpReservationList, DhcpReservationRequest};
use api::types::{Deleted, Envelope};
use axum::extract::State;
use axum::http::StatusCode;
use management::auth::caller::Caller;
use management::config::{Amendment, meta_of_running};
use management::service::Api;
use model::{DhcpClient, Pool, Reservation, ReservationKey, octets_text};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Converts a reservation to API form.
fn reservation(
    state: &raft_store::State,
    pool: &Pool,
    address: Ipv4Addr,
    reservation: &Reservation,
) -> DhcpReservation {
    let status = match state.session_by_address(address) {
        None => "free",
        Some(holder) => {
            let client = DhcpClient::of(holder);
            // A client that had the address before it was reserved keeps it until its next renewal.
            if state.is_reserved_for_other(address, client.as_ref()) { "held" } else { "leased" }
        }
    };
    let mut mac_address = None;
    let mut client_id = None;
    let mut circuit_id = None;
    match &reservation.client {
        ReservationKey::Mac(mac) => mac_address = Some(mac.to_string()),
        ReservationKey::ClientId(id) => client_id = Some(octets_text(id)),
        ReservationKey::CircuitId(id) => circuit_id = Some(octets_text(id)),
    }
    DhcpReservation {
        id: address.to_string(),
        subnet_id: pool.name.clone(),
        ip_address: address,
        mac_address,
        client_id,
        circuit_id,
        hostname: reservation.hostname.clone(),
        description: reservation.description.clone(),
        state: status.to_owned(),
    }
}

fn reservation_at(
    state: &raft_store::State,
    address: Ipv4Addr,
) -> Result<DhcpReservation, ApiError> {
    for pool in pools(state) {
        if let Some(stored) = pool.reservations.get(&address) {
            return Ok(reservation(state, pool, address, stored));
        }
    }
    Err(ApiError::not_found(format!("reservation {address}")))
}

/// Returns the pool that has a reservation of this address.
fn reserving_pool(state: &raft_store::State, address: Ipv4Addr) -> Option<&Pool> {
    pools(state).find(|pool| pool.reservations.contains_key(&address))
}

/// Returns the pool for a reservation whose request names none.
fn pool_for(state: &raft_store::State, address: Ipv4Addr) -> Result<&Pool, ApiError> {
    // The range decides first, because several pools can share a network.
    if let Some(pool) = pools(state).find(|pool| pool.contains(address)) {
        return Ok(pool);
    }
    pools(state)
        .find(|pool| pool.network().is_some_and(|network| network.contains(address)))
        .ok_or_else(|| ApiError::invalid("ip_address", "is not in the network of any DHCP pool"))
}

fn reservation_keys<'a>(pool: &'a str, address: &'a str) -> [&'a str; 4] {
    ["pools", pool, "reservations", address]
}

/// Returns the amendments that create or update a reservation.
fn reservation_change(
    state: &raft_store::State,
    id: Option<Ipv4Addr>,
    request: &DhcpReservationRequest,
) -> Result<Vec<Amendment>, ApiError> {
    let address = request.ip_address;
    let target_pool = match &request.subnet_id {
        Some(name) => pool(state, name)?,
        None => pool_for(state, address)?,
    };
    let mut all = Vec::new();
    if let Some(old) = id {
        let Some(old_pool) = reserving_pool(state, old) else {
            return Err(ApiError::not_found(format!("reservation {old}")));
        };
        let is_moved = old != address || old_pool.name != target_pool.name;
        if is_moved {
            all.push(Amendment::remove(&reservation_keys(&old_pool.name, &old.to_string())));
        }
    }
    if id != Some(address) && reserving_pool(state, address).is_some() {
        return Err(ApiError::conflict(format!("{address} is already reserved")));
    }
    let config = ReservationConfig {
        mac: request.mac_address.map(|mac| mac.to_string()),
        client_id: request.client_id.clone(),
        circuit_id: request.circuit_id.clone(),
        hostname: request.hostname.clone(),
        description: request.description.clone(),
    };
    all.push(Amendment::put(&reservation_keys(&target_pool.name, &address.to_string()), &config)?);
    Ok(all)
}

/// Creates a reservation, or updates the one at address `id`.
async fn put_reservation(
    api: &Api,
    id: Option<Ipv4Addr>,
    request: &DhcpReservationRequest,
    caller: &Caller,
) -> ApiResult<DhcpReservation> {
    let address = request.ip_address;
    let plan = |state: &raft_store::State| reservation_change(state, id, request);
    let meta = amend(api, &format!("{address} reserved"), caller, &plan).await?;
    let state = caught_up(api, meta).await?;
    Ok(Enveloped(reservation_at(&state, address)?, meta))
}

/// List DHCP reservations
#[utoipa::path(
    get, path = "/api/v1/dhcp/v4/reservations", tag = "dhcp",
    responses((status = 200, description = "All reservations", body = Envelope<DhcpReservationList>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn list_reservations(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<DhcpReservationList> {
    let state = api.read(level).await?;
    let all = pools(&state).flat_map(|pool| pool.reservations.iter().map(move |r| (pool, r)));
    let infos = all.map(|(pool, (address, r))| reservation(&state, pool, *address, r));
    let reservations: Vec<_> = infos.collect();
    let list = DhcpReservationList { count: reservations.len(), reservations };
    Ok(Enveloped(list, meta_of_running(&state)))
}

/// Reserve an address for a client
///
/// Another client that holds the address keeps it until its next renewal, which is then rejected.
#[utoipa::path(
    post, path = "/api/v1/dhcp/v4/reservations", tag = "dhcp",
    request_body = DhcpReservationRequest,
    responses((status = 201, description = "The new reservation", body = Envelope<DhcpReservation>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn create_reservation(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(request): Body<DhcpReservationRequest>,
) -> Result<(StatusCode, Enveloped<DhcpReservation>), ApiError> {
    Ok((StatusCode::CREATED, put_reservation(&api, None, &request, &caller).await?))
}

/// Update a reservation
///
/// A different address moves the reservation and changes its ID.
#[utoipa::path(
    put, path = "/api/v1/dhcp/v4/reservations/{id}", tag = "dhcp",
    params(("id" = String, Path, description = "The reserved address")),
    request_body = DhcpReservationRequest,
    responses((status = 200, description = "The updated object", body = Envelope<DhcpReservation>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn update_reservation(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<Ipv4Addr>,
    Body(request): Body<DhcpReservationRequest>,
) -> ApiResult<DhcpReservation> {
    put_reservation(&api, Some(id), &request, &caller).await
}

/// Delete a reservation
///
/// An existing lease on the address is kept.
#[utoipa::path(
    delete, path = "/api/v1/dhcp/v4/reservations/{id}", tag = "dhcp",
    params(("id" = String, Path, description = "The reserved address")),
    responses((status = 200, description = "Deleted", body = Envelope<Deleted>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn delete_reservation(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<Ipv4Addr>,
) -> ApiResult<Deleted> {
    let plan = |state: &raft_store::State| {
        let target_pool = reservation_at(state, id)?.subnet_id;
        Ok(vec![Amendment::remove(&reservation_keys(&target_pool, &id.to_string()))])
    };
    let meta = amend(&api, &format!("{id} no longer reserved"), &caller, &plan).await?;
    Ok(Enveloped(Deleted { id: id.to_string() }, meta))
}

pub(super) fn routes() -> Routes {
    routes![list_reservations, create_reservation, update_reservation, delete_reservation]
}
