//! State machine tests, driven by log entries.

mod accounting;
mod addresses;
mod config;
mod documents;
mod fixture;
mod holds;
mod invariants;
mod ipv6;
mod lease_policy;
mod limits;
mod lockstep;
mod matching;
mod members;
mod operations;
mod past_sessions;
mod patches;
mod placement;
mod policy;
mod replays;
mod reservations;
mod routed;
mod sessions;
mod snapshots;
mod takeovers;
mod usage;
