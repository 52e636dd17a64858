//! The results of this node's health checks. The problems are part of its status, so every member can report them.
//!
//! A check that samples something has a *hold-down*: its problem shows only once every sample for that long has found
//! it. A server's restart or one lost packet therefore raises no warning.

use crate::clock;
use model::Tick;
use status::problem::{CheckResult, Problem};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The latest results of one check.
#[derive(Debug, Default)]
struct Sample {
    taken_at: Tick,
    results: Vec<CheckResult>,
    /// When the hold-down of each problem ends, by its cause.
    held_until: BTreeMap<String, Tick>,
}

impl Sample {
    /// Returns the sample that follows this one.
    fn next(&self, results: Vec<CheckResult>, hold_down: Duration, now: Tick) -> Self {
        let mut held_until = BTreeMap::new();
        for result in &results {
            let CheckResult::Bad(problem) = result else { continue };
            let mut until = now + hold_down;
            if let Some(earlier) = self.held_until.get(&problem.cause) {
                until = until.min(*earlier);
            }
            held_until.insert(problem.cause.clone(), until);
        }
        Self { taken_at: now, results, held_until }
    }

    /// Returns the problems that were still there after their hold-down.
    fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for result in &self.results {
            if let CheckResult::Bad(problem) = result
                && self.held_until[&problem.cause] <= self.taken_at
            {
                problems.push(problem.clone());
            }
        }
        problems
    }
}

#[derive(Debug, Default)]
struct Found {
    by_source: BTreeMap<&'static str, Sample>,
    in_cluster: Option<Vec<Problem>>,
}

/// The results of the health checks. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Health(Arc<Mutex<Found>>);

impl Health {
    fn found(&self) -> MutexGuard<'_, Found> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the results of the check `source`, and returns whether it had found a problem before.
    pub fn record(
        &self,
        source: &'static str,
        hold_down: Duration,
        results: impl IntoIterator<Item = CheckResult>,
    ) -> bool {
        let results = results.into_iter().collect();
        let mut found = self.found();
        let sample = found.by_source.entry(source).or_default();
        let had_problem = !sample.held_until.is_empty();
        *sample = sample.next(results, hold_down, clock::now());
        had_problem
    }

    /// Like [`Self::record`], for problems that are certain and need no hold-down, such as a failed write.
    pub fn report(
        &self,
        source: &'static str,
        problems: impl IntoIterator<Item = Problem>,
    ) -> bool {
        self.record(source, Duration::ZERO, problems.into_iter().map(CheckResult::Bad))
    }

    /// Returns whether `source` has found a problem, even one that is still held down.
    #[must_use]
    pub fn has(&self, source: &str) -> bool {
        self.found().by_source.get(source).is_some_and(|sample| !sample.held_until.is_empty())
    }

    /// Returns the problems that `source` has reported.
    #[must_use]
    pub fn problems_of(&self, source: &str) -> Vec<Problem> {
        self.found().by_source.get(source).map(Sample::problems).unwrap_or_default()
    }

    /// Returns this node's problems.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        self.found().by_source.values().flat_map(Sample::problems).collect()
    }

    /// Returns the latest results of all checks, whatever their hold-down.
    #[must_use]
    pub fn results(&self) -> Vec<CheckResult> {
        self.found().by_source.values().flat_map(|sample| sample.results.clone()).collect()
    }

    /// Records the problems of the whole cluster, for readers that cannot wait for the other nodes.
    pub fn set_cluster_problems(&self, problems: Vec<Problem>) {
        self.found().in_cluster = Some(problems);
    }

    /// Returns the problems of the whole cluster as of the last check; `None` before the first.
    #[must_use]
    pub fn cluster_problems(&self) -> Option<Vec<Problem>> {
        self.found().in_cluster.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use status::problem::HealthCheck;

    #[test]
    fn a_problem_shows_once_every_sample_has_found_it_for_the_hold_down() {
        let bad = || CheckResult::Bad(HealthCheck::Radius.warning("No answer", "Check it."));
        let unknown = || CheckResult::Unknown("not tested".to_owned());
        // time in s, result, hold-down in s, whether the problem shows
        let rows = [
            (0, bad(), 30, false),
            (20, bad(), 30, false),
            (25, unknown(), 30, false),
            (40, bad(), 30, false),
            (70, bad(), 30, true),
            (71, CheckResult::Good("it answers".to_owned()), 30, false),
            (80, bad(), 30, false),
            // `doctor` has no hold-down, and the next sample does not hide what it has found.
            (81, bad(), 0, true),
            (82, bad(), 30, true),
        ];
        let mut sample = Sample::default();
        for (at, result, hold_down, shows) in rows {
            let hold_down = Duration::from_secs(hold_down);
            sample = sample.next(vec![result], hold_down, Tick::from_ms(at * 1000));
            assert_eq!(!sample.problems().is_empty(), shows, "at {at} s");
        }
    }
}
