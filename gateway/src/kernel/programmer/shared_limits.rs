//! Installs the shared limits, and gives each session's entry its limit.

use super::Plane;
use super::limit_groups::LimitGroups;
use config::LimitTree;
use context::settings::{limit_tree, running};
use dataplane::{DataplaneError, LimitId, SessionChange, SessionEntry, SharedLimit};
use model::{Revision, Session};
use raft_store::{Change, State};
use std::sync::Arc;

/// The shared limits that are in the kernel.
pub(super) struct InstalledLimits {
    tree: Arc<LimitTree>,
    /// The ID of each limit, by its position in the tree.
    ids: Vec<Option<LimitId>>,
    groups: LimitGroups,
}

/// Writes this node's rate of each limit. Returns the limits' IDs, by their positions in the tree.
fn set_rates(
    plane: &impl Plane,
    tree: &LimitTree,
    groups: &LimitGroups,
    state: &State,
) -> Result<Vec<Option<LimitId>>, DataplaneError> {
    let shared: Vec<SharedLimit> = tree
        .limits()
        .iter()
        .map(|limit| SharedLimit {
            name: limit.name.clone(),
            parent: tree.parent(limit).map(|parent| parent.name.clone()),
            rate: groups.rate_per_node(limit, state),
        })
        .collect();
    let by_name = plane.set_shared_limits(&shared)?;
    Ok(tree.limits().iter().map(|limit| by_name.get(&limit.name).copied()).collect())
}

fn set_exempt_networks(plane: &impl Plane, state: &State) -> Result<(), DataplaneError> {
    plane.set_exempt_networks(&running(state).config.rate_exempt.parsed())
}

impl InstalledLimits {
    /// Installs the limits and the exempt networks of `state`.
    pub(super) fn install(plane: &impl Plane, state: &State) -> Result<Self, DataplaneError> {
        set_exempt_networks(plane, state)?;
        let tree = limit_tree(state);
        let groups = LimitGroups::of(&tree, state);
        let ids = set_rates(plane, &tree, &groups, state)?;
        Ok(Self { tree, ids, groups })
    }

    /// Divides the rates again if `changes` may have changed the nodes on which a limit has members.
    pub(super) fn follow_members<'a>(
        &mut self,
        plane: &impl Plane,
        changes: impl Iterator<Item = &'a Change>,
        state: &State,
    ) -> Result<(), DataplaneError> {
        let mut is_outdated = false;
        for change in changes {
            if let Change::SessionUp(session) | Change::SessionChanged(session) = change {
                is_outdated |= self.groups.put(&self.tree, session);
            } else if let Change::SessionDown { session, .. } = change {
                is_outdated |= self.groups.remove(&self.tree, session);
            } else {
                is_outdated |=
                    matches!(change, Change::OwnerChanged { .. } | Change::GroupChanged(_));
            }
        }
        if is_outdated && !self.ids.is_empty() {
            set_rates(plane, &self.tree, &self.groups, state)?;
        }
        Ok(())
    }

    /// Follows a commit, and moves the sessions whose limit it has changed.
    ///
    /// `state` may be ahead of the kernel, which is `programmed` up to a revision. A session that has changed since is left
    /// out, because the change feed is yet to deliver it.
    pub(super) async fn update(
        &mut self,
        plane: &impl Plane,
        state: &State,
        programmed: Revision,
    ) -> Result<(), DataplaneError> {
        if limit_tree(state) == self.tree {
            return set_exempt_networks(plane, state);
        }
        let old = std::mem::replace(self, Self::install(plane, state)?);
        let mut moved = Vec::new();
        for session in state.sessions() {
            if session.modified <= programmed && old.id_of(session) != self.id_of(session) {
                moved.push(self.change(session));
            }
        }
        if moved.is_empty() { Ok(()) } else { plane.apply(&moved).await }
    }

    fn id_of(&self, session: &Session) -> Option<LimitId> {
        let (limit, _) = self.tree.of_session(session)?;
        *self.ids.get(limit.position)?
    }

    /// Returns a session's entry, with its limit and its guaranteed rates.
    pub(super) fn entry(&self, session: &Session) -> SessionEntry {
        let limit = self.id_of(session);
        let guaranteed = limit.and(session.effective.guaranteed).unwrap_or_default();
        SessionEntry { limit, guaranteed, ..SessionEntry::from(session) }
    }

    /// Returns the change that programs a session.
    pub(super) fn change(&self, session: &Session) -> SessionChange {
        match SessionChange::of(session) {
            SessionChange::Put(_) => SessionChange::Put(self.entry(session)),
            removal @ SessionChange::Remove(_) => removal,
        }
    }
}
