//! PPP authentication: passes a link's credentials to [`login`](crate::access::login) and applies the
//! result.

use super::PppLinks;
use crate::access::carrier::LinkId;
use crate::access::engine::{Output, Pending, Wire};
use crate::access::login::{Grant, HostLine, LoginId, LoginOutcome, Step};
use model::{AgentIds, Attachment, DownReason, GroupService, Session, SessionId, Tick, fold_name};
use ppp::{AuthOutcome, AuthProtocol, Credentials, Event, Seed};
use raft_store::{SessionOp, State};
use rand::Rng as _;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of ended sessions searched for a rejected user.
const ENDED_SCAN_MAX: usize = 1000;
/// How often a due authentication checks whether the quorum is back.
const QUORUM_POLL: Duration = Duration::from_secs(5);

pub(super) fn random_seed() -> Seed {
    let mut rng = rand::rng();
    Seed { magic: rng.random_range(1..=u32::MAX), challenge: rng.random(), chap_id: rng.random() }
}

/// Returns when a session's peer is to be authenticated again, on the local clock.
pub(super) fn rechallenge_at(session: &Session, state: &State, now: Tick) -> Option<Tick> {
    Some(now + Duration::from_millis(session.rechallenge_at()?.0.saturating_sub(state.time().0)))
}

/// Returns whether a later answer names another address, pool or customer than that of the session.
fn needs_new_session(session: &Session, grant: &Grant, state: &State) -> bool {
    let (old, new) = (session.authorisation.as_deref(), Some(&grant.authorisation));
    let [old_pools, new_pools] = [old, new].map(|given| {
        let named = state.named_pool((session.group, GroupService::Pppoe), given, None);
        given.and_then(|given| given.terms.pool.as_deref()).or(named)
    });
    grant.address.is_some_and(|address| address != session.address)
        || grant.withdraws_address(session, state)
        || (old_pools != new_pools && new_pools != Some(&session.pool))
        || fold_name(session.account()) != fold_name(&grant.authorisation.username)
}

impl PppLinks {
    /// Follows a change of a session's Session-Timeout.
    pub(in crate::access) fn on_changed(&mut self, session: &Session, state: &State, now: Tick) {
        let Some(link_id) = session.kind.ppp_transport() else { return };
        let Some(link) =
            self.links.get_mut(&link_id).filter(|link| link.session == Some(session.id))
        else {
            return;
        };
        // A time in the past has been handled, or is about to be.
        if session.rechallenge_at().is_none_or(|at| at > state.time()) {
            link.rechallenge_at = rechallenge_at(session, state, now);
            self.arm(link_id);
        }
    }

    /// Schedules another authentication after an answer that may not have been stored.
    pub(in crate::access) fn repeat_rechallenge(
        &mut self,
        id: SessionId,
        state: &State,
        now: Tick,
    ) {
        let Some((session, link_id)) =
            state.session(id).and_then(|s| Some((s, s.kind.ppp_transport()?)))
        else {
            return;
        };
        if let Some(link) = self.links.get_mut(&link_id).filter(|link| link.session == Some(id)) {
            link.rechallenge_at = session.rechallenge_at().map(|_| now + QUORUM_POLL);
            self.arm(link_id);
        }
    }

    pub(super) fn rechallenge_if_due(
        &mut self,
        wire: &mut Wire,
        link_id: LinkId,
        state: &State,
        now: Tick,
    ) {
        let Some(link) = self.links.get_mut(&link_id) else { return };
        if link.rechallenge_at.is_none_or(|at| at > now) {
            return;
        }
        // Without a quorum the answer could not be stored, and a subscriber who is dropped could not reconnect.
        link.rechallenge_at = wire.quorum.is_lost().then(|| now + QUORUM_POLL);
        let given = link
            .session
            .and_then(|id| state.session(id)?.authorisation.as_ref()?.rechallenge.as_ref());
        if let Some(given) = given.filter(|_| link.rechallenge_at.is_none()) {
            let protocol =
                if given.is_ms_chap { AuthProtocol::MsChapV2 } else { AuthProtocol::ChapMd5 };
            self.step(wire, link_id, Event::Rechallenge(protocol, random_seed()), state, now);
        }
    }

    pub(super) fn authenticate(
        &mut self,
        wire: &mut Wire,
        link_id: LinkId,
        credentials: Credentials,
        state: &State,
        now: Tick,
    ) {
        let Some(link) = self.links.get_mut(&link_id) else { return };
        let session = link.session.and_then(|id| state.session(id));
        let known = session.and_then(|session| session.authorisation.as_deref());
        let from = HostLine { host: &link.carrier.attachment(), agent: &link.agent };
        match self.checker.receive(&mut link.login, link_id, from, known, credentials, state) {
            Step::Decided(outcome) => self.step(wire, link_id, Event::Auth(outcome), state, now),
            Step::Radius(id, request) => wire.output.push(Output::Login { id, request }),
        }
    }

    /// Handles the outcome of a RADIUS request.
    pub(in crate::access) fn on_login(
        &mut self,
        wire: &mut Wire,
        link_id: LinkId,
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
        now: Tick,
    ) {
        let Some(link) = self.links.get_mut(&link_id) else { return };
        let is_refused = matches!(outcome, LoginOutcome::Rejected { .. });
        let refused =
            link.login.pending_username().filter(|_| is_refused && link.session.is_none());
        let refused = refused
            .map(|username| (link.carrier.attachment(), link.agent.clone(), username.to_owned()));
        let from = HostLine { host: &link.carrier.attachment(), agent: &link.agent };
        if let Some(event) = self.checker.answer(&mut link.login, from, id, outcome, state) {
            if let Some(session) = link.session.and_then(|id| state.session(id)) {
                let event = reauthorise(wire, session, event, link.login.take_grant(), state);
                return self.step(wire, link_id, event, state, now);
            }
            // A simultaneous-use check may have rejected the user because of a stale session. Avoid an authentication
            // failure then, since it makes some routers stop retrying.
            let has_stale_session = refused.is_some_and(|(host, agent, username)| {
                self.end_stale_sessions(wire, host, &agent, &username, state)
                    || has_unsent_stop(&username, state)
            });
            let event =
                if has_stale_session { Event::Close(DownReason::NegotiationFailed) } else { event };
            self.step(wire, link_id, event, state, now);
        }
    }

    /// Ends a reconnecting user's stale sessions from the same host or the same line. RADIUS would otherwise reject the
    /// user until their keepalives fail. Returns whether there were any.
    fn end_stale_sessions(
        &self,
        wire: &mut Wire,
        host: Attachment,
        agent: &AgentIds,
        username: &str,
        state: &State,
    ) -> bool {
        let is_host = |s: &&Arc<Session>| {
            s.kind.ppp_transport().is_some() && !s.agent_ids().is_other_line(agent)
        };
        let of_host = || state.sessions_by_attachment(wire.group, &host).filter(is_host);
        let excess = (of_host().count() + 1).saturating_sub(self.limits.per_host.max(1).into());
        let of_user = of_host().filter(|s| s.username == username).map(|session| session.id);
        // One wholesaler must not name another's lines.
        let running = context::settings::running(state);
        let lac = |agent: &AgentIds| {
            Some(running.config.l2tp.lac((*agent.tunnel.as_ref()?.lac.ip()).into())?.0)
        };
        let of_line = state.sessions_of_user(username).filter(|s| {
            s.group == wire.group
                && s.attachment != host
                && s.is_on_line(&host, agent)
                && lac(&s.agent_ids()) == lac(agent)
        });
        let stale: Vec<SessionId> =
            of_user.take(excess).chain(of_line.map(|session| session.id)).collect();
        for session in &stale {
            let (session, reason) = (*session, DownReason::Replaced);
            wire.propose(Pending::Down { session }, SessionOp::Down { session, reason });
        }
        !stale.is_empty()
    }
}

/// Stores the answer to a running session's authentication. Returns the event for its link.
fn reauthorise(
    wire: &mut Wire,
    session: &Session,
    event: Event<'static>,
    grant: Option<Grant>,
    state: &State,
) -> Event<'static> {
    // Some routers stop retrying after an authentication failure.
    let end = Event::Close(DownReason::SessionTimeout);
    let is_accepted = matches!(event, Event::Auth(AuthOutcome::Accepted { .. }));
    let grant = if is_accepted && session.authorisation.is_some() { grant } else { None };
    match grant {
        Some(grant) if needs_new_session(session, &grant, state) => end,
        Some(grant) => {
            let authorisation = Box::new(grant.authorisation);
            wire.propose(
                Pending::Reauthorised { session: session.id },
                SessionOp::Reauthorise {
                    session: session.id,
                    rate: None,
                    authorisation,
                    usage: None,
                },
            );
            event
        }
        None if !is_accepted && session.rechallenge_at().is_some() => end,
        None => event,
    }
}

/// Returns whether the user has an ended session whose Stop still waits for its final counters, as after a failover.
/// RADIUS considers it active.
fn has_unsent_stop(username: &str, state: &State) -> bool {
    state.uncounted().take(ENDED_SCAN_MAX).any(|record| record.session.username == username)
}
