//! Server side: decodes, verifies and answers requests. Used by simulated servers and by [`coa`](crate::coa).

use crate::attributes::Attributes;
use crate::authenticator::{reveal_password, sign_response, verify_chap, verify_request};
use crate::dictionary::attr;
use crate::error::{DropReason, EncodeError};
use crate::wire::{Code, Packet};
use model::Secret;

/// A request that was verified against the shared secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// The request.
    pub packet: Packet,
}

impl Received {
    /// Reads and checks a request.
    ///
    /// # Errors
    /// [`DropReason`] if the request must be dropped silently.
    pub fn open(datagram: &[u8], secret: &Secret) -> Result<Self, DropReason> {
        let packet = Packet::decode(datagram)?;
        verify_request(datagram, packet.code, secret)?;
        Ok(Self { packet })
    }

    /// The User-Password, `None` when there is none.
    #[must_use]
    pub fn password(&self, secret: &Secret) -> Option<Vec<u8>> {
        let hidden = self.packet.attributes.get(attr::USER_PASSWORD)?;
        reveal_password(hidden, &self.packet.authenticator, secret)
    }

    /// Whether the User-Password or CHAP-Password matches `password`.
    #[must_use]
    pub fn verify_password(&self, password: &str, secret: &Secret) -> bool {
        let attributes = &self.packet.attributes;
        match attributes.get(attr::CHAP_PASSWORD) {
            Some(proof) => {
                let challenge = attributes.get(attr::CHAP_CHALLENGE);
                verify_chap(proof, challenge.unwrap_or(&self.packet.authenticator), password)
            }
            None => self.password(secret).is_some_and(|have| have == password.as_bytes()),
        }
    }

    /// Encodes and signs the response, echoing Proxy-State as RFC 2865 §5.33 requires.
    ///
    /// # Errors
    /// [`EncodeError`] when the attributes do not fit.
    pub fn answer(
        &self,
        code: Code,
        attributes: &Attributes,
        secret: &Secret,
    ) -> Result<Vec<u8>, EncodeError> {
        let mut all = attributes.clone();
        for state in self.packet.attributes.all(attr::PROXY_STATE) {
            all.push_raw(attr::PROXY_STATE, state);
        }
        sign_response(code, self.packet.id, &self.packet.authenticator, &all, secret)
    }
}
