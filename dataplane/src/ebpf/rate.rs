//! `struct rate` of `bpf/common.h`: one direction of a session's plan.

use super::abi::RateValue;
use crate::config::SessionEntry;
use crate::shared_limits::LimitId;
use model::DownAndUp;

/// Policer burst size, as time at the full rate.
const POLICER_BURST_NS: u64 = 100_000_000;
/// Minimum burst size, so that TCP can send a window at low rates.
const POLICER_BURST_BYTES_MIN: u64 = 10 * 1514;
/// Bits of the rate and of the bucket's depth. Earlier releases pinned maps in which the other bits are zero.
const LOW_BITS: u32 = 48;
const LOW_MAX: u64 = (1 << LOW_BITS) - 1;
/// Significant bits of the guaranteed rate. Five more hold a shift.
const GUARANTEE_BITS: u32 = 11;

/// Returns how long the bucket may run ahead of the clock, in ns.
fn burst_ns(rate_bps: u64) -> u64 {
    match rate_bps {
        0 => 0,
        bps => POLICER_BURST_NS.max(POLICER_BURST_BYTES_MIN * 8 * 1_000_000_000 / bps),
    }
}

/// Returns the depths of a session's token buckets in ns.
pub(crate) fn bucket_depths_ns(entry: &SessionEntry) -> DownAndUp<u64> {
    entry.limits().map(|limit| burst_ns(limit.rate_bps) + limit.credit_ns())
}

/// Returns a rate as its significant bits, rounded up, and their shift.
fn packed_guarantee(bps: u64) -> u64 {
    for shift in 0..32_u64 {
        let significant = bps.div_ceil(1 << shift);
        if significant < 1 << GUARANTEE_BITS {
            return significant | shift << GUARANTEE_BITS;
        }
    }
    // The rate is too large for any shift, so it saturates.
    u16::MAX.into()
}

impl RateValue {
    /// Returns a session's rates.
    pub(super) fn of(entry: &SessionEntry) -> DownAndUp<Self> {
        let limit = u64::from(entry.limit.map_or(0, LimitId::number));
        let depths_ns = bucket_depths_ns(entry);
        DownAndUp::from_fn(|direction| Self {
            bps_and_limit: entry.rate.bps(direction).min(LOW_MAX) | limit << LOW_BITS,
            burst_and_guarantee: depths_ns[direction].min(LOW_MAX)
                | packed_guarantee(entry.guaranteed.bps(direction)) << LOW_BITS,
        })
    }

    pub(crate) fn bps(self) -> u64 {
        self.bps_and_limit & LOW_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_rate_still_passes_ten_packets_at_once() {
        assert_eq!(burst_ns(64_000) * 64_000 / 8 / 1_000_000_000, 15_140);
        assert_eq!(burst_ns(1_000_000_000), POLICER_BURST_NS);
    }

    #[test]
    fn a_guarantee_is_rounded_up_by_at_most_a_thousandth() {
        for bps in [0, 1, 2047, 2048, 4095, 64_000, 9_999_999, 400_000_000_000] {
            let packed = packed_guarantee(bps);
            let kept = (packed % (1 << GUARANTEE_BITS)) << (packed >> GUARANTEE_BITS);
            assert!(packed <= 0xffff && (bps..=bps + bps / 1000).contains(&kept), "{bps}: {kept}");
        }
        assert_eq!(packed_guarantee(u64::MAX), 0xffff);
    }
}
