use crate::ebpf::loader::Maps;
use std::ops::{Deref, DerefMut};
use std::sync::MutexGuard;

/// The maps while they are changed. Dropping it has the programs look up anew what they have noted of flows.
pub(crate) struct Changing<'a>(MutexGuard<'a, Maps>);

impl<'a> Changing<'a> {
    pub(super) fn of(maps: MutexGuard<'a, Maps>) -> Self {
        Self(maps)
    }
}

impl Deref for Changing<'_> {
    type Target = Maps;

    fn deref(&self) -> &Maps {
        &self.0
    }
}

impl DerefMut for Changing<'_> {
    fn deref_mut(&mut self) -> &mut Maps {
        &mut self.0
    }
}

impl Drop for Changing<'_> {
    fn drop(&mut self) {
        self.0.forget_flows();
    }
}
