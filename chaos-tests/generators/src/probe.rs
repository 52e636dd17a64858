//! Sequence-numbered UDP probes, used to measure outages and loss.

use model::Tick;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// UDP port of the probe target.
pub const TARGET_PORT: u16 = 9000;
/// UDP port of a subscriber.
pub const SUBSCRIBER_PORT: u16 = 40000;
/// Sequence number that marks unsolicited or spoofed test packets.
pub const STRAY_SEQ: u64 = u64::MAX;
const MAGIC: u32 = 0x7461_6e64;
const BYTES: usize = 16;

/// A probe: session index and sequence number, counted per session and direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// Session index.
    pub session: u32,
    /// Counts up from 1.
    pub seq: u64,
}

impl Probe {
    /// The UDP payload.
    #[must_use]
    pub fn emit(self) -> [u8; BYTES] {
        let mut out = [0; BYTES];
        out[..4].copy_from_slice(&MAGIC.to_be_bytes());
        out[4..8].copy_from_slice(&self.session.to_be_bytes());
        out[8..].copy_from_slice(&self.seq.to_be_bytes());
        out
    }

    /// Reads a UDP payload; `None` when it is not a probe.
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let bytes: &[u8; BYTES] = payload.first_chunk()?;
        let word = |at: usize| {
            u32::from_be_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
        };
        if word(0) != MAGIC {
            return None;
        }
        Some(Self { session: word(4), seq: u64::from(word(8)) << 32 | u64::from(word(12)) })
    }
}

/// Arrival statistics of one session in one direction. One thread writes; any may read.
#[derive(Debug, Default)]
pub struct Track {
    last_ns: AtomicU64,
    silence_ns: AtomicU64,
    received: AtomicU64,
    highest: AtomicU64,
    missing: AtomicU64,
    missing_before: AtomicU64,
}

impl Track {
    /// Records the arrival of probe `seq`.
    pub fn arrived(&self, seq: u64, now: Tick) {
        let last = self.last_ns.swap(now.as_ns(), Ordering::Relaxed);
        if last != 0 {
            self.silence_ns.fetch_max(now.as_ns().saturating_sub(last), Ordering::Relaxed);
        }
        let received = self.received.fetch_add(1, Ordering::Relaxed) + 1;
        let highest = self.highest.fetch_max(seq, Ordering::Relaxed).max(seq);
        self.missing.store(highest.saturating_sub(received), Ordering::Relaxed);
    }

    /// Resets the outage and loss statistics. Keeps the last arrival time, so an outage that starts now is measured in
    /// full.
    pub fn arm(&self) {
        self.silence_ns.store(0, Ordering::Relaxed);
        self.missing_before.store(self.missing.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// Probes lost since [`Track::arm`]: missing sequence numbers below the highest received.
    #[must_use]
    pub fn lost(&self) -> u64 {
        let before = self.missing_before.load(Ordering::Relaxed);
        self.missing.load(Ordering::Relaxed).saturating_sub(before)
    }

    /// The longest outage since [`Track::arm`], including one in progress.
    #[must_use]
    pub fn silence(&self, now: Tick) -> Duration {
        let last = self.last_ns.load(Ordering::Relaxed);
        let lasting = now.as_ns().saturating_sub(last);
        Duration::from_nanos(self.silence_ns.load(Ordering::Relaxed).max(lasting))
    }

    /// Arrival time of the last probe.
    #[must_use]
    pub fn last(&self) -> Tick {
        Tick::from_ns(self.last_ns.load(Ordering::Relaxed))
    }

    /// Number of probes received.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }
}

/// Returns the nearest-rank percentile; `None` for an empty list.
fn nearest_rank<T: Copy>(sorted: &[T], percent: usize) -> Option<T> {
    let n = sorted.len();
    let rank = (n * percent).div_ceil(100).clamp(1, n.max(1));
    sorted.get(rank - 1).copied()
}

/// Outage and loss of one session in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gap {
    /// The longest time between two arrivals.
    pub silence: Duration,
    /// Probes that never arrived.
    pub lost: u64,
}

/// Probes lost by a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Losses {
    /// Median.
    pub p50: u64,
    /// Maximum.
    pub max: u64,
}

impl Losses {
    /// Computes the loss statistics of `gaps`.
    #[must_use]
    pub fn of(gaps: &[Gap]) -> Self {
        let mut lost: Vec<u64> = gaps.iter().map(|gap| gap.lost).collect();
        lost.sort_unstable();
        let at = |percent| nearest_rank(&lost, percent).unwrap_or(0);
        Self { p50: at(50), max: at(100) }
    }
}

/// Percentiles of a list of durations, in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, serde::Serialize)]
pub struct Percentiles {
    /// Median.
    pub p50: f64,
    /// 99th percentile.
    pub p99: f64,
    /// Maximum.
    pub max: f64,
}

impl Percentiles {
    /// Computes outage percentiles over all `lists`.
    #[must_use]
    pub fn of_gaps(lists: &[&[Gap]]) -> Self {
        let mut silences: Vec<Duration> =
            lists.iter().copied().flatten().map(|gap| gap.silence).collect();
        Self::of(&mut silences)
    }

    /// Sorts `values` and computes their percentiles; zero if empty.
    #[must_use]
    pub fn of(values: &mut [Duration]) -> Self {
        values.sort_unstable();
        let ms = |d: Duration| (d.as_secs_f64() * 10_000.0).round() / 10.0;
        let at = |percent| nearest_rank(values, percent).map_or(0.0, ms);
        Self { p50: at(50), p99: at(99), max: at(100) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_round_trips() {
        let probe = Probe { session: 7, seq: 1 << 40 | 3 };
        assert_eq!(Probe::parse(&probe.emit()), Some(probe));
        assert_eq!(Probe::parse(&[0; BYTES]), None);
        assert_eq!(Probe::parse(&probe.emit()[..15]), None);
    }

    #[test]
    fn an_ongoing_outage_counts() {
        let track = Track::default();
        track.arrived(1, Tick::from_ms(100));
        track.arrived(2, Tick::from_ms(110));
        assert_eq!(track.silence(Tick::from_ms(115)), Duration::from_millis(10));
        track.arm();
        assert_eq!(track.silence(Tick::from_ms(400)), Duration::from_millis(290));
        track.arrived(9, Tick::from_ms(500));
        assert_eq!(track.silence(Tick::from_ms(501)), Duration::from_millis(390));
    }

    #[test]
    fn missing_probes_count_as_lost_and_reordered_ones_do_not() {
        let track = Track::default();
        let hear = |seqs: &[u64]| seqs.iter().for_each(|seq| track.arrived(*seq, Tick::ZERO));
        hear(&[1, 2, 5]);
        assert_eq!(track.lost(), 2);
        track.arm();
        assert_eq!(track.lost(), 0, "earlier loss excluded");
        hear(&[6, 10, 8, 11]);
        assert_eq!(track.lost(), 2, "7 and 9");
        let gaps = [0, 2, 7].map(|lost| Gap { lost, ..Gap::default() });
        assert_eq!(Losses::of(&gaps), Losses { p50: 2, max: 7 });
        assert_eq!(Losses::of(&[]), Losses::default());
    }

    #[test]
    fn percentiles_are_nearest_rank() {
        let mut values: Vec<Duration> = (1..=200).rev().map(Duration::from_millis).collect();
        assert_eq!(
            Percentiles::of(&mut values),
            Percentiles { p50: 100.0, p99: 198.0, max: 200.0 }
        );
        assert_eq!(Percentiles::of(&mut []), Percentiles::default());
    }
}
