//! Interfaces of the nodes, and what operators set on them.

pub(super) mod edit;

use crate::http::extract::{Answer, Body, Enveloped, PathArg, Read, Told};
use crate::http::routes::{Routes, routes};
use crate::operations::config::{amend, configuration};
use api::ApiError;
use api::types::config::{InterfaceConfig, InterfaceLabel, NodeConfig};
use api::types::interface::{
    InterfaceDetail, InterfaceDetailList, InterfaceRequest, InterfaceRole, InterfaceRoleList,
    InterfaceSettings, InterfaceStats, NodeQuery, RoleRequest,
};
use api::types::network::Interface;
use api::types::{ActionAnswer, Envelope, ErrorBody};
use axum::extract::State;
use dataplane::host::{self, HostLink};
use edit::{amendments, config_of, edited, merge, overlay};
use gateway::config::{AccessConfig, Config};
use gateway::peer::Request;
use gateway::settings::settings;
use management::caller::{Caller, Meta};
use management::config::{meta_of_running, unchanged};
use management::errors::internal;
use management::interfaces::{interface_details, shown};
use management::service::Api;
use model::{Ipv4Net, Node};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// How long another node may take to tell its interfaces.
const ANSWER: Duration = Duration::from_secs(2);

/// Puts what the configuration says in the place of what another node has told, which may lag behind.
fn relabel(list: &mut InterfaceDetailList, set: &NodeConfig) {
    for detail in &mut list.interfaces {
        let config = set.interfaces.get(&detail.interface.name).cloned().unwrap_or_default();
        if !matches!(detail.interface.role.as_str(), "access" | "core") {
            config.role.as_str().clone_into(&mut detail.interface.role);
        }
        detail.description = config.description;
    }
}

/// The member that is meant: this one, unless another is named.
pub(super) fn node_named(api: &Api, name: Option<String>) -> Result<Node, ApiError> {
    let local = &api.member()?.local;
    let state = local.store.state();
    let name = name.unwrap_or_else(|| api.process.config.name.clone());
    let node = state.nodes().find(|node| node.name == name);
    node.cloned().ok_or_else(|| ApiError::not_found(format!("member {name}")))
}

/// The interface of that name with the node that it is of, and what stands beside the answer.
async fn find(
    api: &Arc<Api>,
    name: &str,
    read: Read<NodeQuery>,
) -> Result<(InterfaceDetail, String, Meta), ApiError> {
    let Enveloped(list, meta) = list_interface_details(State(api.clone()), read).await?;
    let (detail, node) = list.find(name)?;
    Ok((detail, node, meta))
}

/// The label for a role that people can give, to an interface that is no port of `bngd.toml`.
fn label(role: &str, now: &InterfaceRole) -> Result<InterfaceLabel, ApiError> {
    use InterfaceLabel::{Cluster, Management, Other, Upstream};
    let key = |role: &str| match role {
        "access" => Some("[[dataplane.access]]"),
        "core" => Some("core of [dataplane]"),
        _ => None,
    };
    if let Some(key) = key(&now.role).or_else(|| key(role)) {
        return Err(ApiError::conflict(format!(
            "{} of node {} is {}: {key} in its bngd.toml says which ports are attached when bngd starts; change \
             that and restart it",
            now.name, now.node, now.role
        )));
    }
    let found = [Other, Management, Cluster, Upstream].into_iter().find(|l| l.as_str() == role);
    found.ok_or_else(|| {
        let message = format!("{role:?} is not management, cluster, upstream or other");
        ApiError::invalid("role", message)
    })
}

/// Changes what the configuration says of an interface; what changes nothing in `now` makes no version.
async fn change(
    api: &Api,
    now: &raft_store::State,
    (node, name): (&str, &str),
    caller: &Caller,
    edit: impl Fn(InterfaceConfig) -> Result<InterfaceConfig, ApiError> + Send + Sync,
) -> Result<Meta, ApiError> {
    let plan = |state: &raft_store::State| {
        let config = settings(state);
        amendments(&config, (node, name), &edit(config_of(&config, node, name))?)
    };
    if plan(now)?.is_empty() {
        return Ok(unchanged(now));
    }
    amend(api, &format!("interface {name} of {node}"), caller, plan).await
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
) -> Answer<InterfaceDetailList> {
    let (node, local) = (node_named(&api, query.node)?, &api.member()?.local);
    let state = local.store.state();
    let meta = meta_of_running(&state);
    if node.id == local.me {
        return Ok(Enveloped(interface_details(&api.process.config, &state).await?, meta));
    }
    let told = local.ask::<InterfaceDetailList>(node.id, &Request::Interfaces, ANSWER).await;
    let mut list = told.map_err(|why| {
        ApiError::conflict(format!("node {} does not tell its interfaces: {why}", node.name))
    })?;
    relabel(&mut list, &settings(&state).nodes.remove(&node.name).unwrap_or_default());
    Ok(Enveloped(list, meta))
}

/// Show what an interface has carried
#[utoipa::path(
    get, path = "/api/v1/interfaces/{name}/stats", tag = "interfaces",
    params(("name" = String, Path, description = "Linux name"), NodeQuery),
    responses(
        (status = 200, description = "Its counters", body = Envelope<InterfaceStats>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn interface_stats(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NodeQuery>,
) -> Answer<InterfaceStats> {
    // What it has carried has no version.
    let (detail, node, _) = find(&api, &name, read).await?;
    Ok(Enveloped(detail.stats(node), Meta::default()))
}

/// Show what an interface is for
#[utoipa::path(
    get, path = "/api/v1/interfaces/{name}/role", tag = "interfaces",
    params(("name" = String, Path, description = "Linux name"), NodeQuery),
    responses(
        (status = 200, description = "Its role", body = Envelope<InterfaceRole>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn interface_role(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NodeQuery>,
) -> Answer<InterfaceRole> {
    let (detail, node, meta) = find(&api, &name, read).await?;
    Ok(Enveloped(detail.role(node), meta))
}

/// Show what all interfaces are for
#[utoipa::path(
    get, path = "/api/v1/interfaces/roles", tag = "interfaces", params(NodeQuery),
    responses((status = 200, description = "Their roles", body = Envelope<InterfaceRoleList>)),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn list_interface_roles(
    api: State<Arc<Api>>,
    read: Read<NodeQuery>,
) -> Answer<InterfaceRoleList> {
    let Enveloped(list, meta) = list_interface_details(api, read).await?;
    let InterfaceDetailList { node, interfaces, count } = list;
    let roles = interfaces.into_iter().map(|detail| detail.role(node.clone())).collect();
    Ok(Enveloped(InterfaceRoleList { roles, count }, meta))
}

/// Say what an interface is for
///
/// `access` and `core` are given by `bngd.toml` of the node, because the ports are attached when the daemon starts: changing to or
/// from them answers 409. The other roles are words for people.
#[utoipa::path(
    put, path = "/api/v1/interfaces/{name}/role", tag = "interfaces", request_body = RoleRequest,
    params(("name" = String, Path, description = "Linux name"), NodeQuery),
    responses(
        (status = 200, description = "Done", body = ActionAnswer<InterfaceRole>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
        (status = 409, description = "`bngd.toml` says what it is for", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn set_interface_role(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NodeQuery>,
    Body(request): Body<RoleRequest>,
) -> Result<Told<InterfaceRole>, ApiError> {
    let state = configuration(&api)?.fresh_for(&(&caller).into()).await?;
    let (detail, node, _) = find(&api, &name, read).await?;
    let mut set = detail.role(node);
    let meta = if request.role == set.role {
        unchanged(&state)
    } else {
        let role = label(&request.role, &set)?;
        let edit = |config| Ok(InterfaceConfig { role, ..config });
        change(&api, &state, (&set.node, &name), &caller, edit).await?
    };
    set.role = request.role;
    let words = format!("{} of node {} is {} now", set.name, set.node, set.role);
    Ok(Told(words, set, meta))
}

/// Show how an interface is set up
///
/// As the configuration says, and where it says nothing, as the machine has it.
#[utoipa::path(
    get, path = "/api/v1/interfaces/config/{name}", tag = "interfaces",
    params(("name" = String, Path, description = "Linux name"), NodeQuery),
    responses(
        (status = 200, description = "As the machine of the node that answers has it", body = Envelope<InterfaceSettings>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:read"])),
)]
pub async fn interface_settings(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    read: Read<NodeQuery>,
) -> Answer<InterfaceSettings> {
    let (detail, node, _) = find(&api, &name, read).await?;
    let mut found = detail.settings(node);
    let state = api.member()?.local.store.state();
    let config = config_of(&settings(&state), &found.node, &name);
    overlay(&mut found, &config);
    Ok(Enveloped(found, meta_of_running(&state)))
}

/// Change how an interface is set up
///
/// A change of the running configuration, which the node puts into its kernel at once, and again when it is lost there. What the
/// machine's own tools have set is not touched: an IPv4 address of theirs is in the way of another one. What would cut the node off is refused.
#[utoipa::path(
    put, path = "/api/v1/interfaces/config/{name}", tag = "interfaces",
    params(("name" = String, Path, description = "Linux name"), NodeQuery),
    request_body = InterfaceRequest,
    responses(
        (status = 200, description = "As it is to be", body = ActionAnswer<InterfaceSettings>),
        (status = 404, description = "The node has no such interface", body = ErrorBody),
        (status = 409, description = "The machine's own tools have set it", body = ErrorBody),
        (status = 412, description = "The configuration is not at the version that `If-Match` names", body = ErrorBody),
        (status = 422, description = "Everything that is wrong", body = ErrorBody),
    ),
    security(("jwt" = ["interfaces:write"])),
)]
pub async fn set_interface(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Read { level, query }: Read<NodeQuery>,
    Body(request): Body<InterfaceRequest>,
) -> Result<Told<InterfaceSettings>, ApiError> {
    let node = query.node.or_else(|| request.node.clone());
    let state = configuration(&api)?.fresh_for(&(&caller).into()).await?;
    let read = Read { level, query: NodeQuery { node } };
    let Enveloped(mut set, _) =
        interface_settings(State(api.clone()), PathArg(name.clone()), read).await?;
    let edit = |config| edited(config, &request, &set);
    let meta = change(&api, &state, (&set.node, &name), &caller, edit).await?;
    merge(&mut set, request);
    Ok(Told(format!("{} of node {} is set", set.name, set.node), set, meta))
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
