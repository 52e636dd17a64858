//! The sessions in a shared limit.

use crate::subscribers::limits::find;
use api::ApiError;
use api::types::SubscriberQuery;
use api::types::limits::{LimitMember, LimitMemberList, LimitMemberQuery};
use context::settings::limit_tree;
use gateway::member::Member;
use raft_store::State;

/// Returns a page of the sessions in a limit and below it. It may look at all sessions.
///
/// # Errors
/// There is no such limit.
pub fn limit_members(
    member: &Member,
    state: &State,
    name: &str,
    query: LimitMemberQuery,
) -> Result<LimitMemberList, ApiError> {
    let tree = limit_tree(state);
    let subtree = find(&tree, name)?.subtree();
    let size = SubscriberQuery { limit: query.limit, ..SubscriberQuery::default() }.limit();
    let mut all = state.sessions_after(query.after).filter_map(|session| {
        let (limit, matched_by) = tree.of_session(session)?;
        if !subtree.contains(&limit.position) {
            return None;
        }
        let guaranteed = session.effective.guaranteed.unwrap_or_default();
        Some(LimitMember {
            session: super::summary(state, member, session),
            limit: limit.name.clone(),
            matched_by,
            guaranteed_down_bps: guaranteed.down_bps,
            guaranteed_up_bps: guaranteed.up_bps,
        })
    });
    let members = Vec::from_iter(all.by_ref().take(usize::try_from(size).unwrap_or(usize::MAX)));
    let has_more = all.next().is_some();
    let next = if has_more { members.last().map(|last| last.session.id) } else { None };
    Ok(LimitMemberList { count: members.len(), members, next })
}
