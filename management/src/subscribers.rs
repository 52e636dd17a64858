//! Customers, plans and access policy; the records and events of sessions.

pub mod assignments;
pub mod counters;
pub mod customers;
pub mod events;
pub(crate) mod flow_export;
mod ipfix;
pub mod limits;
pub(crate) mod plans;
pub mod policy;
pub mod radius;
pub mod troubleshooting;
pub mod tunnels;
pub mod webhook;
