//! Counters of API logins and rejected requests.

use std::sync::atomic::{AtomicU64, Ordering};

/// Snapshot of the [`Counters`] since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AccessCounts {
    /// Logins that returned tokens.
    pub logins_succeeded: u64,
    /// Logins with a wrong name, password or code.
    pub logins_failed: u64,
    /// Logins rejected by the lockout after too many failures.
    pub logins_locked: u64,
    /// Requests without a valid credential.
    pub unauthorized: u64,
    /// Authenticated requests without the required permission.
    pub forbidden: u64,
}

/// Live counters of logins and rejected requests.
#[derive(Debug, Default)]
pub struct Counters {
    /// Logins that returned tokens.
    pub logins_succeeded: Counter,
    /// Logins with a wrong name, password or code.
    pub logins_failed: Counter,
    /// Logins rejected by the lockout.
    pub logins_locked: Counter,
    /// Requests without a valid credential.
    pub unauthorized: Counter,
    /// Authenticated requests without the required permission.
    pub forbidden: Counter,
}

/// An atomic event counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Increments the counter.
    pub fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Counters {
    /// Returns the current values.
    pub fn counts(&self) -> AccessCounts {
        AccessCounts {
            logins_succeeded: self.logins_succeeded.get(),
            logins_failed: self.logins_failed.get(),
            logins_locked: self.logins_locked.get(),
            unauthorized: self.unauthorized.get(),
            forbidden: self.forbidden.get(),
        }
    }
}
