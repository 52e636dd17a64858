//! Decides whether an audit lists the routes.
//!
//! To list ours, the kernel visits all routes without yielding its CPU. With a full BGP table that takes as long as a
//! lease lasts. Audits then rely on the kernel's notifications, and list routes only after a change that it does not
//! report.

use crate::{Dataplane, Inner};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// Visiting this many routes takes about 20 ms.
const LARGE_TABLE: u64 = 100_000;

#[derive(Debug, Default)]
pub(crate) struct RouteAudit {
    is_table_large: AtomicBool,
    is_verified: AtomicBool,
}

impl RouteAudit {
    /// Makes the next audit list the routes.
    pub(crate) fn request(&self) {
        self.is_verified.store(false, Relaxed);
    }

    /// Returns whether this audit is to list the routes. If it then fails, it must [`request`](Self::request) another.
    pub(crate) fn take(&self) -> bool {
        let was_verified = self.is_verified.swap(true, Relaxed);
        !was_verified || !self.is_table_large.load(Relaxed)
    }
}

impl Dataplane {
    /// Tells the data plane how many routes the routing daemon has learned.
    pub fn set_learned_routes(&self, count: u64) {
        if let Inner::Kernel(kernel) = &self.inner {
            kernel.route_audit.is_table_large.store(count >= LARGE_TABLE, Relaxed);
        }
    }
}
