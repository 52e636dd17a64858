//! A read-only AgentX subagent (RFC 2741), which adds objects and notifications to an SNMP master agent.
//!
//! A [`Subagent`] is one session on one stream. The driver passes it the received bytes together with the current
//! [`Objects`], and writes its output to the stream. After an error the driver closes the stream and starts again.

mod config;
mod error;
mod fsm;
mod objects;
mod wire;

pub use config::Config;
pub use error::{Request, SessionError, WireError};
pub use fsm::Subagent;
pub use objects::{Notification, Objects, Oid, Value, VarBind};
