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
pub mod lac;
mod tunnel;
pub mod wire;

pub use config::{Config, Lac};
pub use error::DropReason;
pub use fsm::{Action, EndReason, Lns};
pub use model::l2tp::{
    Call, CallId, CallInfo, Head, Outgoing, Phase, Proxy, ProxyAuth, Saved, Update,
};
