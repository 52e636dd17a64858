//! The HTTP API's contract and its typed client, tested against real nodes.

mod allowed;
mod bad_requests;
mod client;
mod cluster;
mod endpoints;
mod https;
mod trust;
