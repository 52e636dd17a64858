//! The control plane of an L2TPv2 network server (RFC 2661), sans-IO.
//!
//! [`Lns`] accepts tunnels and incoming calls. It sends no message before [`Action::Commit`] has stored it, so another
//! node can continue from the [`Saved`] tunnels without the LAC's help. The design is in
//! `docs/internals/adr/0018-l2tp-failover.md`.

pub mod avp;
mod call;
mod channel;
mod config;
mod error;
mod fsm;
mod saved;
mod tunnel;
pub mod wire;

pub use call::{CallInfo, Proxy, ProxyAuth};
pub use config::{Config, Lac};
pub use error::DropReason;
pub use fsm::{Action, CallId, EndReason, Lns};
pub use saved::{Call, Head, Outgoing, Phase, Saved, Update};
