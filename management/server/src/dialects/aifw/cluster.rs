//! The Cluster pages. A group appears as a CARP address, the active node as primary and Raft as pfsync.

use super::{AifwError, AifwResult, Bare, Done, read, time};
use crate::http::access::ExtraRoute;
use crate::http::extract::{Enveloped, NoQuery, OptionalBody, PathArg};
use crate::http::router::App;
use crate::http::routes::{delete, get, post, put};
use crate::operations::{cluster, groups};
use api::types::past::TakeoverQuery;
use api::types::{ClusterStatus, FailoverRequest, GroupStatus, NodeStatus};
use api::{ApiError, ReadLevel};
use axum::Router;
use axum::extract::State;
use context::clock;
use context::node_config::Profile;
use management::auth::caller::Caller;
use management::service::Api;
use model::NodeRole;
use serde_json::{Value, json};
use std::sync::Arc;

const READ: (&str, &str) = ("GET", "/api/v1/cluster");
const MOVE: (&str, &str) = ("POST", "/api/v1/groups/{name}/failover");

/// These paths are not in AiFw's reference, so the OpenAPI document has no access rules for them.
pub(super) const EXTRA_ROUTES: [ExtraRoute; 18] = [
    ExtraRoute { method: "GET", path: "/api/v1/cluster/status", like: READ },
    ExtraRoute { method: "GET", path: "/api/v1/cluster/nodes", like: READ },
    ExtraRoute { method: "GET", path: "/api/v1/cluster/carp", like: READ },
    ExtraRoute { method: "GET", path: "/api/v1/cluster/pfsync", like: READ },
    ExtraRoute { method: "GET", path: "/api/v1/cluster/health", like: READ },
    ExtraRoute { method: "GET", path: "/api/v1/cluster/health-summary", like: READ },
    ExtraRoute { method: "GET", path: "/api/v1/cluster/failover-history", like: READ },
    ExtraRoute { method: "POST", path: "/api/v1/cluster/snapshot/force", like: READ },
    ExtraRoute { method: "POST", path: "/api/v1/cluster/promote", like: MOVE },
    ExtraRoute { method: "POST", path: "/api/v1/cluster/demote", like: MOVE },
    ExtraRoute { method: "POST", path: "/api/v1/cluster/nodes", like: MOVE },
    ExtraRoute { method: "PUT", path: "/api/v1/cluster/nodes/{id}", like: MOVE },
    ExtraRoute { method: "DELETE", path: "/api/v1/cluster/nodes/{id}", like: MOVE },
    ExtraRoute { method: "POST", path: "/api/v1/cluster/carp", like: MOVE },
    ExtraRoute { method: "PUT", path: "/api/v1/cluster/carp/{id}", like: MOVE },
    ExtraRoute { method: "DELETE", path: "/api/v1/cluster/carp/{id}", like: MOVE },
    ExtraRoute { method: "PUT", path: "/api/v1/cluster/pfsync", like: MOVE },
    ExtraRoute { method: "POST", path: "/api/v1/cluster/health", like: MOVE },
];

/// The period that the failover history covers.
const HISTORY_S: u64 = 24 * 3600;

/// The cluster as seen from the responding node.
struct View {
    me: String,
    status: ClusterStatus,
}

impl View {
    async fn of(api: &State<Arc<Api>>) -> AifwResult<Self> {
        let Enveloped(status, _) = cluster::cluster_status(api.clone(), read(NoQuery {})).await?;
        Ok(Self { me: api.member()?.context.config.name.clone(), status })
    }

    fn data_nodes(&self) -> impl Iterator<Item = &NodeStatus> {
        self.status.nodes.iter().filter(|node| node.role == NodeRole::Data)
    }

    fn peers(&self) -> impl Iterator<Item = &NodeStatus> {
        self.data_nodes().filter(|node| node.name != self.me)
    }

    fn role(&self, node: &str) -> &'static str {
        if self.status.nodes.len() == 1 {
            "standalone"
        } else if self.status.groups.iter().any(|group| is_active(group, node)) {
            "primary"
        } else {
            "secondary"
        }
    }

    /// Describes why a node could not take over.
    fn problems(&self, node: &NodeStatus) -> Vec<String> {
        let name = &node.name;
        if !node.reachable {
            return vec![format!("{name} is unreachable")];
        }
        let mut problems = Vec::new();
        for group in &self.status.groups {
            if let Some(one) = group.nodes.iter().find(|one| one.name == *name && !one.eligible) {
                let reason = one.reason.as_deref().unwrap_or("unknown");
                problems.push(format!("{name} cannot be active for {}: {reason}", group.name));
            }
        }
        problems
    }

    /// Returns a node's row in the list of nodes.
    fn node_row(&self, node: &NodeStatus, now: &str) -> Value {
        let health = if !node.reachable {
            "unreachable"
        } else if self.problems(node).is_empty() {
            "healthy"
        } else {
            "degraded"
        };
        let last_seen = if node.reachable { Some(now) } else { None };
        json!({
            "id": node.id.to_string(), "name": node.name, "address": node.api_addr.ip(),
            "role": self.role(&node.name), "health": health, "last_seen": last_seen,
        })
    }
}

fn is_active(group: &GroupStatus, node: &str) -> bool {
    group.owner.as_deref() == Some(node)
}

async fn status(api: State<Arc<Api>>) -> AifwResult<Bare<Value>> {
    let view = View::of(&api).await?;
    Ok(Bare(json!({
        "role": view.role(&view.me),
        "peer_reachable": view.peers().any(|peer| peer.reachable),
        "pfsync_state_count": api.process.tracked_flows(),
        "last_snapshot_hash": format!("revision {}", view.status.revision),
    })))
}

/// Lists the data nodes. The web interface takes any node with another role for the peer, so witnesses are left out.
async fn nodes(api: State<Arc<Api>>) -> AifwResult<Bare<Vec<Value>>> {
    let view = View::of(&api).await?;
    let now = time(clock::wall().as_secs());
    Ok(Bare(view.data_nodes().map(|node| view.node_row(node, &now)).collect()))
}

async fn virtual_addresses(api: State<Arc<Api>>) -> AifwResult<Bare<Vec<Value>>> {
    let view = View::of(&api).await?;
    let state = api.member()?.context.store.state();
    let mut addresses = Vec::new();
    for group in &view.status.groups {
        let Some(record) = state.group_by_name(&group.name) else { continue };
        addresses.push(json!({
            "id": group.name, "vhid": group.vrid, "virtual_ip": record.core_address,
            "prefix": record.core_prefix_len, "interface": "core", "password": "",
            "status": if is_active(group, &view.me) { "master" } else { "backup" },
        }));
    }
    Ok(Bare(addresses))
}

/// Returns null on a node without a peer.
async fn replication(api: State<Arc<Api>>) -> AifwResult<Bare<Option<Value>>> {
    let profile = match api.member()?.context.config.profile {
        Profile::Fastest | Profile::Fast => "aggressive",
        Profile::Default => "tight",
        Profile::Wan => "conservative",
    };
    let view = View::of(&api).await?;
    let Some(peer) = view.peers().next() else { return Ok(Bare(None)) };
    Ok(Bare(Some(json!({
        "id": "raft", "sync_interface": "cluster", "sync_peer": peer.api_addr.ip(), "enabled": true,
        "defer": false, "latency_profile": profile, "dhcp_link": true,
        "heartbeat_iface": null, "heartbeat_interval_ms": null,
    }))))
}

async fn health_summary(api: State<Arc<Api>>) -> AifwResult<Bare<Value>> {
    let view = View::of(&api).await?;
    let warnings: Vec<_> = view.status.nodes.iter().flat_map(|node| view.problems(node)).collect();
    Ok(Bare(
        json!({ "missing_peer_keys": [], "loopback_key_missing": false, "warnings": warnings }),
    ))
}

/// Lists the takeovers that changed this node's role for a group.
async fn history(api: State<Arc<Api>>) -> AifwResult<Bare<Vec<Value>>> {
    let me = api.member()?.context.config.name.clone();
    let since = clock::wall().as_secs().saturating_sub(HISTORY_S);
    let Enveloped(all, _) = groups::list_takeovers(api, read(TakeoverQuery::default())).await?;
    let mut events = Vec::new();
    for one in all.takeovers {
        let was_active = one.from.as_ref() == Some(&me);
        let is_active = one.to == me;
        if one.at < since || was_active == is_active {
            continue;
        }
        events.push(json!({
            "id": format!("{}-{}", one.group, one.epoch), "ts": time(one.at),
            "from_role": if was_active { "primary" } else { "secondary" },
            "to_role": if is_active { "primary" } else { "secondary" },
            "cause": one.reason.as_deref().unwrap_or("unknown"),
            "detail": format!("{} moved to {}", one.group, one.to),
        }));
    }
    Ok(Bare(events))
}

/// Waits until this node has applied all that is committed, as every linearizable read does.
async fn catch_up(api: State<Arc<Api>>) -> AifwResult<Done> {
    let state = api.read(ReadLevel::Linearizable).await?;
    Ok(Done(format!("This node is up to date, at revision {}", state.applied())))
}

/// Moves every group that this node can serve to it, or every group away from it. Stops at the first refusal.
async fn move_groups(caller: Caller, api: State<Arc<Api>>, to_here: bool) -> AifwResult<Done> {
    let View { me, status } = View::of(&api).await?;
    let mut moved = 0;
    for group in &status.groups {
        let can_serve = group.nodes.iter().any(|node| node.name == me);
        let is_in_place = is_active(group, &me) == to_here;
        if !can_serve || is_in_place {
            continue;
        }
        let to = if to_here { Some(me.clone()) } else { None };
        let request = OptionalBody(FailoverRequest { to, force: false });
        let name = PathArg(group.name.clone());
        groups::failover_group(caller.clone(), api.clone(), name, request).await?;
        moved += 1;
    }
    Ok(Done(format!("Groups moved: {moved}")))
}

fn read_only(instead: &str) -> AifwError {
    ApiError::conflict(format!("this cannot be changed here: {instead}")).into()
}

pub(super) fn routes() -> Router<App> {
    let members = async || read_only("use bngctl cluster add or bngctl cluster remove");
    let groups = async || read_only("change the section groups of the configuration");
    let always_on = async || read_only("replication is always on and has no settings");
    let checks = async || read_only("the health checks are built in");
    Router::new()
        .route("/api/v1/cluster/status", get(status))
        .route("/api/v1/cluster/nodes", get(nodes).merge(post(members)))
        .route("/api/v1/cluster/nodes/{id}", put(members).merge(delete(members)))
        .route("/api/v1/cluster/carp", get(virtual_addresses).merge(post(groups)))
        .route("/api/v1/cluster/carp/{id}", put(groups).merge(delete(groups)))
        .route("/api/v1/cluster/pfsync", get(replication).merge(put(always_on)))
        // There are no user-defined checks. The summary has the results of the built-in ones.
        .route("/api/v1/cluster/health", get(async || Bare(json!([]))).merge(post(checks)))
        .route("/api/v1/cluster/health-summary", get(health_summary))
        .route("/api/v1/cluster/failover-history", get(history))
        .route("/api/v1/cluster/snapshot/force", post(catch_up))
        .route("/api/v1/cluster/promote", post(|caller, api| move_groups(caller, api, true)))
        .route("/api/v1/cluster/demote", post(|caller, api| move_groups(caller, api, false)))
}
