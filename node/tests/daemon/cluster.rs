//! Tests of a three-node cluster in one process.

mod aaa;
mod acme;
mod bootstrap;
mod ca;
mod config;
mod events;
mod full_disk;
mod history;
mod holds;
mod limits;
mod mail;
mod maintenance;
mod network;
mod ownership;
mod paths;
mod pending_hosts;
mod radius;
mod recovery;
mod s3_backup;
mod trace;
