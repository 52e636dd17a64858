//! The tree of shared limits (`bpf/shared_limits.h`), in a memory-mapped eBPF array.

use super::shared_array::{Atomics, SharedArray};
use crate::shared_limits::{LimitId, LimitLoad, LimitNode, Share};
use model::LIMITS_MAX;
use model::Tick;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};

/// `LIMIT_ENTRIES`: both directions of each ID.
pub(super) const VIEWS_PER_CPU: u32 = 16_384;
const ENTRIES: usize = VIEWS_PER_CPU as usize;
const _: () = assert!(ENTRIES == 2 * (LIMITS_MAX + 1));
/// Only packets adjust a share, so a share that is older than this belongs to an idle limit.
const SHARE_VALID_NS: u64 = 1_000_000_000;

/// `struct shared_limit`.
#[repr(C)]
pub(super) struct Entry {
    rate_bps: AtomicU64,
    tat_ns: AtomicU64,
    bytes: AtomicU64,
    dropped: AtomicU64,
    congested_ns: AtomicU64,
    adjusted_ns: AtomicU64,
    parent: AtomicU32,
    offered: AtomicU32,
    share: AtomicU32,
    load_and_periods: AtomicU32,
}

const _: () = assert!(size_of::<Entry>() == 64);

// SAFETY: all its fields are atomic integers.
unsafe impl Atomics for Entry {}

/// The `shared_limits` map.
pub(crate) struct LimitMap(pub(super) SharedArray<Entry, ENTRIES>);

/// Returns the indexes of a limit's entries, upstream and downstream. Index 0 stands for no limit.
fn indexes(id: Option<LimitId>) -> [u32; 2] {
    id.map_or([0; 2], |id| [0, 1].map(|is_down| 2 * u32::from(id.number()) + is_down))
}

impl LimitMap {
    /// Returns a limit's entries, upstream and downstream.
    fn entries(&self, id: LimitId) -> [&Entry; 2] {
        indexes(Some(id)).map(|at| self.0.get(at).expect("an ID is at most LIMITS_MAX"))
    }

    /// Resets the state and the counters for a new limit.
    pub(crate) fn clear(&self, id: LimitId) {
        for entry in self.entries(id) {
            let Entry { tat_ns, bytes, dropped, congested_ns, adjusted_ns, .. } = entry;
            for word in [tat_ns, bytes, dropped, congested_ns, adjusted_ns] {
                word.store(0, Relaxed);
            }
            entry.share.store(Share::FULL.0, Relaxed);
        }
    }

    pub(crate) fn set(&self, id: LimitId, limit: LimitNode) {
        let settings = limit.rates_bps().into_iter().zip(indexes(limit.parent));
        for (entry, (rate_bps, parent)) in self.entries(id).into_iter().zip(settings) {
            entry.parent.store(parent, Relaxed);
            entry.rate_bps.store(rate_bps, Relaxed);
        }
    }

    /// Returns a limit's own shares, upstream and downstream.
    pub(crate) fn shares(&self, id: LimitId, now: Tick) -> [Share; 2] {
        self.entries(id).map(|entry| {
            let is_busy = now.as_ns() < entry.adjusted_ns.load(Relaxed) + SHARE_VALID_NS;
            if is_busy { Share(entry.share.load(Relaxed)) } else { Share::FULL }
        })
    }

    pub(crate) fn loads(&self, id: LimitId, now: Tick) -> [LimitLoad; 2] {
        let entries = self.entries(id);
        let shares = self.shares(id, now);
        [0, 1].map(|direction| LimitLoad {
            bytes: entries[direction].bytes.load(Relaxed),
            dropped: entries[direction].dropped.load(Relaxed),
            congested_ms: entries[direction].congested_ns.load(Relaxed) / 1_000_000,
            share_permille: shares[direction].permille(),
        })
    }
}
