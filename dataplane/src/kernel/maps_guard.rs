//! Write access to the eBPF maps that keeps the flow cache consistent.

use crate::ebpf::loader::Maps;
use std::ops::{Deref, DerefMut};
use std::sync::MutexGuard;

/// Write guard for the maps. Dropping it invalidates the whole flow cache.
pub(crate) struct MapsGuard<'a> {
    maps: MutexGuard<'a, Maps>,
    is_changed: bool,
}

impl<'a> MapsGuard<'a> {
    pub(super) fn of(maps: MutexGuard<'a, Maps>) -> Self {
        Self { maps, is_changed: true }
    }

    /// Unlocks the maps, and leaves the flow cache alone if they are as they were.
    pub(crate) fn keep_cache_if(mut self, is_unchanged: bool) {
        self.is_changed = !is_unchanged;
    }
}

impl Deref for MapsGuard<'_> {
    type Target = Maps;

    fn deref(&self) -> &Maps {
        &self.maps
    }
}

impl DerefMut for MapsGuard<'_> {
    fn deref_mut(&mut self) -> &mut Maps {
        &mut self.maps
    }
}

impl Drop for MapsGuard<'_> {
    fn drop(&mut self) {
        if self.is_changed {
            self.maps.flow_cache.invalidate_all();
        }
    }
}
