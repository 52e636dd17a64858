//! Read-only access to a node's fences from another process, for test checkers.

use crate::ebpf::loader::{self, Fences};
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use model::Tick;
use std::path::Path;

/// The pinned fences of one node. They stay readable while its daemon is stopped or dead.
pub struct FenceView {
    fences: Fences,
}

impl FenceView {
    /// Opens the fences in this pin directory. The view stays valid across daemon restarts.
    ///
    /// # Errors
    /// [`DataplaneError::Map`] if no fences of this layout version are pinned.
    pub fn open(pin_dir: &Path) -> Result<Self, DataplaneError> {
        loader::pinned_fences(pin_dir).map(|fences| Self { fences })
    }

    /// Returns the fence deadline of the group in `slot`. Groups get slots from 0, in the order they are added.
    ///
    /// # Errors
    /// [`DataplaneError::Map`] if there is no such slot.
    pub fn until(&self, slot: u8) -> Result<Tick, DataplaneError> {
        let read = self.fences.get(&u32::from(slot), 0);
        read.map(Tick::from_ns).map_err(map_error("fences"))
    }
}
