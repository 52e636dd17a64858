//! L2TP tunnels.

use crate::http::extract::{ApiResult, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::auth::roles::check_customer_change;
use api::types::l2tp::{L2tpTunnel, L2tpTunnelList};
use api::types::{Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use context::settings::running;
use management::audit::{AuditEvent, Write};
use management::auth::caller::{Caller, Meta};
use management::scan;
use management::service::Api;
use management::subscribers::tunnels;
use model::l2tp::TunnelEnd;
use raft_store::{Command, EndTunnel, Tunnel};
use serde_json::json;
use std::sync::Arc;

/// Returns the newest tunnel with this ID. After a change of `l2tp.group`, the former group may briefly have another.
fn find(state: &raft_store::State, id: u16) -> Result<&Tunnel, ApiError> {
    let all = state.groups().filter_map(|group| state.tunnel(group.id, id));
    all.max_by_key(|tunnel| tunnel.since)
        .ok_or_else(|| ApiError::not_found(format!("L2TP tunnel {id}")))
}

/// Stores and audits the request to drain or close a tunnel.
async fn end(api: &Api, caller: &Caller, id: u16, how: TunnelEnd) -> ApiResult<L2tpTunnel> {
    check_customer_change(api, caller)?;
    let state = api.read(ReadLevel::Linearizable).await?;
    let tunnel = find(&state, id)?;
    let ending = Tunnel { end: tunnel.end.max(Some(how)), ..tunnel.clone() };
    let info = tunnels::tunnel(&state, &ending);
    let action = match how {
        TunnelEnd::Drain => "l2tp.drain",
        TunnelEnd::Close => "l2tp.close",
    };
    let audit = AuditEvent::new(action, format!("tunnel/{id}")).before(
        json!({ "lac": info.lac, "address": info.peer_address, "sessions": info.sessions }),
    );
    let write = Write::from(Command::EndTunnel(EndTunnel { group: tunnel.group, id, how }));
    let committed = api.commit(&caller.into(), write, audit).await?;
    Ok(Enveloped(info, Meta::at(committed.revision)))
}

/// List L2TP tunnels
#[utoipa::path(
    get, path = "/api/v1/l2tp/tunnels", tag = "subscribers",
    responses((status = 200, description = "All tunnels", body = Envelope<L2tpTunnelList>)),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn list_l2tp_tunnels(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<L2tpTunnelList> {
    let state = api.read(level).await?;
    let meta = Meta::at(state.applied());
    let address = running(&state).config.l2tp.address;
    let tunnels =
        scan(move || Vec::from_iter(state.tunnels().map(|tunnel| tunnels::tunnel(&state, tunnel))))
            .await?;
    Ok(Enveloped(L2tpTunnelList { address, count: tunnels.len(), tunnels }, meta))
}

/// Show an L2TP tunnel
///
/// `GET /api/v1/subscribers?search=l2tp.ID` lists its sessions.
#[utoipa::path(
    get, path = "/api/v1/l2tp/tunnels/{id}", tag = "subscribers",
    params(("id" = u16, Path, description = "Local tunnel ID")),
    responses(
        (status = 200, description = "The tunnel", body = Envelope<L2tpTunnel>),
        (status = 404, description = "No such tunnel", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:read"])),
)]
pub async fn show_l2tp_tunnel(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<u16>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<L2tpTunnel> {
    let state = api.read(level).await?;
    Ok(Enveloped(tunnels::tunnel(&state, find(&state, id)?), Meta::at(state.applied())))
}

/// Drain an L2TP tunnel
///
/// It refuses new calls, and closes after the last one. This cannot be undone, but the LAC may open another tunnel.
#[utoipa::path(
    post, path = "/api/v1/l2tp/tunnels/{id}/drain", tag = "subscribers",
    params(("id" = u16, Path, description = "Local tunnel ID")),
    responses(
        (status = 200, description = "The request is stored, and the active node carries it out", body = Envelope<L2tpTunnel>),
        (status = 404, description = "No such tunnel", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn drain_l2tp_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<u16>,
) -> ApiResult<L2tpTunnel> {
    end(&api, &caller, id, TunnelEnd::Drain).await
}

/// Close an L2TP tunnel
///
/// Disconnects all its subscribers. The LAC may open another tunnel.
#[utoipa::path(
    post, path = "/api/v1/l2tp/tunnels/{id}/close", tag = "subscribers",
    params(("id" = u16, Path, description = "Local tunnel ID")),
    responses(
        (status = 200, description = "The request is stored, and the active node carries it out", body = Envelope<L2tpTunnel>),
        (status = 404, description = "No such tunnel", body = ErrorBody),
    ),
    security(("jwt" = ["subscribers:write"])),
)]
pub async fn close_l2tp_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<u16>,
) -> ApiResult<L2tpTunnel> {
    end(&api, &caller, id, TunnelEnd::Close).await
}

pub(crate) fn routes() -> Routes {
    routes![list_l2tp_tunnels, show_l2tp_tunnel, drain_l2tp_tunnel, close_l2tp_tunnel]
}
