//! The rate limit of one direction of a session.

use super::SessionEntry;
use model::DownAndUp;
use std::time::Duration;

/// The most that a session can save up, as time at its rate: a day, which only bounds the arithmetic.
const CREDIT_NS_MAX: u64 = 86_400_000_000_000;
/// The same for a session with a queue. HTB's bucket holds 2^32 ticks of 64 ns.
const QUEUE_CREDIT_NS_MAX: u64 = 270_000_000_000;
/// The policer keeps the peak as a multiple of the rate, below 256.
const PEAK_RATIO_MAX: u64 = 255;

/// A rate with its burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// 0 is unlimited.
    pub(crate) rate_bps: u64,
    /// Equal to the rate if there is no burst.
    pub(crate) peak_bps: u64,
    peak_ms: u32,
}

impl Limit {
    /// Returns the limit for a rate that may rise to `peak_bps` for `peak_ms`.
    #[must_use]
    pub fn new(rate_bps: u64, peak_bps: u64, peak_ms: u32) -> Self {
        let has_burst = rate_bps > 0 && peak_bps > rate_bps && peak_ms > 0;
        if !has_burst {
            return Self::flat(rate_bps);
        }
        Self { rate_bps, peak_bps: peak_bps.min(rate_bps.saturating_mul(PEAK_RATIO_MAX)), peak_ms }
    }

    /// Returns the peak that is enforced, which is at most 255 times the rate.
    #[must_use]
    pub fn peak_bps(self) -> u64 {
        self.peak_bps
    }

    /// Returns how long the peak lasts for a session with a queue, if that is shorter than configured.
    #[must_use]
    pub fn shortened_by_queue(self) -> Option<Duration> {
        let queue_credit_ns = self.queue_credit_ns();
        let credit_ns = self.credit_ns();
        if queue_credit_ns >= credit_ns {
            return None;
        }
        let ms = u128::from(self.peak_ms) * u128::from(queue_credit_ns) / u128::from(credit_ns);
        Some(Duration::from_millis(u64::try_from(ms).unwrap_or(u64::MAX)))
    }

    /// Like [`Self::credit_ns`], as far as an HTB class can hold it. `tc` takes the bucket's bytes in 32 bits.
    pub(crate) fn queue_credit_ns(self) -> u64 {
        let fit_ms = u64::from(u32::MAX) * 8000 / self.rate_bps.max(1);
        self.credit_ns().min(QUEUE_CREDIT_NS_MAX).min(fit_ms.saturating_mul(1_000_000))
    }

    /// Returns a limit without a burst.
    pub(crate) fn flat(rate_bps: u64) -> Self {
        Self { rate_bps, peak_bps: rate_bps, peak_ms: 0 }
    }

    /// Returns the traffic that a burst adds to the rate, as time at that rate.
    pub(crate) fn credit_ns(self) -> u64 {
        let extra =
            u128::from(self.peak_bps - self.rate_bps) * u128::from(self.peak_ms) * 1_000_000;
        let credit_ns = extra.checked_div(self.rate_bps.into()).unwrap_or(0);
        u64::try_from(credit_ns).unwrap_or(u64::MAX).min(CREDIT_NS_MAX)
    }

    /// Returns the peak in 256ths of the rate, or 0 without a burst.
    pub(crate) fn peak_256ths(self) -> u16 {
        if self.peak_ms == 0 {
            return 0;
        }
        let ratio = self.peak_bps.saturating_mul(256).checked_div(self.rate_bps);
        u16::try_from(ratio.unwrap_or(0)).unwrap_or(u16::MAX)
    }
}

impl SessionEntry {
    /// Returns the limits of download and upload.
    pub(crate) fn limits(&self) -> DownAndUp<Limit> {
        let burst = self.burst.unwrap_or_default();
        DownAndUp {
            down: Limit::new(self.rate.down_bps, burst.down_bps, burst.down_ms),
            up: Limit::new(self.rate.up_bps, burst.up_bps, burst.up_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_queue_shortens_a_burst() {
        // Mbit/s of the rate and the peak, seconds; the policer's credit in s, and the ms at the peak with a queue
        let rows = [
            (1, 20, 10, 190, None),
            (1, 20, 60, 1140, Some(14_210)),
            (1000, 2000, 60, 60, Some(34_359)),
            (1, 1000, 1, 254, None),
            (10, 10, 60, 0, None),
        ];
        for (rate, peak, seconds, credit_s, queue_ms) in rows {
            let limit = Limit::new(rate * 1_000_000, peak * 1_000_000, seconds * 1000);
            assert_eq!(limit.credit_ns(), credit_s * 1_000_000_000, "{limit:?}");
            assert_eq!(
                limit.shortened_by_queue(),
                queue_ms.map(Duration::from_millis),
                "{limit:?}"
            );
        }
    }
}
