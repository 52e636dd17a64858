//! Write access to the eBPF maps that keeps the flow cache consistent.

use crate::ebpf::loader::Maps;
use std::ops::{Deref, DerefMut};
use std::sync::MutexGuard;

/// Write guard for the maps. Dropping it invalidates the flow cache.
pub(crate) struct MapsGuard<'a>(MutexGuard<'a, Maps>);

impl<'a> MapsGuard<'a> {
    pub(super) fn of(maps: MutexGuard<'a, Maps>) -> Self {
        Self(maps)
    }
}

impl Deref for MapsGuard<'_> {
    type Target = Maps;

    fn deref(&self) -> &Maps {
        &self.0
    }
}

impl DerefMut for MapsGuard<'_> {
    fn deref_mut(&mut self) -> &mut Maps {
        &mut self.0
    }
}

impl Drop for MapsGuard<'_> {
    fn drop(&mut self) {
        self.0.invalidate_flow_cache();
    }
}
