//! Network interfaces of the nodes and their settings.

pub(super) mod edit;

use crate::http::extract::{ApiResult, Body, Enveloped, PathArg, Read, WithMessage};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{amend, configuration};
use api::ApiError;
use api::types::config::{InterfaceConfig, InterfaceLabel, NodeConfig};
use api::types::interface::{
    InterfaceDetail, InterfaceDetailList, InterfaceRequest, InterfaceRole, InterfaceRoleList,
    InterfaceSettings, InterfaceStats, NodeQuery, RoleRequest,
};

use api::types::{ActionAnswer, Envelope, ErrorBody};
use axum::extract::State;

use edit::{amendments, config_of, edited, merge, overlay};

use context::peer::request;
use context::settings::settings;
use management::auth::caller::{Caller, Meta};
use management::config::{meta_of_running, unchanged};

use management::service::Api;
use management::system::interfaces::interface_details;
use model::Node;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for another node to report its interfaces.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// Overwrites the roles and descriptions in another node's report, which may be stale, with the configured ones.
fn relabel(list: &mut InterfaceDetailList, node: &NodeConfig) {
    for detail in &mut list.interfaces {
        let config = node.interfaces.get(&detail.interface.name).cloned().unwrap_or_default();
        // These two roles come from the node's `bngd.toml`, so only its report has them.
        if !matches!(detail.interface.role.as_str(), "access" | "core") {
            config.role.as_str().clone_into(&mut detail.interface.role);
        }
        detail.description = config.description;
    }
}

/// Returns the member `name`; defaults to this node.
pub(super) fn node_named(api: &Api, name: Option<String>) -> Result<Node, ApiError> {
    let context = &api.member()?.context;
    let state = context.store.state();
    let name = name.unwrap_or_else(|| api.process.config.name.clone());
    let node = state.nodes().find(|node| node.name == name);
    node.cloned().ok_or_else(|| ApiError::not_found(format!("member {name}")))
}

/// Looks up an interface; returns it with its node's name and the response metadata.
async fn find(
    api: &Arc<Api>,
    name: &str,
    read: Read<NodeQuery>,
) -> Result<(InterfaceDetail, String, Meta), ApiError> {
    let Enveloped(list, meta) = list_interface_details(State(api.clone()), read).await?;
    let node = list.node;
    let found = list.interfaces.into_iter().find(|detail| detail.interface.name == name);
    let Some(detail) = found else {
        return Err(ApiError::not_found(format!("interface {name} of node {node}")));
    };
    Ok((detail, node, meta))
}

/// Returns the key of `bngd.toml` that assigns this role, if there is one.
fn startup_key(role: &str) -> Option<&'static str> {
    match role {
        "access" => Some("[[dataplane.access]]"),
        "core" => Some("core of [dataplane]"),
        _ => None,
    }
}

/// Parses an assignable role. Ports that `bngd.toml` defines cannot change their role.
fn label(role: &str, now: &InterfaceRole) -> Result<InterfaceLabel, ApiError> {
    use InterfaceLabel::{Cluster, Management, Other, Upstream};
    if let Some(key) = startup_key(&now.role).or(startup_key(role)) {
        return Err(ApiError::conflict(format!(
            "{} of node {} is {}: {key} in its bngd.toml defines the ports that bngd attaches at startup; edit \
             that and restart bngd",
            now.name, now.node, now.role
        )));
    }
    let found = [Other, Management, Cluster, Upstream].into_iter().find(|l| l.as_str() == role);
    found.ok_or_else(|| {
        let message = format!("{role:?} is not management, cluster, upstream or other");
        ApiError::invalid("role", message)
    })
}

/// Edits an interface's configuration. Creates no version if that changes nothing in `now`.
async fn change(
    api: &Api,
    now: &raft_store::State,
    node: &str,
    name: &str,
    caller: &Caller,
    edit: &(dyn Fn(InterfaceConfig) -> Result<InterfaceConfig, ApiError> + Sync),
) -> Result<Meta, ApiError> {
    let plan = |state: &raft_store::State| {
        let config = settings(state);
        amendments(&config, node, name, &edit(config_of(&config, node, name))?)
    };
    if plan(now)?.is_empty() {
        return Ok(unchanged(now));
    }
    amend(api, &format!("interface {name} of {node}"), caller, &plan).await
}

/// List interfaces with their settings
#[utoipa::path(
    get, path = "/api/v1/interfaces/detailed", tag = "interfaces", params(NodeQuery),
    responses((status = 200, description = "Interfaces of the node", body = Envelope<InterfaceDetailList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_interface_details(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<NodeQuery>,
) -> ApiResult<InterfaceDetailList> {
    let node = node_named(&api, query.node)?;
    let context = &api.member()?.context;
    let state = context.store.state();
    let meta = meta_of_running(&state);
    if node.id == context.me {
        return Ok(Enveloped(interface_details(context, &state).await?, meta));
    }
    let response = context.request(node.id, &request::Interfaces, PEER_TIMEOUT).await;
    let mut list = response.map_err(|why| {
        ApiError::conflict(format!("node {} did not report its interfaces: {why}", node.name))
    })?;
    relabel(&mut list, &settings(&state).nodes.remove(&node.name).unwrap_or_default());
    Ok(Enveloped(list, meta))
}

/// Show an interface's traffic counters
#[utoipa::path(
    get, path = "/api/v1/interfaces/{name}/stats", tag = "interfaces",
    params(("name" = String, Path, description = "Linux interface name"), NodeQuery),
    responses(
        (status = 200, description = "The counters", body = Envelope<InterfaceStats>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn interface_stats(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NodeQuery>,
) -> ApiResult<InterfaceStats> {
    // Counters have no version.
    let (detail, node, _) = find(&api, &name, read).await?;
    Ok(Enveloped(detail.stats(node), Meta::default()))
}

/// Show an interface's role
#[utoipa::path(
    get, path = "/api/v1/interfaces/{name}/role", tag = "interfaces",
    params(("name" = String, Path, description = "Linux interface name"), NodeQuery),
    responses(
        (status = 200, description = "The role", body = Envelope<InterfaceRole>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn interface_role(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NodeQuery>,
) -> ApiResult<InterfaceRole> {
    let (detail, node, meta) = find(&api, &name, read).await?;
    Ok(Enveloped(detail.role(node), meta))
}

/// List the roles of all interfaces
#[utoipa::path(
    get, path = "/api/v1/interfaces/roles", tag = "interfaces", params(NodeQuery),
    responses((status = 200, description = "The roles", body = Envelope<InterfaceRoleList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_interface_roles(
    api: State<Arc<Api>>,
    read: Read<NodeQuery>,
) -> ApiResult<InterfaceRoleList> {
    let Enveloped(list, meta) = list_interface_details(api, read).await?;
    let InterfaceDetailList { node, interfaces, count } = list;
    let roles = interfaces.into_iter().map(|detail| detail.role(node.clone())).collect();
    Ok(Enveloped(InterfaceRoleList { roles, count }, meta))
}

/// Set an interface's role
///
/// `access` and `core` are set in the node's `bngd.toml`, because ports are attached when the daemon starts; changing
/// to or from them returns 409. The other roles are informational labels.
#[utoipa::path(
    put, path = "/api/v1/interfaces/{name}/role", tag = "interfaces", request_body = RoleRequest,
    params(("name" = String, Path, description = "Linux interface name"), NodeQuery),
    responses(
        (status = 200, description = "Done", body = ActionAnswer<InterfaceRole>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
        (status = 409, description = "The role is defined in `bngd.toml`", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn set_interface_role(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NodeQuery>,
    Body(request): Body<RoleRequest>,
) -> Result<WithMessage<InterfaceRole>, ApiError> {
    let state = configuration(&api)?.fresh_for(&(&caller).into()).await?;
    let (detail, node, _) = find(&api, &name, read).await?;
    let mut interface_info = detail.role(node);
    let meta = if request.role == interface_info.role {
        unchanged(&state)
    } else {
        let role = label(&request.role, &interface_info)?;
        let edit = |config| Ok(InterfaceConfig { role, ..config });
        change(&api, &state, &interface_info.node, &name, &caller, &edit).await?
    };
    interface_info.role = request.role;
    let message = format!(
        "{} of node {} is now {}",
        interface_info.name, interface_info.node, interface_info.role
    );
    Ok(WithMessage(message, interface_info, meta))
}

/// Show an interface's settings
///
/// Configured values take precedence; the others are read from the host.
#[utoipa::path(
    get, path = "/api/v1/interfaces/config/{name}", tag = "interfaces",
    params(("name" = String, Path, description = "Linux interface name"), NodeQuery),
    responses(
        (status = 200, description = "The effective settings", body = Envelope<InterfaceSettings>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn interface_settings(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NodeQuery>,
) -> ApiResult<InterfaceSettings> {
    let (detail, node, _) = find(&api, &name, read).await?;
    let mut found = detail.settings(node);
    let state = api.member()?.context.store.state();
    let config = config_of(&settings(&state), &found.node, &name);
    overlay(&mut found, &config);
    Ok(Enveloped(found, meta_of_running(&state)))
}

/// Update an interface's settings
///
/// Changes the running configuration. The node applies it to its kernel immediately and repairs any drift. Settings
/// made by the host's own network tools are left alone, so an IPv4 address from them blocks a new one. Changes that
/// would cut off the node are rejected.
#[utoipa::path(
    put, path = "/api/v1/interfaces/config/{name}", tag = "interfaces",
    params(("name" = String, Path, description = "Linux interface name"), NodeQuery),
    request_body = InterfaceRequest,
    responses(
        (status = 200, description = "The new settings", body = ActionAnswer<InterfaceSettings>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
        (status = 409, description = "The host's own network tools manage this setting", body = ErrorBody),
        (status = 412, description = "The configuration's version does not match `If-Match`", body = ErrorBody),
        (status = 422, description = "Validation failed; all errors are listed", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn set_interface(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Read { level, query }: Read<NodeQuery>,
    Body(request): Body<InterfaceRequest>,
) -> Result<WithMessage<InterfaceSettings>, ApiError> {
    let node = query.node.or_else(|| request.node.clone());
    let state = configuration(&api)?.fresh_for(&(&caller).into()).await?;
    let read = Read { level, query: NodeQuery { node } };
    let Enveloped(mut interface_info, _) =
        interface_settings(State(api.clone()), PathArg(name.clone()), read).await?;
    let edit = |config| edited(config, &request, &interface_info);
    let meta = change(&api, &state, &interface_info.node, &name, &caller, &edit).await?;
    merge(&mut interface_info, request);
    let message = format!("{} of node {} updated", interface_info.name, interface_info.node);
    Ok(WithMessage(message, interface_info, meta))
}

pub(crate) fn routes() -> Routes {
    routes![
        list_interface_details,
        interface_stats,
        interface_role,
        set_interface_role,
        list_interface_roles,
        interface_settings,
        set_interface,
    ]
}
