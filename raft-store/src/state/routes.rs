//! Gives each routed network to one session.
//!
//! A network stays with the session that has it. When it becomes free, the oldest session that waits for it gets it.
//! Admission ends a dead holder, but cannot probe one in another group. So that one gives way to a newer session of the
//! same account.

use super::State;
use super::apply::Effects;
use crate::command::{LEVEL_RETURNING_USERS, LEVEL_SOURCES};
use imbl::OrdSet;
use model::{IpNet, Session, SessionId};
use platform::Bug;

/// Each session's networks, and whether it only waits for them.
#[derive(Clone, Debug, Default)]
pub(super) struct RouteClaims(OrdSet<(IpNet, bool, SessionId)>);

fn claims(session: &Session) -> impl Iterator<Item = (IpNet, bool, SessionId)> + '_ {
    let is_withheld = |route: &IpNet| session.effective.withheld_routes.contains(route);
    session.claimed_routes().map(move |route| (route, is_withheld(&route), session.id))
}

impl RouteClaims {
    pub(super) fn insert(&mut self, session: &Session) {
        self.0.extend(claims(session));
    }

    pub(super) fn remove(&mut self, session: &Session) {
        for claim in claims(session) {
            self.0.remove(&claim);
        }
    }

    fn sessions(&self, route: IpNet, is_waiting: bool) -> impl Iterator<Item = SessionId> + '_ {
        let all = (route, is_waiting, SessionId(0))..=(route, is_waiting, SessionId(u64::MAX));
        self.0.range(all).map(|(.., id)| *id)
    }
}

impl State {
    /// Returns the session to which exactly this network is routed.
    #[must_use]
    pub fn session_by_route(&self, route: IpNet) -> Option<&Session> {
        self.route_claims.sessions(route, false).find_map(|id| Some(&**self.session(id)?))
    }

    /// Returns whether a network has an address of a member, a core network, a CGNAT range or an L2TP tunnel. A session
    /// with that network could send from those addresses.
    fn overlaps_cluster(&self, route: IpNet) -> bool {
        let IpNet::V4(net) = route else { return false };
        let has_public_address = self
            .pools()
            .filter_map(|pool| pool.nat.as_ref())
            .any(|nat| nat.public.first <= net.broadcast() && net.network() <= nat.public.last);
        let overlaps_core = self
            .groups()
            .filter_map(|group| IpNet::new(group.core_address.into(), group.core_prefix_len).ok())
            .any(|core| core.contains(&route) || route.contains(&core));
        let has_member = self.nodes().any(|node| route.contains(&node.raft_addr.ip()));
        has_public_address || overlaps_core || has_member || self.has_tunnel_in(route)
    }

    /// Returns those of a session's networks that another session or the cluster has.
    pub(super) fn withheld_routes(
        &self,
        session: &Session,
        of_customer: &[model::Ipv4Net],
    ) -> Vec<IpNet> {
        if self.level < LEVEL_SOURCES || Bug::RouteGivenTwice.is_planted() {
            return Vec::new();
        }
        session
            .claimed_routes_with(of_customer)
            .filter(|route| self.is_route_taken(*route, session) || self.overlaps_cluster(*route))
            .collect()
    }

    /// Returns whether another session has a network and keeps it.
    fn is_route_taken(&self, route: IpNet, session: &Session) -> bool {
        let gives_way = |holder: &Session| {
            let was_probed = self.level >= LEVEL_RETURNING_USERS && holder.group == session.group;
            holder.id < session.id
                && !was_probed
                && self.is_same_user(holder.account(), session.account())
        };
        let mut holders =
            self.route_claims.sessions(route, false).filter_map(|id| self.session(id));
        holders.any(|holder| holder.id != session.id && !gives_way(holder))
    }

    /// Marks the sessions that gain or lose a network, after this version of a session has been added or removed.
    pub(super) fn note_routes(&self, session: &Session, effects: &mut Effects) {
        if self.level < LEVEL_SOURCES || Bug::RouteGivenTwice.is_planted() {
            return;
        }
        for route in session.routes() {
            let holders: Vec<SessionId> = self.route_claims.sessions(route, false).collect();
            match holders[..] {
                // The network is free, and goes to the oldest session that waits for it.
                [] => {
                    if let Some(waiting) = self.route_claims.sessions(route, true).next() {
                        effects.outdated.sessions.insert(waiting);
                    }
                }
                [_] => {}
                // A newer session has taken the network, and the older holder must give it up.
                _ => effects.outdated.sessions.extend(holders),
            }
        }
    }
}
