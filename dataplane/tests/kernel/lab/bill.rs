//! Compares a session's bill with the traffic that was delivered.

use super::Lab;
use dataplane::Counters;
use model::{DownAndUp, SessionId};

/// Returns how often traffic may be sent until it is billed exactly.
///
/// A packet that waits in a queue is billed at a tracepoint. The kernels of some virtual hosts now and then fire none
/// for a few milliseconds, so that `perf` misses the same packets. Debian's kernels get no second attempt.
fn attempts() -> u32 {
    let version = std::fs::read_to_string("/proc/version").unwrap();
    if version.contains("debian-kernel@") { 1 } else { 8 }
}

/// The packets that arrived in one direction, and their IP bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Volume {
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
}

/// Returns the volumes that the counters bill.
fn volumes(counters: Counters) -> DownAndUp<Volume> {
    let up = Volume { packets: counters.packets_up, bytes: counters.bytes_up };
    let down = Volume { packets: counters.packets_down, bytes: counters.bytes_down };
    DownAndUp { down, up }
}

/// Checks that a session is billed for exactly what `send` has delivered. A bill that is too high fails at once, on
/// every kernel.
pub(crate) async fn check_bill(
    lab: &Lab,
    id: SessionId,
    send: impl AsyncFn() -> DownAndUp<Volume>,
) {
    let counters = || lab.dp().counters(id).unwrap();
    for _ in 0..attempts() {
        let before = counters();
        let delivered = send().await;
        let billed = volumes(counters().above(before));
        println!("billed {billed:?} for {delivered:?}");
        if billed == delivered {
            return;
        }
        for (billed, delivered) in [(billed.down, delivered.down), (billed.up, delivered.up)] {
            let is_too_high = billed.packets > delivered.packets || billed.bytes > delivered.bytes;
            assert!(!is_too_high, "billed {billed:?} for {delivered:?}");
        }
    }
    panic!("every attempt was billed too low");
}
