//! Spreads PPPoE, QinQ and relayed frames across CPUs, with CPUMAPs (`bpf/steering.h`).

use super::loader::{Programs, load_error};
use super::map::map_error;
use super::xdp::{Names, Side};
use crate::error::DataplaneError;
use aya::maps::{Array, CpuMap, Map};
use std::collections::BTreeSet;

/// Frames that may wait for a CPU: about a millisecond of its work.
const QUEUE_FRAMES: u32 = 2048;

impl Programs {
    pub(super) fn map(&mut self, map: &'static str) -> Result<&mut Map, DataplaneError> {
        self.ebpf
            .map_mut(map)
            .ok_or_else(|| DataplaneError::Map { map, detail: "not in the object".to_owned() })
    }

    /// Steers frames to these CPUs for as long as the programs stay attached. The core ports need steering only for
    /// a relay or L2TP.
    pub(crate) fn steer(&mut self, cpus: &[u32], with_core: bool) -> Result<(), DataplaneError> {
        for program in BTreeSet::from_iter(self.used.values().copied()) {
            if with_core || program.side == Side::Access {
                self.start_queues(program.names(), cpus)?;
            }
        }

        // A slot holds its CPU's number plus 1, because 0 turns steering off.
        let mut slots = Array::try_from(self.map("steering")?).map_err(map_error("steering"))?;
        for (slot, cpu) in (0..slots.len()).zip(cpus.iter().cycle()) {
            slots.set(slot, cpu + 1, 0).map_err(map_error("steering"))?;
        }
        Ok(())
    }

    /// Gives each of these CPUs a queue that feeds the steered program, unless it has a queue already.
    fn start_queues(&mut self, names: Names, cpus: &[u32]) -> Result<(), DataplaneError> {
        let map = names.queues;
        let program = self.xdp(names.steered)?.fd().map_err(|e| load_error(&e))?;
        let program = program.try_clone().map_err(|e| load_error(&e))?;
        let mut queues = CpuMap::try_from(self.map(map)?).map_err(map_error(map))?;
        for cpu in cpus {
            if queues.get(*cpu, 0).is_err() {
                queues.set(*cpu, QUEUE_FRAMES, Some(&program), 0).map_err(|e| load_error(&e))?;
            }
        }
        Ok(())
    }
}
