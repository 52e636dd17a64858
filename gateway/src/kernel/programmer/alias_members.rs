//! Tracks which subscribers are members of the installed firewall aliases.

use context::settings::FilteredRoutes;
use model::{Revision, Session, SessionId};
use raft_store::{Change, State};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

/// Digests of the filters and of the addresses of a subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Digest {
    filters: u64,
    addresses: u64,
}

/// A digest of each subscriber that has filters, or is inside a routed network of one that has. It avoids rewriting all
/// rules for unrelated session changes such as lease renewals.
#[derive(Debug, Default)]
pub(super) struct AliasMembers {
    digests: BTreeMap<SessionId, Digest>,
    routes: FilteredRoutes,
    at: Revision,
}

impl AliasMembers {
    /// Collects the members from `state`.
    pub(super) fn of(state: &State) -> Self {
        let routes = FilteredRoutes::of(state);
        let digests = state
            .sessions()
            .filter_map(|session| Some((session.id, digest(session, &routes)?)))
            .collect();
        Self { digests, routes, at: state.applied() }
    }

    /// Returns whether `change` alters the alias membership.
    pub(super) fn changed_by(&self, change: &Change) -> bool {
        if let Change::SessionUp(session) | Change::SessionChanged(session) = change {
            self.digests.get(&session.id).copied() != digest(session, &self.routes)
        } else if let Change::SessionDown { session, .. } = change {
            self.digests.contains_key(&session.id)
        } else {
            false
        }
    }

    /// Returns the members that have other filters in `state`, and are in the walled garden.
    pub(super) fn restricted_in<'a>(
        &'a self,
        state: &'a State,
    ) -> impl Iterator<Item = &'a Arc<Session>> {
        self.digests.iter().filter_map(|(id, old)| {
            let session =
                state.session(*id).filter(|session| session.effective.restriction.is_some())?;
            let is_same_subscriber = old.addresses == hash(session.networks());
            if is_same_subscriber && old.filters != hash(session.filters()) {
                Some(session)
            } else {
                None
            }
        })
    }

    /// Returns the running sessions that may have had flows under other filters.
    pub(super) fn refiltered_since(&self, old: &Self, state: &State) -> BTreeSet<SessionId> {
        let mut refiltered = BTreeSet::new();
        for &id in self.digests.keys().chain(old.digests.keys()) {
            if self.filters_of(id) == old.filters_of(id) {
                continue;
            }
            let Some(session) = state.session(id) else { continue };
            // The filters of a new session are installed before the session, so it has no flows under other filters.
            let had_flows = session.created <= old.at || session.modified > session.created;
            if had_flows {
                refiltered.insert(id);
            }
        }
        refiltered
    }

    fn filters_of(&self, id: SessionId) -> Option<u64> {
        self.digests.get(&id).map(|digest| digest.filters)
    }
}

fn hash(items: impl Iterator<Item = impl Hash>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for item in items {
        item.hash(&mut hasher);
    }
    hasher.finish()
}

/// Returns `None` for a subscriber that has no effect on any alias.
fn digest(session: &Session, routes: &FilteredRoutes) -> Option<Digest> {
    let has_effect = session.filters().next().is_some() || routes.around(session).next().is_some();
    if !has_effect {
        return None;
    }
    Some(Digest { filters: hash(session.filters()), addresses: hash(session.networks()) })
}
