//! The interface of a simulated machine, and the lookup of the one that is running.

use crate::Bug;
use crate::fs::Disk;
use futures::future::BoxFuture;
use model::{Tick, UnixMs};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// A TCP connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A listening TCP socket.
pub trait Listener: Send + Sync {
    /// Polls for a connection and the address of its peer.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Box<dyn Stream>, SocketAddr)>>;

    /// Returns the bound address.
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// A simulated machine, as one process sees it.
pub trait Host: Send + Sync {
    /// Returns the host name.
    fn name(&self) -> String;

    /// Returns the file system.
    fn disk(&self) -> &dyn Disk;

    /// Returns `CLOCK_BOOTTIME`.
    fn boot_time(&self) -> Tick;

    /// Returns the wall clock.
    fn wall_time(&self) -> UnixMs;

    /// Returns how long the next flush of the disk takes.
    /// `None` while the disk hangs.
    fn disk_latency(&self) -> Option<Duration>;

    /// Returns how long the next piece of blocking work waits for a thread.
    fn thread_latency(&self) -> Duration;

    /// Listens for TCP connections.
    fn listen(&self, address: SocketAddr) -> Box<dyn Listener>;

    /// Opens a TCP connection, from the address `local` if there is one.
    fn connect(
        &self,
        local: Option<IpAddr>,
        remote: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Box<dyn Stream>>>;

    /// Binds a UDP socket.
    fn bind_udp(&self, address: SocketAddr) -> Arc<dyn quinn::AsyncUdpSocket>;

    /// Sends a datagram to the RADIUS server. Returns its response, unless either is lost.
    fn send_radius(&self, request: Vec<u8>) -> BoxFuture<'static, Option<Vec<u8>>>;

    /// Returns the highest cluster level that the process supports, if it acts as an older release.
    fn older_release(&self) -> Option<u32>;

    /// Returns the bug that is planted in this run.
    fn bug(&self) -> Option<Bug>;
}

/// Returns the simulated machine on which the caller runs.
#[cfg(not(feature = "simulation"))]
#[inline(always)]
#[must_use]
pub fn simulated() -> Option<Arc<dyn Host>> {
    None
}

#[cfg(feature = "simulation")]
pub use registry::{enter, simulated};

#[cfg(feature = "simulation")]
mod registry {
    use super::Host;
    use std::cell::RefCell;
    use std::sync::Arc;
    use tokio::runtime::{Handle, Id};

    thread_local! {
        /// The machine of each runtime, newest last. A simulation has one thread.
        static HOSTS: RefCell<Vec<(Id, Arc<dyn Host>)>> = const { RefCell::new(Vec::new()) };
    }

    /// Makes `host` the machine of all tasks in the current tokio runtime.
    pub fn enter(host: Arc<dyn Host>) {
        HOSTS.with_borrow_mut(|hosts| hosts.push((Handle::current().id(), host)));
    }

    /// Returns the simulated machine on which the caller runs. Code outside of all runtimes gets the newest, so that a
    /// simulation never reaches the operating system.
    #[must_use]
    pub fn simulated() -> Option<Arc<dyn Host>> {
        let find = |hosts: &RefCell<Vec<(Id, Arc<dyn Host>)>>| {
            let hosts = hosts.borrow();
            let newest = hosts.last()?;
            let runtime = Handle::try_current().ok().map(|runtime| runtime.id());
            let (_, host) = hosts.iter().rfind(|(id, _)| Some(*id) == runtime).unwrap_or(newest);
            Some(Arc::clone(host))
        };
        // Destructors of other thread-local values may get here while the thread exits.
        HOSTS.try_with(find).ok().flatten()
    }
}
