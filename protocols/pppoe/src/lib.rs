//! PPPoE discovery and session framing (RFC 2516, RFC 4638, TR-101), sans-IO.
//!
//! [`Server`] is the access concentrator and [`client::Client`] the host. The server keeps no per-subscriber state
//! until a PADR proves, with its AC-Cookie, that the host receives frames at its address. Before that it keeps only
//! fixed-size rate limiters.

pub mod client;
mod config;
mod cookie;
mod error;
mod filter;
mod limit;
mod server;
mod session;
mod wire;

pub use config::{LinkTooSmall, ServerConfig, mru_max};
pub use error::{DropReason, WireError};
pub use filter::HostFilter;
pub use server::{Action, Padr, PadsError, Server, pads, pads_refused, padt};
pub use session::{SessionHeader, emit_session, parse_session};
pub use wire::{Code, HEADER_OCTETS, LineInfo, Packet, TAGS_MAX, Tag, VENDOR_ADSL_FORUM, tag};
