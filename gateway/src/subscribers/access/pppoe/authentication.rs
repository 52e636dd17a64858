//! PPP authentication: credentials of a link on their way to [`login`](crate::subscribers::access::login), and what follows from the answer.

use super::PppoeAccess;
use crate::subscribers::access::engine::{Output, Pending, Wire};
use crate::subscribers::access::login::{LoginId, LoginOutcome, Step};
use crate::subscribers::access::pppoe_session::is_pppoe;
use model::{AgentIds, Attachment, DownReason, Session, SessionId, Tick};
use ppp::{Credentials, Event};
use raft_store::{SessionOp, State};
use std::sync::Arc;

/// Ended sessions that are looked through for one of a refused user.
const ENDS_LOOKED_AT: usize = 1000;

impl PppoeAccess {
    pub(super) fn authenticate(
        &mut self,
        wire: &mut Wire,
        sid: u16,
        credentials: Credentials,
        state: &State,
        now: Tick,
    ) {
        let Some(link) = self.links.get_mut(&sid) else { return };
        let session = link.session.and_then(|id| state.session(id));
        let known = session.and_then(|session| session.authorisation.as_deref());
        let from = (sid, link.attachment, &link.agent);
        match self.checker.receive(&mut link.login, from, known, credentials, state) {
            Step::Decided(outcome) => self.step(wire, sid, Event::Auth(outcome), state, now),
            Step::Ask(id, request) => wire.output.push(Output::Login { id, request }),
        }
    }

    /// Consumes what a RADIUS server said.
    pub(in crate::subscribers::access) fn on_login(
        &mut self,
        wire: &mut Wire,
        id: LoginId,
        outcome: LoginOutcome,
        state: &State,
        now: Tick,
    ) {
        let Some(link) = self.links.get_mut(&id.sid) else { return };
        let is_refused = matches!(outcome, LoginOutcome::Rejected { .. });
        let refused = link.login.asked().filter(|_| is_refused && link.session.is_none());
        let refused =
            refused.map(|username| (link.attachment, link.agent.clone(), username.to_owned()));
        let from = (&link.attachment, &link.agent);
        if let Some(event) = self.checker.answer(&mut link.login, from, id, outcome, state) {
            // A server that lets each user in once may mean a former session: that is no word on the password, after which some
            // routers stop dialling.
            let is_former = refused.is_some_and(|(host, agent, username)| {
                self.end_former(wire, (host, &agent), &username, state)
                    || ends_now(&username, state)
            });
            let event = if is_former { Event::Close(DownReason::NegotiationFailed) } else { event };
            self.step(wire, id.sid, event, state, now);
        }
    }

    /// Ends the sessions that a user who dials anew from the same host, or by another router on the same line, has left: a server would
    /// refuse it because of them until their echoes have failed. Returns whether there were any.
    fn end_former(
        &self,
        wire: &mut Wire,
        (host, agent): (Attachment, &AgentIds),
        username: &str,
        state: &State,
    ) -> bool {
        let is_host = |s: &&Arc<Session>| is_pppoe(s) && !s.agent_ids().is_other_line(agent);
        let there = || state.sessions_by_attachment(wire.group, &host).filter(is_host);
        let excess = (there().count() + 1).saturating_sub(self.limits.per_host.max(1).into());
        let of_user = there().filter(|s| s.username == username).map(|session| session.id);
        let of_line = state.sessions_of_user(username).filter(|s| {
            s.group == wire.group && s.attachment != host && s.is_on_line(&host, agent)
        });
        let former: Vec<SessionId> =
            of_user.take(excess).chain(of_line.map(|session| session.id)).collect();
        for session in &former {
            let (session, reason) = (*session, DownReason::Replaced);
            wire.propose(Pending::Down { session }, SessionOp::Down { session, reason });
        }
        !former.is_empty()
    }
}

/// Whether a session of the user has ended of which no server can know yet: what it has carried is not told, as after the death of its
/// owner.
fn ends_now(username: &str, state: &State) -> bool {
    state.uncounted().take(ENDS_LOOKED_AT).any(|record| record.session.username == username)
}
