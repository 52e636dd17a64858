//! This node's side of the quorum lease: transport, voter, holder and sealers, in one task on a dedicated thread.
//!
//! Nothing here waits for Raft, the disk or the API, so a busy daemon does not miss a renewal. Other tasks reach the
//! thread through a [`Handle`].

mod actor;
pub mod duration_file;
mod fence_gaps;
mod net;
mod watchdog;

pub use watchdog::watchdog;

use actor::Actor;
use context::lease::{Handle, LeaseStatus, Paths};
use context::supervisor;
use model::{GroupId, NodeId, Tick};
use net::Transport;
use quorum_lease::Timing;
use raft_store::{Identity, LoggedHolds};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Settings of the lease thread.
pub struct Settings {
    /// This node.
    pub me: NodeId,
    /// This node's lease timing.
    pub timing: Timing,
    /// The longest lease for which a previous process of this node may have promised.
    pub previous_lease: Duration,
    /// Whether [`Handle::on_probe_round`] keeps fences open without a quorum. They then open only if it is called.
    pub continues: bool,
    /// Listen address for lease datagrams.
    pub listen: SocketAddr,
    /// Certificates.
    pub identity: Identity,
    /// Sets the kernel's fence deadline. Called for each quorum of acknowledgements; `Tick::ZERO` closes the fence.
    pub fence: Arc<dyn Fn(GroupId, Tick) + Send + Sync>,
    /// Index of the newest membership appended to the log, set before the append is acknowledged.
    pub logged_membership: Arc<AtomicU64>,
    /// Epochs of the holds appended to the log, set likewise.
    pub logged_holds: LoggedHolds,
}

/// Requests real-time scheduling for the calling thread. The thread also runs if that is refused.
fn raise_priority() {
    dataplane::raise_thread_priority();
}

/// Starts the lease thread with its own single-threaded runtime.
///
/// # Errors
/// The socket cannot be bound or the thread cannot start.
pub fn spawn(settings: Settings) -> std::io::Result<Handle> {
    let (commands, inbox) = mpsc::unbounded_channel();
    let (publish, status) =
        watch::channel(LeaseStatus { quarantined: true, ..LeaseStatus::default() });
    let paths = Paths::default();
    let shared = paths.clone();
    let runtime = platform::spawn_runtime("lease", raise_priority, move || {
        let transport =
            Transport::bind(settings.listen, &settings.identity, settings.timing, shared)?;
        Ok(supervisor::vital(Actor::new(&settings, transport, publish).run(inbox)))
    })?;
    Ok(Handle::new(commands, status, runtime, paths))
}
