//! Tells a check that failed from one that a stall of the host has spoiled.
//!
//! Neither passes. But a spoiled check says nothing about the product, so the lab exits with [`EXIT_NOT_JUDGED`] and
//! `cargo xtask test` repeats it. The first failure of a run decides, because later ones may only be its consequences.

use super::stalls::{self, Stalls};
use anyhow::Result;
use dataplane::boottime_now;
use model::Tick;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The exit code of a lab that was not judged: `EX_TEMPFAIL` of sysexits.h.
pub const EXIT_NOT_JUDGED: u8 = 75;
/// A stall this long can expire a quorum lease or trigger an election.
const SPOILING_STALL: Duration = Duration::from_millis(100);
/// A check that ends this soon after the previous one has measured nothing itself, and judges the same measurement.
const SAME_MEASUREMENT: Duration = Duration::from_millis(20);

/// The checks of this process.
static RUN: Mutex<Run> = Mutex::new(Run::NEW);

/// The error of a check during which the host stalled for this long.
#[derive(Clone, Copy, Debug)]
pub struct Spoiled(pub Duration);

impl fmt::Display for Spoiled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "not judged, because the host stalled for {} ms", self.0.as_millis())
    }
}

/// The outcome of a check, or of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Nothing failed.
    Passed,
    /// It failed on an undisturbed host.
    Failed,
    /// It failed during a stall of the host.
    NotJudged,
}

impl Outcome {
    /// Classifies a result that [`end_check`] has returned.
    pub fn of<T>(result: &Result<T>) -> Self {
        match result {
            Ok(_) => Self::Passed,
            Err(error) if error.is::<Spoiled>() => Self::NotJudged,
            Err(_) => Self::Failed,
        }
    }
}

/// A sequence of checks, of which each begins when the previous one ends.
struct Run {
    measurement_began: Tick,
    last_check_ended: Tick,
    outcome: Outcome,
}

impl Run {
    const NEW: Self = Self {
        measurement_began: Tick::ZERO,
        last_check_ended: Tick::ZERO,
        outcome: Outcome::Passed,
    };

    fn end_check<T>(
        &mut self,
        result: Result<T>,
        now: Tick,
        longest_stall_since: impl FnOnce(Tick) -> Duration,
    ) -> Result<T> {
        if now.since(self.last_check_ended) > SAME_MEASUREMENT {
            self.measurement_began = self.last_check_ended;
        }
        self.last_check_ended = now;
        let result = spoil(result, longest_stall_since(self.measurement_began));
        if self.outcome == Outcome::Passed {
            self.outcome = Outcome::of(&result);
        }
        result
    }
}

fn run() -> MutexGuard<'static, Run> {
    RUN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Marks a failure as [`Spoiled`] if `stall` is long enough to have caused it.
fn spoil<T>(result: Result<T>, stall: Duration) -> Result<T> {
    if Outcome::of(&result) == Outcome::Failed && stall >= SPOILING_STALL {
        return result.map_err(|error| error.context(Spoiled(stall)));
    }
    result
}

/// Ends the current check, or a step between checks, and begins the next.
///
/// # Errors
/// The error of `result`, marked as [`Spoiled`] if the host stalled during the check.
pub fn end_check<T>(result: Result<T>) -> Result<T> {
    run().end_check(result, boottime_now(), stalls::longest_since)
}

/// Judges the result of a measurement that spans other checks, and that began with `stalls`.
///
/// # Errors
/// The error of `result`, marked as [`Spoiled`] if the host stalled during the measurement.
pub fn measured_during<T>(stalls: &Stalls, result: Result<T>) -> Result<T> {
    spoil(result, stalls.longest())
}

/// Fails the run for a fault that no stall excuses, such as two active nodes or a panic.
pub fn note_violation() {
    run().outcome = Outcome::Failed;
}

/// Returns the outcome of the first check that did not pass.
#[must_use]
pub fn of_run() -> Outcome {
    run().outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::anyhow;

    /// Returns the outcome of checks that end at these milliseconds and pass or not, with one stall that ends at 1,500.
    fn outcome(stall_ms: u64, checks: &[(u64, bool)]) -> Outcome {
        let at = |ms| Tick::ZERO + Duration::from_millis(ms);
        let mut run = Run::NEW;
        for &(end_ms, passes) in checks {
            let result = if passes { Ok(()) } else { Err(anyhow!("too late")) };
            let stall = |since| {
                let is_within = since < at(1500) && at(1500) <= at(end_ms);
                if is_within { Duration::from_millis(stall_ms) } else { Duration::ZERO }
            };
            let judged = run.end_check(result, at(end_ms), stall);
            assert_eq!(judged.is_ok(), passes, "a stall never changes whether a check passes");
        }
        run.outcome
    }

    #[test]
    fn only_a_long_stall_during_the_first_failed_check_spoils_a_run() {
        assert_eq!(outcome(100, &[(1000, true), (2000, true)]), Outcome::Passed);
        assert_eq!(outcome(100, &[(1000, true), (2000, false)]), Outcome::NotJudged);
        assert_eq!(outcome(99, &[(1000, true), (2000, false)]), Outcome::Failed);
        assert_eq!(outcome(100, &[(2000, true), (3000, false)]), Outcome::Failed);
        assert_eq!(outcome(100, &[(1000, false), (2000, false)]), Outcome::Failed);
        assert_eq!(outcome(100, &[(2000, false), (3000, false)]), Outcome::NotJudged);
    }

    #[test]
    fn checks_that_end_together_share_their_measurement() {
        assert_eq!(outcome(100, &[(1000, true), (2000, true), (2001, false)]), Outcome::NotJudged);
    }
}
