//! Tests of a three-node cluster in one process.

mod aaa;
mod config;
mod events;
mod history;
mod holds;
mod maintenance;
mod network;
mod ownership;
mod pending_hosts;
mod radius;
mod recovery;
mod trace;
