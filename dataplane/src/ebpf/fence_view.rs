//! Read-only access to a node's fences from another process, for test checkers.

use crate::ebpf::loader::Fences;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use aya::maps::{Map, MapData};
use model::Tick;
use std::path::{Path, PathBuf};

/// The pinned fences of one node. They stay readable while its daemon is stopped or dead.
pub struct FenceView {
    fences: Fences,
    pin_dir: PathBuf,
    pin: PathBuf,
}

impl FenceView {
    /// Opens the fences in this pin directory. The view stays valid across daemon restarts.
    ///
    /// # Errors
    /// [`DataplaneError::Map`] if no fences are pinned.
    pub fn open(pin_dir: &Path) -> Result<Self, DataplaneError> {
        // The fences are the same in all layout versions.
        let layouts = std::fs::read_dir(pin_dir).into_iter().flatten().flatten();
        let pin = layouts.map(|layout| layout.path().join("fences")).find(|pin| pin.exists());
        let pin = pin.unwrap_or_else(|| pin_dir.join("fences"));
        let map = MapData::from_pin(&pin).map_err(map_error("fences"))?;
        let fences = Fences::try_from(Map::Array(map)).map_err(map_error("fences"))?;
        Ok(Self { fences, pin_dir: pin_dir.to_owned(), pin })
    }

    /// Switches to the new fences once a daemon with another map layout has replaced these.
    pub fn follow_upgrade(&mut self) {
        if !self.pin.exists()
            && let Ok(new) = Self::open(&self.pin_dir)
        {
            *self = new;
        }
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
