//! Consistency check of the state's indexes and allocations, for tests.

use super::{ClientKey, State};
use imbl::{OrdMap, OrdSet};
use model::{Ipv6Net, Session, SessionCounts, SessionId, SessionKind};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// An inconsistency found by [`State::check_invariants`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvariantViolation {
    /// Two sessions hold the same address, prefix, port block or PPPoE session id.
    #[error("sessions {first} and {second} hold the same {resource}")]
    TwoHolders {
        /// The kind of resource.
        resource: &'static str,
        /// One holder.
        first: SessionId,
        /// The other holder.
        second: SessionId,
    },
    /// A session holds a resource that its allocator could assign again.
    #[error("the {resource} of session {session} is marked as free")]
    HeldButFree {
        /// The kind of resource.
        resource: &'static str,
        /// The holder.
        session: SessionId,
    },
    /// The named index or counter does not match the sessions.
    #[error("the index {0} does not match the sessions")]
    Index(&'static str),
}

type Checked = Result<(), InvariantViolation>;

impl State {
    /// Checks that every address, IPv6 prefix, CGNAT port block and PPPoE session id has one holder, and that the
    /// indexes match the sessions.
    ///
    /// This visits every session, so it is meant for tests and `apply` does not call it.
    ///
    /// # Errors
    /// The first [`InvariantViolation`] found.
    pub fn check_invariants(&self) -> Result<(), InvariantViolation> {
        self.check_single_holders()?;
        self.sessions().try_for_each(|session| self.check_allocated(session))?;
        self.check_session_indexes()?;
        self.check_session_counts()
    }

    fn check_single_holders(&self) -> Checked {
        check_disjoint(
            "IPv4 address",
            self.per_session(|s| std::iter::once(s.address..=s.address)),
        )?;
        let ipv6_ranges = self.per_session(|s| prefixes(s).map(|net| net.address()..=net.last()));
        check_disjoint("IPv6 prefix", ipv6_ranges)?;
        let port_ranges = self.per_session(|s| {
            s.port_blocks().map(|(b, _)| (b.public, b.first_port)..=(b.public, b.last_port))
        });
        check_disjoint("port block", port_ranges)?;
        let sids =
            self.per_session(|s| s.kind.pppoe_sid().map(|sid| (s.group, sid)..=(s.group, sid)));
        check_disjoint("PPPoE session id", sids)
    }

    /// Checks that no allocator lists one of the session's resources as free.
    fn check_allocated(&self, session: &Session) -> Checked {
        let Session { address, group, .. } = *session;
        let space = self.nat_space(&session.pool);
        let is_allocated = |block| space.is_some_and(|space| space.is_allocated(block));
        let free = [
            ("IPv4 address", self.pool_containing(address).is_some_and(|p| p.is_free(address))),
            ("IPv6 prefix", prefixes(session).any(|net| self.is_free_prefix(net))),
            ("port block", !session.port_blocks().all(|(block, _)| is_allocated(block))),
            (
                "PPPoE session id",
                session.kind.pppoe_sid().is_some_and(|sid| self.sid_free(group, sid)),
            ),
        ];
        match free.into_iter().find(|(_, is_free)| *is_free) {
            Some((resource, _)) => {
                Err(InvariantViolation::HeldButFree { resource, session: session.id })
            }
            None => Ok(()),
        }
    }

    /// Derives the session indexes from the sessions, and compares them with the ones that `apply` updates step by
    /// step. A map has one session for each key; a set may have several.
    fn check_session_indexes(&self) -> Checked {
        check_map("by_address", &self.by_address, self.per_session(|s| [s.address]))?;
        // Prefixes and CGNAT port blocks are ranges, and are indexed by their start.
        let first_addresses = self.per_session(|s| prefixes(s).map(|net| net.address()));
        check_map("by_ipv6", &self.by_ipv6, first_addresses)?;
        let first_ports =
            self.per_session(|s| s.port_blocks().map(|(b, _)| (b.public, b.first_port)));
        check_map("by_nat", &self.by_nat, first_ports)?;
        check_map(
            "by_link",
            &self.by_link,
            self.per_session(|s| Some((s.group, s.kind.ppp_transport()?))),
        )?;
        let statics = self.sessions().filter(|s| matches!(s.kind, SessionKind::Static(_)));
        check_map("statics", &self.statics, statics.map(|s| (s.address, s.id)).collect())?;

        check_set("by_group", &self.by_group, self.per_session(|s| [s.group]))?;
        check_set("by_end", &self.by_end, self.per_session(Session::ends_at))?;
        // Only PPP sessions are indexed by name: by the name of the login, and by the name for RADIUS accounting.
        let users = self.per_session(|s| s.kind.ppp_transport().map(|_| s.username.clone()));
        check_set("by_user", &self.by_user, users)?;
        let accounts = self.per_session(|s| s.kind.ppp_transport().map(|_| s.account().to_owned()));
        check_set("by_account", &self.by_account, accounts)?;
        check_set("by_client", &self.by_client, self.per_session(client_key))?;
        let leases = self.sessions().filter(|s| matches!(s.kind, SessionKind::Dhcp(_)));
        check_set("leases_by_mac", &self.leases_by_mac, leases.map(|s| (s.attachment.mac, s.id)))?;
        let attachments = self.sessions().map(|s| (s.group, s.attachment, s.id));
        check_set("by_attachment", &self.by_attachment, attachments)?;
        // An early id is an Acct-Session-Id that was chosen for the Access-Request, before the session had an id.
        check_set("by_early_id", &self.by_early_id, self.per_session(|s| s.marks.early_id))?;

        let mut unusable_counts = super::Counts::default();
        for session in self.sessions() {
            unusable_counts.add_all(&session.effective.unusable);
        }
        check_index("unusable_counts", unusable_counts == self.unusable_counts)?;

        // A newer session may take over a NAS-Port, so not every session has an entry.
        let holders_have_port = self.by_nas_port.iter().all(|(port, id)| {
            self.session(*id).and_then(|s| s.radius_identity()?.nas_port) == Some(*port)
        });
        check_index("by_nas_port", holders_have_port)
    }

    fn check_session_counts(&self) -> Checked {
        let mut per_group = BTreeMap::<_, SessionCounts>::new();
        let mut per_pool = BTreeMap::<_, u64>::new();
        for session in self.sessions() {
            *per_group.entry(&session.group).or_default().of_kind(&session.kind) += 1;
            *per_pool.entry(&session.pool).or_default() += 1;
        }
        let groups = self.session_counts.iter().map(|(group, counts)| (group, *counts));
        check_index(
            "session_counts",
            groups.filter(|(_, n)| *n != SessionCounts::default()).eq(per_group),
        )?;
        let pools = self.pools.iter().map(|(name, pool)| (name, pool.sessions));
        check_index("pools", pools.filter(|(_, n)| *n != 0).eq(per_pool))
    }

    /// Pairs each value that `values` returns for a session with that session's id.
    fn per_session<'a, I: IntoIterator>(
        &'a self,
        values: impl Fn(&'a Session) -> I,
    ) -> Vec<(I::Item, SessionId)> {
        self.sessions().flat_map(|s| values(s).into_iter().map(|value| (value, s.id))).collect()
    }
}

fn prefixes(session: &Session) -> impl Iterator<Item = Ipv6Net> + '_ {
    session.ipv6.iter().flat_map(|ipv6| ipv6.held())
}

fn client_key(session: &Session) -> Option<ClientKey> {
    let SessionKind::Dhcp(lease) = &session.kind else { return None };
    Some(ClientKey::new(session.group, &lease.client_id, &session.attachment))
}

/// Checks that no two of the `held` ranges overlap.
fn check_disjoint<T: Ord + Copy>(
    resource: &'static str,
    mut held: Vec<(RangeInclusive<T>, SessionId)>,
) -> Checked {
    held.sort_by_key(|(range, _)| *range.start());
    match held.iter().zip(held.iter().skip(1)).find(|((a, _), (b, _))| a.end() >= b.start()) {
        Some((&(_, first), &(_, second))) => {
            Err(InvariantViolation::TwoHolders { resource, first, second })
        }
        None => Ok(()),
    }
}

fn check_map<K: Ord + Copy>(
    name: &'static str,
    index: &OrdMap<K, SessionId>,
    expected: Vec<(K, SessionId)>,
) -> Checked {
    check_index(name, index.iter().map(|(key, id)| (*key, *id)).eq(BTreeSet::from_iter(expected)))
}

fn check_set<T: Ord + Clone>(
    name: &'static str,
    index: &OrdSet<T>,
    expected: impl IntoIterator<Item = T>,
) -> Checked {
    check_index(name, index.iter().eq(&BTreeSet::from_iter(expected)))
}

fn check_index(name: &'static str, matches: bool) -> Checked {
    if matches { Ok(()) } else { Err(InvariantViolation::Index(name)) }
}
