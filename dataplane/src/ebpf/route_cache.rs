//! Controls the fast path's route cache (`bpf/routes.h`).

use crate::ebpf::abi::RoutingValue;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::sys::mutex::lock;
use aya::maps::{Array, MapData};
use std::sync::Mutex;

const MAP: &str = "routing";

/// The map that reports changes of the kernel's routes to the programs.
pub(crate) struct RouteCache(Mutex<Array<MapData, RoutingValue>>);

impl RouteCache {
    pub(crate) fn new(map: Array<MapData, RoutingValue>) -> Self {
        Self(Mutex::new(map))
    }

    /// Makes the programs look up all routes again.
    pub(crate) fn invalidate(&self) -> Result<(), DataplaneError> {
        self.change(Some)
    }

    /// Sets the slots whose networks are routed to another node. If they differ from before, this invalidates the cache.
    pub(crate) fn set_remote(&self, slots: impl Iterator<Item = u8>) -> Result<(), DataplaneError> {
        let bits = slots.fold(0, |bits, slot| bits | 1 << slot);
        self.change(|before| if bits == before { None } else { Some(bits) })
    }

    /// Starts a new generation. `remote_groups` maps the old bits of the remote groups to the new bits, or returns
    /// `None` to leave everything as it is.
    fn change(&self, remote_groups: impl FnOnce(u64) -> Option<u64>) -> Result<(), DataplaneError> {
        let mut map = lock(&self.0);
        let old = map.get(&0, 0).map_err(map_error(MAP))?;
        let Some(remote_groups) = remote_groups(old.remote_groups) else { return Ok(()) };
        let new =
            RoutingValue { generation: old.generation.wrapping_add(1), pad: 0, remote_groups };
        map.set(0, new, 0).map_err(map_error(MAP))
    }
}
