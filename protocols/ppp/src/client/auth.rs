//! Client side of PAP, CHAP and MS-CHAPv2.
//!
//! The client simulates a subscriber. An `Attempt` is its PAP request or CHAP response, which it retransmits until the
//! server's verdict arrives.

use super::{Attempt, Cause, Client, Phase, Run};
use crate::auth::{self, Exchange, MsChapResponse, chap, chap_md5, pap};
use crate::config::AuthProtocol;
use crate::error::WireError;
use crate::lcp::Auth;
use crate::wire::{Packet, protocol};

impl Client {
    pub(super) fn begin_attempt(
        &mut self,
        id: u8,
        chap_response: Option<Vec<u8>>,
        proof: Option<String>,
        run: &mut Run<'_>,
    ) {
        self.attempt = Some(Attempt {
            chap_response,
            id,
            proof,
            attempts_left: run.cfg.max_configure,
            deadline: run.now,
        });
        self.send_attempt(run);
    }

    pub(super) fn send_attempt(&mut self, run: &mut Run<'_>) {
        let Some(attempt) = &mut self.attempt else { return };
        if attempt.attempts_left == 0 {
            return self.close(Cause::NegotiationFailed, "no answer to the password", run);
        }
        attempt.attempts_left -= 1;
        attempt.deadline = run.now + run.cfg.restart;
        let frame = match &attempt.chap_response {
            Some(response) => response.clone(),
            None => auth::pap_request(attempt.id, &run.cfg.username, &run.cfg.password),
        };
        run.send(frame);
    }

    pub(super) fn pap_frame(
        &mut self,
        packet: Packet<'_>,
        run: &mut Run<'_>,
    ) -> Result<(), WireError> {
        let protocol = protocol::PAP;
        let Packet { code, id, .. } = packet;
        // Only an attempt without a CHAP response is a PAP request.
        let Some(attempt @ Attempt { chap_response: None, .. }) = &self.attempt else {
            return Err(WireError::OutOfPhase { protocol });
        };
        if id != attempt.id {
            return Err(WireError::Stale { protocol, code, id });
        }
        match code {
            pap::ACK => self.authenticated(run),
            pap::NAK => {
                // Some servers leave the message's length out when there is no message.
                let text = auth::take_counted(packet.data, "PAP message").map_or(&[][..], |m| m.0);
                self.auth_failed(text, run);
            }
            _ => return Err(WireError::Unexpected { protocol, code }),
        }
        Ok(())
    }

    /// Handles a CHAP or MS-CHAPv2 packet: answers a Challenge, or acts on a Success or Failure.
    pub(super) fn chap_frame(
        &mut self,
        packet: Packet<'_>,
        run: &mut Run<'_>,
    ) -> Result<(), WireError> {
        let protocol = protocol::CHAP;
        let Packet { code, id, .. } = packet;
        // CHAP packets are valid only if LCP has agreed on a variant of CHAP, and is open.
        let Auth::Agreed(Some(agreed @ (AuthProtocol::ChapMd5 | AuthProtocol::MsChapV2))) =
            self.lcp.options.auth
        else {
            return Err(WireError::OutOfPhase { protocol });
        };
        if !matches!(self.phase, Phase::Authenticate | Phase::Network) {
            return Err(WireError::OutOfPhase { protocol });
        }

        if code == chap::CHALLENGE {
            // The server may challenge again at any time, even after a Success. RFC 1994 §2.
            let (challenge, _) = auth::take_counted(packet.data, "CHAP value")?;
            let (value, proof) = self.answer(agreed, id, challenge, run)?;
            let response = auth::chap_value(chap::RESPONSE, id, &value, &run.cfg.username);
            self.begin_attempt(id, Some(response), proof, run);
            return Ok(());
        }

        // A Success or Failure must have the identifier of our pending response.
        let is_awaited = self.attempt.as_ref().is_some_and(|attempt| attempt.id == id);
        match code {
            chap::SUCCESS | chap::FAILURE if !is_awaited => {
                Err(WireError::Stale { protocol, code, id })
            }
            chap::SUCCESS => {
                // Only MS-CHAPv2 has a proof: the authenticator response, by which the server shows that it knows the
                // password too. A text for the user may follow it, so only the start is compared.
                let proof = self.attempt.as_ref().and_then(|attempt| attempt.proof.as_ref());
                if proof.is_some_and(|proof| !packet.data.starts_with(proof.as_bytes())) {
                    // RFC 2759 §5: the authenticator response is wrong, so the server is not authenticated.
                    self.auth_failed(b"the server does not know the password", run);
                } else {
                    self.authenticated(run);
                }
                Ok(())
            }
            chap::FAILURE => {
                self.auth_failed(packet.data, run);
                Ok(())
            }
            _ => Err(WireError::Unexpected { protocol, code }),
        }
    }

    /// Returns the response value for a challenge and, for MS-CHAPv2, the expected authenticator response.
    fn answer(
        &self,
        agreed: AuthProtocol,
        id: u8,
        challenge: &[u8],
        run: &Run<'_>,
    ) -> Result<(Vec<u8>, Option<String>), WireError> {
        let username = &run.cfg.username;
        let password = run.cfg.password.expose();
        if agreed != AuthProtocol::MsChapV2 {
            return Ok((chap_md5(id, password, challenge).to_vec(), None));
        }
        let bad = WireError::ChapValue { have: challenge.len() };
        let challenge: &[u8; 16] = challenge.try_into().map_err(|_| bad)?;
        // This challenge is predictable. A simulated subscriber needs no protection from a rogue server, only a
        // different challenge each time.
        let peer_challenge = &chap_md5(id, &self.lcp.options.magic.to_string(), challenge);
        let exchange = Exchange { challenge, peer_challenge, username: username.as_bytes() };
        let response = MsChapResponse::make(&exchange, password);
        let proof = exchange.prove(&response, password);
        Ok((response.value().to_vec(), proof))
    }

    pub(super) fn authenticated(&mut self, run: &mut Run<'_>) {
        self.attempt = None;
        if self.phase == Phase::Authenticate {
            self.start_networks(run);
        }
    }

    pub(super) fn auth_failed(&mut self, text: &[u8], run: &mut Run<'_>) {
        let message = String::from_utf8_lossy(text).into_owned();
        self.close(Cause::AuthFailed { message }, "authentication failed", run);
    }
}
