//! Timing parameters of the quorum lease.

use crate::error::TimingError;
use std::time::Duration;

/// Timing parameters of the lease protocol. They may differ between nodes that report their [`Terms`].
///
/// Only clock *rates* are ever compared. `d` (`drift_ppm`) bounds them: while one node's clock advances by `t`,
/// another's advances by at most `t(1+d)`.
///
/// Safety depends on one inequality. A renewal leaves the holder at true time `s` and reaches a voter at `r >= s`. Let
/// `h` and `v` be the rates of their clocks, `v/h <= 1+d`. The promise expires at `r + L/v`, the fence at `s + (L -
/// margin)/h`. With `margin >= L*d/(1+d)`, that is `L - margin <= L/(1+d)`:
///
/// ```text
/// s + (L - margin)/h  <=  s + L/((1+d)h)  <=  s + L/v  <=  r + L/v
/// ```
///
/// So the fence closes before the promise expires. [`Timing::validate`] requires `margin >= L*d`, which is slightly
/// stricter. Any margin beyond that covers a frame's delay between the kernel's fence check and the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timing {
    /// Renewal interval while the fence is open.
    pub renew: Duration,
    /// Duration of a voter's promise on its own clock (`L`).
    pub lease: Duration,
    /// Safety margin by which the holder's fence closes before the promise expires.
    pub margin: Duration,
    /// Maximum rate difference between two clocks, in parts per million (`d`).
    pub drift_ppm: u32,
}

/// What a holder must observe to rely on a voter, whose [`Timing`] may be shorter than its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Terms {
    /// The voter's [`Timing::open_for`]: its promise covers a fence for no longer.
    pub open_for: Duration,
    /// The voter's [`Timing::renew`]. With fewer renewals its promise would expire, and it would suspect the holder.
    pub renew: Duration,
}

pub(crate) const RENEW_MIN: Duration = Duration::from_millis(1);
/// Upper bound of a lease. The wire format relies on it.
pub(crate) const LEASE_MAX: Duration = Duration::from_secs(60);
const DRIFT_MAX_PPM: u32 = 100_000;
/// Minimum number of renewal intervals per open fence, so that two consecutive renewals may be lost.
const RENEWALS_PER_LEASE: u32 = 3;
/// While waiting for a quorum, the send interval is the renewal interval divided by this.
const EAGER_DIVISOR: u32 = 8;
const EAGER_MIN: Duration = Duration::from_millis(3);

impl Timing {
    /// For dedicated machines in one rack: a stall of 22 ms closes the fence.
    pub const FASTEST: Self = Self {
        renew: Duration::from_millis(5),
        lease: Duration::from_millis(30),
        margin: Duration::from_millis(3),
        drift_ppm: 20_000,
    };
    /// For a site with SCHED_FIFO and a fast log disk.
    pub const FAST: Self = Self {
        renew: Duration::from_millis(10),
        lease: Duration::from_millis(80),
        margin: Duration::from_millis(4),
        drift_ppm: 20_000,
    };
    /// For nodes on one campus.
    pub const DEFAULT: Self = Self {
        renew: Duration::from_millis(25),
        lease: Duration::from_millis(200),
        margin: Duration::from_millis(10),
        drift_ppm: 20_000,
    };
    /// For nodes in different cities.
    pub const WAN: Self = Self {
        renew: Duration::from_millis(200),
        lease: Duration::from_millis(1_500),
        margin: Duration::from_millis(60),
        drift_ppm: 20_000,
    };

    /// Returns the longest time that a promise can last on any node's clock: `L(1+d)`.
    ///
    /// For this long, a voter makes no promise after its process starts, a holder opens no closed fence after learning
    /// a membership, and a leader does not seal after a committed change of voters.
    #[must_use]
    pub fn quarantine(&self) -> Duration {
        self.with_drift(self.lease)
    }

    /// Returns how long an acknowledged renewal keeps the fence open, from its send time: `L - margin`.
    #[must_use]
    pub fn open_for(&self) -> Duration {
        self.lease.saturating_sub(self.margin)
    }

    /// Returns the terms of a voter with this timing.
    #[must_use]
    pub fn terms(&self) -> Terms {
        Terms { open_for: self.open_for(), renew: self.renew }
    }

    /// Returns the send interval while waiting for a quorum: an eighth of `renew`, at least 3 ms.
    #[must_use]
    pub fn eager(&self) -> Duration {
        (self.renew / EAGER_DIVISOR).max(EAGER_MIN).min(self.renew)
    }

    /// Converts a duration on another node's clock to its upper bound on ours: `d(1+drift)`, rounded up.
    pub(crate) fn with_drift(&self, d: Duration) -> Duration {
        d.saturating_add(self.drift_of(d))
    }

    fn drift_of(&self, d: Duration) -> Duration {
        let ns = d.as_nanos().saturating_mul(u128::from(self.drift_ppm)).div_ceil(1_000_000);
        Duration::from_nanos(u64::try_from(ns).unwrap_or(u64::MAX))
    }

    /// Checks that the timing is safe for the drift bound and that a fence can stay open.
    ///
    /// # Errors
    /// [`TimingError`] for the first violated rule.
    pub fn validate(&self) -> Result<(), TimingError> {
        if self.renew < RENEW_MIN {
            return Err(TimingError::RenewTooShort { renew: self.renew, min: RENEW_MIN });
        }
        if self.lease > LEASE_MAX {
            return Err(TimingError::LeaseTooLong { lease: self.lease, max: LEASE_MAX });
        }
        if self.drift_ppm > DRIFT_MAX_PPM {
            return Err(TimingError::DriftTooLarge { ppm: self.drift_ppm, max: DRIFT_MAX_PPM });
        }
        let needed = self.drift_of(self.lease);
        if self.margin < needed {
            return Err(TimingError::MarginTooSmall { margin: self.margin, needed });
        }
        let open = self.open_for();
        let needed = self.renew.saturating_mul(RENEWALS_PER_LEASE);
        if open < needed {
            return Err(TimingError::LeaseTooShort { open, needed });
        }
        Ok(())
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self::DEFAULT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn the_profiles_are_valid() {
        for t in [Timing::FASTEST, Timing::FAST, Timing::DEFAULT, Timing::WAN] {
            assert_eq!(t.validate(), Ok(()), "{t:?}");
        }
        assert_eq!(Timing::default().quarantine(), ms(204));
    }

    #[test]
    fn unsafe_or_unusable_timing_is_rejected() {
        let d = Timing::DEFAULT;
        let rows = [
            ("drift exceeds the margin", Timing { margin: ms(3), ..d }, "margin_too_small"),
            ("margin uses up the lease", Timing { margin: ms(130), ..d }, "lease_too_short"),
            ("no pause between renewals", Timing { renew: Duration::ZERO, ..d }, "renew_too_short"),
            ("a lease of two minutes", Timing { lease: ms(120_000), ..d }, "lease_too_long"),
            ("excessive drift", Timing { drift_ppm: 200_000, ..d }, "drift_too_large"),
        ];
        for (name, timing, want) in rows {
            assert_eq!(timing.validate().map_err(|e| e.label()), Err(want), "{name}");
        }
    }

    #[test]
    fn the_fence_ends_before_the_promise_for_the_slowest_holder_clock() {
        // On the clock of a holder that is slow by d, the promise lasts L/(1+d).
        for t in [Timing::FASTEST, Timing::FAST, Timing::DEFAULT, Timing::WAN] {
            let promise_ns = t.lease.as_nanos() * 1_000_000 / (1_000_000 + u128::from(t.drift_ppm));
            assert!(t.open_for().as_nanos() < promise_ns, "{t:?}");
        }
    }
}
