//! Simulation of VRRP on an access network: compares Raft-controlled announcing with the standard protocol.
//!
//! Speakers, hosts and listeners attach to two learning switches joined by a trunk. In a `Tandem` scenario a
//! [`director`] models Raft and the quorum lease and picks the owner, which only announces. In a `Stock` scenario the
//! speakers are RFC 9568 routers that elect a master. One checker observes both: dual masters, each side's view of the
//! adverts, and which probes reach a master.
//!
//! A run is determined by its seed.

mod checker;
mod director;
mod scenario;
mod speaker;
mod switch;
mod world;

#[cfg(test)]
mod tests;

pub use checker::Report;
pub use director::{LEASE, MARGIN};
pub use scenario::{Bug, Fault, Kind, Scenario, Side};

/// Runs `scenario` with the delays and losses of `seed`.
///
/// Equal arguments give equal reports.
#[must_use]
pub fn run(scenario: &Scenario, seed: u64) -> Report {
    world::World::new(scenario, seed).run()
}
