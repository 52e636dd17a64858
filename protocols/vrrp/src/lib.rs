//! VRRP version 3 (RFC 9568): wire format, announcer, listener and the standard state machine, sans-IO.
//!
//! Tandem uses VRRP only to announce: Raft selects a group's active node, and that node's [`Announcer`] updates
//! switches and hosts. A received advert never causes a failover. [`Router`] implements the RFC's state machine as a
//! peer for tests and simulations, [`Listener`] is a passive observer, and [`VridConflicts`] tracks foreign routers
//! that use one of our VRIDs.

mod announcer;
mod config;
mod conflicts;
mod error;
mod fsm;
mod listener;
mod wire;

pub use announcer::{Announcer, AnnouncerConfig, REPEATS};
pub use config::RouterConfig;
pub use conflicts::{ForeignAdvert, VridConflicts};
pub use error::WireError;
pub use fsm::{Action, Event, Router, StateName, active_down_interval, skew_time};
pub use listener::{Listener, Sighting};
pub use wire::{
    ADVERT_INTERVAL_CS_MAX, Advert, ChecksumForm, MULTICAST_IPV4, MULTICAST_MAC, PRIORITY_OWNER,
    PRIORITY_RELEASE, Received, frame, frame_with, gratuitous_arp_frame, parse_frame,
};
