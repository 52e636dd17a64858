//! VLAN devices of the nodes, beside the tags that subscribers use.

use crate::http::extract::{Answer, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::amend;
use crate::operations::dhcp::caught_up;
use crate::operations::interfaces::edit::{config_of, edited, first, overlay};
use crate::operations::interfaces::node_named;
use crate::operations::network::list_vlans;
use api::types::config::{InterfaceConfig, VlanConfig};
use api::types::interface::{
    InterfaceSettings, NodeQuery, Vlan, VlanDevice, VlanRequest, VlanTable, VlanTags,
};
use api::types::network::VlanInterface;
use api::types::{Deleted, Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use dataplane::Interfaces;
use gateway::settings::settings;
use management::caller::Caller;
use management::config::{Amendment, meta_of_running};
use management::service::Api;
use std::sync::Arc;

/// Longest name that the kernel gives an interface, in octets.
const NAME_OCTETS_MAX: usize = 15;

/// The name of a VLAN device: that of the interface below with the tag, where the kernel has room for it.
fn device_name(parent: &str, id: u16) -> String {
    let name = format!("{parent}.{id}");
    if name.len() <= NAME_OCTETS_MAX { name } else { format!("vlan{id}") }
}

fn device(node: &str, name: &str, config: &InterfaceConfig) -> Option<VlanDevice> {
    let VlanConfig { parent, id } = config.vlan.clone()?;
    let ipv4_address = first(config, false);
    Some(VlanDevice {
        id: name.to_owned(),
        node: node.to_owned(),
        vlan_id: id,
        parent,
        ipv4_mode: if ipv4_address.is_some() { "static" } else { "none" }.to_owned(),
        ipv4_address,
        ipv6_address: first(config, true),
        mtu: config.mtu,
        enabled: config.enabled.unwrap_or(true),
        description: config.description.clone(),
        installed: None,
    })
}

fn no_device(node: &str, id: &str) -> ApiError {
    ApiError::not_found(format!("VLAN device {id} of node {node} in the configuration"))
}

/// Names of the VLAN devices that this node's kernel has by the configuration; `None` where none are made.
async fn devices_here(api: &Api) -> Option<Vec<String>> {
    if !api.member().ok()?.local.has_kernel() {
        return None;
    }
    let links = Interfaces::open().ok()?.there().await.ok()?;
    Some(links.into_iter().filter(|link| link.ours).map(|link| link.name).collect())
}

/// Adds a device, or changes the one of that id.
async fn put(
    api: &Api,
    node: Option<String>,
    id: Option<String>,
    request: VlanRequest,
    caller: &Caller,
) -> Answer<VlanDevice> {
    let node = node_named(api, node)?.name;
    let vlan = VlanConfig { parent: request.parent.clone(), id: request.vlan_id };
    let wish = request.settings();
    let plan = |state: &raft_store::State| {
        let config = settings(state);
        let there = config.nodes.get(&node).map(|node| &node.interfaces);
        let old = id.as_ref().map(|id| {
            let old = there.and_then(|all| all.get(id)).filter(|old| old.vlan.is_some());
            old.map(|old| (id, old.clone())).ok_or_else(|| no_device(&node, id))
        });
        let old = old.transpose()?;
        let name = match &old {
            Some((id, old)) if old.vlan.as_ref() == Some(&vlan) => (*id).clone(),
            Some(_) | None => device_name(&vlan.parent, vlan.id),
        };
        let is_moved = old.as_ref().is_none_or(|(id, _)| **id != name);
        if is_moved && there.is_some_and(|all| all.contains_key(&name)) {
            return Err(ApiError::conflict(format!("node {node} has an interface {name}")));
        }
        let gone = old.as_ref().filter(|_| is_moved).map(|(id, _)| (*id).clone());
        let old = old.map(|(_, old)| old).unwrap_or_default();
        let mut now = InterfaceSettings { name: name.clone(), ..InterfaceSettings::default() };
        "none".clone_into(&mut now.ipv4_mode);
        now.enabled = true;
        overlay(&mut now, &old);
        let new = edited(InterfaceConfig { vlan: Some(vlan.clone()), ..old }, &wish, &now)?;
        let gone = gone.map(|id| Amendment::remove(&["nodes", &node, "interfaces", &id]));
        let put = Amendment::put(&["nodes", &node, "interfaces", &name], &new)?;
        Ok(gone.into_iter().chain([put]).collect())
    };
    let comment = format!("VLAN {} on {} of {node}", vlan.id, vlan.parent);
    let meta = amend(api, &comment, caller, plan).await?;
    let config = settings(&*caught_up(api, meta).await?);
    let kept = id.filter(|id| config_of(&config, &node, id).vlan.as_ref() == Some(&vlan));
    let name = kept.unwrap_or_else(|| device_name(&vlan.parent, vlan.id));
    let made = device(&node, &name, &config_of(&config, &node, &name));
    Ok(Enveloped(made.ok_or_else(|| no_device(&node, &name))?, meta))
}

/// List VLAN devices, and VLAN tags in use
///
/// `kind` tells them apart. Every tag of an access port is served without a device for it, so that subscribers need none; a device gives the node
/// itself a place in a VLAN.
#[utoipa::path(
    get, path = "/api/v1/vlans", tag = "interfaces", params(NodeQuery),
    responses((status = 200, description = "Devices of the node, and tags", body = Envelope<VlanTable>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_vlan_table(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<NodeQuery>,
) -> Answer<VlanTable> {
    let state = api.read(level).await?;
    let node = node_named(&api, query.node)?;
    let here = if node.id == api.member()?.local.me { devices_here(&api).await } else { None };
    // The first read has waited, if it had to.
    let read = Read { level: ReadLevel::Local, query: NoQuery {} };
    let Enveloped(in_use, _) = list_vlans(State(api.clone()), read).await?;
    let set = settings(&state).nodes.remove(&node.name).unwrap_or_default();
    let device = |(name, config): (&String, &InterfaceConfig)| {
        let installed = here.as_ref().map(|here| here.contains(name));
        Some(Vlan::Device(VlanDevice { installed, ..device(&node.name, name, config)? }))
    };
    let tags = |line: VlanInterface| Vlan::Tags(VlanTags { id: line.name.clone(), line });
    let devices = set.interfaces.iter().filter_map(device);
    let vlans: Vec<_> = devices.chain(in_use.vlans.into_iter().map(tags)).collect();
    Ok(Enveloped(VlanTable { count: vlans.len(), vlans }, meta_of_running(&state)))
}

/// Add a VLAN device
///
/// The node makes it at once, and again when it is lost. Its name is that of the interface below with the tag, such as `eth2.100`.
#[utoipa::path(
    post, path = "/api/v1/vlans", tag = "interfaces", params(NodeQuery),
    request_body = VlanRequest,
    responses(
        (status = 201, description = "The new device", body = Envelope<VlanDevice>),
        (status = 409, description = "There is one with that tag", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
        (status = 422, description = "Everything that is wrong", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn create_vlan(
    caller: Caller,
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<NodeQuery>,
    Body(request): Body<VlanRequest>,
) -> Result<(StatusCode, Enveloped<VlanDevice>), ApiError> {
    Ok((StatusCode::CREATED, put(&api, query.node, None, request, &caller).await?))
}

/// Change a VLAN device
///
/// Another tag or interface below makes it another device, with another id.
#[utoipa::path(
    put, path = "/api/v1/vlans/{id}", tag = "interfaces",
    params(("id" = String, Path, description = "Its Linux name, such as `eth2.100`"), NodeQuery),
    request_body = VlanRequest,
    responses(
        (status = 200, description = "As it is to be", body = Envelope<VlanDevice>),
        (status = 404, description = "The node has no such device by the configuration", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
        (status = 422, description = "Everything that is wrong", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn update_vlan(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { query, .. }: Read<NodeQuery>,
    Body(request): Body<VlanRequest>,
) -> Answer<VlanDevice> {
    put(&api, query.node, Some(id), request, &caller).await
}

/// Remove a VLAN device
#[utoipa::path(
    delete, path = "/api/v1/vlans/{id}", tag = "interfaces",
    params(("id" = String, Path, description = "Its Linux name, such as `eth2.100`"), NodeQuery),
    responses(
        (status = 200, description = "It is gone", body = Envelope<Deleted>),
        (status = 404, description = "The node has no such device by the configuration", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn delete_vlan(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { query, .. }: Read<NodeQuery>,
) -> Answer<Deleted> {
    let node = node_named(&api, query.node)?.name;
    let plan = |state: &raft_store::State| {
        if config_of(&settings(state), &node, &id).vlan.is_none() {
            return Err(no_device(&node, &id));
        }
        Ok(vec![Amendment::remove(&["nodes", &node, "interfaces", &id])])
    };
    let meta = amend(&api, &format!("no VLAN device {id} of {node}"), &caller, plan).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

pub(crate) fn routes() -> Routes {
    routes![list_vlan_table, create_vlan, update_vlan, delete_vlan]
}
