//! Exponential retransmission backoff for clients.

use model::Tick;
use std::time::Duration;

/// Maximum number of doublings: 4, 8, 16, 32, 64 s. RFC 2131 §4.1.
const DOUBLINGS_MAX: u8 = 4;

/// A retransmission timer with exponential backoff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Backoff {
    /// Time of the next transmission.
    pub(crate) at: Tick,
    /// Number of transmissions so far.
    pub(crate) sent: u8,
}

impl Backoff {
    /// Starts the timer after the first transmission.
    pub(crate) fn first(initial: Duration, random: &mut u64, now: Tick) -> Self {
        Self { at: now + wait(initial, random, 0), sent: 1 }
    }

    /// Records a retransmission and restarts the timer.
    pub(crate) fn repeat(&mut self, initial: Duration, random: &mut u64, now: Tick) {
        self.at = now + wait(initial, random, self.sent);
        self.sent = self.sent.saturating_add(1);
    }
}

/// Returns the delay after `sent` earlier transmissions, with jitter of up to ±`initial / 4`.
fn wait(initial: Duration, random: &mut u64, sent: u8) -> Duration {
    let jitter_ms = u64::try_from(initial.as_millis() / 2).unwrap_or(u64::MAX).saturating_add(1);
    let jitter = Duration::from_millis(next(random) % jitter_ms);
    (initial * (1 << sent.min(DOUBLINGS_MAX)) + jitter).saturating_sub(initial / 4)
}

/// The next number of a `SplitMix64` generator.
pub(crate) fn next(random: &mut u64) -> u64 {
    *random = random.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *random;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
