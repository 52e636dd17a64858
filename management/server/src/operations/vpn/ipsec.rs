//! IPsec tunnels.

use super::{NotFound, new_key};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::dhcp::caught_up;
use crate::operations::items::Items;
use crate::operations::services::request_all;
use api::ApiError;
use api::types::config::IpsecTunnelConfig;
use api::types::vpn::{IpsecFile, IpsecTunnel, IpsecTunnelList};
use api::types::{Deleted, Envelope};
use axum::extract::State;
use axum::http::StatusCode;
use context::peer::request;
use context::settings::running;
use management::auth::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::service::Api;
use model::Secret;
use std::collections::BTreeMap;
use std::sync::Arc;

const TUNNELS: Items<IpsecTunnelConfig> = Items {
    noun: "IPsec tunnel",
    at: &["vpn", "ipsec", "tunnels"],
    of: |all| &all.vpn.ipsec.tunnels,
};

/// Returns whether the node with this name is the active node of any group.
fn is_active(state: &raft_store::State, name: &str) -> bool {
    state.nodes().any(|n| n.name == name && state.groups().any(|g| g.owner == Some(n.id)))
}

/// Returns all tunnels, without their keys, with the status that the data nodes report.
async fn list_with_status(
    api: &Api,
    state: &raft_store::State,
) -> Result<Vec<IpsecTunnel>, ApiError> {
    let responses = request_all(api, &request::Ipsec).await?;
    let mut states: Vec<_> =
        responses.into_iter().filter_map(|(_, states)| states).flatten().collect();
    // The previous active node keeps its tunnels for a few seconds while fenced. The current one's reports are sorted
    // last, so that they replace the others in the map.
    states
        .sort_by_key(|(_, tunnel)| tunnel.node.as_ref().is_some_and(|node| is_active(state, node)));
    let mut states = BTreeMap::from_iter(states);
    let local_addr = running(state).config.vpn.address;
    let tunnels = TUNNELS.all(state).into_iter().map(|(id, config)| IpsecTunnel {
        state: states.remove(&id).unwrap_or_default(),
        config: IpsecTunnelConfig { preshared_key: None, ..config },
        id,
        local_addr,
    });
    Ok(tunnels.collect())
}

/// Returns a tunnel once the change in `meta` is applied locally.
async fn changed(api: &Api, id: &str, meta: Meta) -> ApiResult<IpsecTunnel> {
    let all = list_with_status(api, &*caught_up(api, meta).await?).await?;
    let one = all.into_iter().find(|one| one.id == id);
    Ok(Enveloped(one.ok_or_else(|| ApiError::not_found(format!("tunnel {id}")))?, meta))
}

/// List IPsec tunnels
#[utoipa::path(
    get, path = "/api/v1/vpn/ipsec", tag = "vpn",
    responses((status = 200, description = "All tunnels with their status", body = Envelope<IpsecTunnelList>)),
    security(("jwt" = ["vpn:read"])),
)]
pub async fn list_ipsec_tunnels(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<IpsecTunnelList> {
    let state = api.read(level).await?;
    let tunnels = list_with_status(&api, &state).await?;
    Ok(Enveloped(IpsecTunnelList { count: tunnels.len(), tunnels }, meta_of_running(&state)))
}

/// Create an IPsec tunnel
///
/// A preshared key is generated unless the body has one. The local endpoint is `vpn.address`.
#[utoipa::path(
    post, path = "/api/v1/vpn/ipsec", tag = "vpn",
    request_body = IpsecTunnelConfig,
    responses((status = 201, description = "The tunnel", body = Envelope<IpsecTunnel>), WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn create_ipsec_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(mut tunnel): Body<IpsecTunnelConfig>,
) -> Result<(StatusCode, Enveloped<IpsecTunnel>), ApiError> {
    if tunnel.preshared_key.is_none() {
        tunnel.preshared_key = Some(new_key(&api, &caller, "ipsec-key")?);
    }
    let (id, meta) = TUNNELS.add(&api, &tunnel, &caller).await?;
    Ok((StatusCode::CREATED, changed(&api, &id, meta).await?))
}

/// Replace an IPsec tunnel
///
/// The key is kept unless the body has one.
#[utoipa::path(
    put, path = "/api/v1/vpn/ipsec/{id}", tag = "vpn",
    params(("id" = String, Path, description = "Object ID")),
    request_body = IpsecTunnelConfig,
    responses((status = 200, description = "The updated object", body = Envelope<IpsecTunnel>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn update_ipsec_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(new): Body<IpsecTunnelConfig>,
) -> ApiResult<IpsecTunnel> {
    let edit = |tunnel: &mut IpsecTunnelConfig| {
        let preshared_key = new.preshared_key.clone().or(tunnel.preshared_key.take());
        *tunnel = IpsecTunnelConfig { preshared_key, ..new.clone() };
        Ok(())
    };
    let meta = TUNNELS.edit(&api, &id, &caller, &edit).await?;
    changed(&api, &id, meta).await
}

/// Delete an IPsec tunnel
#[utoipa::path(
    delete, path = "/api/v1/vpn/ipsec/{id}", tag = "vpn",
    params(("id" = String, Path, description = "Object ID")),
    responses((status = 200, description = "Deleted", body = Envelope<Deleted>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn delete_ipsec_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = TUNNELS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// Get the configuration file for an IPsec tunnel's remote end
///
/// It contains the key, so write permission is required.
#[utoipa::path(
    get, path = "/api/v1/vpn/ipsec/{id}/config", tag = "vpn",
    params(("id" = String, Path, description = "Object ID")),
    responses((status = 200, description = "The file", body = Envelope<IpsecFile>), NotFound),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn ipsec_file(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<IpsecFile> {
    let state = api.read(level).await?;
    let tunnel = TUNNELS.one(&state, &id)?;
    let own = running(&state).config.vpn.address;
    let own = own.ok_or_else(|| {
        ApiError::conflict("vpn.address is not set: it is the endpoint that the peer connects to")
    })?;
    let listed = |all: Vec<_>| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let [ours, theirs] = tunnel.networks(own).map(listed);
    let key = hex::encode(tunnel.preshared_key.as_ref().map_or("", Secret::expose));
    let peer = tunnel.remote_addr;
    let text = format!(
        "connections {{
  tandem-{id} {{
    version = 2
    remote_addrs = {own}
    dpd_delay = 10s
    keyingtries = 0
    mobike = no
    local {{
      auth = psk
      id = {peer}
    }}
    remote {{
      auth = psk
      id = {own}
    }}
    children {{
      tandem-{id} {{
        local_ts = {theirs}
        remote_ts = {ours}
        start_action = start
      }}
    }}
  }}
}}
secrets {{
  ike-tandem-{id} {{
    id = {own}
    secret = 0x{key}
  }}
}}
"
    );
    Ok(Enveloped(IpsecFile { swanctl: Secret::new(text) }, Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    routes![
        list_ipsec_tunnels,
        create_ipsec_tunnel,
        update_ipsec_tunnel,
        delete_ipsec_tunnel,
        ipsec_file
    ]
}
