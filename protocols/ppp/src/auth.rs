//! PAP (RFC 1334 §2), CHAP-MD5 (RFC 1994) and MS-CHAPv2 (RFC 2759), both roles.
//!
//! The [`Authenticator`] checks no password itself. It hands the credentials to the *driver*, the code that runs this
//! sans-IO engine, which consults the customer's record or RADIUS and reports the result later.

use crate::config::{AuthProtocol, Policy, Seed};
use crate::wire::{Packet, frame, protocol};
use crate::{AuthOutcome, WireError};
use md5::{Digest, Md5};
use model::{Secret, SecretOctets, Tick, octets_of, octets_text};
use std::hint::black_box;

mod mschap;

pub(crate) use mschap::Exchange;
pub use mschap::MsChapResponse;

/// Maximum user name length in octets: the size of a RADIUS attribute.
pub(crate) const USERNAME_MAX_OCTETS: usize = 253;

/// Maximum length of a message to the peer, in octets. PAP has a one-octet length field. RFC 1334 §2.2.2.
const MESSAGE_MAX_OCTETS: usize = 120;

pub(crate) const MD5_OCTETS: usize = 16;

/// Codes of PAP. RFC 1334 §2.2.
pub(crate) mod pap {
    pub(crate) const REQUEST: u8 = 1;
    pub(crate) const ACK: u8 = 2;
    pub(crate) const NAK: u8 = 3;
}

/// Codes of CHAP. RFC 1994 §4.
pub(crate) mod chap {
    pub(crate) const CHALLENGE: u8 = 1;
    pub(crate) const RESPONSE: u8 = 2;
    pub(crate) const SUCCESS: u8 = 3;
    pub(crate) const FAILURE: u8 = 4;
}

/// A peer's credentials, to be checked locally against a clear-text password or by a RADIUS server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Credentials {
    /// Name and password in the clear.
    Pap {
        /// Peer-ID, as [`octets_text`] writes it.
        username: String,
        /// Password, as received.
        password: SecretOctets,
    },
    /// The answer to a CHAP-MD5 challenge.
    Chap {
        /// Name, as [`octets_text`] writes it.
        username: String,
        /// Identifier of the challenge.
        id: u8,
        /// The challenge.
        challenge: Vec<u8>,
        /// MD5 over identifier, password and challenge.
        response: [u8; MD5_OCTETS],
    },
    /// The answer to an MS-CHAPv2 challenge.
    MsChapV2 {
        /// Name, as [`octets_text`] writes it.
        username: String,
        /// Identifier of the challenge.
        id: u8,
        /// The challenge.
        challenge: [u8; MD5_OCTETS],
        /// The peer's response.
        response: MsChapResponse,
    },
}

impl Credentials {
    /// The name that the peer gave.
    #[must_use]
    pub fn username(&self) -> &str {
        match self {
            Self::Pap { username, .. }
            | Self::Chap { username, .. }
            | Self::MsChapV2 { username, .. } => username,
        }
    }

    /// Checks the credentials against the account's password (`None` for an unknown account) and returns the outcome
    /// for [`Event::Auth`](crate::Event::Auth).
    #[must_use]
    pub fn check(&self, password: Option<&str>) -> AuthOutcome {
        let message = match (self, password) {
            (Self::MsChapV2 { .. }, Some(password)) => {
                self.proof(password).map(|proof| format!("{proof} M=accepted"))
            }
            (Self::Pap { .. } | Self::Chap { .. }, Some(password)) if self.verify(password) => {
                Some(String::new())
            }
            (Self::Pap { .. } | Self::Chap { .. }, Some(_)) | (_, None) => None,
        };
        match message {
            Some(message) => AuthOutcome::Accepted { message },
            None => AuthOutcome::Rejected { message: "authentication failed".to_owned() },
        }
    }

    /// Returns the MS-CHAPv2 authenticator response if the peer's response is valid.
    fn proof(&self, password: &str) -> Option<String> {
        match self {
            Self::Pap { .. } | Self::Chap { .. } => None,
            Self::MsChapV2 { username, challenge, response, .. } => {
                let peer_challenge = &response.peer_challenge;
                let username = &octets_of(username);
                Exchange { challenge, peer_challenge, username }.prove(response, password)
            }
        }
    }

    /// Whether the credentials match `password`. Timing reveals only the lengths.
    ///
    /// An MS-CHAPv2 peer also expects an authenticator response, so use [`Self::check`] to answer it.
    #[must_use]
    pub fn verify(&self, password: &str) -> bool {
        match self {
            Self::Pap { password: offered, .. } => is_equal(offered.expose(), password.as_bytes()),
            Self::Chap { id, challenge, response, .. } => {
                is_equal(&chap_md5(*id, password, challenge), response)
            }
            Self::MsChapV2 { .. } => self.proof(password).is_some(),
        }
    }
}

/// Compares without an early exit, so that the time does not reveal where the inputs differ.
fn is_equal(a: &[u8], b: &[u8]) -> bool {
    let differing = a.iter().zip(b).fold(0, |all, (x, y)| black_box(all | (x ^ y)));
    a.len() == b.len() && differing == 0
}

/// The CHAP-MD5 response value. RFC 1994 §4.1.
pub(crate) fn chap_md5(id: u8, password: &str, challenge: &[u8]) -> [u8; MD5_OCTETS] {
    let mut md5 = Md5::new();
    md5.update([id]);
    md5.update(password);
    md5.update(challenge);
    md5.finalize().into()
}

/// Truncates a text to the maximum message length, at a character boundary.
pub(crate) fn short_text(text: &str) -> &str {
    &text[..text.floor_char_boundary(MESSAGE_MAX_OCTETS)]
}

/// Appends octets with a one-octet length prefix. Callers limit the length.
fn put_counted(out: &mut Vec<u8>, octets: &[u8]) {
    let octets = &octets[..octets.len().min(usize::from(u8::MAX))];
    out.push(u8::try_from(octets.len()).expect("octets were cut to 255"));
    out.extend_from_slice(octets);
}

/// Splits off a field with a one-octet length prefix.
pub(crate) fn take_counted<'a>(
    data: &'a [u8],
    what: &'static str,
) -> Result<(&'a [u8], &'a [u8]), WireError> {
    let need = 1 + data.first().map_or(0, |length| usize::from(*length));
    let short = WireError::Truncated { what, have: data.len(), need };
    let (counted, rest) = data.split_at_checked(need).ok_or(short)?;
    Ok((&counted[1..], rest))
}

fn name(octets: &[u8]) -> Result<String, WireError> {
    if octets.len() > USERNAME_MAX_OCTETS {
        return Err(WireError::NameTooLong { have: octets.len(), max: USERNAME_MAX_OCTETS });
    }
    Ok(octets_text(octets))
}

/// Builds a PAP Authenticate-Request.
pub(crate) fn pap_request(id: u8, username: &str, password: &Secret) -> Vec<u8> {
    let mut data = Vec::new();
    put_counted(&mut data, username.as_bytes());
    put_counted(&mut data, password.expose().as_bytes());
    frame(protocol::PAP, pap::REQUEST, id, &data)
}

/// Builds a CHAP Challenge or Response.
pub(crate) fn chap_value(code: u8, id: u8, value: &[u8], name: &str) -> Vec<u8> {
    let mut data = Vec::new();
    put_counted(&mut data, value);
    data.extend_from_slice(name.as_bytes());
    frame(protocol::CHAP, code, id, &data)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// No authentication is under way: LCP is not open, or the last check was abandoned.
    Idle,
    /// The peer has not sent valid credentials yet.
    Waiting,
    Accepted,
    Rejected,
}

/// An output of the authenticator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    Send(Vec<u8>),
    Check(Credentials),
    /// The peer never answered the challenges.
    GiveUp,
}

/// The server side of authentication.
#[derive(Clone, Debug)]
pub(crate) struct Authenticator {
    /// Whether another node has negotiated the link. The server then closes the link if the peer renegotiates LCP.
    pub(crate) is_resumed: bool,
    stage: Stage,
    protocol: AuthProtocol,
    /// Identifier of the challenge (CHAP) or of the newest request (PAP).
    id: u8,
    /// Whether the driver is checking credentials. At most one check is pending, so results need no token.
    check_pending: bool,
    /// Whether LCP went down during the pending check, whose result must then be discarded.
    check_is_stale: bool,
    /// User name of the pending check.
    username: String,
    challenge: [u8; MD5_OCTETS],
    attempts_left: u8,
    /// Remaining retries after a wrong password.
    retries_left: u8,
    deadline: Option<Tick>,
    /// Message of the outcome, resent if the peer retransmits. In `Stage::Waiting` it is empty, unless it is that of an
    /// MS-CHAPv2 Failure that allows a retry.
    message: String,
}

impl Authenticator {
    pub(crate) fn new(seed: Seed) -> Self {
        Self {
            is_resumed: false,
            stage: Stage::Idle,
            protocol: AuthProtocol::ChapMd5,
            // `begin` increments it before the first challenge.
            id: seed.chap_id.wrapping_sub(1),
            check_pending: false,
            check_is_stale: false,
            username: String::new(),
            challenge: seed.challenge,
            attempts_left: 0,
            retries_left: 0,
            deadline: None,
            message: String::new(),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Tick> {
        self.deadline
    }

    /// LCP opened: challenges the peer, or waits for its password.
    pub(crate) fn begin(
        &mut self,
        protocol: AuthProtocol,
        name: &str,
        now: Tick,
        p: &Policy<'_>,
    ) -> Option<Output> {
        self.stage = Stage::Waiting;
        self.protocol = protocol;
        match protocol {
            AuthProtocol::Pap => None,
            AuthProtocol::ChapMd5 | AuthProtocol::MsChapV2 => {
                self.id = self.id.wrapping_add(1);
                self.attempts_left = p.max_configure;
                self.retries_left = p.auth_retries;
                self.challenge_peer(name, now, p)
            }
        }
    }

    /// Takes the credentials that a LAC has collected, in place of [`Self::begin`]. Returns `None` if they are
    /// malformed.
    pub(crate) fn adopt(&mut self, given: &model::l2tp::ProxyAuth) -> Option<Credentials> {
        let username = name(&given.name).ok()?;
        let id = given.id;
        let (protocol, credentials) = match given.challenge.clone() {
            Some(challenge) => {
                let response = given.response.expose().try_into().ok()?;
                (AuthProtocol::ChapMd5, Credentials::Chap { username, id, challenge, response })
            }
            None => {
                (AuthProtocol::Pap, Credentials::Pap { username, password: given.response.clone() })
            }
        };
        self.stage = Stage::Waiting;
        self.protocol = protocol;
        self.id = id;
        self.check_pending = true;
        credentials.username().clone_into(&mut self.username);
        Some(credentials)
    }

    fn challenge_peer(&mut self, name: &str, now: Tick, p: &Policy<'_>) -> Option<Output> {
        if self.attempts_left == 0 {
            self.deadline = None;
            return Some(Output::GiveUp);
        }
        self.attempts_left -= 1;
        self.deadline = Some(now + p.restart);
        Some(Output::Send(chap_value(chap::CHALLENGE, self.id, &self.challenge, short_text(name))))
    }

    /// Resets the state after LCP went down.
    pub(crate) fn reset(&mut self) {
        self.check_is_stale |= self.check_pending;
        self.stage = Stage::Idle;
        self.deadline = None;
        self.message.clear();
        self.next_challenge();
    }

    /// Derives the next challenge, since RFC 1994 §2.3 requires a new one each time. It is predictable only to an
    /// on-path attacker, and the link has no integrity protection anyway.
    fn next_challenge(&mut self) {
        self.challenge = Md5::digest(self.challenge).into();
    }

    /// Retransmits the challenge when due, until a valid response arrives. RFC 1994 §4.1.
    pub(crate) fn expire(&mut self, name: &str, now: Tick, p: &Policy<'_>) -> Option<Output> {
        if self.deadline.is_none_or(|at| now < at) {
            return None;
        }
        self.challenge_peer(name, now, p)
    }

    /// Consumes a packet of `protocol`, the number of PAP or CHAP.
    ///
    /// # Errors
    /// The reason the packet was dropped.
    pub(crate) fn receive(
        &mut self,
        protocol: u16,
        packet: Packet<'_>,
    ) -> Result<Output, WireError> {
        if protocol != number(self.protocol) || self.stage == Stage::Idle {
            return Err(WireError::OutOfPhase { protocol });
        }
        match self.protocol {
            AuthProtocol::Pap => self.pap_received(packet),
            AuthProtocol::ChapMd5 | AuthProtocol::MsChapV2 => self.chap_received(packet),
        }
    }

    fn pap_received(&mut self, packet: Packet<'_>) -> Result<Output, WireError> {
        if packet.code != pap::REQUEST {
            return Err(WireError::Unexpected { protocol: protocol::PAP, code: packet.code });
        }
        let (username, rest) = take_counted(packet.data, "PAP Peer-ID")?;
        let (password, _) = take_counted(rest, "PAP password")?;
        let username = name(username)?;
        match self.stage {
            Stage::Idle | Stage::Waiting if self.check_pending => Err(WireError::Busy),
            Stage::Idle | Stage::Waiting => {
                self.id = packet.id;
                self.check_pending = true;
                self.username.clone_from(&username);
                let password = SecretOctets::new(password);
                Ok(Output::Check(Credentials::Pap { username, password }))
            }
            // RFC 1334 §2.2.1: a retransmitted request gets the same outcome, with its own identifier.
            Stage::Accepted | Stage::Rejected => {
                self.id = packet.id;
                Ok(Output::Send(self.outcome()))
            }
        }
    }

    /// Handles a CHAP or MS-CHAPv2 Response: requests a check of its credentials, or repeats a lost outcome. `receive`
    /// has already refused packets in `Stage::Idle`.
    fn chap_received(&mut self, packet: Packet<'_>) -> Result<Output, WireError> {
        if packet.code != chap::RESPONSE {
            return Err(WireError::Unexpected { protocol: protocol::CHAP, code: packet.code });
        }

        // After a Failure that allows an MS-CHAPv2 retry, we expect the next identifier. A response with the previous
        // identifier shows that the Failure was lost.
        let awaits_retry = self.stage == Stage::Waiting && !self.message.is_empty();
        if awaits_retry && packet.id == self.id.wrapping_sub(1) {
            return Ok(Output::Send(self.retry_failure()));
        }
        // The response answers another challenge than the current one, so it could not be verified.
        if packet.id != self.id {
            return Err(WireError::Stale {
                protocol: protocol::CHAP,
                code: packet.code,
                id: packet.id,
            });
        }

        let (value, username) = take_counted(packet.data, "CHAP value")?;
        let credentials = self.credentials(value, name(username)?)?;
        match self.stage {
            // The driver's result does not name its check, so a second check must wait for the first one's result.
            Stage::Idle | Stage::Waiting if self.check_pending => Err(WireError::Busy),
            Stage::Idle | Stage::Waiting => {
                self.check_pending = true;
                credentials.username().clone_into(&mut self.username);
                // The peer has answered, so the challenge is no longer retransmitted.
                self.deadline = None;
                Ok(Output::Check(credentials))
            }
            // RFC 1994 §4.2: a repeated response gets the same outcome, whatever its contents.
            Stage::Accepted | Stage::Rejected => Ok(Output::Send(self.outcome())),
        }
    }

    fn credentials(&self, value: &[u8], username: String) -> Result<Credentials, WireError> {
        let id = self.id;
        let challenge = self.challenge;
        let bad = WireError::ChapValue { have: value.len() };
        if self.protocol == AuthProtocol::MsChapV2 {
            let response = MsChapResponse::read(value).ok_or(bad)?;
            return Ok(Credentials::MsChapV2 { username, id, challenge, response });
        }
        let response = value.try_into().map_err(|_| bad)?;
        Ok(Credentials::Chap { username, id, challenge: challenge.to_vec(), response })
    }

    /// Applies the driver's result. Returns the user name and the frame for the peer; `None` if no current check is
    /// pending. After a rejection, [`Self::may_retry`] shows whether the link stays up.
    pub(crate) fn decide(&mut self, accepted: bool, message: &str) -> Option<(String, Vec<u8>)> {
        // If LCP went down during the check, the result is about the link's earlier authentication, and must not admit
        // whoever negotiates now.
        let is_current = self.check_pending && !self.check_is_stale;
        self.check_pending = false;
        self.check_is_stale = false;
        let username = std::mem::take(&mut self.username);
        if !is_current {
            return None;
        }

        let message = short_text(message);
        self.stage = if accepted { Stage::Accepted } else { Stage::Rejected };
        // Only an MS-CHAPv2 Failure has a format of its own and can allow a retry.
        if accepted || self.protocol != AuthProtocol::MsChapV2 {
            message.clone_into(&mut self.message);
            return Some((username, self.outcome()));
        }

        // A RADIUS server's MS-CHAP-Error starts with its code, and 691 is a wrong password (RFC 2759 §6). Another
        // password would not help with any other error. A message without a code, as from a local check, is taken for a
        // wrong password.
        let is_about_password = !message.starts_with("E=") || message.starts_with("E=691");
        let allows_retry = is_about_password && self.retries_left > 0;
        if !allows_retry {
            // The flag is the Failure's `R` field, which allows or forbids a retry.
            self.message = mschap::failure(message, false, &self.challenge);
            return Some((username, self.outcome()));
        }

        // RFC 2759 §9.1: the next response has the next identifier and answers the Failure's challenge.
        self.retries_left -= 1;
        self.stage = Stage::Waiting;
        self.next_challenge();
        self.message = mschap::failure(message, true, &self.challenge);
        self.id = self.id.wrapping_add(1);
        Some((username, self.retry_failure()))
    }

    /// Whether the peer verifies the server too.
    pub(crate) fn is_mutual(&self) -> bool {
        self.protocol == AuthProtocol::MsChapV2
    }

    /// Ends the pending check without a reply. Repeated responses are dropped until the next challenge.
    pub(crate) fn abandon(&mut self) {
        self.check_pending = false;
        self.check_is_stale = false;
        self.stage = Stage::Idle;
    }

    /// Builds the Failure that allows a retry, with the identifier of the rejected response.
    fn retry_failure(&self) -> Vec<u8> {
        frame(protocol::CHAP, chap::FAILURE, self.id.wrapping_sub(1), self.message.as_bytes())
    }

    /// Whether the peer may still send valid credentials.
    pub(crate) fn may_retry(&self) -> bool {
        self.stage == Stage::Waiting
    }

    /// Returns the Ack or Success again; `None` unless the peer is authenticated.
    pub(crate) fn success(&self) -> Option<Vec<u8>> {
        (self.stage == Stage::Accepted).then(|| self.outcome())
    }

    /// PAP Ack or Nak, CHAP Success or Failure.
    fn outcome(&self) -> Vec<u8> {
        let accepted = self.stage == Stage::Accepted;
        match self.protocol {
            AuthProtocol::Pap => {
                let mut data = Vec::with_capacity(1 + self.message.len());
                put_counted(&mut data, self.message.as_bytes());
                let code = if accepted { pap::ACK } else { pap::NAK };
                frame(protocol::PAP, code, self.id, &data)
            }
            AuthProtocol::ChapMd5 | AuthProtocol::MsChapV2 => {
                let code = if accepted { chap::SUCCESS } else { chap::FAILURE };
                frame(protocol::CHAP, code, self.id, self.message.as_bytes())
            }
        }
    }
}

/// Returns the Ack or Success for a peer that another node authenticated. Returns `None` for MS-CHAPv2, whose Success
/// needs an authenticator response that only the original check can produce.
///
/// # Errors
/// [`WireError::Unexpected`] if the packet is not a PAP request or CHAP response.
pub(crate) fn repeat_accepted(
    protocol: u16,
    packet: Packet<'_>,
) -> Result<Option<Vec<u8>>, WireError> {
    match (protocol, packet.code) {
        (protocol::PAP, pap::REQUEST) => Ok(Some(frame(protocol, pap::ACK, packet.id, &[0]))),
        (protocol::CHAP, chap::RESPONSE) => {
            let is_ms_chap = take_counted(packet.data, "CHAP value")
                .is_ok_and(|(value, _)| MsChapResponse::read(value).is_some());
            if is_ms_chap {
                return Ok(None);
            }
            Ok(Some(frame(protocol, chap::SUCCESS, packet.id, &[])))
        }
        (_, code) => Err(WireError::Unexpected { protocol, code }),
    }
}

/// Returns the PPP protocol number of an authentication protocol.
pub(crate) fn number(protocol: AuthProtocol) -> u16 {
    match protocol {
        AuthProtocol::Pap => protocol::PAP,
        AuthProtocol::ChapMd5 | AuthProtocol::MsChapV2 => protocol::CHAP,
    }
}

#[cfg(test)]
mod tests;
