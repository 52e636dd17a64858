//! WireGuard tunnels.

pub mod ipsec;
pub mod peers;

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{WriteErrors, amend};
use crate::operations::dhcp::caught_up;
use crate::operations::items::Items;
use crate::operations::services::request_all;
use api::ApiError;
use api::types::config::{TunnelConfig, wireguard_key};
use api::types::vpn::{Tunnel, TunnelList, TunnelStatus};
use api::types::{Deleted, Envelope, ErrorBody};
use axum::extract::State;
use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use context::peer::request;
use curve25519_dalek::MontgomeryPoint;
use curve25519_dalek::scalar::clamp_integer;
use management::auth::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::service::Api;
use model::Secret;
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::IntoResponses;

const TUNNELS: Items<TunnelConfig> =
    Items { noun: "WireGuard tunnel", at: &["vpn", "wireguard"], of: |all| &all.vpn.wireguard };

/// No such tunnel or peer
#[derive(IntoResponses)]
#[response(status = 404)]
#[expect(dead_code, reason = "only documents responses")]
struct NotFound(ErrorBody);

/// Generates a private key, which is stable across retries with the same `Idempotency-Key`.
fn new_key(api: &Api, caller: &Caller, label: &str) -> Result<Secret, ApiError> {
    Ok(Secret::new(STANDARD.encode(clamp_integer(api.secret_for(caller, label)?))))
}

/// Derives the public key from a private key. RFC 7748 §6.1.
fn public_key(private: Option<&Secret>) -> String {
    let private = private.and_then(|key| wireguard_key(key.expose()));
    private.map(|key| STANDARD.encode(MontgomeryPoint::mul_base_clamped(key).0)).unwrap_or_default()
}

/// Converts a tunnel to API form, without its private key and its peers.
fn to_info((id, tunnel): (String, TunnelConfig)) -> Tunnel {
    let public_key = public_key(tunnel.private_key.as_ref());
    let peer_count = tunnel.peers.len();
    let tunnel = TunnelConfig { private_key: None, peers: BTreeMap::new(), ..tunnel };
    Tunnel { id, public_key, tunnel, peer_count }
}

/// Returns a tunnel once the change in `meta` is applied locally.
async fn changed(api: &Api, id: String, meta: Meta) -> ApiResult<Tunnel> {
    let tunnel = TUNNELS.one(&*caught_up(api, meta).await?, &id)?;
    Ok(Enveloped(to_info((id, tunnel)), meta))
}

async fn switch(api: &Api, id: String, enabled: bool, caller: &Caller) -> ApiResult<Tunnel> {
    let edit = |tunnel: &mut TunnelConfig| {
        tunnel.enabled = enabled;
        Ok(())
    };
    let meta = TUNNELS.edit(api, &id, caller, &edit).await?;
    changed(api, id, meta).await
}

/// List WireGuard tunnels
#[utoipa::path(
    get, path = "/api/v1/vpn/wg", tag = "vpn",
    responses((status = 200, description = "The complete list", body = Envelope<TunnelList>)),
    security(("jwt" = ["vpn:read"])),
)]
pub async fn list_tunnels(
    State(api): State<Arc<Api>>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<TunnelList> {
    let state = api.read(level).await?;
    let tunnels: Vec<_> = TUNNELS.all(&state).into_iter().map(to_info).collect();
    Ok(Enveloped(TunnelList { count: tunnels.len(), tunnels }, meta_of_running(&state)))
}

/// Create a WireGuard tunnel
///
/// It gets the first free interface name, and a generated key unless the body has one. Peers connect to `vpn.address`.
#[utoipa::path(
    post, path = "/api/v1/vpn/wg", tag = "vpn",
    request_body = TunnelConfig,
    responses((status = 201, description = "The tunnel", body = Envelope<Tunnel>), WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn create_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Body(mut tunnel): Body<TunnelConfig>,
) -> Result<(StatusCode, Enveloped<Tunnel>), ApiError> {
    if tunnel.private_key.is_none() {
        tunnel.private_key = Some(new_key(&api, &caller, "tunnel-key")?);
    }
    let plan = |state: &raft_store::State| {
        let all = TUNNELS.all(state);
        // There is one more candidate than there are tunnels, so one name is always free.
        let free =
            (0..=all.len()).map(|n| format!("wg{n}")).find(|device| !all.contains_key(device));
        TUNNELS.put(&free.unwrap_or_default(), &tunnel)
    };
    let meta = amend(&api, "tunnel created", &caller, &plan).await?;
    // The commit does not return the name that it chose, but the listen port is unique too.
    let mut all = TUNNELS.all(&*caught_up(&api, meta).await?).into_iter();
    let created = all.find(|(_, created)| created.listen_port == tunnel.listen_port);
    let created = created
        .ok_or_else(|| ApiError::conflict("the tunnel was created, but deleted concurrently"))?;
    Ok((StatusCode::CREATED, Enveloped(to_info(created), meta)))
}

/// Show a WireGuard tunnel
#[utoipa::path(
    get, path = "/api/v1/vpn/wg/{id}", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    responses((status = 200, description = "The tunnel", body = Envelope<Tunnel>), NotFound),
    security(("jwt" = ["vpn:read"])),
)]
pub async fn show_tunnel(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<Tunnel> {
    let state = api.read(level).await?;
    let tunnel = TUNNELS.one(&state, &id)?;
    Ok(Enveloped(to_info((id, tunnel)), meta_of_running(&state)))
}

/// Replace a WireGuard tunnel
///
/// The peers are kept, and so is the key unless the body has one.
#[utoipa::path(
    put, path = "/api/v1/vpn/wg/{id}", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    request_body = TunnelConfig,
    responses((status = 200, description = "The updated object", body = Envelope<Tunnel>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn update_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(new): Body<TunnelConfig>,
) -> ApiResult<Tunnel> {
    if !new.peers.is_empty() {
        return Err(ApiError::invalid(
            "peers",
            "must be changed individually, under the tunnel's peers path",
        ));
    }
    let edit = |tunnel: &mut TunnelConfig| {
        let private_key = new.private_key.clone().or(tunnel.private_key.take());
        *tunnel =
            TunnelConfig { private_key, peers: std::mem::take(&mut tunnel.peers), ..new.clone() };
        Ok(())
    };
    let meta = TUNNELS.edit(&api, &id, &caller, &edit).await?;
    changed(&api, id, meta).await
}

/// Delete a WireGuard tunnel and its peers
#[utoipa::path(
    delete, path = "/api/v1/vpn/wg/{id}", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    responses((status = 200, description = "Deleted", body = Envelope<Deleted>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn delete_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Deleted> {
    let meta = TUNNELS.remove(&api, &id, &caller).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

/// Enable a WireGuard tunnel
#[utoipa::path(
    post, path = "/api/v1/vpn/wg/{id}/start", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    responses((status = 200, description = "The updated object", body = Envelope<Tunnel>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn start_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Tunnel> {
    switch(&api, id, true, &caller).await
}

/// Disable a WireGuard tunnel
#[utoipa::path(
    post, path = "/api/v1/vpn/wg/{id}/stop", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    responses((status = 200, description = "The updated object", body = Envelope<Tunnel>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn stop_tunnel(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
) -> ApiResult<Tunnel> {
    switch(&api, id, false, &caller).await
}

/// Show a WireGuard tunnel's active node and connected peers
#[utoipa::path(
    get, path = "/api/v1/vpn/wg/{id}/status", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    responses((status = 200, description = "Status from the active node", body = Envelope<TunnelStatus>), NotFound),
    security(("jwt" = ["vpn:read"])),
)]
pub async fn tunnel_status(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<TunnelStatus> {
    let state = api.read(level).await?;
    TUNNELS.one(&state, &id)?;
    let responses = request_all(&api, &request::Tunnel { name: id }).await?;
    let status = responses.into_iter().find_map(|(_, status)| status.flatten());
    Ok(Enveloped(status.unwrap_or_default(), Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    let tunnels = routes![
        list_tunnels,
        create_tunnel,
        show_tunnel,
        update_tunnel,
        delete_tunnel,
        start_tunnel,
        stop_tunnel,
        tunnel_status
    ];
    tunnels.merge(peers::routes()).merge(ipsec::routes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_public_key_matches_the_rfc_7748_example() {
        // RFC 7748 §6.1.
        let key = |digits| STANDARD.encode(hex::decode(digits).unwrap());
        let private = key("77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a");
        let public = key("8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a");
        assert_eq!(public_key(Some(&Secret::new(private))), public);
    }
}
