//! WireGuard tunnels. Secrets appear only in a peer's configuration files, and creation times are not stored.

use super::forms::{Form, extract, fields};
use super::{AifwResult, Bare, Created, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::vpn::{self, peers};
use api::types::config::{PeerConfig, TunnelConfig};
use api::types::vpn::{Peer, PeerFiles, PeerState, Tunnel};
use axum::Router;
use axum::extract::State;
use ipnet::IpNet;
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

type Node = State<Arc<Api>>;
type IdPair = PathArg<(String, String)>;

const TUNNEL: [&str; 7] =
    ["name", "listen_port", "address", "private_key", "dns", "mtu", "split_routes"];
const PEER: [&str; 6] =
    ["name", "public_key", "preshared_key", "endpoint", "allowed_ips", "keepalive"];

/// Splits a form's comma-separated lists and drops its empty fields.
fn normalized(mut form: Form) -> Form {
    for name in ["dns", "split_routes", "allowed_ips"] {
        if let Some(text) = form.get(name).and_then(Value::as_str) {
            let items = text.split([',', ' ']).filter(|item| !matches!(*item, "" | "auto"));
            form.insert(name.to_owned(), items.collect());
        }
    }
    form.retain(|_, value| value != "" && value != 0);
    form
}

fn commas<T: ToString>(all: &[T]) -> Option<String> {
    if all.is_empty() {
        return None;
    }
    Some(all.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
}

fn tunnel(Tunnel { id, public_key, tunnel, .. }: Tunnel) -> Value {
    json!({
        "id": id, "name": tunnel.name, "interface": id, "private_key": "", "public_key": public_key,
        "listen_port": tunnel.listen_port, "address": tunnel.address, "dns": commas(&tunnel.dns),
        "mtu": tunnel.mtu, "listen_interface": null, "split_routes": commas(&tunnel.split_routes),
        "status": if tunnel.enabled { "up" } else { "down" }, "created_at": time(0), "updated_at": time(0),
    })
}

fn peer(tunnel: &str, Peer { id, peer, .. }: Peer) -> Value {
    json!({
        "id": id, "tunnel_id": tunnel, "name": peer.name, "public_key": peer.public_key,
        "preshared_key": null, "client_private_key": null, "endpoint": peer.endpoint,
        "allowed_ips": peer.allowed_ips, "persistent_keepalive": peer.keepalive,
        "created_at": time(0), "updated_at": time(0),
    })
}

fn state(peer: &PeerState) -> Value {
    json!({
        "public_key": peer.public_key, "endpoint": peer.endpoint, "allowed_ips": peer.allowed_ips,
        "latest_handshake_secs_ago": peer.handshake_s_ago.map_or(-1, u64::cast_signed),
        "transfer_rx": peer.bytes_in, "transfer_tx": peer.bytes_out, "persistent_keepalive": peer.keepalive,
    })
}

async fn list(api: Node) -> AifwResult<Data<Vec<Value>>> {
    let all = vpn::list_tunnels(api, read(NoQuery {})).await?.0.tunnels;
    Ok(Data(all.into_iter().map(tunnel).collect()))
}

async fn one(api: &Node, id: &str) -> AifwResult<Tunnel> {
    Ok(vpn::show_tunnel(api.clone(), PathArg(id.to_owned()), read(NoQuery {})).await?.0)
}

async fn show(api: Node, PathArg(id): PathArg<String>) -> AifwResult<Data<Value>> {
    Ok(Data(tunnel(one(&api, &id).await?)))
}

/// Creates a tunnel, which stays down until it is started.
async fn add(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Created<Value>> {
    let new = TunnelConfig { enabled: false, ..extract(normalized(form), &TUNNEL)? };
    let (_, created) = vpn::create_tunnel(caller, api, Body(new)).await?;
    Ok(Created(tunnel(created.0)))
}

async fn change(
    caller: Caller,
    api: Node,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<Value>> {
    let enabled = one(&api, &id.0).await?.tunnel.enabled;
    let new = TunnelConfig { enabled, private_key: None, ..extract(normalized(form), &TUNNEL)? };
    Ok(Data(tunnel(vpn::update_tunnel(caller, api, id, Body(new)).await?.0)))
}

async fn remove(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Done> {
    Ok(Done(format!("{} deleted", vpn::delete_tunnel(caller, api, id).await?.0.id)))
}

async fn start(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Done> {
    Ok(Done(format!("{} started", vpn::start_tunnel(caller, api, id).await?.0.id)))
}

async fn stop(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Done> {
    Ok(Done(format!("{} stopped", vpn::stop_tunnel(caller, api, id).await?.0.id)))
}

async fn running(api: &Node, of: &Tunnel) -> AifwResult<Form> {
    let current =
        vpn::tunnel_status(api.clone(), PathArg(of.id.clone()), read(NoQuery {})).await?.0;
    Ok(fields(json!({
        "running": current.node.is_some(), "interface": of.id, "listen_port": of.tunnel.listen_port,
        "public_key": of.public_key, "peer_count": current.peers.len(),
        "peers": current.peers.iter().map(state).collect::<Vec<_>>(),
    })))
}

async fn status(api: Node, PathArg(id): PathArg<String>) -> AifwResult<Bare<Form>> {
    running(&api, &one(&api, &id).await?).await.map(Bare)
}

/// Returns all tunnels in the format of the dashboard's WebSocket.
pub(super) async fn live(api: Node) -> AifwResult<Vec<Value>> {
    let mut all = Vec::new();
    for one in vpn::list_tunnels(api.clone(), read(NoQuery {})).await?.0.tunnels {
        let current = running(&api, &one).await?;
        all.push(json!({
            "id": one.id, "name": one.tunnel.name, "interface_name": one.id,
            "running": current["running"], "peers": current["peers"],
        }));
    }
    Ok(all)
}

async fn list_peers(api: Node, PathArg(id): PathArg<String>) -> AifwResult<Data<Vec<Value>>> {
    let all = peers::list_peers(api, PathArg(id.clone()), read(NoQuery {})).await?.0.peers;
    Ok(Data(all.into_iter().map(|one| peer(&id, one)).collect()))
}

async fn add_peer(
    caller: Caller,
    api: Node,
    PathArg(id): PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Created<Value>> {
    let generate_key = form.get("auto_generate_key") == Some(&Value::Bool(true));
    let mut new: PeerConfig = extract(normalized(form), &PEER)?;
    if generate_key {
        new.public_key.clear();
    } else if new.public_key.is_empty() {
        return Err(bad_request("A peer needs public_key, or auto_generate_key"));
    }
    let (_, created) = peers::create_peer(caller, api, PathArg(id.clone()), Body(new)).await?;
    Ok(Created(peer(&id, created.0)))
}

async fn next_address(api: Node, id: PathArg<String>) -> AifwResult<Bare<Value>> {
    let free = peers::free_peer_address(api, id, read(NoQuery {})).await?.0.address;
    Ok(Bare(json!({ "next_ip": IpNet::from(free) })))
}

async fn show_peer(api: Node, PathArg(ids): IdPair) -> AifwResult<Data<Value>> {
    let found = peers::show_peer(api, PathArg(ids.clone()), read(NoQuery {})).await?.0;
    Ok(Data(peer(&ids.0, found)))
}

/// Updates a peer. Omitted fields keep their values and empty ones are cleared, except the preshared key, which the
/// form never receives.
async fn change_peer(
    caller: Caller,
    api: Node,
    PathArg(ids): IdPair,
    Json(mut form): Json<Form>,
) -> AifwResult<Data<Value>> {
    let current =
        peers::show_peer(api.clone(), PathArg(ids.clone()), read(NoQuery {})).await?.0.peer;
    form.retain(|_, value| !value.is_null());
    let mut all = fields(json!(current));
    all.extend(form);
    let new = Body(extract(normalized(all), &PEER)?);
    let changed = peers::update_peer(caller, api, PathArg(ids.clone()), new).await?.0;
    Ok(Data(peer(&ids.0, changed)))
}

async fn remove_peer(caller: Caller, api: Node, ids: IdPair) -> AifwResult<Done> {
    peers::delete_peer(caller, api, ids).await?;
    Ok(Done("Peer deleted".to_owned()))
}

async fn files(api: Node, ids: IdPair) -> AifwResult<Bare<PeerFiles>> {
    Ok(Bare(peers::peer_files(api, ids, read(NoQuery {})).await?.0))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/vpn/wg", get(list).merge(post(add)))
        .route("/api/v1/vpn/wg/{id}", get(show).merge(put(change)).merge(delete(remove)))
        .route("/api/v1/vpn/wg/{id}/start", post(start))
        .route("/api/v1/vpn/wg/{id}/stop", post(stop))
        .route("/api/v1/vpn/wg/{id}/status", get(status))
        .route("/api/v1/vpn/wg/{id}/peers", get(list_peers).merge(post(add_peer)))
        .route("/api/v1/vpn/wg/{id}/peers/next-ip", get(next_address))
        .route(
            "/api/v1/vpn/wg/{id}/peers/{peer}",
            get(show_peer).merge(put(change_peer)).merge(delete(remove_peer)),
        )
        .route("/api/v1/vpn/wg/{id}/peers/{peer}/config", get(files))
}
