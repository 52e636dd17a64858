//! Interfaces, static routes and multi-WAN uplinks.

pub mod interfaces;
pub mod uplinks;
