//! Ports for the nodes of a test.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// Ports between those of two processes that start one after the other: more than a test uses, which may start dozens of nodes.
const APART: u32 = 1009;

/// An address that was free a moment ago, as are the ports after it, `count` of them in all. The kernel gives them to nobody by
/// itself: a node that is down finds them again. Tests that run beside this one begin elsewhere.
pub(crate) fn free(count: u16) -> SocketAddr {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let is_free = |port: u16| {
        TcpListener::bind(("127.0.0.1", port)).is_ok()
            && UdpSocket::bind(("127.0.0.1", port)).is_ok()
    };
    loop {
        let at = std::process::id()
            .wrapping_mul(APART)
            .wrapping_add(NEXT.fetch_add(count.into(), Relaxed));
        let first = 10_000 + u16::try_from(at % 20_000).unwrap_or_default();
        if (first..first + count).all(is_free) {
            return SocketAddr::from(([127, 0, 0, 1], first));
        }
    }
}
