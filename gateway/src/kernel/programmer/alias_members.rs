//! Tracks which subscribers are members of the installed firewall aliases.

use model::{Session, SessionId};
use raft_store::{Change, State};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// A digest of the alias-relevant fields of each subscriber with filters. It avoids rewriting all rules for unrelated
/// session changes such as lease renewals.
#[derive(Debug, Default)]
pub(super) struct AliasMembers(BTreeMap<SessionId, u64>);

impl AliasMembers {
    /// Collects the members from `state`.
    pub(super) fn of(state: &State) -> Self {
        Self(state.sessions().filter_map(|session| Some((session.id, digest(session)?))).collect())
    }

    /// Returns whether `change` alters the alias membership.
    pub(super) fn changed_by(&self, change: &Change) -> bool {
        if let Change::SessionUp(session) | Change::SessionChanged(session) = change {
            self.0.get(&session.id).copied() != digest(session)
        } else if let Change::SessionDown { session, .. } = change {
            self.0.contains_key(&session.id)
        } else {
            false
        }
    }
}

/// Returns `None` for a subscriber without filters.
fn digest(session: &Session) -> Option<u64> {
    let filters = &session.authorisation.as_ref()?.terms.filters;
    let mut hasher = DefaultHasher::new();
    (filters, session.address).hash(&mut hasher);
    let networks = session.ipv6.iter().flat_map(|ipv6| ipv6.networks());
    networks.for_each(|network| network.hash(&mut hasher));
    (!filters.is_empty()).then(|| hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{
        Attachment, Authorisation, DownReason, GroupId, Rate, Revision, SessionKind, StaticSession,
        UnixMs,
    };
    use std::sync::Arc;

    fn session(id: u64, filters: &[&str], expires: u64) -> Arc<Session> {
        let mut authorisation = Authorisation::default();
        authorisation.terms.filters = filters.iter().map(|f| (*f).to_owned()).collect();
        Arc::new(Session {
            id: SessionId(id),
            group: GroupId(1),
            attachment: Attachment::UNKNOWN,
            kind: SessionKind::Static(StaticSession { mac: None, line: None, allowed: true }),
            username: String::new(),
            address: [100, 64, 0, 9].into(),
            pool: String::new(),
            rate: Rate::default(),
            nat: None,
            authorisation: Some(Box::new(authorisation)),
            ipv6: None,
            started_at: UnixMs(0),
            created: Revision(1),
            modified: Revision(expires),
        })
    }

    #[test]
    fn only_alias_changes_are_detected() {
        let known = session(1, &["kids"], 1);
        let members = AliasMembers(BTreeMap::from([(known.id, digest(&known).unwrap())]));
        let down = |session| Change::SessionDown { session, reason: DownReason::Expired };
        let rows = [
            (Change::SessionChanged(session(1, &["kids"], 2)), false, "a renewal"),
            (Change::SessionChanged(session(1, &["kids", "night"], 2)), true, "another alias"),
            (Change::SessionChanged(session(1, &[], 2)), true, "alias removed"),
            (Change::SessionUp(session(2, &[], 1)), false, "without filters"),
            (Change::SessionUp(session(2, &["kids"], 1)), true, "one more"),
            (down(session(2, &[], 1)), false, "a non-member ends"),
            (down(known), true, "a member ends"),
            (Change::ClusterChanged, false, "something else"),
        ];
        for (change, want, what) in rows {
            assert_eq!(members.changed_by(&change), want, "{what}");
        }
    }
}
