//! Three nodes in one process.

mod aaa;
mod config;
mod events;
mod history;
mod maintenance;
mod network;
mod ownership;
mod radius;
mod recovery;
mod trace;
mod waiting;
