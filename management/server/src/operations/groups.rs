//! Redundancy groups: status, takeover history, planned switchover and holds.

use crate::http::extract::{
    ApiResult, Body, Enveloped, NoQuery, OptionalBody, PathArg, Read, check_limit,
};
use crate::http::routes::{Routes, routes};
use crate::operations::cluster::status_of_all;
use api::ApiError;
use api::types::past::{PastQuery, Takeover, TakeoverList, TakeoverQuery};
use api::types::{
    Envelope, ErrorBody, ExtendHoldRequest, FailoverRequest, FailoverResponse, GroupList,
    GroupStatus,
};
use axum::extract::State;
use context::peer::{Status, request};
use context::{NodeContext, clock};
use failover::ownership;
use management::audit::AuditEvent;
use management::auth::caller::{Caller, Meta};
use management::cluster::switchover::{fail_over, wait_open};
use management::service::Api;
use model::{MoveReason, NodeId, NodeRole};
use raft_store::{Command, HoldEnd};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for a response from the node that has a hold.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(2);

/// List redundancy groups
///
/// Returns the responding node's view. Works without a quorum.
#[utoipa::path(
    get, path = "/api/v1/groups", tag = "groups",
    responses((status = 200, description = "All groups", body = Envelope<GroupList>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn list_groups(State(api): State<Arc<Api>>, _: Read<NoQuery>) -> ApiResult<GroupList> {
    let status = status_of_all(&api).await?;
    let list = GroupList { count: status.groups.len(), groups: status.groups };
    Ok(Enveloped(list, Meta::at(status.revision)))
}

/// Show a redundancy group
#[utoipa::path(
    get, path = "/api/v1/groups/{name}", tag = "groups",
    params(("name" = String, Path, description = "Name of the group")),
    responses(
        (status = 200, description = "The group", body = Envelope<GroupStatus>),
        (status = 404, description = "No such group", body = ErrorBody),
    ),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn show_group(
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    _: Read<NoQuery>,
) -> ApiResult<GroupStatus> {
    group_status(&api, &name).await
}

async fn group_status(api: &Api, name: &str) -> ApiResult<GroupStatus> {
    let status = status_of_all(api).await?;
    let group = status.groups.into_iter().find(|g| g.name == name);
    let group = group.ok_or_else(|| ApiError::not_found(format!("group {name}")))?;
    Ok(Enveloped(group, Meta::at(status.revision)))
}

/// Converts a takeover to API form.
fn takeover_info(takeover: &raft_store::Takeover) -> Takeover {
    Takeover {
        at: takeover.at.as_secs(),
        group: takeover.group_name.clone(),
        from: takeover.from.clone(),
        to: takeover.to.clone(),
        epoch: takeover.epoch,
        planned: takeover.reason.is_some_and(MoveReason::is_planned),
        reason: takeover.reason.map(|reason| reason.label().to_owned()),
        no_fence_ms: takeover.gap.map(|gap| gap.shut_ms),
        unheard_ms: takeover.gap.map(|gap| gap.unheard_ms),
    }
}

/// List takeovers
///
/// Newest first, including planned switchovers. Returns the responding node's view and works without a quorum.
#[utoipa::path(
    get, path = "/api/v1/groups/takeovers", tag = "groups", params(TakeoverQuery),
    responses((status = 200, description = "Newest first", body = Envelope<TakeoverList>)),
    security(("jwt" = ["cluster:read"])),
)]
pub async fn list_takeovers(
    State(api): State<Arc<Api>>,
    Read { query, .. }: Read<TakeoverQuery>,
) -> ApiResult<TakeoverList> {
    check_limit(query.limit, PastQuery::LIMIT_MAX)?;
    let limit = query.limit.unwrap_or(PastQuery::LIMIT_DEFAULT);
    let state = api.member()?.context.store.state();
    let takeovers: Vec<_> = state
        .takeovers()
        .rev()
        .filter(|takeover| query.group.as_ref().is_none_or(|group| takeover.group_name == *group))
        .take(usize::try_from(limit).unwrap_or(usize::MAX))
        .map(takeover_info)
        .collect();
    Ok(Enveloped(TakeoverList { count: takeovers.len(), takeovers }, Meta::at(state.applied())))
}

/// Switch a group over to another node
///
/// A planned switchover: the active node stops forwarding first. The response is sent once the change is committed; the
/// new active node forwards as soon as its fence is `open`.
#[utoipa::path(
    post, path = "/api/v1/groups/{name}/failover", tag = "groups",
    params(("name" = String, Path, description = "Name of the group")),
    request_body(content = Option<FailoverRequest>, description = "Optional"),
    responses(
        (status = 200, description = "The new active node", body = Envelope<FailoverResponse>),
        (status = 404, description = "No such group or node", body = ErrorBody),
        (status = 409, description = "The node is not eligible, or fails its health checks", body = ErrorBody),
    ),
    security(("jwt" = ["cluster:write"])),
)]
pub async fn failover_group(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(group): PathArg<String>,
    OptionalBody(request): OptionalBody<FailoverRequest>,
) -> ApiResult<FailoverResponse> {
    let member = api.member()?;
    let started = clock::now();
    let state = member.context.store.state();
    let record =
        state.group_by_name(&group).ok_or_else(|| ApiError::not_found(format!("group {group}")))?;
    let to = match &request.to {
        Some(name) => {
            let node = state.nodes().find(|n| n.name == *name);
            Some(node.ok_or_else(|| ApiError::not_found(format!("member {name}")))?.id)
        }
        None => None,
    };
    tracing::info!(
        event = "TANDEM-SWITCH-REQUESTED",
        group,
        to = request.to,
        force = request.force,
        by = caller.username,
        "planned switch requested"
    );
    // The leader performs the move, so it has no entry to carry the audit record. Write the record first, so that it
    // exists even if this node stops midway.
    let audit = AuditEvent::new("group.failover", format!("group/{group}"))
        .before(json!({ "owner": record.owner, "epoch": record.epoch }));
    let journal = api.journal()?;
    let pending = journal.begin(&(&caller).into(), audit).await;
    let moved = match fail_over(member, record, to, request.force).await {
        Ok(moved) => moved,
        Err(error) => {
            journal.end(pending, &format!("refused: {error}"), Value::Null).await;
            return Err(error);
        }
    };
    let after = json!({ "owner": moved.to, "epoch": moved.epoch });
    journal.end(pending, "done", after).await;
    wait_open(member, record.id, &moved).await?;
    let state = member.context.store.state();
    let took_ms = u64::try_from(clock::now().since(started).as_millis()).unwrap_or(u64::MAX);
    let response = FailoverResponse {
        group,
        from: moved.from.map(|id| node_name(&state, id)),
        to: node_name(&state, moved.to),
        epoch: moved.epoch,
        took_ms,
    };
    Ok(Enveloped(response, Meta::at(state.applied())))
}

/// Returns the name of a member, or its ID if it has been removed.
fn node_name(state: &raft_store::State, id: NodeId) -> String {
    match state.node(id) {
        Some(node) => node.name.clone(),
        None => id.to_string(),
    }
}

/// Returns a group's hold: 404 for an unknown group, and 409 if it has no hold.
fn hold_of(api: &Api, name: &str) -> Result<raft_store::Hold, ApiError> {
    let state = api.member()?.context.store.state();
    let group =
        state.group_by_name(name).ok_or_else(|| ApiError::not_found(format!("group {name}")))?;
    state
        .hold(group.id)
        .copied()
        .ok_or_else(|| ApiError::conflict(format!("group {name} has no hold")))
}

/// Extend a hold
///
/// Lets a node forward without a quorum, with or without an earlier hold: the active node, or a standby if the active node
/// does not respond. Use this only if you know that the members that do not respond are down: if they have a quorum among
/// themselves, two nodes forward. The request is recorded in that node's log, since the audit log needs a quorum.
#[utoipa::path(
    put, path = "/api/v1/groups/{name}/hold", tag = "groups",
    params(("name" = String, Path, description = "Name of the group")),
    request_body = ExtendHoldRequest,
    responses(
        (status = 200, description = "The group", body = Envelope<GroupStatus>),
        (status = 404, description = "No such group", body = ErrorBody),
        (status = 409, description = "The cluster has a quorum, or no node can serve the group", body = ErrorBody),
        (status = 422, description = "The body is invalid", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn extend_hold(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
    Body(ExtendHoldRequest { duration_s }): Body<ExtendHoldRequest>,
) -> ApiResult<GroupStatus> {
    let max = ExtendHoldRequest::DURATION_MAX_S;
    if !(1..=max).contains(&duration_s) {
        return Err(ApiError::invalid("duration_s", format!("must be 1 to {max}")));
    }
    let context = &api.member()?.context;
    let state = context.store.state();
    let group =
        state.group_by_name(&name).ok_or_else(|| ApiError::not_found(format!("group {name}")))?;
    let running = data_node_statuses(context).await;
    // The best node is one that forwards for the group or has its hold. Next is the group's owner, and then the node
    // whose kernel has the newest revision.
    let best = running.iter().max_by_key(|(node, status)| {
        let forwards_or_holds =
            status.open.contains_key(&group.id) || status.holds.contains_key(&group.id);
        let is_owner = group.owner == Some(**node);
        (forwards_or_holds, is_owner, status.programmed)
    });
    let (node, _) =
        best.ok_or_else(|| ApiError::conflict("no data node responds; run this on a data node"))?;
    let extend = request::ExtendHold { group: group.id, duration_s, by: caller.username };
    let extended = context.request(*node, &extend, 2 * HOLDER_TIMEOUT).await;
    extended.map_err(|error| ApiError::conflict(format!("the hold was not extended: {error}")))?;
    group_status(&api, &name).await
}

/// Ends what [`extend_hold`] has started. Returns whether a node had an extension.
async fn end_extension(api: &Api, name: &str, caller: &Caller) -> Result<bool, ApiError> {
    let context = &api.member()?.context;
    let state = context.store.state();
    let Some(group) = state.group_by_name(name).map(|group| group.id) else { return Ok(false) };
    let mut running = data_node_statuses(context).await;
    running.retain(|_, status| status.extended.contains(&group));
    for node in running.keys() {
        // A duration of 0 ends the extension.
        let end = request::ExtendHold { group, duration_s: 0, by: caller.username.clone() };
        let ended = context.request(*node, &end, 2 * HOLDER_TIMEOUT).await;
        ended.map_err(|error| ApiError::conflict(format!("the extension goes on: {error}")))?;
    }
    Ok(!running.is_empty())
}

/// Returns the statuses of the data nodes that respond in time.
async fn data_node_statuses(context: &NodeContext) -> BTreeMap<NodeId, Status> {
    let state = context.store.state();
    let data_nodes = state.nodes().filter(|node| node.role == NodeRole::Data).map(|node| node.id);
    ownership::statuses(context, data_nodes.collect(), HOLDER_TIMEOUT).await
}

/// End the hold of a failed node, or an extension
///
/// Lets another node take over without waiting for the hold to expire. Use this only if you know that the active node
/// is down: if it is only cut off, it goes on forwarding and two nodes are active.
///
/// If a running node forwards on an extended hold, it stops instead.
#[utoipa::path(
    delete, path = "/api/v1/groups/{name}/hold", tag = "groups",
    params(("name" = String, Path, description = "Name of the group")),
    responses(
        (status = 200, description = "The group; the takeover follows", body = Envelope<GroupStatus>),
        (status = 404, description = "No such group", body = ErrorBody),
        (status = 409, description = "The group has no hold, or its node responds", body = ErrorBody),
    ),
    security(("jwt" = ["ha:manage"])),
)]
pub async fn end_hold(
    caller: Caller,
    State(api): State<Arc<Api>>,
    PathArg(name): PathArg<String>,
) -> ApiResult<GroupStatus> {
    if end_extension(&api, &name, &caller).await? {
        return group_status(&api, &name).await;
    }
    let hold = hold_of(&api, &name)?;
    let group = hold.request.group;
    let node = hold.request.node;
    // A node that responds may still forward on its hold, so a takeover would make two nodes active.
    let responses = ownership::statuses(&api.member()?.context, vec![node], HOLDER_TIMEOUT).await;
    if !responses.is_empty() {
        return Err(ApiError::conflict(
            "the node with the hold is running; to move the group, use `bngctl group failover`",
        ));
    }
    let audit =
        AuditEvent::new("group.end_hold", format!("group/{name}")).before(json!({ "node": node }));
    let end = Command::EndHold(HoldEnd { group, up_to: hold.revision });
    api.commit(&(&caller).into(), end, audit).await?;
    group_status(&api, &name).await
}

pub(crate) fn routes() -> Routes {
    routes![list_groups, show_group, list_takeovers, failover_group, extend_hold, end_hold]
}
