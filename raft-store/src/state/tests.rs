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
mod plans;
mod policy;
mod pool_choice;
mod replays;
mod reservations;
mod routed;
mod safe_defaults;
mod sessions;
mod snapshots;
mod sources;
mod takeovers;
mod tunnels;
mod usage;

/// The level of release 0.1.0, whose logs `apply` must still replay as it did.
const LEVEL_OF_FIRST_RELEASE: u32 = 7;
