//! PPP authentication: passes a link's credentials to [`login`](crate::access::login) and applies the
//! result.
//!
//! A *host* is a port, VLANs and a MAC address. A *line* is the subscriber's access line, known by its circuit ID or
//! its own VLAN. A LAC is a wholesaler's L2TP peer. A *grant* holds the attributes of an Access-Accept. With
//! Termination-Action, a peer is challenged again at its Session-Timeout, which is called a *rechallenge*.

use super::PppLinks;
use crate::access::carrier::LinkId;
use crate::access::engine::{Output, Pending, Wire};
use crate::access::login::{Grant, HostLine, LoginId, LoginOutcome, Step};
use config::L2tpConfig;
use model::{
    AgentIds, Attachment, Authorisation, DownReason, GroupService, Session, SessionId, Tick,
    fold_name,
};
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
    let remaining_ms = session.rechallenge_at()?.0.saturating_sub(state.time().0);
    Some(now + Duration::from_millis(remaining_ms))
}

/// Returns whether a later answer names another address, pool or customer than that of the session.
fn needs_new_session(session: &Session, grant: &Grant, state: &State) -> bool {
    let old_pool = assigned_pool(session, session.authorisation.as_deref(), state);
    let new_pool = assigned_pool(session, Some(&grant.authorisation), state);
    let is_other_pool = old_pool != new_pool && new_pool != Some(session.pool.as_str());
    let is_other_address = grant.address.is_some_and(|address| address != session.address)
        || grant.withdraws_address(session, state);
    let is_other_customer =
        fold_name(session.account()) != fold_name(&grant.authorisation.username);
    is_other_address || is_other_pool || is_other_customer
}

/// Returns the pool that an answer names for a session, directly or through its plan.
fn assigned_pool<'a>(
    session: &Session,
    given: Option<&'a Authorisation>,
    state: &'a State,
) -> Option<&'a str> {
    let of_plan = state.named_pool((session.group, GroupService::Pppoe), given, None);
    given.and_then(|given| given.terms.pool.as_deref()).or(of_plan)
}

impl PppLinks {
    /// Follows a change of a session's Session-Timeout.
    pub(in crate::access) fn on_changed(&mut self, session: &Session, state: &State, now: Tick) {
        let Some(link_id) = session.kind.ppp_transport() else { return };
        let Some(link) = self.links.get_mut(&link_id) else { return };
        if link.session != Some(session.id) {
            return;
        }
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
        let Some(session) = state.session(id) else { return };
        let Some(link_id) = session.kind.ppp_transport() else { return };
        if let Some(link) = self.links.get_mut(&link_id)
            && link.session == Some(id)
        {
            link.rechallenge_at =
                if session.rechallenge_at().is_some() { Some(now + QUORUM_POLL) } else { None };
            self.arm(link_id);
        }
    }

    /// Challenges a link's peer again if its Session-Timeout has been reached.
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
        if wire.quorum.is_lost() {
            link.rechallenge_at = Some(now + QUORUM_POLL);
            return;
        }

        link.rechallenge_at = None;
        let given = link
            .session
            .and_then(|id| state.session(id)?.authorisation.as_ref()?.rechallenge.as_ref());
        if let Some(given) = given {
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
        // Note who is rejected now, because `answer` consumes the pending request.
        let is_rejected = matches!(outcome, LoginOutcome::Rejected { .. });
        let mut rejected = None;
        if is_rejected
            && link.session.is_none()
            && let Some(username) = link.login.pending_username()
        {
            rejected = Some((link.carrier.attachment(), link.agent.clone(), username.to_owned()));
        }
        let from = HostLine { host: &link.carrier.attachment(), agent: &link.agent };
        let Some(mut event) = self.checker.answer(&mut link.login, from, id, outcome, state) else {
            return;
        };

        if let Some(session) = link.session.and_then(|id| state.session(id)) {
            event = reauthorise(wire, session, event, link.login.take_grant(), state);
        } else if let Some((host, agent, username)) = rejected {
            // A simultaneous-use check may have rejected the user because of a stale session. Avoid an authentication
            // failure then, since it makes some routers stop retrying.
            let had_stale_session = self.end_stale_sessions(wire, host, &agent, &username, state);
            if had_stale_session || has_unsent_stop(&username, state) {
                event = Event::Close(DownReason::NegotiationFailed);
            }
        }
        self.step(wire, link_id, event, state, now);
    }

    /// Ends a reconnecting user's stale sessions from the same host or the same line. A server that limits simultaneous
    /// use would otherwise reject the user until their keepalives fail. Returns whether there were any.
    ///
    /// The user has just been rejected, so its name is unproven. Sessions elsewhere must stay, or anybody could
    /// disconnect a customer by claiming its name.
    fn end_stale_sessions(
        &self,
        wire: &mut Wire,
        host: Attachment,
        agent: &AgentIds,
        username: &str,
        state: &State,
    ) -> bool {
        // From the same host, the user's sessions that leave no room for a new session are stale. An access node may
        // connect several lines from one MAC address, so its other lines do not count.
        let of_host: Vec<&Arc<Session>> = state
            .sessions_by_attachment(wire.group, &host)
            .filter(|s| s.kind.ppp_transport().is_some() && !s.agent_ids().is_other_line(agent))
            .collect();
        // The 1 is the new session.
        let excess = (of_host.len() + 1).saturating_sub(self.limits.per_host.max(1).into());
        let of_user = of_host.iter().filter(|s| s.username == username).map(|session| session.id);

        // From another host on the same line, all of the user's sessions are stale. The LAC must be the same, because
        // one wholesaler must not name another wholesaler's lines.
        let running = context::settings::running(state);
        let l2tp = &running.config.l2tp;
        let of_line = state.sessions_of_user(username).filter(|s| {
            s.group == wire.group
                && s.attachment != host
                && s.is_on_line(&host, agent)
                && lac_name(l2tp, &s.agent_ids()) == lac_name(l2tp, agent)
        });

        let stale: Vec<SessionId> =
            of_user.take(excess).chain(of_line.map(|session| session.id)).collect();
        for &session in &stale {
            let down = SessionOp::Down { session, reason: DownReason::Replaced };
            wire.propose(Pending::Down { session }, down);
        }
        !stale.is_empty()
    }
}

/// Returns the name of the configured LAC through which a subscriber is connected.
fn lac_name<'a>(config: &'a L2tpConfig, agent: &AgentIds) -> Option<&'a String> {
    let address = *agent.tunnel.as_ref()?.lac.ip();
    let (name, _) = config.lac(address.into())?;
    Some(name)
}

/// Stores the answer to a running session's authentication. `event` is what the answer would mean for a new link.
/// Returns the event that this link gets instead.
fn reauthorise(
    wire: &mut Wire,
    session: &Session,
    event: Event<'static>,
    grant: Option<Grant>,
    state: &State,
) -> Event<'static> {
    // The session ends as if it had timed out, because some routers stop retrying after an authentication failure.
    let end = Event::Close(DownReason::SessionTimeout);
    let is_accepted = matches!(event, Event::Auth(AuthOutcome::Accepted { .. }));
    // Only an existing authorisation can be replaced. A local login may have stored none.
    let grant = if is_accepted && session.authorisation.is_some() { grant } else { None };
    match grant {
        // A running session cannot change its address, pool or customer, so the peer has to connect again.
        Some(grant) if needs_new_session(session, &grant, state) => end,
        Some(grant) => {
            let authorisation = Box::new(grant.authorisation);
            wire.propose(
                Pending::Reauthorised { session: session.id },
                SessionOp::Reauthorise {
                    session: session.id,
                    // The server's rates are in `authorisation`.
                    rate: None,
                    authorisation,
                    // The session's last committed counters are used for services that start or stop.
                    usage: None,
                },
            );
            event
        }
        // At its Session-Timeout, a session continues only with an accept.
        None if !is_accepted && session.rechallenge_at().is_some() => end,
        None => event,
    }
}

/// Returns whether the user has an ended session whose Stop still waits for its final counters, as after a failover.
/// RADIUS considers it active.
fn has_unsent_stop(username: &str, state: &State) -> bool {
    state.uncounted().take(ENDED_SCAN_MAX).any(|record| record.session.username == username)
}
