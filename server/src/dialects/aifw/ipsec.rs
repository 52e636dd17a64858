//! Tunnels of IPsec. The form has neither key nor networks: a tunnel gets a key, and joins its two addresses unless a script names more.

use super::forms::{Form, check, fields, taken};
use super::{Answer, Created, Data, Done, Json, read, refused, time};
use crate::http::extract::{Body, NoQuery, PathArg};
use crate::http::router::App;
use crate::operations::vpn::ipsec;
use api::ReadLevel;
use api::types::config::IpsecTunnelConfig;
use api::types::vpn::IpsecTunnel;
use axum::Router;
use axum::extract::State;
use axum::routing::{get, put};
use gateway::settings::running;
use management::caller::Caller;
use management::service::Api;
use serde_json::{Value, json};
use std::sync::Arc;

type Node = State<Arc<Api>>;

const FIELDS: [&str; 6] =
    ["name", "remote_addr", "preshared_key", "local_networks", "remote_networks", "enabled"];

fn shown(IpsecTunnel { id, config, local_addr, state }: IpsecTunnel) -> Value {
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

/// What is absent stays as it is in `now`.
async fn wanted(api: &Node, now: &IpsecTunnelConfig, form: Form) -> Answer<IpsecTunnelConfig> {
    let own = running(&*api.read(ReadLevel::default()).await?).config.vpn.address;
    let own = own.ok_or_else(|| {
        refused("vpn.address of the configuration is missing: it is the local address")
    })?;
    check(&form, &fields(json!({ "local_addr": own, "protocol": "esp", "mode": "tunnel" })))?;
    taken(fields(json!(now)).into_iter().chain(form).collect(), &FIELDS)
}

async fn all(api: Node) -> Answer<Vec<IpsecTunnel>> {
    Ok(ipsec::list_ipsec_tunnels(api, read(NoQuery {})).await?.0.tunnels)
}

async fn list(api: Node) -> Answer<Data<Vec<Value>>> {
    Ok(Data(all(api).await?.into_iter().map(shown).collect()))
}

async fn add(caller: Caller, api: Node, Json(form): Json<Form>) -> Answer<Created<Value>> {
    let new = wanted(&api, &IpsecTunnelConfig::default(), form).await?;
    Ok(Created(shown(ipsec::create_ipsec_tunnel(caller, api, Body(new)).await?.1.0)))
}

async fn change(
    caller: Caller,
    api: Node,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> Answer<Data<Value>> {
    let now = all(api.clone()).await?.into_iter().find(|one| one.id == id.0);
    let new = wanted(&api, &now.map(|one| one.config).unwrap_or_default(), form).await?;
    Ok(Data(shown(ipsec::update_ipsec_tunnel(caller, api, id, Body(new)).await?.0)))
}

async fn remove(caller: Caller, api: Node, id: PathArg<String>) -> Answer<Done> {
    ipsec::delete_ipsec_tunnel(caller, api, id).await?;
    Ok(Done("The tunnel is removed".to_owned()))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/vpn/ipsec", get(list).post(add))
        .route("/api/v1/vpn/ipsec/{id}", put(change).delete(remove))
}
