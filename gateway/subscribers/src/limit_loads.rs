//! The load of the shared limits on this node, from periodic readings of the data plane's counters.

pub use context::peer::limit_loads::{FULL_SHARE_PERMILLE, Load, Loads};
use context::peer::up_then_down::UpThenDown;
use dataplane::LimitLoad;
use model::{DownAndUp, Tick};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Milliseconds for which the upload and the download were full, by the limit's name.
pub type Congestion = BTreeMap<String, DownAndUp<u64>>;

#[derive(Default)]
struct Reading {
    at: Option<Tick>,
    counters: BTreeMap<String, DownAndUp<LimitLoad>>,
    loads: Loads,
}

/// The latest reading of this node's shared limits.
#[derive(Default)]
pub struct LimitLoads(Mutex<Reading>);

/// Returns by how much a counter has grown. It restarts at 0 if its limit is deleted and added again.
fn growth(before: u64, now: u64) -> u64 {
    now.checked_sub(before).unwrap_or(now)
}

impl LimitLoads {
    fn reading(&self) -> MutexGuard<'_, Reading> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the loads as of the latest reading.
    #[must_use]
    pub fn latest(&self) -> Loads {
        self.reading().loads.clone()
    }

    /// Stores a reading, and returns the congestion since the one before.
    pub fn record(
        &self,
        counters: BTreeMap<String, DownAndUp<LimitLoad>>,
        now: Tick,
    ) -> Congestion {
        let mut last = self.reading();
        let elapsed_ms = last.at.map_or(0, |at| now.since(at).as_millis());
        let mut loads = Loads::new();
        let mut congestion = Congestion::new();
        for (name, new) in &counters {
            let old = last.counters.get(name).copied().unwrap_or_default();
            let load = DownAndUp::from_fn(|direction| {
                let LimitLoad { bytes, dropped, share_permille, .. } = new[direction];
                let millibits = u128::from(growth(old[direction].bytes, bytes)) * 8000;
                let bps = millibits.checked_div(elapsed_ms).unwrap_or(0);
                Load { bytes, dropped, bps: bps.try_into().unwrap_or(u64::MAX), share_permille }
            });
            if load != DownAndUp::both(Load::default()) {
                loads.insert(name.clone(), UpThenDown::from(load));
            }
            let congested_ms = DownAndUp::from_fn(|direction| {
                growth(old[direction].congested_ms, new[direction].congested_ms)
            });
            if congested_ms != DownAndUp::both(0) {
                congestion.insert(name.clone(), congested_ms);
            }
        }
        *last = Reading { at: Some(now), counters, loads };
        congestion
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_and_congestion_are_the_growth_between_two_readings() {
        // at_ms, bytes, congested_ms; bit/s, newly congested ms
        let rows = [
            (1_000, 0, 0, None, None),
            (3_000, 500_000, 300, Some(2_000_000), Some(300)),
            (4_000, 500_000, 300, Some(0), None),
            (5_000, 1_000, 20, Some(8_000), Some(20)), // the limit was added again
        ];
        let loads = LimitLoads::default();
        for (at_ms, bytes, congested_ms, want_bps, want_ms) in rows {
            let up = LimitLoad { bytes: 0, dropped: 0, congested_ms: 0, share_permille: 1000 };
            let down = LimitLoad { bytes, congested_ms, ..up };
            let counters = [("pon".to_owned(), DownAndUp { down, up })];
            let congestion = loads.record(counters.into(), Tick::from_ms(at_ms));
            let want_ms = want_ms.map(|ms| DownAndUp { down: ms, up: 0 });
            assert_eq!(congestion.get("pon").copied(), want_ms, "at {at_ms}");
            let bps = loads.latest().get("pon").map(|load| DownAndUp::from(*load).down.bps);
            assert_eq!(bps, want_bps, "at {at_ms}");
        }
    }
}
