//! What the HTTP API promises, asked of real nodes, and the typed client that goes with it.

mod bad_requests;
mod client;
mod cluster;
mod endpoints;
mod https;
mod trust;
