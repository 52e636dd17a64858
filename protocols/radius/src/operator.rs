//! An operator's login: one PAP request to one server, with Access-Challenge (RFC 2865 §2.1).

use crate::attributes::{AttributeId, Attributes, Value as _};
use crate::authenticator::{hide_password, sign_request, verify_response};
use crate::dictionary::{ValueType, attr, definition};
use crate::error::{DropReason, EncodeError};
use crate::wire::{Authenticator, Code, Packet};
use model::Secret;

/// Values of Service-Type.
const LOGIN: u32 = 1;
const ADMINISTRATIVE: u32 = 6;
const NAS_PROMPT: u32 = 7;
const PORT_VIRTUAL: u32 = 5;
/// Attributes that only subscribers' accounts have.
const OF_SUBSCRIBERS: [AttributeId; 14] = [
    attr::FRAMED_PROTOCOL,
    attr::FRAMED_IP_ADDRESS,
    attr::FRAMED_POOL,
    attr::FRAMED_ROUTE,
    attr::FRAMED_IPV6_ADDRESS,
    attr::FRAMED_IPV6_PREFIX,
    attr::FRAMED_IPV6_POOL,
    attr::FRAMED_IPV6_ROUTE,
    attr::DELEGATED_IPV6_PREFIX,
    attr::DELEGATED_IPV6_PREFIX_POOL,
    attr::STATEFUL_IPV6_ADDRESS_POOL,
    attr::MIKROTIK_DELEGATED_IPV6_POOL,
    attr::TANDEM_LIMIT,
    attr::MIKROTIK_RATE_LIMIT,
];

/// The content of an Access-Request. Empty values are left out.
#[derive(Clone, Debug, Default)]
pub struct Login {
    /// User-Name.
    pub username: String,
    /// The password, or the answer to a challenge.
    pub password: Secret,
    /// The State of that challenge.
    pub state: Vec<u8>,
    /// NAS-Identifier.
    pub nas_identifier: String,
    /// The operator's address.
    pub calling_station: String,
}

/// A signed Access-Request.
pub struct Exchange {
    /// The payload of each transmission.
    pub datagram: Vec<u8>,
    authenticator: Authenticator,
    secret: Secret,
}

/// A verified response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// Access-Accept.
    Accept(Attributes),
    /// Access-Reject.
    Reject,
    /// Access-Challenge.
    Challenge {
        /// Reply-Message.
        prompt: String,
        /// State.
        state: Vec<u8>,
    },
}

impl Exchange {
    /// Signs the request. Its identifier is random, so it needs a socket of its own.
    ///
    /// # Errors
    /// A value is too long.
    pub fn new(
        login: &Login,
        secret: &Secret,
        [id, random @ ..]: [u8; 17],
    ) -> Result<Self, EncodeError> {
        let mut attributes = Attributes::default();
        attributes.push(attr::USER_NAME, &login.username);
        attributes.push(
            attr::USER_PASSWORD,
            &hide_password(&login.password.clone().into(), &random, secret)?,
        );
        attributes.push(attr::STATE, &login.state);
        attributes.push(attr::SERVICE_TYPE, &NAS_PROMPT);
        attributes.push(attr::NAS_PORT_TYPE, &PORT_VIRTUAL);
        attributes.push(attr::NAS_IDENTIFIER, &login.nas_identifier);
        attributes.push(attr::CALLING_STATION_ID, &login.calling_station);
        let (datagram, authenticator) =
            sign_request(Code::AccessRequest, id, &random, &attributes, secret)?;
        Ok(Self { datagram, authenticator, secret: secret.clone() })
    }

    /// Reads the response, which must have a Message-Authenticator.
    ///
    /// # Errors
    /// The datagram is not the server's response to this request.
    pub fn read(&self, datagram: &[u8]) -> Result<Response, DropReason> {
        let Packet { code, attributes, .. } = Packet::decode(datagram)?;
        verify_response(datagram, &self.authenticator, &self.secret, true)?;
        if code == Code::AccessChallenge {
            let prompt = attributes.all(attr::REPLY_MESSAGE).map(String::from_utf8_lossy).collect();
            let state = attributes.get(attr::STATE).unwrap_or_default().to_vec();
            return Ok(Response::Challenge { prompt, state });
        }
        if code == Code::AccessAccept {
            return Ok(Response::Accept(attributes));
        }
        if code == Code::AccessReject {
            return Ok(Response::Reject);
        }
        Err(DropReason::UnexpectedCode(code))
    }
}

/// Returns an attribute of an Access-Accept which shows that the account is not an operator's.
#[must_use]
pub fn subscriber_attribute(accept: &Attributes) -> Option<AttributeId> {
    for (id, value) in accept.iter() {
        let is_other_service = id == attr::SERVICE_TYPE
            && !matches!(u32::read(value), Ok(LOGIN | ADMINISTRATIVE | NAS_PROMPT));
        if is_other_service || OF_SUBSCRIBERS.contains(&id) {
            return Some(id);
        }
    }
    None
}

/// Whether [`has_value`] can ever hold: the dictionary has no names for an integer's values.
#[must_use]
pub fn is_possible_value(id: AttributeId, wanted: &str) -> bool {
    definition(id).is_none_or(|row| row.value != ValueType::Integer)
        || wanted.parse::<u32>().is_ok()
}

/// Whether an attribute has exactly this text or, if it may be an integer, this decimal number.
#[must_use]
pub fn has_value(accept: &Attributes, id: AttributeId, wanted: &str) -> bool {
    let may_be_integer = definition(id).is_none_or(|row| row.value == ValueType::Integer);
    let number = if may_be_integer { wanted.parse::<u32>().ok() } else { None };
    accept.all(id).any(|value| {
        value == wanted.as_bytes() || number.is_some_and(|number| value == number.to_be_bytes())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::Received;
    use md5::{Digest as _, Md5};
    use std::assert_matches;

    #[test]
    fn only_a_signed_response_to_this_request_counts() {
        let secret = Secret::new("shared");
        let login =
            Login { username: "ann".into(), password: Secret::new("right"), ..Login::default() };
        let [exchange, other] =
            [1, 2].map(|random| Exchange::new(&login, &secret, [random; 17]).unwrap());
        let request = Received::open(&exchange.datagram, &secret).unwrap();
        assert!(request.verify_password("right", &secret));
        let answer = |code, secret| {
            request.answer(code, &Attributes::default(), &Secret::new(secret)).unwrap()
        };
        let accept = answer(Code::AccessAccept, "shared");
        assert_matches!(exchange.read(&accept), Ok(Response::Accept(_)));
        assert!(other.read(&accept).is_err());
        assert!(exchange.read(&answer(Code::AccessAccept, "another")).is_err());
        assert!(exchange.read(&answer(Code::CoaAck, "shared")).is_err());
        let header = [2, 1, 0, 20];
        let digest = Md5::digest([&header[..], &exchange.authenticator, b"shared"].concat());
        let unsigned = exchange.read(&[&header[..], &digest[..]].concat());
        assert_eq!(unsigned.unwrap_err().label(), "no_message_authenticator");
    }

    #[test]
    fn a_value_matches_as_a_whole() {
        let mut accept = Attributes::default();
        accept.push(attr::CISCO_AVPAIR, &"shell:priv-lvl=15".to_owned());
        accept.push(attr::SERVICE_TYPE, &ADMINISTRATIVE);
        for (id, value, want) in [
            (attr::CISCO_AVPAIR, "shell:priv-lvl=15", true),
            (attr::CISCO_AVPAIR, "shell:priv-lvl=1", false),
            (attr::SERVICE_TYPE, "6", true),
            (attr::MIKROTIK_GROUP, "6", false),
        ] {
            assert_eq!(has_value(&accept, id, value), want, "{id} {value}");
        }
        assert_eq!(
            ["7", "NAS-Prompt-User"].map(|value| is_possible_value(attr::SERVICE_TYPE, value)),
            [true, false]
        );
        assert_eq!(subscriber_attribute(&accept), None);
        accept.push(attr::SERVICE_TYPE, &2_u32);
        assert_eq!(subscriber_attribute(&accept), Some(attr::SERVICE_TYPE));
    }
}
