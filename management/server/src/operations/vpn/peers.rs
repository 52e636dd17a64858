//! WireGuard peers and their client configuration files.

use super::{NotFound, TUNNELS, new_key, public_key};
use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::WriteErrors;
use crate::operations::dhcp::caught_up;
use crate::operations::items::new_id;
use api::ApiError;
use api::types::config::{Network, PeerConfig, TunnelConfig};
use api::types::vpn::{FreeAddress, Peer, PeerFiles, PeerList};
use api::types::{Deleted, Envelope, ErrorBody};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::running;
use ipnet::IpNet;
use management::auth::caller::{Caller, Meta};
use management::config::meta_of_running;
use management::service::Api;
use model::Secret;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// Default persistent keepalive, which keeps a peer's NAT mapping open.
const KEEPALIVE_S: u16 = 25;

fn to_info((id, peer): (String, PeerConfig)) -> Peer {
    let has_preshared_key = peer.preshared_key.is_some();
    Peer {
        id,
        peer: PeerConfig { private_key: None, preshared_key: None, ..peer },
        has_preshared_key,
    }
}

fn unknown(peer: &str) -> ApiError {
    ApiError::not_found(format!("peer {peer}"))
}

fn one(state: &raft_store::State, id: &str, peer: &str) -> Result<Peer, ApiError> {
    TUNNELS.one(state, id)?.peers.remove_entry(peer).map(to_info).ok_or_else(|| unknown(peer))
}

/// Returns a peer once the change in `meta` is applied locally.
async fn changed(api: &Api, id: &str, peer: &str, meta: Meta) -> ApiResult<Peer> {
    Ok(Enveloped(one(&*caught_up(api, meta).await?, id, peer)?, meta))
}

fn free(tunnel: &TunnelConfig) -> Result<IpAddr, ApiError> {
    tunnel
        .free_address()
        .ok_or_else(|| ApiError::conflict(format!("{} has no free address", tunnel.address)))
}

/// Joins values with commas; `None` if there are none.
fn list<T: ToString>(all: impl IntoIterator<Item = T>) -> Option<String> {
    let all: Vec<_> = all.into_iter().map(|one| one.to_string()).collect();
    if all.is_empty() { None } else { Some(all.join(", ")) }
}

/// Returns a key as it is written in a configuration file.
fn key_text(key: &Secret) -> String {
    key.expose().trim().to_owned()
}

/// Renders the lines of one section of a configuration file. Keys without a value are left out.
fn section(lines: &[(&str, Option<String>)]) -> String {
    lines.iter().filter_map(|(key, value)| Some(format!("{key} = {}\n", value.as_ref()?))).collect()
}

/// Renders a peer's configuration file, which routes the networks `routed` through the tunnel. See wg-quick(8).
fn file(tunnel: &TunnelConfig, peer: &PeerConfig, endpoint: Ipv4Addr, routed: &[IpNet]) -> Secret {
    let own = match &peer.private_key {
        Some(key) => key_text(key),
        // The peer was created with only its public key.
        None => "THE PEER'S OWN".to_owned(),
    };
    let interface = section(&[
        ("PrivateKey", Some(own)),
        ("Address", list(peer.networks().take(1))),
        ("DNS", list(&tunnel.dns)),
        ("MTU", list(tunnel.mtu)),
    ]);
    let gateway = section(&[
        ("PublicKey", Some(public_key(tunnel.private_key.as_ref()))),
        ("PresharedKey", peer.preshared_key.as_ref().map(key_text)),
        ("Endpoint", Some(format!("{endpoint}:{}", tunnel.listen_port))),
        ("AllowedIPs", list(routed)),
        ("PersistentKeepalive", Some(peer.keepalive.unwrap_or(KEEPALIVE_S).to_string())),
    ]);
    Secret::new(format!("[Interface]\n{interface}\n[Peer]\n{gateway}"))
}

/// List the peers of a tunnel
#[utoipa::path(
    get, path = "/api/v1/vpn/wg/{id}/peers", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    responses((status = 200, description = "The complete list", body = Envelope<PeerList>), NotFound),
    security(("jwt" = ["vpn:read"])),
)]
pub async fn list_peers(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<PeerList> {
    let state = api.read(level).await?;
    let peers: Vec<_> = TUNNELS.one(&state, &id)?.peers.into_iter().map(to_info).collect();
    Ok(Enveloped(PeerList { count: peers.len(), peers }, meta_of_running(&state)))
}

/// Create a peer
///
/// Without `public_key`, a key pair is generated. Without `allowed_ips`, the peer gets the next free address.
#[utoipa::path(
    post, path = "/api/v1/vpn/wg/{id}/peers", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    request_body = PeerConfig,
    responses((status = 201, description = "The peer", body = Envelope<Peer>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn create_peer(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Body(mut new): Body<PeerConfig>,
) -> Result<(StatusCode, Enveloped<Peer>), ApiError> {
    if new.public_key.is_empty() {
        let private = match new.private_key.take() {
            Some(key) => key,
            None => new_key(&api, &caller, "peer-key")?,
        };
        new.public_key = public_key(Some(&private));
        new.private_key = Some(private);
    }
    let peer = new_id(&api, &caller, "peers")?;
    let edit = |tunnel: &mut TunnelConfig| {
        let mut new = new.clone();
        if new.allowed_ips.is_empty() {
            new.allowed_ips.push(IpNet::from(free(tunnel)?).into());
        }
        tunnel.peers.insert(peer.clone(), new);
        Ok(())
    };
    let meta = TUNNELS.edit(&api, &id, &caller, &edit).await?;
    Ok((StatusCode::CREATED, changed(&api, &id, &peer, meta).await?))
}

/// Show the next free peer address
#[utoipa::path(
    get, path = "/api/v1/vpn/wg/{id}/peers/next-ip", tag = "vpn",
    params(("id" = String, Path, description = "Interface name of the tunnel")),
    responses((status = 200, description = "The address", body = Envelope<FreeAddress>), NotFound, (status = 409, description = "No address is free", body = ErrorBody)),
    security(("jwt" = ["vpn:read"])),
)]
pub async fn free_peer_address(
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<FreeAddress> {
    let state = api.read(level).await?;
    Ok(Enveloped(
        FreeAddress { address: free(&TUNNELS.one(&state, &id)?)? },
        meta_of_running(&state),
    ))
}

/// Show a peer
#[utoipa::path(
    get, path = "/api/v1/vpn/wg/{id}/peers/{peer}", tag = "vpn",
    params(
        ("id" = String, Path, description = "Interface name of the tunnel"),
        ("peer" = String, Path, description = "ID of the peer"),
    ),
    responses((status = 200, description = "The peer", body = Envelope<Peer>), NotFound),
    security(("jwt" = ["vpn:read"])),
)]
pub async fn show_peer(
    State(api): State<Arc<Api>>,
    PathArg((id, peer)): PathArg<(String, String)>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<Peer> {
    let state = api.read(level).await?;
    Ok(Enveloped(one(&state, &id, &peer)?, meta_of_running(&state)))
}

/// Replace a peer
///
/// Omitted keys are kept; an empty `preshared_key` removes the preshared key.
#[utoipa::path(
    put, path = "/api/v1/vpn/wg/{id}/peers/{peer}", tag = "vpn",
    params(
        ("id" = String, Path, description = "Interface name of the tunnel"),
        ("peer" = String, Path, description = "ID of the peer"),
    ),
    request_body = PeerConfig,
    responses((status = 200, description = "The updated object", body = Envelope<Peer>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn update_peer(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((id, peer)): PathArg<(String, String)>,
    Body(new): Body<PeerConfig>,
) -> ApiResult<Peer> {
    let edit = |tunnel: &mut TunnelConfig| {
        let old = tunnel.peers.remove(&peer).ok_or_else(|| unknown(&peer))?;
        let mut new = new.clone();
        if new.public_key.is_empty() || new.public_key == old.public_key {
            new.public_key = old.public_key;
            new.private_key = old.private_key;
        }
        new.preshared_key =
            new.preshared_key.or(old.preshared_key).filter(|key| !key.expose().is_empty());
        tunnel.peers.insert(peer.clone(), new);
        Ok(())
    };
    let meta = TUNNELS.edit(&api, &id, &caller, &edit).await?;
    changed(&api, &id, &peer, meta).await
}

/// Delete a peer
#[utoipa::path(
    delete, path = "/api/v1/vpn/wg/{id}/peers/{peer}", tag = "vpn",
    params(
        ("id" = String, Path, description = "Interface name of the tunnel"),
        ("peer" = String, Path, description = "ID of the peer"),
    ),
    responses((status = 200, description = "Deleted", body = Envelope<Deleted>), NotFound, WriteErrors),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn delete_peer(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg((id, peer)): PathArg<(String, String)>,
) -> ApiResult<Deleted> {
    let edit = |tunnel: &mut TunnelConfig| {
        tunnel.peers.remove(&peer).map(drop).ok_or_else(|| unknown(&peer))
    };
    let meta = TUNNELS.edit(&api, &id, &caller, &edit).await?;
    Ok(Enveloped(Deleted { id: peer }, meta))
}

/// Get a peer's configuration files
///
/// They contain the peer's keys, so write permission is required.
#[utoipa::path(
    get, path = "/api/v1/vpn/wg/{id}/peers/{peer}/config", tag = "vpn",
    params(
        ("id" = String, Path, description = "Interface name of the tunnel"),
        ("peer" = String, Path, description = "ID of the peer"),
    ),
    responses((status = 200, description = "The files", body = Envelope<PeerFiles>), NotFound, (status = 409, description = "`vpn.address` is not set", body = ErrorBody)),
    security(("jwt" = ["vpn:write"])),
)]
pub async fn peer_files(
    State(api): State<Arc<Api>>,
    PathArg((id, peer)): PathArg<(String, String)>,
    Read { level, .. }: Read<NoQuery>,
) -> ApiResult<PeerFiles> {
    let state = api.read(level).await?;
    let tunnel = TUNNELS.one(&state, &id)?;
    let peer = tunnel.peers.get(&peer).ok_or_else(|| unknown(&peer))?;
    let endpoint = running(&state).config.vpn.address.ok_or_else(|| {
        ApiError::conflict("vpn.address is not set: it is the endpoint that peers connect to")
    })?;
    let routes = tunnel.split_routes.iter().filter_map(Network::get);
    let split: Vec<_> =
        tunnel.interface_address().into_iter().chain(routes).map(|net| net.trunc()).collect();
    let all = [IpNet::V4(ipnet::Ipv4Net::default()), IpNet::V6(ipnet::Ipv6Net::default())];
    let full_tunnel = file(&tunnel, peer, endpoint, &all);
    let split_tunnel = file(&tunnel, peer, endpoint, &split);
    Ok(Enveloped(PeerFiles { full_tunnel, split_tunnel }, meta_of_running(&state)))
}

pub(super) fn routes() -> Routes {
    routes![
        list_peers,
        create_peer,
        free_peer_address,
        show_peer,
        update_peer,
        delete_peer,
        peer_files
    ]
}
