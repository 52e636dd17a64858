//! Leaf qdiscs of the session classes: CAKE, fq_codel or pfifo.

use tracing::{info, warn};

/// Kernel memory per CAKE instance, excluding packets.
const CAKE_BYTES: u64 = 1 << 20;
/// Qdiscs per session: downstream and upstream.
const DIRECTIONS: u64 = 2;
/// Fraction of RAM (1/n) that all CAKE instances may use.
const MEMORY_PARTS: u64 = 4;
/// A full queue drains in this fraction (1/n) of a second. The queues of a node whose daemon has died go on sending, and
/// draw the virtual MAC back to it for that long.
const QUEUE_PARTS_OF_S: u64 = 4;
/// Range of a queue's length. The smallest holds TCP's initial window, and the largest is fq_codel's default.
const QUEUE_PACKETS: std::ops::RangeInclusive<u64> = 16..=10_240;
/// Longest pfifo queue, since it has no other way to limit delay: 100 ms at 12 Mbit/s.
const PFIFO_PACKETS_MAX: u64 = 100;
/// CAKE limits the memory of its packets instead. Most drivers use half a page or a page for each.
const PACKET_MEMORY_BYTES: u64 = 4096;
/// Size of a full Ethernet frame.
const FRAME_BITS: u64 = 1514 * 8;
/// CAKE's target delay in µs, unless the rate is so low that frames take longer.
const TARGET_US: u64 = 5_000;
/// CAKE derives its target as this fraction (1/n) of its `rtt` parameter.
const TARGETS_IN_RTT: u64 = 20;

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
        let packets = (rate_bps / QUEUE_PARTS_OF_S / FRAME_BITS)
            .clamp(*QUEUE_PACKETS.start(), *QUEUE_PACKETS.end());
        match self {
            // HTB does the shaping, since two shapers at one rate would interfere. CAKE thus does not know the
            // serialization delay, so it is passed through `rtt`.
            Self::Cake => {
                let rate_bps = rate_bps.max(1);
                let target_us = (2 * FRAME_BITS * 1_000_000 / rate_bps).max(TARGET_US);
                let rtt_ms = (target_us * TARGETS_IN_RTT / 1000).min(10_000);
                let bytes = packets * PACKET_MEMORY_BYTES;
                format!("cake unlimited diffserv4 rtt {rtt_ms}ms memlimit {bytes}b")
            }
            Self::FqCodel => format!("fq_codel limit {packets}"),
            Self::Pfifo => format!("pfifo limit {}", packets.min(PFIFO_PACKETS_MAX)),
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
    fn the_length_of_a_queue_and_the_rtt_of_cake_follow_the_rate() {
        let rows = [
            (Leaf::Cake, 1, "rtt 10000ms memlimit 65536b"),
            (Leaf::Cake, 1_000_000, "rtt 484ms memlimit 81920b"),
            (Leaf::Cake, 100_000_000, "rtt 100ms memlimit 8454144b"),
            (Leaf::Cake, u64::MAX, "rtt 100ms memlimit 41943040b"),
            (Leaf::FqCodel, 10_000_000, "limit 206"),
            (Leaf::Pfifo, 256_000, "limit 16"),
            (Leaf::Pfifo, 10_000_000, "limit 100"),
        ];
        for (leaf, rate_bps, want) in rows {
            let tc_args = leaf.tc_args(rate_bps);
            assert!(tc_args.ends_with(want), "{rate_bps}: {tc_args}");
        }
    }
}
