//! Probe scheduling.

use super::Plan;
use model::Tick;
use std::time::Duration;

/// Minimum probe interval of sessions that are only checked for liveness.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(100);

/// Probes per second during `probe_all`.
const PROBE_ALL_PER_S: u32 = 4_000;

/// Probes measured sessions often, liveness-only sessions rarely, and the rest only by `probe_all`.
pub(super) struct Pacer {
    measured: (Vec<usize>, Pace),
    liveness: (Vec<usize>, Pace),
    rest: (Vec<usize>, Pace),
}

impl Pacer {
    pub(super) fn new(plan: &Plan) -> Self {
        let (probed, rest): (Vec<usize>, Vec<usize>) =
            (0..plan.steady()).partition(|i| plan.is_probed(*i));
        let (measured, liveness) = probed.into_iter().partition(|i| plan.is_measured(*i));
        let seldom = plan.probe_interval.max(LIVENESS_INTERVAL);
        let round = Duration::from_secs(1) / PROBE_ALL_PER_S;
        let round = round * u32::try_from(rest.len()).unwrap_or(u32::MAX);
        Self {
            measured: (measured, Pace::new(plan.probe_interval)),
            liveness: (liveness, Pace::new(seldom)),
            rest: (rest, Pace::new(round)),
        }
    }

    /// A subscriber whose probe is due.
    pub(super) fn due(&mut self, now: Tick, probe_all: bool) -> Option<usize> {
        let rest = probe_all.then_some(&mut self.rest);
        [&mut self.measured, &mut self.liveness]
            .into_iter()
            .chain(rest)
            .find_map(|(sessions, pace)| pace.due(sessions.len(), now).map(|at| sessions[at]))
    }
}

/// Spreads probes evenly.
pub(super) struct Pace {
    interval: Duration,
    next: Tick,
    at: usize,
}

impl Pace {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, next: Tick::ZERO, at: 0 }
    }

    /// Returns the next of `n` sessions if its probe is due. Probes missed in a stall are skipped.
    pub(super) fn due(&mut self, n: usize, now: Tick) -> Option<usize> {
        if n == 0 || now < self.next {
            return None;
        }
        let step = self.interval / u32::try_from(n).unwrap_or(u32::MAX);
        let late = now.since(self.next);
        self.next = if late > self.interval { now + step } else { self.next + step };
        self.at = (self.at + 1) % n;
        Some(self.at)
    }
}
