//! Health checks, status, metrics, tracing and email notices.

pub mod health;
pub mod live;
pub mod mail;
pub mod metrics;
pub mod telemetry;
pub mod view;
