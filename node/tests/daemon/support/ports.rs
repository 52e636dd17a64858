//! Port allocation for test nodes.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Distance between the port ranges of consecutive process ids. It exceeds what one test needs, even with dozens of
/// nodes.
const PROCESS_STRIDE: u32 = 1009;

/// Returns a loopback address with `count` consecutive ports that are currently free.
///
/// The ports are below the kernel's ephemeral range, so a stopped node finds them free again. Tests in one process
/// share a counter, and other processes start at other offsets.
pub(crate) fn free(count: u16) -> SocketAddr {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let is_free = |port: u16| {
        TcpListener::bind(("127.0.0.1", port)).is_ok()
            && UdpSocket::bind(("127.0.0.1", port)).is_ok()
    };
    loop {
        let at = std::process::id()
            .wrapping_mul(PROCESS_STRIDE)
            .wrapping_add(NEXT.fetch_add(count.into(), Relaxed));
        let first = 10_000 + u16::try_from(at % 20_000).unwrap_or_default();
        if (first..first + count).all(is_free) {
            return SocketAddr::from(([127, 0, 0, 1], first));
        }
    }
}
