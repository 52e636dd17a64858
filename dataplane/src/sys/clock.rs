//! Kernel clocks.

use model::Tick;
use nix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// Returns the current `CLOCK_BOOTTIME`, the clock that fence deadlines are compared with.
///
/// Unlike `CLOCK_MONOTONIC` it counts suspended time, so a machine that slept finds its fences shut.
#[must_use]
pub fn boottime_now() -> Tick {
    read_clock(ClockId::CLOCK_BOOTTIME)
}

/// Returns wall time in nanoseconds since 1970, for converting kernel receive timestamps to [`Tick`].
pub(crate) fn realtime_ns() -> u64 {
    read_clock(ClockId::CLOCK_REALTIME).as_ns()
}

fn read_clock(clock: ClockId) -> Tick {
    let at = clock_gettime(clock).expect("Linux has had these clocks since 2.6.39");
    let s = u64::try_from(at.tv_sec()).unwrap_or(0);
    let ns = u64::try_from(at.tv_nsec()).unwrap_or(0);
    Tick::from_ns(s.saturating_mul(1_000_000_000).saturating_add(ns))
}

/// The eBPF programs count timeouts in ticks of 2^30 ns.
const TICK_SHIFT: u32 = 30;

/// Returns the current tick, as the eBPF programs compute it.
pub(crate) fn tick() -> u32 {
    let now =
        clock_gettime(ClockId::CLOCK_MONOTONIC_COARSE).map(Duration::from).unwrap_or_default();
    u32::try_from(now.as_nanos() >> TICK_SHIFT).unwrap_or(u32::MAX)
}

/// Converts ticks to whole seconds.
pub(crate) fn ticks_to_s(ticks: u32) -> u32 {
    u32::try_from(Duration::from_nanos(u64::from(ticks) << TICK_SHIFT).as_secs())
        .unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_time_does_not_step_back() {
        let first = boottime_now();
        let second = boottime_now();
        assert!(first > Tick::ZERO);
        assert!(second >= first);
    }
}
