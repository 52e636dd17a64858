//! Garbage collection of expired NAT mappings. The eBPF programs ignore them, but they occupy the table.

use super::empty_blocks::Unused;
use super::{Nat, OPEN, idle_max};
use crate::ebpf::abi::{EndpointKey, M_MOVED, MappingValue};
use crate::error::DataplaneError;
use crate::sys::clock::tick;
use crate::sys::mutex::lock;
use std::sync::atomic::Ordering;

/// Idle timeouts under pressure, in ticks. The first mirrors `IDLE_PRESSURE` in `bpf/nat.h`.
const IDLE_PRESSURE: u32 = 10;
/// Five minutes after the last packet that the flow cache may hide (`REFRESH_TCP_TICKS`).
const IDLE_PRESSURE_LONG: u32 = 280 + 224;
/// The table is under pressure above three quarters of `MAPPINGS_MAX`. Shorter timeouts then
/// apply; otherwise a few hundred subscribers using all their ports could starve the rest.
const PRESSURE_THRESHOLD: u64 = (1 << 21) / 4 * 3;
/// Grace period in ticks for a replicated mapping that arrives before its session.
const ORPHAN_GRACE: u32 = 60;

const GRE: u8 = 47;

/// Returns the effective idle timeout in ticks.
fn idle_timeout(protocol: u8, state: u8, under_pressure: bool) -> u32 {
    let usual = idle_max(protocol, state);
    if !under_pressure {
        return usual;
    }
    let shortened = if state == OPEN { IDLE_PRESSURE_LONG } else { IDLE_PRESSURE };
    usual.min(shortened)
}

impl Nat {
    /// Removes the expired mappings, counts the others, and finds the empty further blocks. Blocks;
    /// `go_on` is asked between slices.
    pub(crate) fn sweep(&self, go_on: impl Fn() -> bool) -> Result<(), DataplaneError> {
        let mut at = None;
        let mut count = 0;
        let mut unused = Unused::of(&lock(&self.table));
        while go_on() {
            let (slice, next) = self.slice(at)?;
            let now = tick();
            for (outside, value) in &slice {
                if self.is_expired(outside, value, now) {
                    self.remove(outside, value)?;
                    continue;
                }
                count += 1;
                // Any other mapping is in a first block, or is for ESP or GRE, whose port means nothing.
                if value.flags & M_MOVED != 0 && outside.protocol != GRE {
                    unused.note_mapping(outside);
                }
            }
            at = next;
            if at.is_none() {
                self.count.store(count, Ordering::Relaxed);
                *lock(&self.empty_blocks) = Some(unused.into_blocks());
                break;
            }
        }
        Ok(())
    }

    pub(crate) fn under_pressure(&self) -> bool {
        self.count() > PRESSURE_THRESHOLD
    }

    fn is_expired(&self, outside: &EndpointKey, value: &MappingValue, now: u32) -> bool {
        let idle = now.saturating_sub(value.seen);
        // Wait one tick longer than the eBPF programs, which may be refreshing the mapping right now.
        idle > idle_timeout(outside.protocol, value.state, self.under_pressure()) + 1
            || (idle > ORPHAN_GRACE && self.group_of(value).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{TCP, UDP};
    use super::*;

    #[test]
    fn timeouts_shrink_under_pressure() {
        let of = |protocol, state| [false, true].map(|p| idle_timeout(protocol, state, p));
        assert_eq!(of(TCP, OPEN), [7160, 504]);
        assert_eq!(of(TCP, 0), [225, 10]);
        assert_eq!(of(UDP, OPEN), [336, 336]);
        assert_eq!(of(UDP, 0), [28, 10]);
    }
}
