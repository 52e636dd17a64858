//! The files, threads and sockets of a node, in a form that the cluster simulation can replace.
//!
//! The store and the gateway reach the operating system through this crate wherever the simulation runs their code. In
//! `bngd`, [`simulated`] is the constant `None` and no [`Bug`] is planted. See `docs/internals/simulation.md`.

mod bug;
pub mod fs;
mod host;
mod threads;

pub use bug::Bug;
#[cfg(feature = "simulation")]
pub use host::enter;
pub use host::{Host, Listener, Stream, simulated};
pub use threads::{disk_latency, spawn_blocking, spawn_runtime, spawn_thread};
