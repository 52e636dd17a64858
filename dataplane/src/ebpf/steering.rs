//! Spreads PPPoE, QinQ and relayed frames across CPUs, with CPUMAPs (`bpf/steering.h`).

use super::loader::{Programs, load_error};
use super::map::map_error;
use crate::error::DataplaneError;
use aya::maps::{Array, CpuMap, Map};

/// Frames that may wait for a CPU: about a millisecond of its work.
const QUEUE_FRAMES: u32 = 2048;
pub(super) const ACCESS_QUEUES: &str = "cpu_queues";
pub(super) const RELAY_QUEUES: &str = "relay_queues";

impl Programs {
    pub(super) fn map(&mut self, map: &'static str) -> Result<&mut Map, DataplaneError> {
        let missing = || DataplaneError::Map { map, detail: "not in the object".to_owned() };
        self.ebpf.map_mut(map).ok_or_else(missing)
    }

    /// Steers frames to these CPUs for as long as the programs stay attached. Only a routed core has a relay.
    pub(crate) fn steer(&mut self, cpus: &[u32], has_relay: bool) -> Result<(), DataplaneError> {
        self.start_queues(ACCESS_QUEUES, "access_steered", cpus)?;
        if has_relay {
            self.start_queues(RELAY_QUEUES, "core_steered", cpus)?;
        }
        let mut slots = Array::try_from(self.map("steering")?).map_err(map_error("steering"))?;
        for (slot, cpu) in (0..slots.len()).zip(cpus.iter().cycle()) {
            slots.set(slot, cpu + 1, 0).map_err(map_error("steering"))?;
        }
        Ok(())
    }

    fn start_queues(
        &mut self,
        map: &'static str,
        program: &str,
        cpus: &[u32],
    ) -> Result<(), DataplaneError> {
        let program = self.xdp(program)?.fd().map_err(|e| load_error(&e))?;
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
