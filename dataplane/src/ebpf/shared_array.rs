//! eBPF arrays that are mapped into this process. Access needs no system call.

use crate::error::DataplaneError;
use crate::session_table::SESSIONS_MAX;
use aya::maps::{Map, MapData};
use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};
use std::num::NonZeroUsize;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering};

/// A type that the eBPF programs may change at any time.
///
/// # Safety
/// It must consist of atomic integers only.
pub(crate) unsafe trait Atomics: Sync {}

// SAFETY: it is an atomic integer.
unsafe impl Atomics for AtomicU64 {}

/// An array with `BPF_F_MMAPABLE`. By default it has an entry for each session index.
pub(crate) struct SharedArray<T: Atomics, const LEN: usize = { SESSIONS_MAX as usize }> {
    first: NonNull<T>,
    /// Keeps the map alive in case it is not pinned.
    _map: MapData,
}

// SAFETY: the mapping belongs to this value alone, and its entries are `Sync`.
unsafe impl<T: Atomics, const LEN: usize> Send for SharedArray<T, LEN> {}
// SAFETY: as above.
unsafe impl<T: Atomics, const LEN: usize> Sync for SharedArray<T, LEN> {}

impl<T: Atomics, const LEN: usize> SharedArray<T, LEN> {
    const BYTES: NonZeroUsize = NonZeroUsize::new(LEN * size_of::<T>()).unwrap();

    /// Maps an array into this process.
    ///
    /// # Errors
    /// [`DataplaneError::Map`] if the map is not an array, or is too small.
    pub(crate) fn open(map: Map, name: &'static str) -> Result<Self, DataplaneError> {
        let refused = |detail| DataplaneError::Map { map: name, detail };
        let Map::Array(map) = map else { return Err(refused("not an array".to_owned())) };
        let access = ProtFlags::PROT_READ | ProtFlags::PROT_WRITE;
        // SAFETY: no address is given, so the kernel picks an unused range.
        let at = unsafe { mmap(None, Self::BYTES, access, MapFlags::MAP_SHARED, map.fd(), 0) }
            .map_err(|e| refused(format!("mmap failed: {e}")))?;
        Ok(Self { first: at.cast(), _map: map })
    }

    pub(crate) fn get(&self, index: u32) -> Option<&T> {
        // SAFETY: `open` mapped this many entries, page-aligned, and they stay mapped until drop. Any bit pattern is a
        // valid integer.
        let all = unsafe { std::slice::from_raw_parts(self.first.as_ptr(), LEN) };
        all.get(usize::try_from(index).ok()?)
    }
}

impl SharedArray<AtomicU64> {
    pub(crate) fn store(&self, index: u32, value: u64) {
        if let Some(entry) = self.get(index) {
            entry.store(value, Ordering::SeqCst);
        }
    }
}

impl<T: Atomics, const LEN: usize> Drop for SharedArray<T, LEN> {
    fn drop(&mut self) {
        // SAFETY: mapped by `open`, and no reference into it outlives `self`.
        if let Err(error) = unsafe { munmap(self.first.cast(), Self::BYTES.get()) } {
            tracing::warn!(%error, "cannot unmap an eBPF array");
        }
    }
}
