//! Gives each routed network to one session.
//!
//! A network stays with the session that has it, unless a newer session of the same account asks for it. When it becomes
//! free, the oldest session that waits for it gets it.

use super::State;
use super::apply::Effects;
use crate::command::LEVEL_SOURCES;
use imbl::OrdSet;
use model::{Group, IpNet, Session, SessionId};
use platform::Bug;

/// Each session's networks, and whether it only waits for them.
#[derive(Clone, Debug, Default)]
pub(super) struct RouteClaims(OrdSet<(IpNet, bool, SessionId)>);

fn claims(session: &Session) -> impl Iterator<Item = (IpNet, bool, SessionId)> + '_ {
    let is_withheld = |route: &IpNet| session.policy.withheld_routes.contains(route);
    session.claimed_routes().map(move |route| (route, is_withheld(&route), session.id))
}

impl RouteClaims {
    pub(super) fn insert(&mut self, session: &Session) {
        self.0.extend(claims(session));
    }

    pub(super) fn remove(&mut self, session: &Session) {
        claims(session).for_each(|claim| _ = self.0.remove(&claim));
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

    /// Returns whether a network has an address of a member, a core network, a CGNAT range or an L2TP tunnel. Its session
    /// could send as them.
    fn overlaps_cluster(&self, route: IpNet) -> bool {
        let IpNet::V4(net) = route else { return false };
        let overlaps = |first, last| first <= net.broadcast() && net.network() <= last;
        let core =
            |group: &Group| IpNet::new(group.core_address.into(), group.core_prefix_len).ok();
        self.pools()
            .filter_map(|pool| pool.nat.as_ref())
            .any(|nat| overlaps(nat.public.first, nat.public.last))
            || self
                .groups()
                .filter_map(core)
                .any(|core| core.contains(&route) || route.contains(&core))
            || self.nodes().any(|node| route.contains(&node.raft_addr.ip()))
            || self.has_tunnel_in(route)
    }

    /// Returns those of a session's networks that another session or the cluster has.
    pub(super) fn withheld_routes(&self, session: &Session) -> Vec<IpNet> {
        let is_taken = |route: &IpNet| {
            let mut holders =
                self.route_claims.sessions(*route, false).filter_map(|id| self.session(id));
            holders.any(|other| other.id > session.id || other.account() != session.account())
        };
        let is_checked = self.level >= LEVEL_SOURCES && !Bug::RouteGivenTwice.is_planted();
        session
            .claimed_routes()
            .filter(|route| is_checked && (is_taken(route) || self.overlaps_cluster(*route)))
            .collect()
    }

    /// Marks the sessions that gain or lose a network, after this version of a session has been added or removed.
    pub(super) fn note_routes(&self, session: &Session, effects: &mut Effects) {
        if self.level < LEVEL_SOURCES || Bug::RouteGivenTwice.is_planted() {
            return;
        }
        for route in session.routes() {
            let holders: Vec<SessionId> = self.route_claims.sessions(route, false).collect();
            match holders[..] {
                [] => {
                    effects.outdated.sessions.extend(self.route_claims.sessions(route, true).next())
                }
                [_] => {}
                _ => effects.outdated.sessions.extend(holders),
            }
        }
    }
}
