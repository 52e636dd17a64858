//! Per-session traffic counters, read from a memory-mapped eBPF array.
//!
//! One system call per session would take tenths of a second for 100,000 sessions. All counters are read during a
//! takeover, when CPU time is scarce.

use super::shared_array::{Atomics, SharedArray};
use crate::config::Counters;
use model::DownAndUp;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// `struct direction` of `bpf/counters.h`: one direction of a session.
#[repr(C)]
struct Direction {
    packets: AtomicU64,
    bytes: AtomicU64,
    dropped: AtomicU64,
    tat_ns: AtomicU64,
    refused: AtomicU64,
    /// Entries in the flow table, of flows that began in this direction.
    flows: AtomicU32,
    /// State of CGNAT's port search.
    search: [AtomicU32; 5],
}

/// `struct counters`.
#[repr(C)]
pub(super) struct Session {
    up: Direction,
    down: Direction,
}

const _: () = assert!(size_of::<Session>() == 128);

// SAFETY: all its fields are atomic integers.
unsafe impl Atomics for Session {}

/// The `session_flows` map, indexed by session index.
pub(crate) struct CounterMap(SharedArray<Session>);

impl CounterMap {
    pub(super) fn new(array: SharedArray<Session>) -> Self {
        Self(array)
    }

    fn at(&self, index: u32) -> Option<&Session> {
        self.0.get(index)
    }

    /// Returns the counters of the session at this index.
    pub(crate) fn get(&self, index: u32) -> Counters {
        let Some(Session { up, down }) = self.at(index) else { return Counters::default() };
        Counters {
            bytes_up: up.bytes.load(Ordering::Relaxed),
            packets_up: up.packets.load(Ordering::Relaxed),
            bytes_down: down.bytes.load(Ordering::Relaxed),
            packets_down: down.packets.load(Ordering::Relaxed),
            dropped_up: up.dropped.load(Ordering::Relaxed),
            dropped_down: down.dropped.load(Ordering::Relaxed),
        }
    }

    /// Returns how many of the session's packets were dropped because its port block was full.
    pub(crate) fn refused(&self, index: u32) -> u64 {
        self.at(index).map_or(0, |session| session.up.refused.load(Ordering::Relaxed))
    }

    /// Returns how many of the session's ESP and GRE packets were dropped because a neighbour had a tunnel to their server.
    pub(crate) fn tunnel_conflicts(&self, index: u32) -> u64 {
        self.at(index).map_or(0, |session| session.down.refused.load(Ordering::Relaxed))
    }

    /// Adds traffic counted on other nodes. Concurrent updates by the eBPF programs are not lost.
    pub(crate) fn add(&self, index: u32, by: Counters) {
        let Some(Session { up, down }) = self.at(index) else { return };
        up.bytes.fetch_add(by.bytes_up, Ordering::Relaxed);
        up.packets.fetch_add(by.packets_up, Ordering::Relaxed);
        up.dropped.fetch_add(by.dropped_up, Ordering::Relaxed);
        down.bytes.fetch_add(by.bytes_down, Ordering::Relaxed);
        down.packets.fetch_add(by.packets_down, Ordering::Relaxed);
        down.dropped.fetch_add(by.dropped_down, Ordering::Relaxed);
    }

    /// Returns the entries that the session at this index has in the flow table, by the direction in which their flows
    /// began. Index 0 has the totals.
    pub(crate) fn flows(&self, index: u32) -> DownAndUp<u32> {
        let Some(Session { up, down }) = self.at(index) else { return DownAndUp::both(0) };
        DownAndUp { down, up }.map(|direction| direction.flows.load(Ordering::Relaxed))
    }

    /// Corrects an earlier result of [`Self::flows`], and keeps what the eBPF programs have added since.
    pub(crate) fn correct_flows(
        &self,
        index: u32,
        earlier: DownAndUp<u32>,
        actual: DownAndUp<u32>,
    ) {
        let Some(Session { up, down }) = self.at(index) else { return };
        for (direction, earlier, actual) in
            [(up, earlier.up, actual.up), (down, earlier.down, actual.down)]
        {
            let _ = direction.flows.try_update(Ordering::Relaxed, Ordering::Relaxed, |now| {
                Some(now.saturating_sub(earlier).saturating_add(actual))
            });
        }
    }

    /// Cancels the debt of the token buckets beyond these theoretical arrival times.
    pub(crate) fn limit_buckets(&self, index: u32, latest_ns: DownAndUp<u64>) {
        let Some(Session { up, down }) = self.at(index) else { return };
        up.tat_ns.fetch_min(latest_ns.up, Ordering::Relaxed);
        down.tat_ns.fetch_min(latest_ns.down, Ordering::Relaxed);
    }

    /// Resets the counters for a new session at this index.
    pub(crate) fn clear(&self, index: u32) {
        let Some(Session { up, down }) = self.at(index) else { return };
        for direction in [up, down] {
            for word in [
                &direction.packets,
                &direction.bytes,
                &direction.dropped,
                &direction.tat_ns,
                &direction.refused,
            ] {
                word.store(0, Ordering::Relaxed);
            }
            for word in &direction.search {
                word.store(0, Ordering::Relaxed);
            }
            direction.flows.store(0, Ordering::Relaxed);
        }
    }
}
