//! VLAN interfaces of the nodes, and the VLAN tags that subscribers use.

use crate::http::extract::{ApiResult, Body, Enveloped, NoQuery, PathArg, Read};
use crate::http::routes::{Routes, routes};
use crate::operations::config::amend;
use crate::operations::dhcp::caught_up;
use crate::operations::interfaces::edit::{config_of, edited, first, overlay};
use crate::operations::interfaces::node_named;
use crate::operations::network::list_vlans;
use api::types::config::{InterfaceConfig, VlanConfig};
use api::types::interface::{
    InterfaceRequest, InterfaceSettings, NodeQuery, Vlan, VlanDevice, VlanRequest, VlanTable,
    VlanTags,
};
use api::types::{Deleted, Envelope, ErrorBody};
use api::{ApiError, ReadLevel};
use axum::extract::State;
use axum::http::StatusCode;
use context::settings::settings;
use dataplane::Interfaces;
use management::auth::caller::Caller;
use management::config::{Amendment, meta_of_running};
use management::service::Api;
use std::sync::Arc;

/// The kernel's maximum length of an interface name.
const NAME_BYTES_MAX: usize = 15;

/// Returns the name of a VLAN interface: `parent.id`, or `vlan<id>` if that is too long.
fn device_name(parent: &str, id: u16) -> String {
    let name = format!("{parent}.{id}");
    if name.len() <= NAME_BYTES_MAX { name } else { format!("vlan{id}") }
}

/// Converts an interface to API form; `None` if it is not a VLAN interface.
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

/// Returns the names of the configured VLAN interfaces in this node's kernel; `None` if the node creates none.
async fn kernel_devices(api: &Api) -> Option<Vec<String>> {
    if !api.member().ok()?.context.has_kernel() {
        return None;
    }
    let links = Interfaces::open().ok()?.list().await.ok()?;
    Some(links.into_iter().filter(|link| link.ours).map(|link| link.name).collect())
}

/// Returns the changes that create a VLAN interface on `node`, or update its interface `id`.
fn plan_put(
    state: &raft_store::State,
    node: &str,
    id: Option<&str>,
    vlan: &VlanConfig,
    requested: &InterfaceRequest,
) -> Result<Vec<Amendment>, ApiError> {
    let interfaces = settings(state).nodes.remove(node).unwrap_or_default().interfaces;
    let old = match id {
        Some(id) => match interfaces.get(id) {
            Some(old) if old.vlan.is_some() => old.clone(),
            Some(_) | None => return Err(no_device(node, id)),
        },
        None => InterfaceConfig::default(),
    };

    // An interface keeps its name as long as its parent and its tag stay the same.
    let name = match id {
        Some(id) if old.vlan.as_ref() == Some(vlan) => id.to_owned(),
        Some(_) | None => device_name(&vlan.parent, vlan.id),
    };
    let is_new_name = id != Some(name.as_str());
    if is_new_name && interfaces.contains_key(&name) {
        return Err(ApiError::conflict(format!("node {node} already has an interface {name}")));
    }

    // The request is compared with the current settings. By default, a VLAN interface is up and has no address.
    let mut current = InterfaceSettings {
        name: name.clone(),
        ipv4_mode: "none".to_owned(),
        enabled: true,
        ..InterfaceSettings::default()
    };
    overlay(&mut current, &old);
    let new = edited(InterfaceConfig { vlan: Some(vlan.clone()), ..old }, requested, &current)?;

    let mut changes = Vec::new();
    if is_new_name && let Some(id) = id {
        changes.push(Amendment::remove(&["nodes", node, "interfaces", id]));
    }
    changes.push(Amendment::put(&["nodes", node, "interfaces", &name], &new)?);
    Ok(changes)
}

/// Creates a VLAN interface, or updates the interface `id`.
async fn put(
    api: &Api,
    node: Option<String>,
    id: Option<String>,
    request: VlanRequest,
    caller: &Caller,
) -> ApiResult<VlanDevice> {
    let node = node_named(api, node)?.name;
    let vlan = VlanConfig { parent: request.parent.clone(), id: request.vlan_id };
    let requested = request.settings();
    let plan = |state: &raft_store::State| plan_put(state, &node, id.as_deref(), &vlan, &requested);
    let comment = format!("VLAN {} on {} of {node}", vlan.id, vlan.parent);
    let meta = amend(api, &comment, caller, &plan).await?;
    let config = settings(&*caught_up(api, meta).await?);
    let kept = id.filter(|id| config_of(&config, &node, id).vlan.as_ref() == Some(&vlan));
    let name = kept.unwrap_or_else(|| device_name(&vlan.parent, vlan.id));
    let created = device(&node, &name, &config_of(&config, &node, &name));
    Ok(Enveloped(created.ok_or_else(|| no_device(&node, &name))?, meta))
}

/// List VLAN interfaces and VLAN tags in use
///
/// `kind` distinguishes them. Subscribers need no VLAN interface, because access ports serve every tag. A VLAN
/// interface connects the node itself to a VLAN.
#[utoipa::path(
    get, path = "/api/v1/vlans", tag = "interfaces", params(NodeQuery),
    responses((status = 200, description = "The node's VLAN interfaces, and the tags in use", body = Envelope<VlanTable>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_vlan_table(
    State(api): State<Arc<Api>>,
    Read { level, query }: Read<NodeQuery>,
) -> ApiResult<VlanTable> {
    let state = api.read(level).await?;
    let node = node_named(&api, query.node)?;
    let in_kernel =
        if node.id == api.member()?.context.me { kernel_devices(&api).await } else { None };
    // The first read has already enforced the consistency level.
    let read = Read { level: ReadLevel::Local, query: NoQuery {} };
    let Enveloped(in_use, _) = list_vlans(State(api.clone()), read).await?;
    let node_config = settings(&state).nodes.remove(&node.name).unwrap_or_default();
    let mut vlans = Vec::new();
    for (name, config) in &node_config.interfaces {
        let Some(device) = device(&node.name, name, config) else { continue };
        let installed = in_kernel.as_ref().map(|in_kernel| in_kernel.contains(name));
        vlans.push(Vlan::Device(VlanDevice { installed, ..device }));
    }
    for line in in_use.vlans {
        vlans.push(Vlan::Tags(VlanTags { id: line.name.clone(), line }));
    }
    Ok(Enveloped(VlanTable { count: vlans.len(), vlans }, meta_of_running(&state)))
}

/// Create a VLAN interface
///
/// The node creates it immediately, and restores it if it is deleted. Its name is the parent's name plus the tag, such
/// as `eth2.100`.
#[utoipa::path(
    post, path = "/api/v1/vlans", tag = "interfaces", params(NodeQuery),
    request_body = VlanRequest,
    responses(
        (status = 201, description = "The new interface", body = Envelope<VlanDevice>),
        (status = 409, description = "An interface with that tag already exists", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "Validation failed; all errors are listed", body = ErrorBody),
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

/// Update a VLAN interface
///
/// A different tag or parent replaces the interface and changes its ID.
#[utoipa::path(
    put, path = "/api/v1/vlans/{id}", tag = "interfaces",
    params(("id" = String, Path, description = "Linux interface name, such as `eth2.100`"), NodeQuery),
    request_body = VlanRequest,
    responses(
        (status = 200, description = "The new settings", body = Envelope<VlanDevice>),
        (status = 404, description = "No such VLAN interface is configured for the node", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "Validation failed; all errors are listed", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn update_vlan(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { query, .. }: Read<NodeQuery>,
    Body(request): Body<VlanRequest>,
) -> ApiResult<VlanDevice> {
    put(&api, query.node, Some(id), request, &caller).await
}

/// Delete a VLAN interface
#[utoipa::path(
    delete, path = "/api/v1/vlans/{id}", tag = "interfaces",
    params(("id" = String, Path, description = "Linux interface name, such as `eth2.100`"), NodeQuery),
    responses(
        (status = 200, description = "Deleted", body = Envelope<Deleted>),
        (status = 404, description = "No such VLAN interface is configured for the node", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn delete_vlan(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(id): PathArg<String>,
    Read { query, .. }: Read<NodeQuery>,
) -> ApiResult<Deleted> {
    let node = node_named(&api, query.node)?.name;
    let plan = |state: &raft_store::State| {
        if config_of(&settings(state), &node, &id).vlan.is_none() {
            return Err(no_device(&node, &id));
        }
        Ok(vec![Amendment::remove(&["nodes", &node, "interfaces", &id])])
    };
    let meta = amend(&api, &format!("no VLAN device {id} of {node}"), &caller, &plan).await?;
    Ok(Enveloped(Deleted { id }, meta))
}

pub(crate) fn routes() -> Routes {
    routes![list_vlan_table, create_vlan, update_vlan, delete_vlan]
}
