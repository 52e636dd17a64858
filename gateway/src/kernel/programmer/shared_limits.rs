//! Installs the shared limits, and gives each session's entry its limit.

use super::Plane;
use config::LimitTree;
use context::settings::{limit_tree, running};
use dataplane::{DataplaneError, LimitId, SessionChange, SessionEntry, SharedLimit};
use model::{Revision, Session};
use raft_store::State;
use std::sync::Arc;

/// The shared limits that are in the kernel.
pub(super) struct InstalledLimits {
    tree: Arc<LimitTree>,
    /// The ID of each limit, by its position in the tree.
    ids: Vec<Option<LimitId>>,
}

impl InstalledLimits {
    /// Installs the limits and the exempt networks of `state`.
    pub(super) fn install(plane: &impl Plane, state: &State) -> Result<Self, DataplaneError> {
        plane.set_exempt_networks(&running(state).config.rate_exempt.parsed())?;
        let tree = limit_tree(state);
        let shared: Vec<SharedLimit> = tree
            .limits()
            .iter()
            .map(|limit| SharedLimit {
                name: limit.name.clone(),
                parent: tree.parent(limit).map(|parent| parent.name.clone()),
                rate: limit.rate,
            })
            .collect();
        let by_name = plane.set_shared_limits(&shared)?;
        let ids = tree.limits().iter().map(|limit| by_name.get(&limit.name).copied()).collect();
        Ok(Self { tree, ids })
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
        let old = std::mem::replace(self, Self::install(plane, state)?);
        if old.ids == self.ids && old.tree == self.tree {
            return Ok(());
        }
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
        let guaranteed = limit.and(session.policy.guaranteed).unwrap_or_default();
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
