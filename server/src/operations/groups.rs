//! Redundancy groups: status, takeover history and planned switchover.

use crate::http::extract::{
    ApiResult, Enveloped, NoQuery, OptionalBody, PathArg, Read, check_limit,
};
use crate::http::routes::{Routes, routes};
use crate::operations::cluster::status_of_all;
use api::ApiError;
use api::types::past::{PastQuery, Takeover, TakeoverList, TakeoverQuery};
use api::types::{Envelope, ErrorBody, FailoverRequest, FailoverResponse, GroupList, GroupStatus};
use axum::extract::State;
use gateway::clock;
use management::audit::AuditEvent;
use management::caller::{Caller, Meta};
use management::service::Api;
use management::switchover::{switch, wait_open};
use model::{MoveReason, NodeId};
use serde_json::{Value, json};
use std::sync::Arc;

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
    let status = status_of_all(&api).await?;
    let group = status.groups.into_iter().find(|g| g.name == name);
    let group = group.ok_or_else(|| ApiError::not_found(format!("group {name}")))?;
    Ok(Enveloped(group, Meta::at(status.revision)))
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
    let to_info = |takeover: &raft_store::Takeover| Takeover {
        at: takeover.at.as_secs(),
        group: takeover.group_name.clone(),
        from: takeover.from.clone(),
        to: takeover.to.clone(),
        epoch: takeover.epoch,
        planned: takeover.reason.is_some_and(MoveReason::is_planned),
        reason: takeover.reason.map(|reason| reason.label().to_owned()),
        no_fence_ms: takeover.gap.map(|gap| gap.shut_ms),
        unheard_ms: takeover.gap.map(|gap| gap.unheard_ms),
    };
    let is_wanted = |takeover: &&raft_store::Takeover| {
        query.group.as_ref().is_none_or(|group| takeover.group_name == *group)
    };
    let wanted = state.takeovers().rev().filter(is_wanted);
    let takeovers: Vec<_> =
        wanted.take(usize::try_from(limit).unwrap_or(usize::MAX)).map(to_info).collect();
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
        (status = 409, description = "The node is not eligible", body = ErrorBody),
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
        by = caller.username,
        "planned switch requested"
    );
    // The leader performs the move, so it has no entry to carry the audit record. Write the record first, so that it
    // exists even if this node stops midway.
    let audit = AuditEvent::new("group.failover", format!("group/{group}"))
        .before(json!({ "owner": record.owner, "epoch": record.epoch }));
    let journal = api.journal()?;
    let pending = journal.begin(&(&caller).into(), audit).await;
    let moved = match switch(member, record.id, to).await {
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
    let name = |id: NodeId| state.node(id).map_or_else(|| id.to_string(), |n| n.name.clone());
    let took_ms = u64::try_from(clock::now().since(started).as_millis()).unwrap_or(u64::MAX);
    let response = FailoverResponse {
        group,
        from: moved.from.map(name),
        to: name(moved.to),
        epoch: moved.epoch,
        took_ms,
    };
    Ok(Enveloped(response, Meta::at(state.applied())))
}

pub(crate) fn routes() -> Routes {
    routes![list_groups, show_group, list_takeovers, failover_group]
}
