//! The rate limit of one direction of a session.

use super::SessionEntry;

/// The most that a session can save up, as time at its rate. HTB's buckets hold no more.
const CREDIT_NS_MAX: u64 = 59_000_000_000;

/// A rate with its burst.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit {
    /// 0 is unlimited.
    pub(crate) rate_bps: u64,
    /// Equal to the rate if there is no burst.
    pub(crate) peak_bps: u64,
    peak_ms: u32,
}

impl Limit {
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
        let ratio = self
            .peak_bps
            .saturating_mul(256)
            .checked_div(self.rate_bps)
            .filter(|_| self.peak_ms > 0);
        u16::try_from(ratio.unwrap_or(0)).unwrap_or(u16::MAX)
    }
}

impl SessionEntry {
    /// Returns the limits of download and upload.
    pub(crate) fn limits(&self) -> [Limit; 2] {
        let burst = self.burst.unwrap_or_default();
        [
            (self.rate.down_bps, burst.down_bps, burst.down_ms),
            (self.rate.up_bps, burst.up_bps, burst.up_ms),
        ]
        .map(|(rate_bps, peak_bps, peak_ms)| {
            match rate_bps > 0 && peak_bps > rate_bps && peak_ms > 0 {
                true => Limit { rate_bps, peak_bps, peak_ms },
                false => Limit::flat(rate_bps),
            }
        })
    }
}
