//! Clears away entries that are over: the programs take no notice of them, but they take room.

use super::{Nat, OPEN, PRESSED, PRESSED_LONG, idle_max, tick};
use crate::ebpf::abi::{EndKey, MappingValue};
use crate::error::DataplaneError;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::JoinHandle;

const PAUSE: Duration = Duration::from_secs(20);
/// The same while the table is pressed.
const PAUSE_PRESSED: Duration = Duration::from_secs(2);
/// With three quarters of `MAPPINGS_MAX` entries the table is pressed: what would make room in a full block does then, whoever's it is, or a few hundred
/// subscribers who open all their ports would leave the others none.
const PRESSED_FROM: u64 = (1 << 21) / 4 * 3;
/// An entry that another node has told may be ahead of its session by this many ticks.
const AHEAD: u32 = 60;

/// Sweeps until it is dropped.
#[derive(Debug)]
pub(crate) struct Sweeper(JoinHandle<()>);

impl Drop for Sweeper {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// For how many ticks an entry may be silent.
fn silence_max(protocol: u8, state: u8, is_pressed: bool) -> u32 {
    let pressed = if state == OPEN { PRESSED_LONG } else { PRESSED };
    idle_max(protocol, state).min(if is_pressed { pressed } else { u32::MAX })
}

impl Nat {
    pub(crate) fn sweep_always(self: &Arc<Self>) -> Sweeper {
        let nat = Arc::clone(self);
        Sweeper(tokio::spawn(async move {
            loop {
                tokio::time::sleep(if nat.is_pressed() { PAUSE_PRESSED } else { PAUSE }).await;
                if let Err(error) = nat.sweep().await {
                    tracing::warn!(%error, "mappings that are over stay until the next sweep");
                }
            }
        }))
    }

    /// Looks through all entries in slices, between which others get the processor.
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
            if self.is_over(outside, value, now) {
                self.forget(outside, value)?;
            } else {
                left += 1;
            }
        }
        Ok((left, next))
    }

    fn is_pressed(&self) -> bool {
        self.count() > PRESSED_FROM
    }

    fn is_over(&self, outside: &EndKey, value: &MappingValue, now: u32) -> bool {
        let idle = now.saturating_sub(value.seen);
        // One tick more than the programs allow: they may just take it up again.
        idle > silence_max(outside.protocol, value.state, self.is_pressed()) + 1
            || (idle > AHEAD && self.group_of(value).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::super::{TCP, UDP};
    use super::*;

    #[test]
    fn a_pressed_table_keeps_what_is_in_use() {
        let of = |protocol, state| [false, true].map(|p| silence_max(protocol, state, p));
        assert_eq!(of(TCP, OPEN), [6950, 280]);
        assert_eq!(of(TCP, 0), [225, 10]);
        assert_eq!(of(UDP, OPEN), [280, 280]);
        assert_eq!(of(UDP, 0), [28, 10]);
    }
}
