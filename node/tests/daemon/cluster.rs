//! Three nodes in one process.

mod aaa;
mod config;
mod events;
mod maintenance;
mod network;
mod ownership;
mod history;
mod radius;
mod recovery;
mod trace;
mod waiting;
