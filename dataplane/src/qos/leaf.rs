//! The queue below a session's class.

use tracing::{info, warn};

/// What CAKE takes of the kernel's memory for each queue, packets aside.
const CAKE_OCTETS: u64 = 1 << 20;
/// Queues of a session: down and up.
const WAYS: u64 = 2;
/// All of CAKE may take this part of the memory.
const MEMORY_PARTS: u64 = 4;
/// Packets in a queue of the plainest kind: 100 ms at 12 Mbit/s.
const PFIFO_PACKETS: u32 = 100;
/// A frame of full size.
const FRAME_BITS: u64 = 1514 * 8;
/// The delay that CAKE aims at, in µs, where frames are not longer.
const TARGET_US: u64 = 5_000;
/// CAKE aims at this part of the round trip that it is told.
const TARGETS_IN_RTT: u64 = 20;
/// Octets that may wait in CAKE. Without a limit of our own it would be 15 MB, however slow the session is.
const CAKE_QUEUE_OCTETS: std::ops::RangeInclusive<u64> = 4 << 20..=64 << 20;

/// A kind of queue; the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Leaf {
    /// Flows and hosts of the subscriber have equal parts, and short delays.
    Cake,
    /// The same for flows.
    FqCodel,
    /// One after the other.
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

    /// What `tc` is told of a queue below a class of that rate.
    pub(crate) fn words(self, rate_bps: u64) -> String {
        match self {
            // The class shapes: two shapers of one rate would hold each other up. So CAKE does not know how long a frame takes, and is told.
            Self::Cake => {
                let rate_bps = rate_bps.max(1);
                let target_us = (2 * FRAME_BITS * 1_000_000 / rate_bps).max(TARGET_US);
                let rtt_ms = (target_us * TARGETS_IN_RTT / 1000).min(10_000);
                let waiting = (rate_bps / 8).saturating_mul(2) / 5;
                let octets = waiting.clamp(*CAKE_QUEUE_OCTETS.start(), *CAKE_QUEUE_OCTETS.end());
                format!("cake unlimited diffserv4 rtt {rtt_ms}ms memlimit {octets}b")
            }
            Self::FqCodel => self.kind().to_owned(),
            Self::Pfifo => format!("pfifo limit {PFIFO_PACKETS}"),
        }
    }
}

/// The queues that sessions get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leaves {
    /// Of sessions up to this index.
    pub(crate) first: Leaf,
    pub(crate) first_max: u32,
    /// Of all others.
    pub(crate) others: Leaf,
}

impl Leaves {
    /// Chooses among what the kernel has.
    pub(crate) fn of(has: &[Leaf], memory_octets: u64) -> Self {
        let others = if has.contains(&Leaf::FqCodel) { Leaf::FqCodel } else { Leaf::Pfifo };
        if !has.contains(&Leaf::Cake) {
            return Self { first: others, first_max: u32::MAX, others };
        }
        let fit = memory_octets / MEMORY_PARTS / (WAYS * CAKE_OCTETS);
        Self { first: Leaf::Cake, first_max: u32::try_from(fit).unwrap_or(u32::MAX), others }
    }

    /// Says when sessions get another queue than the best of `wanted`.
    pub(crate) fn tell(self, wanted: &[Leaf]) {
        match wanted.first() {
            Some(best) if *best != self.first => warn!(
                event = "TANDEM-QUEUE-MISSING",
                wanted = best.kind(),
                used = self.first.kind(),
                "the kernel has no such queue; install the kernel package with its module, then restart bngd"
            ),
            Some(Leaf::Cake) => {
                info!(sessions = self.first_max, others = self.others.kind(), "queues are CAKE");
            }
            Some(Leaf::FqCodel | Leaf::Pfifo) | None => {}
        }
    }

    pub(crate) fn leaf(self, index: u32) -> Leaf {
        if index <= self.first_max { self.first } else { self.others }
    }
}

/// The memory of this machine.
pub(crate) fn memory_octets() -> u64 {
    nix::sys::sysinfo::sysinfo().map_or(0, |machine| machine.ram_total())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_get_the_best_queue_that_is_there_and_fits() {
        let gib = 1 << 30;
        let all = Leaves::of(&[Leaf::Cake, Leaf::FqCodel], 8 * gib);
        assert_eq!([1, 1024, 1025].map(|i| all.leaf(i)), [Leaf::Cake, Leaf::Cake, Leaf::FqCodel]);
        assert_eq!(Leaves::of(&[Leaf::FqCodel], gib).leaf(60_000), Leaf::FqCodel);
        assert_eq!(Leaves::of(&[], gib).leaf(1), Leaf::Pfifo);
    }

    #[test]
    fn cake_is_told_of_long_frames_and_bounded() {
        let rows = [
            (1, "rtt 10000ms memlimit 4194304b"),
            (1_000_000, "rtt 484ms memlimit 4194304b"),
            (100_000_000, "rtt 100ms memlimit 5000000b"),
            (u64::MAX, "rtt 100ms memlimit 67108864b"),
        ];
        for (rate_bps, want) in rows {
            let words = Leaf::Cake.words(rate_bps);
            assert!(words.ends_with(want), "{rate_bps}: {words}");
        }
    }
}
