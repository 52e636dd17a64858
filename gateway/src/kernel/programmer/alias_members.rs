//! Subscribers in the firewall's aliases, as the kernel was told.

use model::{Session, SessionId};
use raft_store::{Change, State};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// Subscribers with filters, with a digest of what the aliases have of each: many changes of sessions, such as renewals of
/// leases, are no reason to write all rules anew.
#[derive(Debug, Default)]
pub(super) struct AliasMembers(BTreeMap<SessionId, u64>);

impl AliasMembers {
    /// Those of a state.
    pub(super) fn of(state: &State) -> Self {
        Self(state.sessions().filter_map(|session| Some((session.id, digest(session)?))).collect())
    }

    /// Whether a change makes them others.
    pub(super) fn differ_by(&self, change: &Change) -> bool {
        if let Change::SessionUp(session) | Change::SessionChanged(session) = change {
            self.0.get(&session.id).copied() != digest(session)
        } else if let Change::SessionDown { session, .. } = change {
            self.0.contains_key(&session.id)
        } else {
            false
        }
    }
}

/// `None` for a subscriber without filters.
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
    fn only_what_changes_an_alias_is_news() {
        let known = session(1, &["kids"], 1);
        let members = AliasMembers(BTreeMap::from([(known.id, digest(&known).unwrap())]));
        let down = |session| Change::SessionDown { session, reason: DownReason::Expired };
        let rows = [
            (Change::SessionChanged(session(1, &["kids"], 2)), false, "a renewal"),
            (Change::SessionChanged(session(1, &["kids", "night"], 2)), true, "another alias"),
            (Change::SessionChanged(session(1, &[], 2)), true, "none any more"),
            (Change::SessionUp(session(2, &[], 1)), false, "without filters"),
            (Change::SessionUp(session(2, &["kids"], 1)), true, "one more"),
            (down(session(2, &[], 1)), false, "a stranger's end"),
            (down(known), true, "its end"),
            (Change::ClusterChanged, false, "something else"),
        ];
        for (change, want, what) in rows {
            assert_eq!(members.differ_by(&change), want, "{what}");
        }
    }
}
