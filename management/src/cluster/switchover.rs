//! Planned switchover of groups between nodes.

use crate::monitoring::health::doctor;
use api::ApiError;
use context::clock;
use context::peer::{self, request};
use failover::ownership::{self, SwitchError};
use gateway::member::Member;
use model::{Group, GroupId, MoveReason, NodeId};
use std::time::Duration;

/// Timeout of status requests to other nodes.
pub const STATUS_TIMEOUT: Duration = Duration::from_millis(300);
/// Timeout of a switchover, until the new active node has opened its fence.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(5);
/// A member that responds to no status request for this long counts as down.
const DOWN_AFTER: Duration = Duration::from_secs(2);

/// Moves a group to the node `to`, or to the best candidate, before work that would interrupt its active node.
///
/// As in a drain, a failed health check does not rule a standby out: the group would be worse off where it is.
pub async fn switch(
    member: &Member,
    group: GroupId,
    to: Option<NodeId>,
) -> Result<peer::Failover, ApiError> {
    perform(member, request::Failover { group, to, reason: MoveReason::Drained, force: false })
        .await
}

/// Moves a group at the request of an operator, who may have just repaired the target or may force the move.
pub async fn fail_over(
    member: &Member,
    group: &Group,
    to: Option<NodeId>,
    force: bool,
) -> Result<peer::Failover, ApiError> {
    if !force {
        doctor::refresh(member).await;
    }
    perform(member, request::Failover { group: group.id, to, reason: MoveReason::Operator, force })
        .await
}

/// Has the Raft leader, which decides all moves, perform a switchover.
async fn perform(member: &Member, request: request::Failover) -> Result<peer::Failover, ApiError> {
    let store = &member.context.store;
    // Release the status before `has_leader` reads it too: a writer that waits between the two would block both.
    let leader = store.status().borrow().leader;
    // The status may still name a leader that has gone silent or lost its quorum.
    let leader = match leader {
        Some(leader) if store.has_leader() => leader,
        Some(_) | None => return Err(ApiError::NoLeader { retry_after_s: 1 }),
    };
    if leader == member.context.me {
        return member.manager.perform(request).await.map_err(|e| match e {
            SwitchError::NotLeader => ApiError::NoLeader { retry_after_s: 1 },
            SwitchError::UnknownGroup => ApiError::not_found("group"),
            SwitchError::NotEligible { .. } | SwitchError::NoCandidate(_) => {
                ApiError::NotEligible { message: e.to_string() }
            }
            SwitchError::Busy
            | SwitchError::Superseded
            | SwitchError::Propose(_)
            | SwitchError::Forwarded(_)
            | SwitchError::NoLeader
            | SwitchError::AllPeersFailed(_) => ApiError::conflict(e.to_string()),
        });
    }
    member
        .context
        .request(leader, &request, SWITCH_TIMEOUT)
        .await
        .map_err(|error| ApiError::NotEligible { message: error.to_string() })
}

/// Waits until the new active node reports its fence open.
pub async fn wait_open(
    member: &Member,
    group: GroupId,
    moved: &peer::Failover,
) -> Result<(), ApiError> {
    let deadline = clock::now() + SWITCH_TIMEOUT;
    loop {
        let statuses = ownership::statuses(&member.context, vec![moved.to], STATUS_TIMEOUT).await;
        if let Some(status) = statuses.get(&moved.to)
            && let Some(epoch) = status.open.get(&group)
            && *epoch >= moved.epoch
        {
            return Ok(());
        }
        if clock::now() >= deadline {
            return Err(ApiError::Timeout);
        }
        clock::until(Some(clock::now() + Duration::from_millis(2))).await;
    }
}

/// Moves all groups off a member that is being removed. While the member responds, it is an error if a group cannot
/// move, or if the quorum depends on the member.
pub async fn evacuate(member: &Member, id: NodeId) -> Result<(), ApiError> {
    if !ownership::statuses(&member.context, vec![id], STATUS_TIMEOUT).await.is_empty() {
        check_dispensable(member, id, "remove it first").await?;
    }
    let state = member.context.store.state();
    for group in state.groups().filter(|group| group.owner == Some(id)) {
        let Err(error) = switch(member, group.id, None).await else { continue };
        let responses = ownership::statuses(&member.context, vec![id], STATUS_TIMEOUT).await;
        if !responses.is_empty() {
            return Err(ApiError::conflict(format!(
                "the node is active for group {:?}, and no other node can take over: {error}. To remove it anyway, stop bngd on it first",
                group.name
            )));
        }
    }
    Ok(())
}

/// Fails if a voter is down, and the rest would have no quorum once member `id` stops too. The error offers `alternative`.
pub async fn check_dispensable(
    member: &Member,
    id: NodeId,
    alternative: &str,
) -> Result<(), ApiError> {
    let context = &member.context;
    let membership = context::lease::membership(&context.store.status().borrow().membership);
    let mut down: Vec<NodeId> = membership.nodes().into_iter().filter(|node| *node != id).collect();
    // Retry, since a member that has just started may miss a request.
    let deadline = clock::now() + DOWN_AFTER;
    while clock::now() < deadline {
        let next = clock::now() + STATUS_TIMEOUT;
        let up = ownership::statuses(context, down.clone(), STATUS_TIMEOUT).await;
        // A member whose store has failed still responds, but cannot replicate.
        down.retain(|node| up.get(node).is_none_or(|status| status.store_failure.is_some()));
        if down.is_empty() || membership.has_quorum(|node| node != id && !down.contains(&node)) {
            return Ok(());
        }
        clock::until(Some(next)).await;
    }
    let state = context.store.state();
    let name = |id: &NodeId| state.node_name(*id);
    Err(ApiError::conflict(format!(
        "{} is down or cannot replicate: without {} the cluster would have no quorum. Restore that first, or {alternative}",
        down.iter().map(name).collect::<Vec<_>>().join(", "),
        name(&id),
    )))
}
