//! The router side of IPv6 Neighbor Discovery and SLAAC, sans-IO: RFC 4861, 4862 and 8106.
//!
//! One [`Advertiser`] serves one subscriber. Packets start at the IPv6 header, as PPP carries them. On Ethernet the
//! driver sends each one to the subscriber's unicast MAC address, which RFC 6085 allows for multicast, so subscribers
//! on a shared VLAN do not see each other's prefixes.

mod config;
mod error;
mod fsm;
pub mod wire;

pub use config::RouterConfig;
pub use error::{DropReason, WireError};
pub use fsm::{Action, Advertiser, Event};
