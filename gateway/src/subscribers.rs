//! Subscriber sessions: PPPoE, DHCP and static access, RADIUS, counters, line history and troubleshooting.

pub mod access;
pub mod announce;
pub mod capture;
pub mod counters;
pub mod forwarding_status;
pub mod limit_loads;
pub mod line_history;
pub mod pending_hosts;
pub mod proposer;
pub mod radius;
mod target;
pub mod trace;
