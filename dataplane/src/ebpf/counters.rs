//! What sessions have carried, read in the memory where the programs count.
//!
//! One system call per session would take tenths of a second for 100,000 of them, and all are read when a group changes
//! its owner: just then others need the processor.

use crate::config::Counters;
use crate::error::DataplaneError;
use crate::session_table::SESSIONS_MAX;
use aya::maps::{Map, MapData};
use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};
use std::ffi::c_void;
use std::num::NonZeroUsize;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

/// `struct flow` of `bpf/common.h`: one direction of a session.
#[repr(C)]
struct Flow {
    packets: AtomicU64,
    bytes: AtomicU64,
    dropped: AtomicU64,
    tat_ns: AtomicU64,
    refused: AtomicU64,
    /// When the port block was full, and which part of it is searched next, for three protocols.
    search: [AtomicU32; 6],
}

/// `struct flows`.
#[repr(C)]
struct Flows {
    up: Flow,
    down: Flow,
}

const _: () = assert!(size_of::<Flows>() == 128);
const ENTRIES: usize = SESSIONS_MAX as usize;
const OCTETS: NonZeroUsize = NonZeroUsize::new(ENTRIES * size_of::<Flows>()).unwrap();

/// The map `session_flows`, by the index of a session.
pub(crate) struct Counts {
    at: NonNull<c_void>,
    /// Keeps the map, which may have no other name.
    _map: MapData,
}

// SAFETY: the memory belongs to this value alone, and everything in it that changes is an atomic.
unsafe impl Send for Counts {}
// SAFETY: as above.
unsafe impl Sync for Counts {}

impl Counts {
    /// Takes the map that the programs count in.
    ///
    /// # Errors
    /// [`DataplaneError::Map`] when the kernel does not share it.
    pub(crate) fn open(map: Map) -> Result<Self, DataplaneError> {
        let refused = |detail| DataplaneError::Map { map: "session_flows", detail };
        let Map::Array(map) = map else { return Err(refused("it is no array".to_owned())) };
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: the kernel chooses a place where nothing is.
        let at = unsafe { mmap(None, OCTETS, access, MapFlags::MAP_SHARED, map.fd(), 0) }
            .map_err(|e| refused(format!("its memory is not shared: {e}")))?;
        Ok(Self { at, _map: map })
    }

    fn flows(&self) -> &[Flows] {
        // SAFETY: `open` has mapped this much, page-aligned, until the value is dropped; any octets are valid for
        // integers.
        unsafe { std::slice::from_raw_parts(self.at.cast().as_ptr(), ENTRIES) }
    }

    fn at(&self, index: u32) -> Option<&Flows> {
        self.flows().get(usize::try_from(index).ok()?)
    }

    /// What the session of this index has carried.
    pub(crate) fn get(&self, index: u32) -> Counters {
        let Some(Flows { up, down }) = self.at(index) else { return Counters::default() };
        Counters {
            bytes_up: up.bytes.load(Ordering::Relaxed),
            packets_up: up.packets.load(Ordering::Relaxed),
            bytes_down: down.bytes.load(Ordering::Relaxed),
            packets_down: down.packets.load(Ordering::Relaxed),
            dropped_up: up.dropped.load(Ordering::Relaxed),
            dropped_down: down.dropped.load(Ordering::Relaxed),
        }
    }

    /// Packets of the session of this index for which its port block had no port.
    pub(crate) fn refused(&self, index: u32) -> u64 {
        self.at(index).map_or(0, |flows| flows.up.refused.load(Ordering::Relaxed))
    }

    /// Adds what others have counted. Packets that are counted at the same time are not lost.
    pub(crate) fn add(&self, index: u32, by: Counters) {
        let Some(Flows { up, down }) = self.at(index) else { return };
        up.bytes.fetch_add(by.bytes_up, Ordering::Relaxed);
        up.packets.fetch_add(by.packets_up, Ordering::Relaxed);
        up.dropped.fetch_add(by.dropped_up, Ordering::Relaxed);
        down.bytes.fetch_add(by.bytes_down, Ordering::Relaxed);
        down.packets.fetch_add(by.packets_down, Ordering::Relaxed);
        down.dropped.fetch_add(by.dropped_down, Ordering::Relaxed);
    }

    /// Begins anew for a session that takes this index.
    pub(crate) fn clear(&self, index: u32) {
        let Some(Flows { up, down }) = self.at(index) else { return };
        for flow in [up, down] {
            let words = [&flow.packets, &flow.bytes, &flow.dropped, &flow.tat_ns, &flow.refused];
            words.into_iter().for_each(|word| word.store(0, Ordering::Relaxed));
            flow.search.iter().for_each(|word| word.store(0, Ordering::Relaxed));
        }
    }
}

impl Drop for Counts {
    fn drop(&mut self) {
        // SAFETY: mapped by `open`, and no reference into it outlives `self`.
        if let Err(error) = unsafe { munmap(self.at, OCTETS.get()) } {
            tracing::warn!(%error, "the memory of the counters stays mapped");
        }
    }
}
