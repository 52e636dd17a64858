//! PPP authentication: passes a link's credentials to [`admission`](crate::access::admission), and applies the decision.
//!
//! A *grant* holds the attributes of an Access-Accept. With Termination-Action, a peer is challenged again at its
//! Session-Timeout, which is called a *rechallenge*.

use super::PppLinks;
use super::login::limits_of;
use crate::access::admission::{AccessFacts, Applicant, Application, Decision};
use crate::access::carrier::LinkId;
use crate::access::engine::{Pending, Wire};
use crate::access::login::Grant;
use context::settings::running;
use model::{
    Authorisation, DownReason, GroupService, Rechallenge, Session, SessionId, Tick, fold_name,
};
use ppp::{AuthOutcome, AuthProtocol, Credentials, Event, Seed};
use raft_store::{SessionOp, State};
use rand::RngExt as _;
use std::time::Duration;

/// How often a due authentication checks whether the quorum is back.
const QUORUM_POLL: Duration = Duration::from_secs(5);
/// How often a session that waits for the server checks whether its Session-Timeout must be moved.
const REQUEST_POLL: Duration = Duration::from_secs(5);

/// A peer's response to a challenge reaches admission within this time.
const RESPONSE_TIME: Duration = Duration::from_millis(250);
/// After how many milliseconds a due authentication checks again whether the server has room.
const ROOM_POLL_MS: std::ops::Range<u64> = 500..2500;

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
        fold_name(session.account()) != fold_name(&grant.authorisation.identity.username);
    is_other_address || is_other_pool || is_other_customer
}

/// Returns the pool that an answer names for a session, directly or through its plan.
fn assigned_pool<'a>(
    session: &Session,
    given: Option<&'a Authorisation>,
    state: &'a State,
) -> Option<&'a str> {
    let of_plan = state.named_pool((session.group, GroupService::Pppoe), given, None);
    given.and_then(|given| given.answer.terms.pool.as_deref()).or(of_plan)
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

        // Trying several silent servers can take longer than the session's grace time.
        if wire.admission.is_deciding(Applicant::Link(link_id)) {
            link.rechallenge_at = Some(now + REQUEST_POLL);
            if let Some(session) = link.session.and_then(|id| state.session(id)) {
                keep_from_expiring(wire, session, state);
            }
            return;
        }

        // Billing may end all sessions at midnight. A request that waits too long in the queue would end its session.
        while self.challenged.pop_front_if(|at| now.since(*at) >= RESPONSE_TIME).is_some() {}
        if self.challenged.len() >= wire.admission.room_for_rechallenges() {
            let wait_ms = rand::rng().random_range(ROOM_POLL_MS);
            link.rechallenge_at = Some(now + Duration::from_millis(wait_ms));
            if let Some(session) = link.session.and_then(|id| state.session(id)) {
                keep_from_expiring(wire, session, state);
            }
            return;
        }
        self.challenged.push_back(now);

        link.rechallenge_at = None;
        let given = link
            .session
            .and_then(|id| state.session(id)?.authorisation.as_ref()?.answer.rechallenge.as_ref());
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
        if let Some(login) = &mut link.login {
            login.username = Some(credentials.username().to_owned());
        }
        let limits = limits_of(link_id, self.limits);
        let application = Application {
            host: link.carrier.attachment(),
            agent: link.agent.clone(),
            session: link.session,
            access: AccessFacts::Ppp { link: link_id, credentials, limits },
        };
        if let Some(decision) = wire.admission.apply(&mut wire.output, application, state, now) {
            return self.on_decision(wire, link_id, decision, state, now);
        }
        let session = link.session.and_then(|id| state.session(id));
        if session.is_some_and(|session| session.rechallenge_at().is_some()) {
            link.rechallenge_at = Some(now + REQUEST_POLL);
        }
    }

    /// Tells a link's peer what admission has decided.
    pub(in crate::access) fn on_decision(
        &mut self,
        wire: &mut Wire,
        link_id: LinkId,
        decision: Decision,
        state: &State,
        now: Tick,
    ) {
        let Some(link) = self.links.get_mut(&link_id) else { return };
        let mut grant = None;
        let mut event = match decision {
            Decision::Admit(given) => {
                grant = given;
                let message = grant.as_ref().map(|grant| grant.message.clone()).unwrap_or_default();
                Event::Auth(AuthOutcome::Accepted { message })
            }
            Decision::Reject { message, .. } => Event::Auth(AuthOutcome::Rejected { message }),
            // The link is closed without an authentication failure (RFC 1994 §4.2), because some routers stop retrying
            // after such a failure.
            Decision::InUse | Decision::Retry => Event::Close(DownReason::NegotiationFailed),
            Decision::Unanswered => Event::AuthUnavailable,
        };
        if let Some(session) = link.session.and_then(|id| state.session(id)) {
            // The commit of the result sets the time of the next authentication.
            link.rechallenge_at = None;
            event = reauthorise(wire, session, event, grant.as_deref(), state);
        } else if let Some(login) = &mut link.login {
            login.is_refused = grant.is_none();
            login.grant = grant;
        }
        self.step(wire, link_id, event, state, now);
    }
}

/// Moves the Session-Timeout of a session that has waited for half of its grace time, so that it does not expire.
fn keep_from_expiring(wire: &mut Wire, session: &Session, state: &State) {
    let Some(due) = session.rechallenge_at() else { return };
    if state.time() >= due.plus_secs(Rechallenge::GRACE_S / 2) {
        postpone_timeout(wire, session, 1, Pending::Nothing);
    }
}

/// Sets a session's Session-Timeout to `timeout_s` from now. Its other attributes stay.
fn postpone_timeout(wire: &mut Wire, session: &Session, timeout_s: u32, pending: Pending) {
    let Some(mut authorisation) = session.authorisation.clone() else { return };
    authorisation.answer.terms.session_timeout_s = Some(timeout_s);
    let op = SessionOp::Reauthorise { session: session.id, rate: None, authorisation, usage: None };
    wire.propose(pending, op);
}

/// Stores the answer to a running session's authentication. `event` is what the answer would mean for a new link.
/// Returns the event that this link gets instead.
fn reauthorise(
    wire: &mut Wire,
    session: &Session,
    event: Event<'static>,
    grant: Option<&Grant>,
    state: &State,
) -> Event<'static> {
    // Silence is no reject. The subscriber could not dial in again during the outage, so the session continues.
    if event == Event::AuthUnavailable && session.rechallenge_at().is_some() {
        let retry_s = running(state).config.radius.retry_s();
        postpone_timeout(wire, session, retry_s, Pending::Reauthorised { session: session.id });
        return event;
    }
    // The session ends as if it had timed out, because some routers stop retrying after an authentication failure.
    let end = Event::Close(DownReason::SessionTimeout);
    let is_accepted = matches!(event, Event::Auth(AuthOutcome::Accepted { .. }));
    // Only an authorisation can replace another. A local login may have none.
    let has_authorisation =
        grant.is_some_and(|grant| grant.authorisation != Authorisation::default());
    let grant = if has_authorisation && session.authorisation.is_some() { grant } else { None };
    match grant {
        // A running session cannot change its address, pool or customer, so the peer has to connect again.
        Some(grant) if needs_new_session(session, grant, state) => end,
        Some(grant) => {
            let authorisation = Box::new(grant.authorisation.clone());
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
        // A reject ends a session at its Session-Timeout.
        None if !is_accepted && session.rechallenge_at().is_some() => end,
        None => event,
    }
}
