//! Port probes: data nodes prove to each other that their access and core ports lead to the same networks.
//!
//! Carrier says nothing about the switch behind a link. So each node sends authenticated requests on each port, and the
//! others reply. When the replies stop, either end may be at fault, and the [`Prober`] has the driver query the hosts
//! behind the port. Missing replies alone never make a port [`Evidence::Silent`]: a subscriber may be able to disturb
//! the probes.

mod config;
mod congestion;
mod error;
mod fsm;
mod wire;

pub use config::{Config, ROUND};
pub use error::WireError;
pub use fsm::{Actions, Evidence, Prober, Received, Round};
pub use wire::{ETHERTYPE, Endpoint, Kind, Probe, Standing};
