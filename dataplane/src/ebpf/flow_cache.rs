//! The size of the flow cache (`bpf/flow_cache.h`), and the invalidation of its entries.

use super::shared_array::SharedArray;
use crate::sys::clock::boottime_now;
use std::sync::atomic::AtomicU64;

/// Entries in a set.
pub(super) const WAYS: u32 = 16;
/// Bytes of a set and its directory, for both directions.
const SET_BYTES: u64 = 2 * WAYS as u64 * (128 + 4);
/// Fraction of RAM (1/n) that the cache may use.
const MEMORY_PARTS: u64 = 128;
const SETS_MIN: u32 = 1 << 8;
const SETS_MAX: u32 = 1 << 15;
/// A CPU may read a map slightly before the clock, and the programs' clock may differ a little from this process's.
const CLOCK_MARGIN_NS: u64 = 10_000;
/// The index that stands for all sessions.
const ALL: u32 = 0;

/// Returns the number of sets for each direction on a host with this much RAM.
pub(super) fn sets(memory_bytes: u64) -> u32 {
    let fit = u32::try_from(memory_bytes / MEMORY_PARTS / SET_BYTES).unwrap_or(u32::MAX);
    fit.clamp(SETS_MIN, SETS_MAX)
}

/// The times before which entries are out of date. Invalidate after the maps have been changed.
pub(crate) struct FlowCache(SharedArray<AtomicU64>);

impl FlowCache {
    pub(super) fn new(changes: SharedArray<AtomicU64>) -> Self {
        Self(changes)
    }

    /// Invalidates the entries of the session at this index.
    pub(crate) fn invalidate(&self, index: u32) {
        self.0.store(index, boottime_now().as_ns() + CLOCK_MARGIN_NS);
    }

    pub(crate) fn invalidate_all(&self) {
        self.invalidate(ALL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_memory_within_limits() {
        let mib = |memory_mib: u64| (u64::from(sets(memory_mib << 20)) * SET_BYTES) >> 20;
        assert_eq!([0, 2048, 16_384, 1 << 20].map(mib), [1, 15, 127, 132]);
    }
}
