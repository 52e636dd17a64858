//! Health checks, status, metrics, SNMP, tracing and email notices.

pub mod health;
pub mod live;
pub mod mail;
pub mod metrics;
mod resources;
mod samples;
pub mod snmp;
pub mod telemetry;
pub mod view;
