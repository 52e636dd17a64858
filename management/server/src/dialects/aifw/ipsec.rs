//! IPsec tunnels. AiFw's form has no key and no networks, so a key is generated and the tunnel connects just the two
//! endpoints, unless a script supplies more.

use super::forms::{Form, check, extract, fields};
use super::{AifwResult, Created, Data, Done, Json, bad_request, read, time};
use crate::http::extract::{Body, NoQuery, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::vpn::ipsec;
use api::ReadLevel;
use api::types::config::IpsecTunnelConfig;
use api::types::vpn::IpsecTunnel;
use axum::Router;
use axum::extract::State;
use context::settings::running;
use management::auth::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

type Node = State<Arc<Api>>;

const FIELDS: [&str; 6] =
    ["name", "remote_addr", "preshared_key", "local_networks", "remote_networks", "enabled"];

fn to_form(IpsecTunnel { id, config, local_addr, state }: IpsecTunnel) -> Value {
    let status = if state.is_up {
        "up"
    } else if state.problem.is_some() {
        "error"
    } else {
        "down"
    };
    json!({
        "id": id, "name": config.name, "src_addr": local_addr, "dst_addr": config.remote_addr, "protocol": "esp", "mode": "tunnel",
        "spi": state.spi.unwrap_or(0), "enc_algo": state.cipher.unwrap_or_default(), "auth_algo": "psk", "status": status,
        "local_networks": config.local_networks, "remote_networks": config.remote_networks,
        "created_at": time(0), "updated_at": time(0),
    })
}

/// Merges a form into `current`. Omitted fields keep their values.
async fn merged(
    api: &Node,
    current: &IpsecTunnelConfig,
    form: Form,
) -> AifwResult<IpsecTunnelConfig> {
    let own = running(&*api.read(ReadLevel::default()).await?).config.vpn.address;
    let own = own.ok_or_else(|| {
        bad_request("Set vpn.address in the configuration first: it is the tunnel's local address")
    })?;
    check(&form, &fields(json!({ "local_addr": own, "protocol": "esp", "mode": "tunnel" })))?;
    let mut all = fields(json!(current));
    all.extend(form);
    extract(all, &FIELDS)
}

async fn all(api: Node) -> AifwResult<Vec<IpsecTunnel>> {
    Ok(ipsec::list_ipsec_tunnels(api, read(NoQuery {})).await?.0.tunnels)
}

async fn list(api: Node) -> AifwResult<Data<Vec<Value>>> {
    Ok(Data(all(api).await?.into_iter().map(to_form).collect()))
}

async fn add(caller: Caller, api: Node, Json(form): Json<Form>) -> AifwResult<Created<Value>> {
    let new = merged(&api, &IpsecTunnelConfig::default(), form).await?;
    let (_, created) = ipsec::create_ipsec_tunnel(caller, api, Body(new)).await?;
    Ok(Created(to_form(created.0)))
}

async fn change(
    caller: Caller,
    api: Node,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> AifwResult<Data<Value>> {
    let current = all(api.clone()).await?.into_iter().find(|one| one.id == id.0);
    let new = merged(&api, &current.map(|one| one.config).unwrap_or_default(), form).await?;
    Ok(Data(to_form(ipsec::update_ipsec_tunnel(caller, api, id, Body(new)).await?.0)))
}

async fn remove(caller: Caller, api: Node, id: PathArg<String>) -> AifwResult<Done> {
    ipsec::delete_ipsec_tunnel(caller, api, id).await?;
    Ok(Done("Tunnel deleted".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/vpn/ipsec", get(list).merge(post(add)))
        .route("/api/v1/vpn/ipsec/{id}", put(change).merge(delete(remove)))
}
