//! Controls the fast path's route cache (`bpf/routes.h`).
//!
//! Each region of destinations has a generation. A cached route is valid while that stays the same.

use crate::ebpf::abi::RoutingValue;
use crate::ebpf::map::map_error;
use crate::error::DataplaneError;
use crate::fast_path::regions::Stale;
use crate::sys::mutex::lock;
use aya::maps::{Array, MapData};
use std::sync::Mutex;

const MAP: &str = "routing";

fn advance(routing: &mut RoutingValue, stale: &Stale) {
    let generations = routing.generations.as_flattened_mut().as_flattened_mut();
    for (region, generation) in (0..).zip(generations) {
        if stale.has(region) {
            *generation = generation.wrapping_add(1);
        }
    }
}

/// The map that reports changes of the kernel's routes to the programs.
pub(crate) struct RouteCache(Mutex<Array<MapData, RoutingValue>>);

impl RouteCache {
    pub(crate) fn new(map: Array<MapData, RoutingValue>) -> Self {
        Self(Mutex::new(map))
    }

    /// Makes the programs look up these routes again.
    pub(crate) fn invalidate(&self, stale: &Stale) -> Result<(), DataplaneError> {
        let mut map = lock(&self.0);
        let mut routing = map.get(&0, 0).map_err(map_error(MAP))?;
        advance(&mut routing, stale);
        map.set(0, &routing, 0).map_err(map_error(MAP))
    }

    /// Sets the slots whose networks are routed to another node. If they differ from before, this invalidates the cache.
    pub(crate) fn set_remote(&self, slots: impl Iterator<Item = u8>) -> Result<(), DataplaneError> {
        let remote_groups = slots.fold(0, |bits, slot| bits | 1 << slot);
        let mut map = lock(&self.0);
        let mut routing = map.get(&0, 0).map_err(map_error(MAP))?;
        if routing.remote_groups == remote_groups {
            return Ok(());
        }
        // A write is not atomic. New generations come before the bits, so that no old route is used with the new bits,
        // and after them, so that nothing stays cached that followed from the old bits.
        advance(&mut routing, &Stale::All);
        map.set(0, &routing, 0).map_err(map_error(MAP))?;
        routing.remote_groups = remote_groups;
        map.set(0, &routing, 0).map_err(map_error(MAP))?;
        advance(&mut routing, &Stale::All);
        map.set(0, &routing, 0).map_err(map_error(MAP))
    }
}
