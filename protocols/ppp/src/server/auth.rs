//! Server authentication phase, from the challenge to the session request.

use super::{Action, AuthOutcome, Phase, RECONNECT_MESSAGE, Run, Server};
use crate::auth::{self, Authenticator};
use crate::config::{AuthProtocol, Seed};
use crate::error::WireError;
use crate::wire::{self, Packet};
use model::{DownReason, Tick};

const SUCCESSES_MAX: u32 = 4;

/// The timer of a Success that is sent at doubling intervals.
#[derive(Clone, Debug)]
pub(super) struct Repetition {
    pub(super) at: Tick,
    pub(super) sent: u32,
}

impl Server {
    pub(super) fn auth_frame(
        &mut self,
        protocol: u16,
        information: &[u8],
        run: &mut Run<'_>,
    ) -> Result<(), WireError> {
        if self.is_ending() {
            return Err(WireError::OutOfPhase { protocol });
        }
        let packet = Packet::parse(information)?;
        let Some(auth) = &mut self.auth else {
            // A resumed session was already authenticated, so the peer only missed the outcome. RFC 1994 §4.2: a
            // repeated response gets it again, whatever its contents.
            match auth::repeat_accepted(protocol, packet)? {
                Some(frame) => run.send(frame),
                None => self.close(DownReason::NegotiationFailed, RECONNECT_MESSAGE, run),
            }
            return Ok(());
        };
        let output = auth.receive(protocol, packet)?;
        self.auth_output(Some(output), run);
        Ok(())
    }

    /// Authenticates the peer again while its network protocols stay open. PAP has no challenge to repeat.
    pub(super) fn rechallenge(&mut self, protocol: AuthProtocol, seed: Seed, run: &mut Run<'_>) {
        if self.phase == Phase::Network && protocol != AuthProtocol::Pap {
            // An existing authenticator continues its sequence of identifiers, since a peer may take a challenge with
            // a repeated identifier for a duplicate. Only a resumed engine has no authenticator.
            let is_resumed = self.auth.is_none();
            let auth = self.auth.get_or_insert_with(|| Authenticator::new(seed));
            auth.is_resumed |= is_resumed;
            auth.reset();
            let output = auth.begin(protocol, &run.cfg.name, run.now, &run.policy);
            self.auth_output(output, run);
        }
    }

    pub(super) fn auth_output(&mut self, output: Option<auth::Output>, run: &mut Run<'_>) {
        match output {
            None => {}
            Some(auth::Output::Send(frame)) => run.send(frame),
            Some(auth::Output::Check(credentials)) => {
                run.actions.push(Action::Authenticate(credentials));
            }
            Some(auth::Output::GiveUp) => {
                self.close(DownReason::NegotiationFailed, "no answer to the challenge", run);
            }
        }
    }

    pub(super) fn auth_decided(&mut self, outcome: &AuthOutcome, run: &mut Run<'_>) {
        let (accepted, message) = match outcome {
            AuthOutcome::Accepted { message } => (true, message),
            AuthOutcome::Rejected { message } => (false, message),
        };
        let decided = self.auth.as_mut().and_then(|auth| auth.decide(accepted, message));
        // `None`: no check is pending, or it predates an LCP restart.
        let Some((username, frame)) = decided else { return };
        run.send(frame);
        if accepted {
            self.authenticated(username, run);
        } else if !self.auth.as_ref().is_some_and(Authenticator::may_retry) {
            self.close(DownReason::NegotiationFailed, message, run);
        }
    }

    /// Ends a check that has no result. Only a peer whose network protocols have stayed open goes on without one.
    pub(super) fn auth_unavailable(&mut self, run: &mut Run<'_>) {
        // There is no Failure, because some routers stop retrying after one.
        if self.phase != Phase::Network {
            return self.close(DownReason::NegotiationFailed, "", run);
        }
        let Some(auth) = &mut self.auth else { return };
        if auth.is_mutual() {
            // A Success without the authenticator response would make the peer hang up (RFC 2759 §5), so it gets no
            // reply.
            auth.abandon();
        } else {
            self.auth_decided(&AuthOutcome::Accepted { message: String::new() }, run);
        }
    }

    /// Continues after a successful authentication: the first, or one after an LCP renegotiation or a new challenge.
    pub(super) fn authenticated(&mut self, username: String, run: &mut Run<'_>) {
        match &self.link {
            None => {
                let link = self.parameters(username, run);
                self.phase = Phase::Authorize;
                self.link = Some(link.clone());
                run.actions.push(Action::RequestSession(link));
            }
            Some(link) if link.username != username => {
                self.close(DownReason::NegotiationFailed, "the session is another user's", run);
            }
            // The session's MTU is fixed at its start, so the peer must dial again. RFC 1661 §6.1.
            Some(link) if self.lcp.options.peer_mru < link.mtu => {
                self.close(DownReason::NegotiationFailed, RECONNECT_MESSAGE, run);
            }
            // The peer has answered a new challenge, during which its network protocols stayed open.
            Some(_) if self.phase == Phase::Network => {}
            // LCP was renegotiated. The NCPs start again, or go on waiting for the grant.
            Some(_) if self.granted => self.start_networks(run),
            Some(_) => self.phase = Phase::Authorize,
        }
    }

    /// Sends a CHAP Success in place of the former server's, which may have been lost. Its identifier is unknown, but
    /// pppd ignores the identifier, and would otherwise wait for ever. With MS-CHAPv2, pppd fails to verify the message
    /// and dials again.
    pub(super) fn replace_lost_success(&mut self, run: &mut Run<'_>) {
        let Some(due) = self.success.take_if(|success| success.at <= run.now) else { return };
        if self.auth.is_none() && self.phase == Phase::Network {
            run.send(wire::frame(wire::protocol::CHAP, auth::chap::SUCCESS, 0, &[]));
            let sent = due.sent + 1;
            let at = run.now + run.cfg.restart * 2_u32.pow(sent);
            if sent < SUCCESSES_MAX {
                self.success = Some(Box::new(Repetition { at, sent }));
            }
        }
    }

    /// Resends the Ack or Success before an NCP retransmission.
    ///
    /// Common clients do not retransmit their CHAP response, so one lost Success would deadlock both ends. A client
    /// that already has it ignores the duplicate.
    pub(super) fn repeat_success(&mut self, run: &mut Run<'_>) {
        if let Some(frame) = self.auth.as_ref().and_then(Authenticator::success) {
            run.send(frame);
        }
    }
}
