//! Spreads PPPoE, QinQ and relayed frames across CPUs, with CPUMAPs (`bpf/steering.h`).

use super::abi::SteeringSlot;
use super::loader::{Programs, load_error};
use super::map::map_error;
use super::xdp::{Names, Side};
use crate::error::DataplaneError;
use aya::maps::{Array, CpuMap, Map};
use std::collections::BTreeSet;

/// Frames that may wait for a CPU: about a millisecond of its work.
const QUEUE_FRAMES: u32 = 2048;
/// From this many CPUs on, the one that receives a port's frames only distributes them, because its speed limits the
/// port. With fewer, the others could not make up for it.
const CPUS_TO_ONLY_DISTRIBUTE: usize = 4;

/// Returns the CPUs of a slot. There must be at least one.
fn slot(cpus: &[u32], at: usize) -> SteeringSlot {
    // A slot holds a CPU's number plus 1, because 0 stands for none.
    let number = |n: usize| u16::try_from(cpus[n % cpus.len()] + 1).unwrap_or(0);
    let mut substitute = 0;
    if cpus.len() >= CPUS_TO_ONLY_DISTRIBUTE {
        // The slots of one CPU go to each of the others in turn.
        let distance = 1 + at / cpus.len() % (cpus.len() - 1);
        substitute = number(at + distance);
    }
    SteeringSlot { cpu: number(at), substitute }
}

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

        if cpus.is_empty() {
            return Ok(());
        }
        let mut slots = Array::try_from(self.map("steering")?).map_err(map_error("steering"))?;
        for (at, key) in (0..slots.len()).enumerate() {
            slots.set(key, &slot(cpus, at), 0).map_err(map_error("steering"))?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn among_many_cpus_the_receiving_one_leaves_its_share_to_all_others() {
        for count in [4_u16, 8, 16, 64] {
            let cpus = Vec::from_iter(0..u32::from(count));
            for receiver in 1..=count {
                let mut loads = BTreeMap::<u16, u32>::new();
                for SteeringSlot { cpu, substitute } in (0..256).map(|at| slot(&cpus, at)) {
                    *loads.entry(if cpu == receiver { substitute } else { cpu }).or_default() += 1;
                }
                assert!(loads.keys().copied().eq((1..=count).filter(|cpu| *cpu != receiver)));
                let spread = loads.values().max().unwrap() - loads.values().min().unwrap();
                assert!(spread <= 1, "{loads:?}");
            }
        }
        assert_eq!(slot(&[0, 1, 2], 4), SteeringSlot { cpu: 2, substitute: 0 });
    }
}
