//! VLAN interfaces of this node.

use super::interfaces::{MessageError, mtus, with_prefix_len};
use super::rules::non_empty;
use super::{Created, Data, Done, Json, read};
use crate::http::extract::{Body, Enveloped, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::vlans;
use api::types::interface::{NodeQuery, Vlan, VlanDevice, VlanRequest};
use axum::Router;
use axum::extract::State;
use management::auth::caller::Caller;
use management::service::Api;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// MTU to report if neither the VLAN interface nor its parent exists yet.
const MTU: u32 = 1500;

#[derive(Serialize)]
struct Record {
    id: String,
    vlan_id: u16,
    parent: String,
    ipv4_mode: String,
    ipv4_address: Option<String>,
    ipv6_address: Option<String>,
    mtu: u32,
    enabled: bool,
    description: Option<String>,
    /// Not stored; always empty.
    created_at: &'static str,
}

impl Record {
    /// Converts a VLAN interface. `mtus` has the kernel's MTU of each interface.
    fn new(device: VlanDevice, mtus: &BTreeMap<String, u32>) -> Self {
        let kernel_mtu = mtus.get(&device.id).or_else(|| mtus.get(&device.parent));
        Self {
            id: device.id,
            vlan_id: device.vlan_id,
            parent: device.parent,
            ipv4_mode: device.ipv4_mode,
            ipv4_address: device.ipv4_address,
            ipv6_address: device.ipv6_address,
            mtu: device.mtu.or(kernel_mtu.copied()).unwrap_or(MTU),
            enabled: device.enabled,
            description: non_empty(device.description),
            created_at: "",
        }
    }
}

#[derive(Deserialize)]
struct Form {
    vlan_id: u16,
    parent: String,
    ipv4_mode: Option<String>,
    ipv4_address: Option<String>,
    ipv6_address: Option<String>,
    mtu: Option<u32>,
    enabled: Option<bool>,
    description: Option<String>,
}

impl From<Form> for VlanRequest {
    /// Omitted addresses and descriptions are cleared.
    fn from(form: Form) -> Self {
        let mode = form.ipv4_mode.unwrap_or_else(|| "none".to_owned());
        let ipv6 = form.ipv6_address.filter(|address| !address.is_empty());
        Self {
            vlan_id: form.vlan_id,
            parent: form.parent.trim().to_owned(),
            ipv4_address: if mode == "static" { form.ipv4_address } else { None },
            ipv4_mode: Some(mode),
            ipv6_address: Some(ipv6.as_deref().map(with_prefix_len).unwrap_or_default()),
            mtu: form.mtu,
            enabled: Some(form.enabled.unwrap_or(true)),
            description: Some(form.description.unwrap_or_default()),
        }
    }
}

/// Lists VLAN interfaces only; AiFw has no concept of tags without an interface.
async fn list(api: State<Arc<Api>>) -> Result<Data<Vec<Record>>, MessageError> {
    let table = vlans::list_vlan_table(api.clone(), read(NodeQuery::default())).await?;
    let mtus = mtus(api).await?;
    let device = |vlan| match vlan {
        Vlan::Device(device) => Some(Record::new(device, &mtus)),
        Vlan::Tags(_) => None,
    };
    let mut all: Vec<_> = table.0.vlans.into_iter().filter_map(device).collect();
    all.sort_by_key(|record| record.vlan_id);
    Ok(Data(all))
}

async fn add(
    caller: Caller,
    api: State<Arc<Api>>,
    Json(form): Json<Form>,
) -> Result<Created<Record>, MessageError> {
    let query = read(NodeQuery::default());
    let request = Body(form.into());
    let (_, Enveloped(created, _)) =
        vlans::create_vlan(caller, api.clone(), query, request).await?;
    Ok(Created(Record::new(created, &mtus(api).await?)))
}

async fn change(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
    Json(form): Json<Form>,
) -> Result<Data<Record>, MessageError> {
    let query = read(NodeQuery::default());
    let request = Body(form.into());
    let Enveloped(current, _) = vlans::update_vlan(caller, api.clone(), id, query, request).await?;
    Ok(Data(Record::new(current, &mtus(api).await?)))
}

async fn remove(
    caller: Caller,
    api: State<Arc<Api>>,
    id: PathArg<String>,
) -> Result<Done, MessageError> {
    let query = read(NodeQuery::default());
    let Enveloped(deleted, _) = vlans::delete_vlan(caller, api, id, query).await?;
    Ok(Done(format!("VLAN device {} deleted", deleted.id)))
}

pub(super) fn routes() -> Router<App> {
    Router::new()
        .route("/api/v1/vlans", get(list).merge(post(add)))
        .route("/api/v1/vlans/{id}", put(change).merge(delete(remove)))
}
