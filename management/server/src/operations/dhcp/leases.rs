//! DHCP leases.

use super::WriteErrors;
use crate::http::extract::{ApiResult, Enveloped, PathArg, Read, check_limit};
use crate::http::routes::{Routes, routes};
use crate::operations::network::page;
use crate::operations::subscribers::end_session;
use api::types::dhcp::{DhcpLease, DhcpLeaseList};
use api::types::network::PageQuery;
use api::types::{Deleted, Envelope};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use management::auth::caller::{Caller, Meta};
use management::service::Api;
use model::{DhcpClient, DownReason, Session, SessionKind, octets_text};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Converts a session to API form; `None` if it has no DHCPv4 lease.
fn lease(state: &raft_store::State, session: &Session) -> Option<DhcpLease> {
    let SessionKind::Dhcp(dhcp) = &session.kind else { return None };
    if session.waits_for_dhcp() {
        return None;
    }
    let pool = state.pool(&session.pool);
    let reservation = pool.and_then(|pool| pool.reservations.get(&session.address));
    let hostname = if dhcp.hostname.is_empty() {
        reservation.map(|reservation| reservation.hostname.clone()).unwrap_or_default()
    } else {
        dhcp.hostname.clone()
    };
    // A kept lease has no running session.
    let status = if state.session(session.id).is_some() { "active" } else { "inactive" };
    let client = DhcpClient::of(session);
    Some(DhcpLease {
        session_id: session.id,
        ip_address: session.address,
        mac_address: session.attachment.mac,
        hostname,
        client_id: octets_text(&dhcp.client_id),
        state: status.to_owned(),
        lease_time: pool.map_or(0, |pool| pool.lease_s),
        starts: session.started_at.as_secs(),
        expires: dhcp.expires_at.as_secs(),
        subnet: session.pool.clone(),
        reserved: reservation.is_some()
            && !state.is_reserved_for_other(session.address, client.as_ref()),
    })
}

/// List leases
#[utoipa::path(
    get, path = "/api/v1/dhcp/v4/leases", tag = "dhcp", params(PageQuery),
    responses((status = 200, description = "A page of leases", body = Envelope<DhcpLeaseList>)),
    security(("jwt" = ["dhcp:read"])),
)]
pub async fn list_leases(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<PageQuery>,
) -> ApiResult<DhcpLeaseList> {
    check_limit(query.limit, PageQuery::LIMIT_MAX)?;
    let state = api.read(level).await?;
    let (mut leases, next) = page(&state, &query, |session| lease(&state, session));
    // Leases without a session are merged into the page, which is then cut to its limit again.
    let kept =
        state.kept_leases().filter(|kept| query.after.is_none_or(|after| kept.session.id > after));
    leases.extend(kept.filter_map(|kept| lease(&state, &kept.session)));
    leases.sort_by_key(|lease| lease.session_id);
    let has_more = next.is_some() || leases.len() > query.limit();
    leases.truncate(query.limit());
    let next = if has_more { leases.last().map(|last| last.session_id) } else { None };
    let list = DhcpLeaseList { count: leases.len(), leases, next };
    Ok(Enveloped(list, Meta::at(state.applied())))
}

/// Release a lease
///
/// Ends the session and drops its packets. The client notices at its next renewal.
#[utoipa::path(
    delete, path = "/api/v1/dhcp/v4/leases/{ip}", tag = "dhcp",
    params(("ip" = String, Path, description = "The leased address")),
    responses((status = 200, description = "Released", body = Envelope<Deleted>), WriteErrors),
    security(("jwt" = ["dhcp:write"])),
)]
pub async fn end_lease(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(ip): PathArg<Ipv4Addr>,
) -> ApiResult<Deleted> {
    let state = api.read(ReadLevel::Linearizable).await?;
    let session = state.running_or_kept_session(ip);
    let lease = session.filter(|session| DhcpClient::of(session).is_some());
    let id = lease.ok_or_else(|| ApiError::not_found(format!("lease {ip}")))?.id;
    let mut reason = DownReason::LeaseEnded;
    // During an upgrade, the other members may not know that reason yet.
    if !(raft_store::Command::Disconnect { session: id, reason }).fits_level(state.level()) {
        reason = DownReason::Expired;
    }
    let meta = end_session(&api, id, reason, &caller).await?;
    Ok(Enveloped(Deleted { id: ip.to_string() }, meta))
}

pub(super) fn routes() -> Routes {
    routes![list_leases, end_lease]
}
