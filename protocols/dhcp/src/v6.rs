//! DHCPv6 server and client with prefix delegation, sans-IO: RFC 8415, and RFC 3646 for DNS options.
//!
//! As in DHCPv4, [`Server`] never replies directly to a message that grants, extends or ends a lease: it emits
//! [`Action::Commit`], and sends the REPLY once [`Server::on_committed`] reports the outcome. A client has at most one
//! address and one delegated prefix. A client that accepts Reconfigure receives a key for it. [`client::Client`] is the
//! other end, for simulated subscribers.

pub mod client;
mod config;
mod error;
mod fsm;
mod lease;
mod relay;
mod reply;
mod request;
pub mod wire;

pub use config::{LinkConfig, server_id};
pub use error::{DropReason, WireError};
pub use fsm::{Action, Commit, Outcome, Server};
pub use lease::{Holding, Lease, Leases};
pub use model::{Ipv6Binding as Binding, Ipv6Subnets as Pool};
pub use relay::{Relay, RelayInfo, Relayed};
pub use reply::Destination;
pub use request::{Datagram, accepts_reconfigure};
