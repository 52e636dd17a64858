//! Spreads PPPoE and QinQ frames across CPUs by session, with a CPUMAP (`bpf/steering.h`).

use super::loader::{Programs, load_error, program};
use super::map::map_error;
use crate::error::DataplaneError;
use aya::maps::{Array, CpuMap};
use aya::programs::Xdp;

/// Frames that may wait for a CPU: about a millisecond of its work.
const QUEUE_FRAMES: u32 = 2048;

impl Programs {
    /// Steers sessions to these CPUs for as long as the programs stay attached. Call it once.
    pub(crate) fn steer(&mut self, cpus: &[u32]) -> Result<(), DataplaneError> {
        let steered: &mut Xdp = program(&mut self.ebpf, "access_steered")?;
        steered.load().map_err(|e| load_error(&e))?;
        let steered = steered.fd().map_err(|e| load_error(&e))?;
        let steered = steered.try_clone().map_err(|e| load_error(&e))?;
        let missing = |map| DataplaneError::Map { map, detail: "not in the object".to_owned() };
        let queues = self.ebpf.map_mut("cpu_queues").ok_or_else(|| missing("cpu_queues"))?;
        let mut queues = CpuMap::try_from(queues).map_err(map_error("cpu_queues"))?;
        for cpu in cpus {
            queues.set(*cpu, QUEUE_FRAMES, Some(&steered), 0).map_err(|e| load_error(&e))?;
        }
        let slots = self.ebpf.map_mut("steering").ok_or_else(|| missing("steering"))?;
        let mut slots = Array::try_from(slots).map_err(map_error("steering"))?;
        for (slot, cpu) in (0..slots.len()).zip(cpus.iter().cycle()) {
            slots.set(slot, cpu + 1, 0).map_err(map_error("steering"))?;
        }
        Ok(())
    }
}
