//! Planned moves of groups.

use api::ApiError;
use gateway::clock;
use gateway::cluster::ownership::{self, SwitchError};
use gateway::member::Member;
use gateway::peer;
use model::{GroupId, MoveReason, NodeId};
use std::time::Duration;

/// How long other nodes have to say how they are.
pub const STATUS_TIMEOUT: Duration = Duration::from_millis(300);
/// How long a planned switch may take until the new owner's fence is open.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Moves a group to a node, or to the best one.
pub async fn switch(
    member: &Member,
    group: GroupId,
    to: Option<NodeId>,
) -> Result<peer::Failover, ApiError> {
    let store = &member.local.store;
    let leader = store.status().borrow().leader.filter(|_| store.has_leader());
    let leader = leader.ok_or(ApiError::NoLeader { retry_after_s: 1 })?;
    if leader == member.local.me {
        return member.manager.switch(group, to, MoveReason::Operator).await.map_err(|e| match e {
            SwitchError::NotLeader => ApiError::NoLeader { retry_after_s: 1 },
            SwitchError::UnknownGroup => ApiError::not_found("group"),
            SwitchError::NotEligible { .. } | SwitchError::NoCandidate(_) => {
                ApiError::NotEligible { message: e.to_string() }
            }
            SwitchError::Busy | SwitchError::Superseded | SwitchError::Propose(_) => {
                ApiError::conflict(e.to_string())
            }
        });
    }
    let request = peer::Request::Failover { group, to, reason: MoveReason::Operator };
    member
        .local
        .ask(leader, &request, SWITCH_TIMEOUT)
        .await
        .map_err(|message| ApiError::NotEligible { message })
}

/// Waits until the new owner says that its fence is open.
pub async fn wait_open(
    member: &Member,
    group: GroupId,
    moved: &peer::Failover,
) -> Result<(), ApiError> {
    let give_up = clock::now() + SWITCH_TIMEOUT;
    loop {
        let statuses = ownership::statuses(&member.local, vec![moved.to], STATUS_TIMEOUT).await;
        if statuses
            .get(&moved.to)
            .is_some_and(|s| s.open.get(&group).is_some_and(|e| *e >= moved.epoch))
        {
            return Ok(());
        }
        if clock::now() >= give_up {
            return Err(ApiError::Timeout);
        }
        clock::until(Some(clock::now() + Duration::from_millis(2))).await;
    }
}

/// Moves the groups of a member that is to go. One that nobody else can take goes with its owner only when that is dead.
pub async fn relieve(member: &Member, id: NodeId) -> Result<(), ApiError> {
    let state = member.local.store.state();
    for group in state.groups().filter(|group| group.owner == Some(id)) {
        let Err(error) = switch(member, group.id, None).await else { continue };
        let heard = ownership::statuses(&member.local, vec![id], STATUS_TIMEOUT).await;
        if !heard.is_empty() {
            return Err(ApiError::conflict(format!(
                "it serves group {:?}, and no other node can take that: {error}. If it has to go all the same, stop bngd there first",
                group.name
            )));
        }
    }
    Ok(())
}
