//! A simulated link that drops, duplicates, delays and reorders packets in virtual time, determined by a seed.

use model::Tick;
use std::collections::BTreeMap;

/// Faults and restarts end here.
pub(crate) const QUIET_AT_MS: u64 = 600_000;
const DELAY_MS_MAX: u64 = 50;

/// The event queue and PRNG of a simulation.
pub(crate) struct Faults<E> {
    pub(crate) seed: u64,
    pub(crate) now_ms: u64,
    random: u64,
    sent: u64,
    queue: BTreeMap<(u64, u64), E>,
    /// Occurrence counts by label.
    pub(crate) seen: BTreeMap<&'static str, u32>,
}

impl<E> Faults<E> {
    pub(crate) fn new(seed: u64) -> Self {
        let (queue, seen) = (BTreeMap::new(), BTreeMap::new());
        Self { seed, now_ms: 0, random: seed, sent: 0, queue, seen }
    }

    /// A number below `bound`. Knuth's MMIX generator, upper bits.
    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % bound
    }

    pub(crate) fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent && self.now_ms < QUIET_AT_MS
    }

    pub(crate) fn after(&mut self, ms: u64, event: E) {
        self.sent += 1;
        self.queue.insert((self.now_ms + ms, self.sent), event);
    }

    /// Puts a message on the link.
    pub(crate) fn send(&mut self, event: impl Fn() -> E) {
        let copies = if self.chance(20) { 0 } else { 1 + u64::from(self.chance(10)) };
        for _ in 0..copies {
            let ms = 1 + self.below(DELAY_MS_MAX);
            self.after(ms, event());
        }
    }

    /// Advances to the next event and returns it, unless it is after `end_ms`.
    pub(crate) fn next(&mut self, end_ms: u64) -> Option<E> {
        let ((at_ms, _), event) =
            self.queue.pop_first().filter(|((at_ms, _), _)| *at_ms <= end_ms)?;
        self.now_ms = at_ms;
        Some(event)
    }

    pub(crate) fn count(&mut self, event: &'static str) {
        *self.seen.entry(event).or_default() += 1;
    }

    pub(crate) fn now(&self) -> Tick {
        Tick::from_ms(self.now_ms)
    }
}
