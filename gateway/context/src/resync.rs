//! On-demand resync of the kernel with the replicated state.

use std::time::Duration;
use tokio::sync::watch;

/// Timeout for a full resync.
pub const RESYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// Sequence numbers of the last requested and the last completed resync, starting at 1.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    requested: u64,
    done: u64,
}

/// Resync requests, shared between requesters and the kernel programmer.
#[derive(Clone, Debug, Default)]
pub struct Resync(watch::Sender<Progress>);

impl Resync {
    /// Requests a resync and returns whether it completed in time. Requests made during a resync share the next one.
    pub async fn request(&self, within: Duration) -> bool {
        let mut progress = self.0.subscribe();
        let mut number = 0;
        self.0.send_modify(|p| {
            p.requested += 1;
            number = p.requested;
        });
        let done = tokio::time::timeout(within, progress.wait_for(|p| p.done >= number)).await;
        done.is_ok_and(|done| done.is_ok())
    }

    /// Waits until a resync is pending.
    pub async fn pending(&self) {
        // Cannot fail, because `self` holds the sender.
        let _ = self.0.subscribe().wait_for(|p| p.requested > p.done).await;
    }

    /// Waits for a request with a higher number than `number`.
    pub async fn requested_after(&self, number: u64) {
        let _ = self.0.subscribe().wait_for(|p| p.requested > number).await;
    }

    /// Returns the number of the latest request. A resync that starts now satisfies all requests up to it.
    pub fn requested(&self) -> u64 {
        self.0.borrow().requested
    }

    /// Marks all requests up to `number` as completed.
    pub fn complete(&self, number: u64) {
        self.0.send_modify(|p| p.done = p.done.max(number));
    }
}
