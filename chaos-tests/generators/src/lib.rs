//! The simulated subscribers and the load generators of the labs.
//!
//! They are apart from the scenarios because a release build optimises them and not the scenarios. Rust compiles a
//! generic or `async` function in the crate that calls it, so each generator is started by a plain function that spawns
//! its thread or task.

pub mod connections;
pub mod network;
pub mod probe;
pub mod requests;
pub mod subscribers;
pub mod wait;
