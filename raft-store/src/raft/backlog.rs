//! Tracks the size of the log after the newest snapshot, which a restart has to replay.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counts the bytes of entries applied since the process started.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    applied: AtomicU64,
    /// The part of `applied` that the newest snapshot covers.
    covered: AtomicU64,
}

impl Backlog {
    /// Counts an applied entry.
    pub(crate) fn add(&self, bytes: usize) {
        self.applied.fetch_add(u64::try_from(bytes).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Returns the total bytes applied so far.
    pub(crate) fn applied(&self) -> u64 {
        self.applied.load(Ordering::Relaxed)
    }

    /// Records that a durable snapshot covers the first `applied` bytes.
    pub(crate) fn cover(&self, applied: u64) {
        self.covered.fetch_max(applied, Ordering::Relaxed);
    }

    /// Returns the bytes that no snapshot covers.
    pub(crate) fn bytes(&self) -> u64 {
        self.applied().saturating_sub(self.covered.load(Ordering::Relaxed))
    }
}
