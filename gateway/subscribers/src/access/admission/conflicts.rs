//! Finds the sessions that are in a login's way.
//!
//! A router that is replaced, moved or switched off usually leaves its session behind. That session must keep nothing
//! that belongs to its customer or its line. But names, MAC addresses and circuit IDs can be forged, so nothing here
//! proves a session dead. Only its silence does.

use super::{AccessFacts, Application, Decision, Login, Verdict};
use crate::access::login::Grant;
use ipnet::IpNet;
use model::{GroupId, Ipv6Use, LoginResult, Session, SessionId, SessionKind, Subscriber};
use raft_store::{Refusal, SessionLimits, State};
use std::net::Ipv4Addr;
use std::sync::Arc;

/// The most sessions that one login has probed for one cause.
const PROBED_MAX: usize = 8;

/// The reason why a session is in a login's way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::access) enum Cause {
    /// Its IPv4 address, without which the login cannot succeed.
    Address,
    /// Its place under a limit of PPP sessions.
    SessionLimit,
    /// Its place among the sessions that its customer may have.
    CustomerLimit,
    /// Its place under a limit of leases.
    LeaseLimit,
    /// A prefix, a routed network or a reserved address, without which the login can still succeed.
    Network,
    /// RADIUS has rejected the login, perhaps because it counts this session.
    Reject,
}

pub(super) struct Conflict<'a> {
    pub(super) session: &'a Session,
    pub(super) cause: Cause,
}

/// The addresses, networks and places under limits that a login needs.
pub(super) struct Claims<'a> {
    group: GroupId,
    login: &'a Login,
    verdict: &'a Verdict,
    grant: Option<&'a Grant>,
    state: &'a State,
}

fn is_ppp(session: &Session) -> bool {
    matches!(session.kind, SessionKind::Ppp(_))
}

fn is_in_walled_garden(session: &Session) -> bool {
    session
        .authorisation
        .as_ref()
        .is_some_and(|own| own.answer.terms.result == LoginResult::Rejected)
}

impl<'a> Claims<'a> {
    pub(super) fn of(
        group: GroupId,
        login: &'a Login,
        verdict: &'a Verdict,
        state: &'a State,
    ) -> Self {
        let grant = match &verdict.decision {
            Decision::Admit(grant) => grant.as_deref(),
            Decision::Reject { .. } | Decision::InUse | Decision::Retry | Decision::Unanswered => {
                None
            }
        };
        Self { group, login, verdict, grant, state }
    }

    fn application(&self) -> &'a Application {
        &self.login.application
    }

    /// Returns the name under which the new session would be accounted.
    pub(super) fn account(&self) -> &'a str {
        let given = self.grant.map(|grant| &grant.authorisation);
        model::Authorisation::account(given, self.login.credentials.username())
    }

    /// Returns the record that can give the session a fixed address or prefix.
    fn customer(&self) -> Option<&'a Subscriber> {
        let application = self.application();
        match application.access {
            AccessFacts::Ppp { .. } if self.verdict.is_rejected_by_radius => None,
            AccessFacts::Ppp { .. } => self.state.customer(self.login.credentials.username()),
            AccessFacts::Host(_) => self.state.customer(&application.host.mac.to_string()),
            AccessFacts::FirstPacket { .. } => None,
        }
    }

    fn is_same_customer(&self, session: &Session) -> bool {
        self.state.is_same_user(session.account(), self.account())
    }

    fn is_same_host(&self, session: &Session) -> bool {
        let Application { host, agent, .. } = self.application();
        // An access node may connect several lines from one MAC address.
        session.attachment == *host && !session.agent_ids().is_other_line(agent)
    }

    /// Returns whether the commit continues or replaces a session anyway: its own router has started again, or the
    /// limits say that a customer's newest login wins.
    fn is_own(&self, session: &Session) -> bool {
        let application = self.application();
        match &application.access {
            AccessFacts::Ppp { limits, .. } => {
                // A rejected login has not proved its name.
                let is_admitted = matches!(self.verdict.decision, Decision::Admit(_));
                let is_only_of_host = limits.per_host <= 1 && self.is_same_host(session);
                let is_only_of_line =
                    limits.per_line == 1 && session.attachment.line() == application.host.line();
                let is_only_of_user = limits.per_user == 1 && self.max_sessions().is_none();
                let is_outdated = !limits.deny && (is_only_of_user || is_only_of_line);
                is_admitted
                    && is_ppp(session)
                    && self.is_same_customer(session)
                    && (is_only_of_host || is_outdated)
            }
            AccessFacts::Host(facts) if facts.claims.contains(&(Cause::Address, session.id)) => {
                false
            }
            // No probe can tell two hosts with one attachment apart.
            AccessFacts::Host(_) | AccessFacts::FirstPacket { .. } => {
                session.attachment == application.host
            }
        }
    }

    /// Returns the sessions to probe.
    pub(super) fn conflicts(&self) -> Vec<Conflict<'a>> {
        let application = self.application();
        let is_running = application.session.is_some();
        // A running PPP session cannot gain anything.
        if is_running && matches!(application.access, AccessFacts::Ppp { .. }) {
            return Vec::new();
        }
        let mut all = Vec::new();
        if matches!(self.verdict.decision, Decision::Admit(_)) {
            self.add(&mut all, Cause::Address, self.address_holder());
            self.add(&mut all, Cause::Network, self.network_holders());
            if let AccessFacts::Ppp { limits, .. } = application.access {
                self.add(&mut all, Cause::SessionLimit, self.at_session_limits(limits));
            }
            self.add(&mut all, Cause::CustomerLimit, self.at_customer_limit());
            for cause in [Cause::Address, Cause::Network, Cause::LeaseLimit] {
                self.add(&mut all, cause, self.claimed_by_host(cause));
            }
        }
        if self.verdict.is_rejected_by_radius && !is_running {
            self.add(&mut all, Cause::Reject, self.counted_by_server());
        }
        all
    }

    fn add(
        &self,
        all: &mut Vec<Conflict<'a>>,
        cause: Cause,
        sessions: impl IntoIterator<Item = &'a Session>,
    ) {
        let displaceable = sessions.into_iter().filter(|session| {
            // An operator's static subscriber is configuration.
            let is_configured =
                matches!(session.kind, SessionKind::Static(_)) && !session.is_first_packet_login();
            !is_configured && !self.is_own(session)
        });
        all.extend(displaceable.take(PROBED_MAX).map(|session| Conflict { session, cause }));
    }

    /// Returns the counter label and the reason if the login must give way to a session that is still there.
    pub(super) fn obstacle(&self, probed: &[SessionId]) -> Option<(&'static str, String)> {
        for Conflict { session, cause } in self.conflicts() {
            // If no node serves the session's group, the customer must be able to move to this one.
            if session.group != self.group && !probed.contains(&session.id) {
                continue;
            }
            if cause == Cause::Address {
                let reason = format!(
                    "{} is in use by the session of {} on {}, which still answers",
                    session.address,
                    session.account(),
                    session.line_name()
                );
                return Some((Refusal::AddressTaken.label(), reason));
            }
            // If the newest login won, two households with one account would take turns.
            if cause == Cause::CustomerLimit {
                let reason = format!(
                    "the customer is online on {} and may have no further session: raise its max_sessions to allow one",
                    session.line_name()
                );
                return Some((Refusal::TooManySessions.label(), reason));
            }
            // Among one customer's own sessions, `pppoe.sessions.beyond` decides.
            if cause == Cause::SessionLimit && !self.is_same_customer(session) {
                let refusal = Refusal::TooManySessions;
                let reason = format!("{refusal}: {} is online there", session.account());
                return Some((refusal.label(), reason));
            }
        }
        None
    }

    fn sessions(&self, ids: impl IntoIterator<Item = SessionId>) -> Vec<&'a Session> {
        ids.into_iter().filter_map(|id| self.state.session(id)).map(Arc::as_ref).collect()
    }

    /// Returns the sessions that the DHCP server has found for this cause.
    fn claimed_by_host(&self, wanted: Cause) -> Vec<&'a Session> {
        let AccessFacts::Host(facts) = &self.application().access else { return Vec::new() };
        let claims = facts.claims.iter().filter(|(cause, _)| *cause == wanted);
        self.sessions(claims.map(|(_, session)| *session))
    }

    /// Returns the IPv4 address that the session must have.
    fn address(&self) -> Option<Ipv4Addr> {
        let assigned = self.grant.and_then(|grant| grant.address);
        let reserved = match &self.application().access {
            AccessFacts::FirstPacket { address } => return Some(*address),
            AccessFacts::Host(facts) => facts.reserved,
            AccessFacts::Ppp { .. } => None,
        };
        assigned.or(reserved).or_else(|| self.customer()?.address)
    }

    fn address_holder(&self) -> Option<&'a Session> {
        let holder = self.state.session_by_address(self.address()?)?;
        // A rejected holder has no right to a static address, and the commit ends its session in any case.
        let is_first_packet = matches!(self.application().access, AccessFacts::FirstPacket { .. });
        if is_first_packet && is_in_walled_garden(holder) { None } else { Some(holder) }
    }

    /// Returns the sessions that have the login's fixed prefixes and routed networks.
    fn network_holders(&self) -> Vec<&'a Session> {
        let mut networks: Vec<IpNet> = Vec::new();
        if let Some(grant) = self.grant {
            let wanted = Ipv6Use::ALL.into_iter().filter_map(|kind| grant.ipv6.as_ref()?.get(kind));
            networks.extend(wanted.map(IpNet::from));
            networks.extend(grant.authorisation.answer.routes.iter().copied().map(IpNet::from));
            networks.extend(grant.authorisation.answer.routes_v6.iter().copied().map(IpNet::from));
        }
        if let Some(customer) = self.customer() {
            networks.extend(customer.prefix.map(IpNet::from));
            networks.extend(customer.routes.iter().copied().map(IpNet::from));
        }

        let mut holders = Vec::new();
        for network in networks {
            holders.extend(self.state.session_by_route(network));
            if let IpNet::V6(prefix) = network {
                holders.extend(self.state.session_by_ipv6(prefix.addr()).map(Arc::as_ref));
            }
        }
        holders
    }

    /// Returns the PPP sessions of the login's host.
    fn of_host(&self) -> Vec<&'a Session> {
        let here = self.state.sessions_by_attachment(self.group, &self.application().host);
        here.map(Arc::as_ref).filter(|s| is_ppp(s) && self.is_same_host(s)).collect()
    }

    /// Returns the PPP sessions with a spelling of this name.
    fn of_user(&self, name: &str) -> Vec<&'a Session> {
        self.sessions(self.state.pppoe_in_any_spelling(name))
    }

    /// Returns the sessions under each limit that has no room for one more. A limit of 0 means unlimited.
    fn at_session_limits(&self, limits: SessionLimits) -> Vec<&'a Session> {
        let mut counted = vec![(limits.per_host, self.of_host())];
        if limits.per_line > 0 {
            let line = self.state.sessions_on_line(self.group, self.application().host.line());
            counted.push((limits.per_line, line.map(Arc::as_ref).filter(|s| is_ppp(s)).collect()));
        }
        if limits.per_user > 0 && self.max_sessions().is_none() {
            counted.push((limits.per_user, self.of_customer()));
        }
        counted.into_iter().flat_map(|(limit, sessions)| self.filling(limit, sessions)).collect()
    }

    /// Returns the sessions that leave no room under a limit, or none if there is room.
    fn filling(&self, limit: u16, mut sessions: Vec<&'a Session>) -> Vec<&'a Session> {
        sessions.retain(|session| !self.is_own(session));
        if limit == 0 || sessions.len() < usize::from(limit) {
            return Vec::new();
        }
        // The oldest are the most likely to be dead.
        sessions.sort_by_key(|session| session.id);
        sessions
    }

    /// Returns the PPP sessions of the login's customer.
    fn of_customer(&self) -> Vec<&'a Session> {
        let mut sessions = self.of_user(self.account());
        sessions.retain(|session| self.is_same_customer(session));
        sessions
    }

    /// Returns how many sessions the customer may have. `None` leaves that to RADIUS and the configured limits.
    fn max_sessions(&self) -> Option<u16> {
        match &self.application().access {
            AccessFacts::Ppp { .. } => self.grant?.max_sessions,
            AccessFacts::Host(facts) if facts.asks_radius => self.customer()?.max_sessions,
            AccessFacts::Host(_) => {
                self.customer()?.max_sessions.or(self.state.default_max_sessions())
            }
            AccessFacts::FirstPacket { .. } => None,
        }
    }

    /// Returns the customer's sessions, if it may have no further one.
    fn at_customer_limit(&self) -> Vec<&'a Session> {
        let Some(limit) = self.max_sessions() else { return Vec::new() };
        let Application { host, session, access, .. } = self.application();
        if matches!(access, AccessFacts::Ppp { .. }) {
            return self.filling(limit, self.of_customer());
        }
        // Two hosts can pass this check at the same instant. A renewal counts only the older leases, so the newer of
        // the two is not renewed.
        let leases = self.state.leases_of_mac(host.mac).map(Arc::as_ref);
        let older = leases.filter(|lease| session.is_none_or(|own| lease.id < own));
        self.filling(limit, older.collect())
    }

    /// Returns the sessions because of which a server that limits simultaneous use may reject the login.
    fn counted_by_server(&self) -> Vec<&'a Session> {
        let Application { host, agent, access, .. } = self.application();
        let mut all = match access {
            AccessFacts::Ppp { credentials, .. } => {
                [self.of_user(credentials.username()), self.of_host()].concat()
            }
            AccessFacts::Host(_) => self.claimed_by_host(Cause::Reject),
            AccessFacts::FirstPacket { address } => {
                Vec::from_iter(self.state.session_by_address(*address).map(Arc::as_ref))
            }
        };
        // Only a line with an inner VLAN is known not to be shared.
        if host.vlans.inner != 0 {
            let on_line = self.state.sessions_on_line(self.group, host.line()).take(PROBED_MAX);
            all.extend(on_line.map(Arc::as_ref).filter(|session| session.is_on_line(host, agent)));
        }
        all.retain(|session| !is_in_walled_garden(session));
        all
    }
}
