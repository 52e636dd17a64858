//! The last 24 hours of one line, in four octets for each five minutes.

use model::UnixMs;
use serde::{Deserialize, Serialize};

/// Seconds that one sample stands for.
pub const STEP_S: u64 = 300;
/// Samples of a day.
const STEPS: usize = 288;
/// Values of an octet for each doubling of what it stands for: it is off by 5 % at most, and ends at 80 Gbit/s.
const PER_DOUBLING: f64 = 7.0;
/// Seconds that the running step counts at least: counters come every three.
const BEGUN_S: u64 = 15;

/// Rate down, rate up, time of echoes, and their loss. Zero says that nothing is known.
type Sample = [u8; 4];

#[expect(clippy::cast_possible_truncation, reason = "the cast stops at the end of the scale")]
fn packed(value: u64) -> u8 {
    if value == 0 { 0 } else { (1.0 + (value as f64).log2() * PER_DOUBLING).round() as u8 }
}

#[expect(clippy::cast_possible_truncation, reason = "the scale ends at 2^37")]
fn unpacked(code: u8) -> Option<u64> {
    Some((f64::from(code.checked_sub(1)?) / PER_DOUBLING).exp2().round() as u64)
}

/// What has happened within the newest step.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    octets: [u64; 2],
    answered: u64,
    answered_ms: u64,
    lost: u64,
}

/// Five minutes of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// When they begin, in seconds since 1970.
    pub at_s: u64,
    /// Mean bits per second, down and up.
    pub bps: [u64; 2],
    /// Mean time of the echoes that were answered.
    pub echo_ms: Option<u64>,
    /// Of a hundred echoes so many were not; `None` when none was sent.
    pub lost_percent: Option<u8>,
}

/// The samples, in a ring.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(into = "Told", try_from = "Told")]
pub struct Day {
    /// The newest step, counted from 1970.
    step: u64,
    sums: Sums,
    samples: Box<[Sample; STEPS]>,
}

/// A day between nodes: its newest step, and the ring in hexadecimal digits.
#[derive(Serialize, Deserialize)]
struct Told(u64, String);

impl From<Day> for Told {
    fn from(day: Day) -> Self {
        Self(day.step, hex::encode(day.samples.as_flattened()))
    }
}

impl TryFrom<Told> for Day {
    type Error = hex::FromHexError;

    fn try_from(Told(step, digits): Told) -> Result<Self, Self::Error> {
        let mut day = Self { step, ..Self::default() };
        hex::decode_to_slice(digits, day.samples.as_flattened_mut())?;
        Ok(day)
    }
}

impl Default for Day {
    fn default() -> Self {
        Self { step: 0, sums: Sums::default(), samples: Box::new([[0; 4]; STEPS]) }
    }
}

fn step_of(now: UnixMs) -> u64 {
    now.as_secs() / STEP_S
}

fn place(step: u64) -> usize {
    usize::try_from(step % STEPS as u64).unwrap_or_default()
}

/// The steps of the 24 hours that end with this one.
fn day_until(step: u64) -> std::ops::RangeInclusive<u64> {
    step.saturating_sub(STEPS as u64 - 1)..=step
}

impl Day {
    /// Makes `step` the newest one, and forgets what is not within the day before it. The cluster's clock may have been set back.
    fn go_to(&mut self, step: u64) {
        if step == self.step {
            return;
        }
        let before = day_until(self.step);
        for other in day_until(step).filter(|other| !before.contains(other)) {
            self.samples[place(other)] = Sample::default();
        }
        (self.step, self.sums) = (step, Sums::default());
    }

    /// Adds octets, down and up.
    pub(super) fn carried(&mut self, octets: [u64; 2], now: UnixMs) {
        self.go_to(step_of(now));
        let sample = &mut self.samples[place(self.step)];
        for ((sum, more), code) in self.sums.octets.iter_mut().zip(octets).zip(sample) {
            *sum = sum.saturating_add(more);
            // Another node may have told more of this step.
            *code = (*code).max(packed(sum.saturating_mul(8).div_ceil(STEP_S)));
        }
    }

    /// Adds an echo that was answered after so many milliseconds, or not at all.
    pub(super) fn echoed(&mut self, answered_ms: Option<u32>, now: UnixMs) {
        self.go_to(step_of(now));
        let sums = &mut self.sums;
        match answered_ms {
            Some(ms) => {
                sums.answered += 1;
                sums.answered_ms += u64::from(ms.max(1));
            }
            None => sums.lost += 1,
        }
        let percent = (sums.lost * 100).div_ceil(sums.lost + sums.answered);
        let [_, _, time, loss] = &mut self.samples[place(self.step)];
        *time = packed(sums.answered_ms.checked_div(sums.answered).unwrap_or(0));
        *loss = u8::try_from(percent + 1).unwrap_or(u8::MAX);
    }

    /// Takes in what another node knows. A node that was away knows less, never more.
    pub fn merge(&mut self, mut other: Self, now: UnixMs) {
        self.go_to(step_of(now));
        other.go_to(self.step);
        let theirs = other.samples.as_flattened();
        for (mine, theirs) in self.samples.as_flattened_mut().iter_mut().zip(theirs) {
            *mine = (*mine).max(*theirs);
        }
    }

    /// Whether nothing has happened for a day.
    pub(super) fn is_over(&self, now: UnixMs) -> bool {
        self.step < *day_until(step_of(now)).start()
    }

    /// The steps in which anything has happened, oldest first. Rates of the running one are those so far.
    #[must_use]
    pub fn steps(mut self, now: UnixMs) -> Vec<Step> {
        self.go_to(step_of(now));
        let read = |step: u64| {
            let sample = self.samples[place(step)];
            let [down, up, time, loss] = sample;
            let at_s = step * STEP_S;
            let lasted_s = (now.as_secs() - at_s).clamp(BEGUN_S, STEP_S);
            let bps = [down, up].map(|code| unpacked(code).unwrap_or(0) * STEP_S / lasted_s);
            let (echo_ms, lost_percent) = (unpacked(time), loss.checked_sub(1));
            (sample != Sample::default()).then_some(Step { at_s, bps, echo_ms, lost_percent })
        };
        day_until(self.step).filter_map(read).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A second within the step of this number, counted from some midnight.
    fn at(step: u64, s: u64) -> UnixMs {
        UnixMs((20_000 * 86_400 + step * STEP_S + s) * 1000)
    }

    fn begins(day: &Day, now: UnixMs) -> Vec<u64> {
        let number = |step: Step| (step.at_s - at(0, 0).as_secs()) / STEP_S;
        day.clone().steps(now).into_iter().map(number).collect()
    }

    #[test]
    fn an_octet_is_off_by_a_twentieth_at_most() {
        for value in [1, 2, 3, 7, 19, 250, 64_000, 100_000_000, 10_000_000_000, 80_000_000_000] {
            let back = unpacked(packed(value)).unwrap();
            assert!(back.abs_diff(value) * 19 <= value, "{value} became {back}");
        }
        assert_eq!((unpacked(packed(0)), packed(u64::MAX)), (None, u8::MAX));
    }

    #[test]
    fn a_step_has_mean_rates_the_mean_time_of_echoes_and_their_loss() {
        let mut day = Day::default();
        day.carried([19_200, 4_800], at(0, 10));
        day.carried([19_200, 0], at(0, 299));
        for ms in [Some(6), Some(10), None, Some(8)] {
            day.echoed(ms, at(0, 30));
        }
        day.carried([3_840 * 5, 0], at(1, 20));
        day.echoed(None, at(1, 21));
        let step = |n, bps, echo_ms, lost| Step {
            at_s: at(n, 0).as_secs(),
            bps,
            echo_ms,
            lost_percent: Some(lost),
        };
        let (whole, running) = (step(0, [1024, 128], Some(8), 25), step(1, [5120, 0], None, 100));
        assert_eq!(day.steps(at(1, 30)), [whole, running]);
    }

    #[test]
    fn what_is_older_than_a_day_or_later_than_now_is_forgotten() {
        let mut day = Day::default();
        for step in [0, 5, 287] {
            day.carried([1, 1], at(step, 0));
        }
        assert_eq!(begins(&day, at(287, 0)), [0, 5, 287]);
        assert_eq!(begins(&day, at(288, 0)), [5, 287]);
        assert_eq!(begins(&day, at(100, 0)), [0, 5], "the clock was set back");
        assert!(!day.is_over(at(574, 0)) && day.is_over(at(575, 0)));
        assert!(begins(&day, at(575, 0)).is_empty());
    }

    #[test]
    fn nodes_that_were_away_in_turns_know_all_together() {
        let (mut one, mut other) = (Day::default(), Day::default());
        one.carried([38_400, 0], at(0, 0));
        one.carried([100, 0], at(1, 0));
        other.carried([38_400, 0], at(1, 0));
        other.carried([38_400, 0], at(2, 0));
        let told = serde_json::to_string(&other).unwrap();
        one.merge(serde_json::from_str(&told).unwrap(), at(3, 0));
        let down: Vec<_> = one.steps(at(3, 0)).iter().map(|step| step.bps[0]).collect();
        assert_eq!(down, [1024; 3]);
        assert!(serde_json::from_str::<Day>("[1, \"00\"]").is_err());
    }
}
