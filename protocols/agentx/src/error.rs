//! Why a PDU cannot be read, and why a session ends.

use crate::objects::Oid;
use std::fmt;

/// A malformed PDU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The header has another version.
    #[error("version is {0}, RFC 2741 §6.1 says 1")]
    Version(u8),
    /// The header announces a payload that is too long or not a multiple of four octets.
    #[error("payload length {0} is too large or not a multiple of 4")]
    PayloadLength(u32),
    /// A field extends beyond the payload.
    #[error("payload has {have} octets left, needs {need}")]
    Truncated {
        /// Remaining octets.
        have: usize,
        /// Length of the field.
        need: usize,
    },
    /// An object identifier is too long.
    #[error("object identifier has {0} sub-identifiers, RFC 2741 §5.1 allows 128")]
    OidLength(usize),
    /// A master agent does not send this type.
    #[error("PDU type {0} is not for a subagent")]
    Type(u8),
}

/// A request to the master agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The opening of the session.
    Open,
    /// The registration of a subtree.
    Register(Oid),
    /// A notification.
    Notify(Oid),
    /// A liveness check.
    Ping,
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Open => f.write_str("Open"),
            Self::Register(subtree) => write!(f, "Register of {subtree}"),
            Self::Notify(name) => write!(f, "Notify of {name}"),
            Self::Ping => f.write_str("Ping"),
        }
    }
}

/// The end of a session.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    /// The stream cannot be read any further.
    #[error(transparent)]
    Wire(#[from] WireError),
    /// The master agent responded with an error (RFC 2741 §6.2.16).
    #[error("the master agent refused the {request} with AgentX error {error}")]
    Refused {
        /// The request.
        request: Request,
        /// Its `res.error`.
        error: u16,
    },
    /// The master agent did not respond in time.
    #[error("the master agent did not respond to the {0}")]
    Timeout(Request),
    /// The master agent sent a Close with this reason (RFC 2741 §6.2.2).
    #[error("the master agent closed the session with reason {0}")]
    Closed(u8),
    /// The master agent sends requests without reading the responses.
    #[error("the master agent has not read {0} octets")]
    Backlog(usize),
}
