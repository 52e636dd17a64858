//! Address assignment for subscribers, sans-IO: DHCPv4 at the crate root, DHCPv6 and prefix delegation in [`v6`],
//! router advertisements for SLAAC in [`nd`].
//!
//! The DHCPv4 server and client follow RFC 2131, 2132, 3046 (relay agent information), 3203 and 6704 (FORCERENEW), 3396
//! (long options), 3442 (classless routes), 3527 (link selection), 5107 (server identifier override) and 6842 (client
//! identifier in replies).
//!
//! [`Server`] turns UDP payloads into [`Action`]s. It never ACKs a REQUEST directly: it emits the lease as
//! [`Action::Commit`], and sends the ACK once [`Server::on_committed`] reports that the lease is in the Raft log.
//! [`client::Client`] is the other end, for simulated subscribers.
//!
//! The crate has its own codec because existing ones re-encode option 82 from a parsed, sorted form, while RFC 3046
//! §2.2 requires an exact echo.

#[cfg(test)]
extern crate self as dhcp; // Lets unit tests and integration tests share `tests/support`.

mod backoff;
pub mod client;
mod config;
mod error;
mod fsm;
mod lease;
pub mod nd;
mod offers;
mod pending;
mod reconfigure;
mod reply;
mod request;
pub mod v6;
pub mod wire;

pub use config::{CustomOptions, OptionData, PoolConfig};
pub use error::{DropReason, WireError};
pub use fsm::{Action, Commit, Outcome, Server, Token};
pub use lease::{ClientKey, Lease, Leases};
pub use offers::{MAX_OFFERS, OFFER_HOLD};
pub use pending::{COMMIT_WAIT_MAX, MAX_PENDING, RELEASE_RESERVE};
pub use reconfigure::ReconfigureSigner;
pub use reply::Destination;
pub use wire::{Origin, is_discover};
