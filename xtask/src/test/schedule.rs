//! Runs steps in the order and the pairs that their [`Load`] allows.

use super::record::Record;
use super::report::{Outcome, Report};
use super::site::Site;
use super::steps::{Load, Step};
use std::collections::VecDeque;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// A step that stalls of the host keep spoiling is given up after this many repeats.
const REPEATS_MAX: usize = 2;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// Steps that have not started. Several threads may take from one queue.
struct Queue(Mutex<VecDeque<Step>>);

impl Queue {
    fn of(steps: &[Step], load: Load) -> Self {
        Self(Mutex::new(steps.iter().filter(|step| step.load == load).copied().collect()))
    }

    fn next(&self) -> Option<Step> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).pop_front()
    }
}

pub(super) struct Schedule<'a> {
    pub(super) site: &'a Site,
    pub(super) report: &'a Report,
    pub(super) record: &'a Record,
    /// The time from the start of the run within which steps should end.
    pub(super) budget: Option<Duration>,
}

impl Schedule<'_> {
    /// Runs `steps`, and then repeats those that a stall of the host has spoiled. No other step is ever repeated.
    pub(super) fn run(&self, steps: &[Step], is_serial: bool) {
        std::thread::scope(|scope| {
            let (_running, ended) = mpsc::channel::<()>();
            scope.spawn(move || {
                while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    println!("{}", self.report.progress());
                }
            });
            if is_serial {
                self.one_by_one(steps);
            } else {
                self.side_by_side(steps);
            }
            for _ in 0..REPEATS_MAX {
                let mut spoiled = steps.to_vec();
                spoiled.retain(|step| self.report.outcome(step.name) == Some(Outcome::NotJudged));
                self.one_by_one(&spoiled);
            }
        });
    }

    pub(super) fn one_by_one(&self, steps: &[Step]) {
        for step in steps {
            self.run_step(step);
        }
    }

    fn side_by_side(&self, steps: &[Step]) {
        self.drain(&Queue::of(steps, Load::Alone));
        let paired = Queue::of(steps, Load::Paired);
        let idle = Queue::of(steps, Load::Idle);
        std::thread::scope(|scope| {
            scope.spawn(|| self.drain(&idle));
            self.drain(&Queue::of(steps, Load::Exclusive));
            scope.spawn(|| self.drain(&paired));
            self.drain(&paired);
            self.drain(&idle);
        });
    }

    fn drain(&self, queue: &Queue) {
        while let Some(step) = queue.next() {
            self.run_step(&step);
        }
    }

    fn run_step(&self, step: &Step) {
        let expected_end = self.report.elapsed() + step.expected();
        if self.budget.is_some_and(|budget| expected_end > budget) {
            return;
        }
        let attempt =
            self.report.run(step.name, step.expected(), |notes| step.run(self.site, notes));
        if let Err(error) = self.record.store(step, &attempt) {
            println!("cannot record the result of {}: {error:#}", step.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::{Done, Notes};
    use super::*;
    use anyhow::{Result, bail};

    /// A directory for the record, which outlasts the runs of a test.
    struct Machine(Site);

    impl Machine {
        fn new(test: &str) -> Self {
            let dir = std::env::temp_dir().join(format!("xtask-{test}-{}", std::process::id()));
            Self(Site::at(dir, 1).unwrap())
        }

        /// Returns the record of a checkout whose only file is a lock file with this digest.
        fn record(&self, lock_file: u64) -> Record {
            Record::of_files(self.0.dir.clone(), vec![("Cargo.lock".to_owned(), lock_file)])
        }

        /// Runs the steps without a valid pass, and returns the summary.
        fn run(&self, steps: &[Step], minutes: u64) -> (String, Report) {
            let record = self.record(1);
            let mut steps = steps.to_vec();
            steps.retain(|step| !record.has_valid_pass(step));
            let report = Report::start(steps.len());
            let budget = Some(Duration::from_secs(60 * minutes));
            Schedule { site: &self.0, report: &report, record: &record, budget }.run(&steps, false);
            (report.summary(), report)
        }
    }

    fn passes(_: &Site, _: &mut Notes) -> Result<Done> {
        Ok(Done::passed())
    }

    fn is_spoiled_once(site: &Site, _: &mut Notes) -> Result<Done> {
        match std::fs::create_dir(site.dir.join("attempted")) {
            Ok(()) => Ok(Done::NotJudged("stalled".into())),
            Err(_) => Ok(Done::passed()),
        }
    }

    #[test]
    fn only_a_spoiled_step_is_repeated_and_it_never_passes_unjudged() {
        let steps = [
            Load::Alone.step("once", 1, is_spoiled_once),
            Load::Paired.step("always", 1, |_, _| Ok(Done::NotJudged("stalled".into()))),
            Load::Exclusive.step("broken", 1, |_, _| bail!("wrong")),
        ];
        let machine = Machine::new("repeat");
        let (summary, report) = machine.run(&steps, 5);
        let attempts = |name| summary.matches(&format!(" s  {name}")).count();
        assert_eq!(["once", "always", "broken"].map(attempts), [2, 3, 1], "{summary}");
        assert_eq!(report.totals(), "1 passed, 2 failed, 0 skipped");
        let repeats = report.repeat_commands(false);
        assert_eq!(repeats, ["cargo xtask test broken", "cargo xtask test always"]);
        assert_eq!(steps.map(|step| machine.record(1).has_valid_pass(&step)), [true, false, false]);
    }

    #[test]
    fn a_run_continues_with_the_steps_that_did_not_fit_until_an_input_changes() {
        let steps = [Load::Paired.step("slow", 10, passes), Load::Idle.step("quick", 1, passes)];
        let machine = Machine::new("continue");
        let (first, _) = machine.run(&steps, 5);
        assert!(first.contains("quick") && !first.contains("slow"), "{first}");
        let (second, _) = machine.run(&steps, 15);
        assert!(second.contains("slow") && !second.contains("quick"), "{second}");
        assert_eq!(steps.map(|step| machine.record(1).has_valid_pass(&step)), [true, true]);
        assert_eq!(steps.map(|step| machine.record(2).has_valid_pass(&step)), [false, false]);
    }
}
