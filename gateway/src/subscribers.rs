//! Subscriber sessions: PPPoE, DHCP and static access, RADIUS, counters and line history.

pub mod access;
pub mod announce;
pub mod counters;
pub mod forwarding_status;
pub mod line_history;
pub mod pending_hosts;
pub mod proposer;
pub mod radius;
