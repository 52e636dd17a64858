//! A comparison of the kernel with the replicated state that somebody has asked for.

use std::time::Duration;
use tokio::sync::watch;

/// How long a comparison of the kernel with the replicated state may take.
pub const RECHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Comparisons asked for and done, numbered from 1.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    asked: u64,
    done: u64,
}

/// Shared by those who ask and the one who compares.
#[derive(Clone, Debug, Default)]
pub struct Recheck(watch::Sender<Progress>);

impl Recheck {
    /// Asks for a comparison; returns whether it was completed in time. Those who ask during one share the
    /// next.
    pub async fn ask(&self, within: Duration) -> bool {
        let mut progress = self.0.subscribe();
        let mut number = 0;
        self.0.send_modify(|p| {
            p.asked += 1;
            number = p.asked;
        });
        let done = tokio::time::timeout(within, progress.wait_for(|p| p.done >= number)).await;
        done.is_ok_and(|done| done.is_ok())
    }

    /// Comes back when a comparison is wanted.
    pub(crate) async fn wanted(&self) {
        // The sender lives in `self`.
        let _ = self.0.subscribe().wait_for(|p| p.asked > p.done).await;
    }

    /// Comes back when a comparison is asked for after this one.
    pub(crate) async fn asked_after(&self, number: u64) {
        let _ = self.0.subscribe().wait_for(|p| p.asked > number).await;
    }

    /// The newest one asked for; a comparison that begins now answers all up to it.
    pub fn asked(&self) -> u64 {
        self.0.borrow().asked
    }

    /// Everything up to this one is answered.
    pub(crate) fn complete(&self, number: u64) {
        self.0.send_modify(|p| p.done = p.done.max(number));
    }
}
