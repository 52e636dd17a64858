//! PPP authentication: passes a link's credentials to [`login`](crate::subscribers::access::login) and applies the
//! result.

use super::PppoeAccess;
use crate::subscribers::access::engine::{Output, Pending, Wire};
use crate::subscribers::access::login::{HostLine, LoginId, LoginOutcome, Step};
use crate::subscribers::access::pppoe_session::is_pppoe;
use model::{AgentIds, Attachment, DownReason, Session, SessionId, Tick};
use ppp::{Credentials, Event};
use raft_store::{SessionOp, State};
use std::sync::Arc;

/// Maximum number of ended sessions searched for a rejected user.
const ENDED_SCAN_MAX: usize = 1000;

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
        let from = HostLine { host: &link.attachment, agent: &link.agent };
        match self.checker.receive(&mut link.login, sid, from, known, credentials, state) {
            Step::Decided(outcome) => self.step(wire, sid, Event::Auth(outcome), state, now),
            Step::Radius(id, request) => wire.output.push(Output::Login { id, request }),
        }
    }

    /// Handles the outcome of a RADIUS request.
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
        let refused =
            link.login.pending_username().filter(|_| is_refused && link.session.is_none());
        let refused =
            refused.map(|username| (link.attachment, link.agent.clone(), username.to_owned()));
        let from = HostLine { host: &link.attachment, agent: &link.agent };
        if let Some(event) = self.checker.answer(&mut link.login, from, id, outcome, state) {
            // A simultaneous-use check may have rejected the user because of a stale session. Avoid an authentication
            // failure then, since it makes some routers stop retrying.
            let has_stale_session = refused.is_some_and(|(host, agent, username)| {
                self.end_stale_sessions(wire, host, &agent, &username, state)
                    || has_unsent_stop(&username, state)
            });
            let event =
                if has_stale_session { Event::Close(DownReason::NegotiationFailed) } else { event };
            self.step(wire, id.sid, event, state, now);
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
        let is_host = |s: &&Arc<Session>| is_pppoe(s) && !s.agent_ids().is_other_line(agent);
        let of_host = || state.sessions_by_attachment(wire.group, &host).filter(is_host);
        let excess = (of_host().count() + 1).saturating_sub(self.limits.per_host.max(1).into());
        let of_user = of_host().filter(|s| s.username == username).map(|session| session.id);
        let of_line = state.sessions_of_user(username).filter(|s| {
            s.group == wire.group && s.attachment != host && s.is_on_line(&host, agent)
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

/// Returns whether the user has an ended session whose Stop still waits for its final counters, as after a failover.
/// RADIUS considers it active.
fn has_unsent_stop(username: &str, state: &State) -> bool {
    state.uncounted().take(ENDED_SCAN_MAX).any(|record| record.session.username == username)
}
