//! Garbage collection of expired NAT mappings. The eBPF programs ignore them, but they occupy the table.

use super::{IDLE_PRESSURE, IDLE_PRESSURE_LONG, Nat, OPEN, idle_max, tick};
use crate::ebpf::abi::{EndpointKey, MappingValue};
use crate::error::DataplaneError;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;

const INTERVAL: Duration = Duration::from_secs(20);
/// Interval between sweeps while the table is under pressure.
const INTERVAL_UNDER_PRESSURE: Duration = Duration::from_secs(2);
/// The table is under pressure above three quarters of `MAPPINGS_MAX`. The short timeouts of a full port block then
/// apply to all mappings; otherwise a few hundred subscribers using all their ports could starve the rest.
const PRESSURE_THRESHOLD: u64 = (1 << 21) / 4 * 3;
/// Grace period in ticks for a replicated mapping that arrives before its session.
const ORPHAN_GRACE: u32 = 60;

/// Background task that sweeps until dropped.
#[derive(Debug)]
pub(crate) struct Sweeper(JoinHandle<()>);

impl Drop for Sweeper {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Returns the effective idle timeout in ticks.
fn idle_timeout(protocol: u8, state: u8, under_pressure: bool) -> u32 {
    let shortened = if state == OPEN { IDLE_PRESSURE_LONG } else { IDLE_PRESSURE };
    idle_max(protocol, state).min(if under_pressure { shortened } else { u32::MAX })
}

impl Nat {
    pub(crate) fn spawn_sweeper(self: &Arc<Self>) -> Sweeper {
        let nat = Arc::clone(self);
        Sweeper(tokio::spawn(async move {
            loop {
                tokio::time::sleep(if nat.under_pressure() {
                    INTERVAL_UNDER_PRESSURE
                } else {
                    INTERVAL
                })
                .await;
                if let Err(error) = nat.sweep().await {
                    tracing::warn!(%error, "NAT sweep failed; expired mappings stay until the next one");
                }
            }
        }))
    }

    /// Scans the table in slices, yielding between them.
    pub(crate) async fn sweep(self: &Arc<Self>) -> Result<(), DataplaneError> {
        let (mut at, mut count) = (None, 0);
        loop {
            let nat = Arc::clone(self);
            let slice = tokio::task::spawn_blocking(move || nat.sweep_slice(at));
            let (left, next) = slice
                .await
                .map_err(|e| DataplaneError::Map { map: "mappings", detail: e.to_string() })??;
            count += left;
            let Some(next) = next else { break };
            at = Some(next);
        }
        self.count.store(count, Ordering::Relaxed);
        Ok(())
    }

    fn sweep_slice(&self, at: Option<u32>) -> Result<(u64, Option<u32>), DataplaneError> {
        let (slice, next) = self.slice(at)?;
        let (now, mut left) = (tick(), 0);
        for (outside, value) in &slice {
            if self.is_expired(outside, value, now) {
                self.remove(outside, value)?;
            } else {
                left += 1;
            }
        }
        Ok((left, next))
    }

    fn under_pressure(&self) -> bool {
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
        assert_eq!(of(TCP, OPEN), [6950, 280]);
        assert_eq!(of(TCP, 0), [225, 10]);
        assert_eq!(of(UDP, OPEN), [280, 280]);
        assert_eq!(of(UDP, 0), [28, 10]);
    }
}
