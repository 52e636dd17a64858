//! The 24-hour history of one line or place, in six bytes per five-minute step.

use model::{Direction, DownAndUp, UnixMs};
use serde::{Deserialize, Serialize};

/// Length of a step in seconds.
pub const STEP_S: u64 = 300;
/// Steps per day.
const STEPS: usize = 288;
/// Codes per doubling on the one-byte logarithmic scale. The error is at most 5 %, and the scale ends at 80 Gbit/s.
const PER_DOUBLING: f64 = 7.0;
/// Minimum length assumed for the current step, since counters arrive only every three seconds.
const ELAPSED_MIN_S: u64 = 15;

/// Download rate, upload rate, echo latency and echo loss. Zero means no data.
type Sample = [u8; 4];

/// The lowest and the highest round-trip time of a step. Zero means no data.
type Range = [u8; 2];

/// Returns the range that covers two others.
fn widen(one: Range, other: Range) -> Range {
    match (one, other) {
        ([0, _], range) | (range, [0, _]) => range,
        ([low, high], [other_low, other_high]) => [low.min(other_low), high.max(other_high)],
    }
}

/// Returns the position of a direction's rate in a [`Sample`].
fn rate_position(direction: Direction) -> usize {
    match direction {
        Direction::Down => 0,
        Direction::Up => 1,
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates at the end of the scale")]
fn pack(value: u64) -> u8 {
    if value == 0 { 0 } else { (1.0 + (value as f64).log2() * PER_DOUBLING).round() as u8 }
}

#[expect(clippy::cast_possible_truncation, reason = "the scale ends at 2^37")]
fn unpack(code: u8) -> Option<u64> {
    Some((f64::from(code.checked_sub(1)?) / PER_DOUBLING).exp2().round() as u64)
}

/// Exact sums for the current step.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    bytes: DownAndUp<u64>,
    answered: u64,
    answered_ms: u64,
    lost: u64,
}

/// Five minutes of a line's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// Start time, in seconds since the Unix epoch.
    pub at_s: u64,
    /// Mean download and upload rates in bit/s.
    pub bps: DownAndUp<u64>,
    /// Mean round-trip time of the answered echoes.
    pub echo_ms: Option<u64>,
    /// The lowest of those times, which is that of the line itself.
    pub lowest_ms: Option<u64>,
    /// The highest of those times.
    pub highest_ms: Option<u64>,
    /// Echo loss in percent; `None` if no echo was sent.
    pub lost_percent: Option<u8>,
}

/// A ring buffer of one day's samples.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(into = "WireDay", try_from = "WireDay")]
pub struct Day {
    /// The newest step, counted from the Unix epoch.
    step: u64,
    sums: Sums,
    samples: Box<[Sample; STEPS]>,
    ranges: Box<[Range; STEPS]>,
}

/// Wire format of a [`Day`]: the newest step, and the samples and ranges in hexadecimal. A day without
/// ranges omits them.
#[derive(Serialize, Deserialize)]
struct WireDay(
    u64,
    String,
    #[serde(default, skip_serializing_if = "Option::is_none")] Option<String>,
);

impl From<Day> for WireDay {
    fn from(day: Day) -> Self {
        let has_ranges = day.ranges.iter().any(|range| *range != Range::default());
        let ranges = if has_ranges { Some(hex::encode(day.ranges.as_flattened())) } else { None };
        Self(day.step, hex::encode(day.samples.as_flattened()), ranges)
    }
}

impl TryFrom<WireDay> for Day {
    type Error = hex::FromHexError;

    fn try_from(WireDay(step, samples, ranges): WireDay) -> Result<Self, Self::Error> {
        let mut day = Self { step, ..Self::default() };
        hex::decode_to_slice(samples, day.samples.as_flattened_mut())?;
        if let Some(ranges) = ranges {
            hex::decode_to_slice(ranges, day.ranges.as_flattened_mut())?;
        }
        Ok(day)
    }
}

impl Default for Day {
    fn default() -> Self {
        Self {
            step: 0,
            sums: Sums::default(),
            samples: Box::new([Sample::default(); STEPS]),
            ranges: Box::new([Range::default(); STEPS]),
        }
    }
}

fn step_of(now: UnixMs) -> u64 {
    now.as_secs() / STEP_S
}

fn slot(step: u64) -> usize {
    usize::try_from(step % STEPS as u64).unwrap_or_default()
}

/// Returns the steps of the 24 hours that end with `step`.
fn day_until(step: u64) -> std::ops::RangeInclusive<u64> {
    step.saturating_sub(STEPS as u64 - 1)..=step
}

impl Day {
    /// Makes `step` the newest and clears samples outside its day. Cluster time may have moved backwards.
    fn advance_to(&mut self, step: u64) {
        if step == self.step {
            return;
        }
        let before = day_until(self.step);
        for other in day_until(step).filter(|other| !before.contains(other)) {
            self.samples[slot(other)] = Sample::default();
            self.ranges[slot(other)] = Range::default();
        }
        self.step = step;
        self.sums = Sums::default();
    }

    /// Adds downloaded and uploaded bytes.
    pub fn add_traffic(&mut self, bytes: DownAndUp<u64>, now: UnixMs) {
        self.advance_to(step_of(now));
        let sample = &mut self.samples[slot(self.step)];
        self.sums.bytes = self.sums.bytes.saturating_add(bytes);
        for direction in [Direction::Down, Direction::Up] {
            let sum = self.sums.bytes[direction];
            let code = &mut sample[rate_position(direction)];
            // A merge may have stored a higher value for this step.
            *code = (*code).max(pack(sum.saturating_mul(8).div_ceil(STEP_S)));
        }
    }

    /// Adds an echo with its round-trip time, or `None` if it was lost.
    pub fn add_echo(&mut self, answered_ms: Option<u32>, now: UnixMs) {
        match answered_ms {
            Some(ms) => self.add_echoes(1, ms, 0, now),
            None => self.add_echoes(0, 0, 1, now),
        }
    }

    /// Adds some echoes that were answered after `rtt_ms`, and some that were lost.
    pub fn add_echoes(&mut self, answered: u64, rtt_ms: u32, lost: u64, now: UnixMs) {
        self.advance_to(step_of(now));
        let sums = &mut self.sums;
        sums.answered += answered;
        sums.answered_ms += answered * u64::from(rtt_ms.max(1));
        sums.lost += lost;
        let percent = (sums.lost * 100).div_ceil((sums.lost + sums.answered).max(1));
        let [_, _, time, loss] = &mut self.samples[slot(self.step)];
        *time = pack(sums.answered_ms.checked_div(sums.answered).unwrap_or(0));
        *loss = u8::try_from(percent + 1).unwrap_or(u8::MAX);
    }

    /// Takes a round-trip time into account for the lowest and the highest of its step.
    pub fn add_to_range(&mut self, rtt_ms: u32, now: UnixMs) {
        self.advance_to(step_of(now));
        let code = pack(rtt_ms.max(1).into());
        let range = &mut self.ranges[slot(self.step)];
        *range = widen(*range, [code, code]);
    }

    /// Merges a peer's history by taking the maximum, since a node that was down can only have less.
    pub fn merge(&mut self, mut other: Self, now: UnixMs) {
        self.advance_to(step_of(now));
        other.advance_to(self.step);
        let theirs = other.samples.as_flattened();
        for (mine, theirs) in self.samples.as_flattened_mut().iter_mut().zip(theirs) {
            *mine = (*mine).max(*theirs);
        }
        for (mine, theirs) in self.ranges.iter_mut().zip(other.ranges.iter()) {
            *mine = widen(*mine, *theirs);
        }
    }

    /// Returns whether there has been no activity for a day.
    pub fn is_expired(&self, now: UnixMs) -> bool {
        self.step < *day_until(step_of(now)).start()
    }

    /// Returns the steps with any activity, oldest first. The current step's rates cover the elapsed time.
    #[must_use]
    pub fn steps(mut self, now: UnixMs) -> Vec<Step> {
        self.advance_to(step_of(now));
        let mut steps = Vec::new();
        for step in day_until(self.step) {
            let sample = self.samples[slot(step)];
            if sample == Sample::default() {
                continue;
            }
            let [_, _, time, loss] = sample;
            let [lowest, highest] = self.ranges[slot(step)];
            let at_s = step * STEP_S;
            let elapsed_s = (now.as_secs() - at_s).clamp(ELAPSED_MIN_S, STEP_S);
            let codes = DownAndUp::from_fn(|direction| sample[rate_position(direction)]);
            let bps = codes.map(|code| unpack(code).unwrap_or(0) * STEP_S / elapsed_s);
            steps.push(Step {
                at_s,
                bps,
                echo_ms: unpack(time),
                lowest_ms: unpack(lowest),
                highest_ms: unpack(highest),
                lost_percent: loss.checked_sub(1),
            });
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the time `s` seconds into a step, counted from an arbitrary midnight.
    fn at(step: u64, s: u64) -> UnixMs {
        UnixMs((20_000 * 86_400 + step * STEP_S + s) * 1000)
    }

    fn step_numbers(day: &Day, now: UnixMs) -> Vec<u64> {
        let number = |step: Step| (step.at_s - at(0, 0).as_secs()) / STEP_S;
        day.clone().steps(now).into_iter().map(number).collect()
    }

    #[test]
    fn packing_error_is_at_most_five_percent() {
        for value in [1, 2, 3, 7, 19, 250, 64_000, 100_000_000, 10_000_000_000, 80_000_000_000] {
            let back = unpack(pack(value)).unwrap();
            assert!(back.abs_diff(value) * 19 <= value, "{value} became {back}");
        }
        assert_eq!((unpack(pack(0)), pack(u64::MAX)), (None, u8::MAX));
    }

    #[test]
    fn a_step_has_mean_rates_the_mean_time_of_echoes_and_their_loss() {
        let mut day = Day::default();
        day.add_traffic(DownAndUp { down: 19_200, up: 4_800 }, at(0, 10));
        day.add_traffic(DownAndUp { down: 19_200, up: 0 }, at(0, 299));
        for ms in [Some(6), Some(10), None, Some(8)] {
            day.add_echo(ms, at(0, 30));
        }
        day.add_traffic(DownAndUp { down: 3_840 * 5, up: 0 }, at(1, 20));
        day.add_echo(None, at(1, 21));
        let step = |n, bps, echo_ms, lost| Step {
            at_s: at(n, 0).as_secs(),
            bps,
            echo_ms,
            lowest_ms: None,
            highest_ms: None,
            lost_percent: Some(lost),
        };
        let whole = step(0, DownAndUp { down: 1024, up: 128 }, Some(8), 25);
        let running = step(1, DownAndUp { down: 5120, up: 0 }, None, 100);
        assert_eq!(day.steps(at(1, 30)), [whole, running]);
    }

    #[test]
    fn the_range_covers_the_times_of_all_nodes_and_is_sent_only_if_there_is_one() {
        let mut one = Day::default();
        one.add_echo(Some(8), at(0, 0));
        let former: (u64, String) = serde_json::from_value(serde_json::json!(one)).unwrap();
        let mut other: Day = serde_json::from_value(serde_json::json!(former)).unwrap();
        one.add_to_range(8, at(0, 0));
        other.add_to_range(4, at(0, 1));
        other.add_to_range(128, at(0, 2));
        one.merge(serde_json::from_value(serde_json::json!(other)).unwrap(), at(1, 0));
        let step = one.steps(at(1, 0))[0];
        assert_eq!([step.lowest_ms, step.echo_ms, step.highest_ms], [Some(4), Some(8), Some(128)]);
    }

    #[test]
    fn samples_outside_the_last_day_are_dropped() {
        let mut day = Day::default();
        for step in [0, 5, 287] {
            day.add_traffic(DownAndUp { down: 1, up: 1 }, at(step, 0));
        }
        assert_eq!(step_numbers(&day, at(287, 0)), [0, 5, 287]);
        assert_eq!(step_numbers(&day, at(288, 0)), [5, 287]);
        assert_eq!(step_numbers(&day, at(100, 0)), [0, 5], "the clock was set back");
        assert!(!day.is_expired(at(574, 0)) && day.is_expired(at(575, 0)));
        assert!(step_numbers(&day, at(575, 0)).is_empty());
    }

    #[test]
    fn merge_fills_the_gaps_of_each_node() {
        let (mut one, mut other) = (Day::default(), Day::default());
        one.add_traffic(DownAndUp { down: 38_400, up: 0 }, at(0, 0));
        one.add_traffic(DownAndUp { down: 100, up: 0 }, at(1, 0));
        other.add_traffic(DownAndUp { down: 38_400, up: 0 }, at(1, 0));
        other.add_traffic(DownAndUp { down: 38_400, up: 0 }, at(2, 0));
        let json = serde_json::to_string(&other).unwrap();
        one.merge(serde_json::from_str(&json).unwrap(), at(3, 0));
        let down: Vec<_> = one.steps(at(3, 0)).iter().map(|step| step.bps.down).collect();
        assert_eq!(down, [1024; 3]);
        assert!(serde_json::from_str::<Day>("[1, \"00\"]").is_err());
    }
}
