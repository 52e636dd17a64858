//! The tree of shared limits (`bpf/shared_limits.h`), in a memory-mapped eBPF array.

use super::shared_array::{Atomics, SharedArray};
use crate::shared_limits::{LimitId, LimitLoad, LimitNode, Share};
use model::{Direction, DownAndUp, LIMITS_MAX, Tick};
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

/// Returns the index of a limit's entry for one direction. Index 0 stands for no limit.
fn index(id: Option<LimitId>, direction: Direction) -> u32 {
    let Some(id) = id else { return 0 };
    let first = 2 * u32::from(id.number());
    match direction {
        Direction::Up => first,
        Direction::Down => first + 1,
    }
}

impl LimitMap {
    fn entry(&self, id: LimitId, direction: Direction) -> &Entry {
        self.0.get(index(Some(id), direction)).expect("an ID is at most LIMITS_MAX")
    }

    /// Resets the state and the counters for a new limit.
    pub(crate) fn clear(&self, id: LimitId) {
        for direction in [Direction::Up, Direction::Down] {
            let entry = self.entry(id, direction);
            let Entry { tat_ns, bytes, dropped, congested_ns, adjusted_ns, .. } = entry;
            for word in [tat_ns, bytes, dropped, congested_ns, adjusted_ns] {
                word.store(0, Relaxed);
            }
            entry.share.store(Share::FULL.0, Relaxed);
        }
    }

    pub(crate) fn set(&self, id: LimitId, limit: LimitNode) {
        for direction in [Direction::Up, Direction::Down] {
            let entry = self.entry(id, direction);
            entry.parent.store(index(limit.parent, direction), Relaxed);
            entry.rate_bps.store(limit.rate.bps(direction), Relaxed);
        }
    }

    /// Returns a limit's own shares.
    pub(crate) fn shares(&self, id: LimitId, now: Tick) -> DownAndUp<Share> {
        DownAndUp::from_fn(|direction| {
            let entry = self.entry(id, direction);
            let is_busy = now.as_ns() < entry.adjusted_ns.load(Relaxed) + SHARE_VALID_NS;
            if is_busy { Share(entry.share.load(Relaxed)) } else { Share::FULL }
        })
    }

    pub(crate) fn loads(&self, id: LimitId, now: Tick) -> DownAndUp<LimitLoad> {
        let shares = self.shares(id, now);
        DownAndUp::from_fn(|direction| {
            let entry = self.entry(id, direction);
            LimitLoad {
                bytes: entry.bytes.load(Relaxed),
                dropped: entry.dropped.load(Relaxed),
                congested_ms: entry.congested_ns.load(Relaxed) / 1_000_000,
                share_permille: shares[direction].permille(),
            }
        })
    }
}
