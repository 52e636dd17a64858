//! Leaf qdiscs of the session classes: CAKE, fq_codel or pfifo.

use tracing::{info, warn};

/// Kernel memory per CAKE instance, excluding packets.
const CAKE_BYTES: u64 = 1 << 20;
/// Qdiscs per session: downstream and upstream.
const DIRECTIONS: u64 = 2;
/// Fraction of RAM (1/n) that all CAKE instances may use.
const MEMORY_PARTS: u64 = 4;
/// Length of a pfifo queue: 100 ms at 12 Mbit/s.
const PFIFO_PACKETS: u32 = 100;
/// Size of a full Ethernet frame.
const FRAME_BITS: u64 = 1514 * 8;
/// CAKE's target delay in µs, unless the rate is so low that frames take longer.
const TARGET_US: u64 = 5_000;
/// CAKE derives its target as this fraction (1/n) of its `rtt` parameter.
const TARGETS_IN_RTT: u64 = 20;
/// Range of CAKE's `memlimit`. Its default would be 15 MB however slow the session is.
const CAKE_QUEUE_BYTES: std::ops::RangeInclusive<u64> = 4 << 20..=64 << 20;

/// A leaf qdisc kind, best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Leaf {
    /// Low delay, with fairness between the subscriber's hosts and flows.
    Cake,
    /// Low delay, with fairness between flows.
    FqCodel,
    /// First in, first out.
    Pfifo,
}

impl Leaf {
    const ALL: [Self; 3] = [Self::Cake, Self::FqCodel, Self::Pfifo];

    /// The kernel's name for it.
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Self::Cake => "cake",
            Self::FqCodel => "fq_codel",
            Self::Pfifo => "pfifo",
        }
    }

    pub(crate) fn of_kind(kind: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|leaf| leaf.kind() == kind)
    }

    /// Returns the `tc` arguments for this qdisc under a class with the given rate.
    pub(crate) fn tc_args(self, rate_bps: u64) -> String {
        match self {
            // HTB does the shaping, since two shapers at one rate would interfere. CAKE thus does not know the
            // serialization delay, so it is passed through `rtt`.
            Self::Cake => {
                let rate_bps = rate_bps.max(1);
                let target_us = (2 * FRAME_BITS * 1_000_000 / rate_bps).max(TARGET_US);
                let rtt_ms = (target_us * TARGETS_IN_RTT / 1000).min(10_000);
                let waiting = (rate_bps / 8).saturating_mul(2) / 5;
                let bytes = waiting.clamp(*CAKE_QUEUE_BYTES.start(), *CAKE_QUEUE_BYTES.end());
                format!("cake unlimited diffserv4 rtt {rtt_ms}ms memlimit {bytes}b")
            }
            Self::FqCodel => self.kind().to_owned(),
            Self::Pfifo => format!("pfifo limit {PFIFO_PACKETS}"),
        }
    }
}

/// Assignment of leaf qdiscs to sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leaves {
    /// Leaf for session indexes up to `first_max`.
    pub(crate) first: Leaf,
    pub(crate) first_max: u32,
    /// Leaf for all other sessions.
    pub(crate) others: Leaf,
}

impl Leaves {
    /// Chooses among the qdiscs that the kernel supports.
    pub(crate) fn of(has: &[Leaf], memory_bytes: u64) -> Self {
        let others = if has.contains(&Leaf::FqCodel) { Leaf::FqCodel } else { Leaf::Pfifo };
        if !has.contains(&Leaf::Cake) {
            return Self { first: others, first_max: u32::MAX, others };
        }
        let fit = memory_bytes / MEMORY_PARTS / (DIRECTIONS * CAKE_BYTES);
        Self { first: Leaf::Cake, first_max: u32::try_from(fit).unwrap_or(u32::MAX), others }
    }

    /// Logs the choice, with a warning if the preferred qdisc is unavailable.
    pub(crate) fn log_choice(self, wanted: &[Leaf]) {
        match wanted.first() {
            Some(best) if *best != self.first => warn!(
                event = "TANDEM-QUEUE-MISSING",
                wanted = best.kind(),
                used = self.first.kind(),
                "the kernel lacks this qdisc; install the kernel package with its module, then restart bngd"
            ),
            Some(Leaf::Cake) => {
                info!(
                    sessions = self.first_max,
                    others = self.others.kind(),
                    "using CAKE as the leaf qdisc"
                );
            }
            Some(Leaf::FqCodel | Leaf::Pfifo) | None => {}
        }
    }

    pub(crate) fn leaf(self, index: u32) -> Leaf {
        if index <= self.first_max { self.first } else { self.others }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_get_the_best_available_qdisc_that_fits_in_memory() {
        let gib = 1 << 30;
        let all = Leaves::of(&[Leaf::Cake, Leaf::FqCodel], 8 * gib);
        assert_eq!([1, 1024, 1025].map(|i| all.leaf(i)), [Leaf::Cake, Leaf::Cake, Leaf::FqCodel]);
        assert_eq!(Leaves::of(&[Leaf::FqCodel], gib).leaf(60_000), Leaf::FqCodel);
        assert_eq!(Leaves::of(&[], gib).leaf(1), Leaf::Pfifo);
    }

    #[test]
    fn cake_rtt_and_memlimit_follow_the_rate() {
        let rows = [
            (1, "rtt 10000ms memlimit 4194304b"),
            (1_000_000, "rtt 484ms memlimit 4194304b"),
            (100_000_000, "rtt 100ms memlimit 5000000b"),
            (u64::MAX, "rtt 100ms memlimit 67108864b"),
        ];
        for (rate_bps, want) in rows {
            let tc_args = Leaf::Cake.tc_args(rate_bps);
            assert!(tc_args.ends_with(want), "{rate_bps}: {tc_args}");
        }
    }
}
