//! Join token format.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::{ClusterId, Secret};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

const PREFIX: &str = "tandem1.";
/// Maximum length of a join token, in bytes.
const TOKEN_BYTES_MAX: usize = 4096;

/// Contents of a join token: everything a new node needs to contact the cluster.
///
/// The pinned CA fingerprint secures the first contact. Without it, any host answering at the address would receive the
/// secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTicket {
    /// Sent as [`crate::types::AdmitRequest::token`].
    pub secret: Secret,
    /// The cluster that issued the token.
    pub cluster_id: ClusterId,
    /// SHA-256 fingerprint of the cluster's CA certificate, in hexadecimal.
    pub ca_fingerprint: String,
    /// API addresses of members.
    pub api_addrs: Vec<SocketAddr>,
}

/// Error decoding a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TicketError {
    /// The token exceeds the maximum length.
    #[error("join token is {0} bytes long, the maximum is 4096")]
    TooLong(usize),
    /// The token comes from another product or version.
    #[error("join token does not start with \"tandem1.\"")]
    Prefix,
    /// The token is corrupt, most likely from a copy error.
    #[error("join token is damaged")]
    Damaged,
    /// The token has no member address.
    #[error("join token contains no member address")]
    NoAddress,
}

impl JoinTicket {
    /// Encodes the token as shell-safe text.
    #[must_use]
    pub fn encode(&self) -> Secret {
        let json = serde_json::to_vec(self).expect("strings and addresses always serialise");
        Secret::new(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(json)))
    }

    /// Decodes a token.
    ///
    /// # Errors
    /// [`TicketError`] if the text was not produced by [`JoinTicket::encode`].
    pub fn decode(token: &str) -> Result<Self, TicketError> {
        let token = token.trim();
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TicketError::TooLong(token.len()));
        }
        let body = token.strip_prefix(PREFIX).ok_or(TicketError::Prefix)?;
        let json = URL_SAFE_NO_PAD.decode(body).map_err(|_| TicketError::Damaged)?;
        let ticket: Self = serde_json::from_slice(&json).map_err(|_| TicketError::Damaged)?;
        if ticket.api_addrs.is_empty() { Err(TicketError::NoAddress) } else { Ok(ticket) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket() -> JoinTicket {
        JoinTicket {
            secret: Secret::new("s3cret"),
            cluster_id: ClusterId("c1".into()),
            ca_fingerprint: "ab".repeat(32),
            api_addrs: vec!["192.0.2.1:8443".parse().unwrap()],
        }
    }

    #[test]
    fn a_join_token_round_trips() {
        let text = ticket().encode();
        assert_eq!(JoinTicket::decode(text.expose()), Ok(ticket()));
        assert_eq!(JoinTicket::decode(&format!("  {}\n", text.expose())), Ok(ticket()));
    }

    #[test]
    fn invalid_tokens_are_rejected_with_the_cause() {
        let good = ticket().encode();
        let cut = &good.expose()[..good.expose().len() - 3];
        let no_address = JoinTicket { api_addrs: vec![], ..ticket() }.encode();
        let rows: &[(&str, TicketError)] = &[
            ("", TicketError::Prefix),
            ("tandem2.abc", TicketError::Prefix),
            ("tandem1.%%%", TicketError::Damaged),
            (cut, TicketError::Damaged),
            (no_address.expose(), TicketError::NoAddress),
        ];
        for (text, want) in rows {
            assert_eq!(JoinTicket::decode(text), Err(*want), "{text:?}");
        }
        assert_eq!(JoinTicket::decode(&"x".repeat(5000)), Err(TicketError::TooLong(5000)));
    }
}
