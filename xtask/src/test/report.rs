//! Step results and the summary of a test run.

use crate::host;
use anyhow::Result;
use std::collections::VecDeque;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Result of a step that did not fail.
pub(crate) enum Done {
    /// The step passed. The text, if any, summarizes its measurements.
    Passed(String),
    /// The step could not run, for this reason.
    Skipped(String),
}

/// A named part of the test run.
#[derive(Clone, Copy)]
pub(crate) struct Step {
    pub(crate) name: &'static str,
    work: fn(&mut Notes) -> Result<Done>,
}

impl Step {
    pub(crate) const fn new(name: &'static str, work: fn(&mut Notes) -> Result<Done>) -> Self {
        Self { name, work }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Passed,
    Failed,
    /// It failed while the hypervisor withheld the CPUs. A later record has the second attempt.
    Repeated,
    Skipped,
}

struct Record {
    name: &'static str,
    outcome: Outcome,
    duration: Duration,
    /// The machine's steal time during the step.
    stolen: Duration,
    text: String,
    notes: Notes,
}

/// Steal time during a step that can explain a missed deadline.
const DISTURBED: Duration = Duration::from_secs(1);
/// Number of trailing output lines quoted for a failed step.
const LAST_LINES: usize = 24;
/// Maximum length of a quoted line, in characters. Some lines contain the state of a whole cluster.
const QUOTED_MAX: usize = 300;

/// The parts of a step's output that the summary needs.
#[derive(Default)]
pub(crate) struct Notes {
    step: &'static str,
    /// Whether this is the step's second attempt.
    pub(crate) is_repeated: bool,
    /// Reasons for skipped tests within the step, from lines that start with `SKIPPED:`.
    skipped: Vec<String>,
    last: VecDeque<String>,
}

impl Notes {
    /// Records a line and prints it after the step's name, because steps run in parallel.
    pub(crate) fn print(&mut self, line: &str) {
        println!("[{}] {line}", self.step);
        self.line(line);
    }

    /// Records a line of output without printing it.
    pub(crate) fn line(&mut self, line: &str) {
        if let Some(reason) = skipped(line) {
            self.skipped.push(reason.to_owned());
        }
        if self.last.len() == LAST_LINES {
            self.last.pop_front();
        }
        self.last.push_back(line.chars().take(QUOTED_MAX).collect());
    }
}

/// Extracts the reason from `SKIPPED: reason`, which may follow libtest's `test name ... ` prefix.
fn skipped(line: &str) -> Option<&str> {
    const MARK: &str = "SKIPPED:";
    let line = line.trim();
    let rest = match line.split_once(" ... ") {
        Some((head, tail)) if head.starts_with("test ") => tail,
        Some(_) | None => line,
    };
    rest.strip_prefix(MARK).map(str::trim)
}

/// Returns the time for which the hypervisor has kept the CPUs waiting since boot.
fn steal_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/stat").unwrap_or_default();
    let ticks = stat.split_whitespace().nth(8).and_then(|ticks| ticks.parse::<u64>().ok());
    Duration::from_millis(10 * ticks.unwrap_or(0))
}

/// The results of the steps that have finished, shared by the threads that run them.
pub(crate) struct Report {
    started: Instant,
    records: Mutex<Vec<Record>>,
}

impl Report {
    /// Starts the clock of the whole run.
    pub(crate) fn start() -> Self {
        Self { started: host::now(), records: Mutex::default() }
    }

    /// Runs a step and returns whether it passed.
    pub(crate) fn run(&self, Step { name, work }: Step) -> bool {
        println!("\n==== {name}");
        let (started, stolen_before) = (host::now(), steal_time());
        let is_repeated = self.records().iter().any(|record| record.name == name);
        let mut notes = Notes { step: name, is_repeated, ..Notes::default() };
        let (outcome, text) = match work(&mut notes) {
            Ok(Done::Passed(text)) => (Outcome::Passed, text),
            Ok(Done::Skipped(reason)) => (Outcome::Skipped, reason),
            Err(error) => (Outcome::Failed, format!("{error:#}")),
        };
        let stolen = steal_time().saturating_sub(stolen_before);
        let record = Record { name, outcome, duration: started.elapsed(), stolen, text, notes };
        println!("---- {record}");
        self.records().push(record);
        outcome == Outcome::Passed
    }

    /// Runs steps one after the other.
    pub(crate) fn run_all(&self, steps: &[Step]) {
        for step in steps {
            self.run(*step);
        }
    }

    /// Runs those of `steps` once more that failed while the hypervisor withheld the CPUs. The summary shows both
    /// attempts, and the second counts.
    pub(crate) fn repeat_disturbed(&self, steps: &[Step]) {
        for step in steps {
            let mut records = self.records();
            let Some(record) = records.iter_mut().find(|record| record.name == step.name) else {
                continue;
            };
            if record.outcome == Outcome::Failed && record.stolen >= DISTURBED {
                record.outcome = Outcome::Repeated;
                record.text =
                    format!("with {} s of steal time, {}", record.stolen.as_secs(), record.text);
                drop(records);
                self.run(*step);
            }
        }
    }

    /// Records a step that cannot run.
    pub(crate) fn skip(&self, name: &'static str, reason: &str) {
        let (text, notes) = (reason.to_owned(), Notes::default());
        self.records().push(Record {
            name,
            outcome: Outcome::Skipped,
            duration: Duration::ZERO,
            stolen: Duration::ZERO,
            text,
            notes,
        });
    }

    /// The number of failed steps.
    pub(crate) fn failed(&self) -> usize {
        count(&self.records(), Outcome::Failed)
    }

    fn records(&self) -> MutexGuard<'_, Vec<Record>> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn count(records: &[Record], outcome: Outcome) -> usize {
    records.iter().filter(|record| record.outcome == outcome).count()
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = match self.outcome {
            Outcome::Passed => "passed",
            Outcome::Failed => "FAILED",
            Outcome::Repeated => "REPEATED",
            Outcome::Skipped => "SKIPPED",
        };
        write!(f, "{outcome:<8} {:>7.1} s  {}", self.duration.as_secs_f64(), self.name)?;
        self.text.lines().next().map_or(Ok(()), |line| write!(f, ": {line}"))
    }
}

impl fmt::Display for Report {
    /// Prints the step table, the skipped tests, the last output of each failed step and the totals, so that the end of
    /// a long log is enough to diagnose a failure. A step with skipped tests still passes, but each such test counts as
    /// skipped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n==== summary")?;
        let records = self.records();
        for record in records.iter() {
            writeln!(f, "{record}")?;
        }
        writeln!(
            f,
            "all      {:>7.1} s  of wall-clock time",
            self.started.elapsed().as_secs_f64()
        )?;
        let mut skipped = count(&records, Outcome::Skipped);
        for Record { name, notes, .. } in records.iter() {
            for reason in &notes.skipped {
                writeln!(f, "SKIPPED: {name}: {reason}")?;
                skipped += 1;
            }
        }
        for record in records.iter().filter(|record| record.outcome == Outcome::Failed) {
            writeln!(f, "FAILED: {}: {}", record.name, record.text)?;
            for line in &record.notes.last {
                writeln!(f, "    {line}")?;
            }
        }
        let (passed, failed) = (count(&records, Outcome::Passed), count(&records, Outcome::Failed));
        write!(f, "{passed} passed, {failed} failed, {skipped} skipped")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::{bail, ensure};

    #[test]
    fn skip_marker_is_found_with_and_without_libtest_prefix() {
        let rows = [
            ("SKIPPED: no BPF here", Some("no BPF here")),
            ("  SKIPPED: no BPF here ", Some("no BPF here")),
            ("test fence ... SKIPPED: no BPF here", Some("no BPF here")),
            ("nothing was SKIPPED: at all", None),
            ("test fence ... ok", None),
        ];
        for (line, want) in rows {
            assert_eq!(skipped(line), want, "{line:?}");
        }
    }

    #[test]
    fn only_a_step_that_failed_with_steal_time_is_repeated() {
        let flaky = |notes: &mut Notes| {
            ensure!(notes.is_repeated, "too late");
            Ok(Done::Passed(String::new()))
        };
        let steps = [
            Step::new("disturbed", flaky),
            Step::new("undisturbed", flaky),
            Step::new("broken", |_| bail!("wrong")),
        ];
        let report = Report::start();
        report.run_all(&steps);
        for (record, stolen_s) in report.records().iter_mut().zip([3, 0, 3]) {
            record.stolen = Duration::from_secs(stolen_s);
        }
        report.repeat_disturbed(&steps);
        let text = report.to_string();
        assert!(text.contains("disturbed: with 3 s of steal time, too late"), "{text}");
        assert!(text.contains("FAILED: undisturbed") && text.contains("FAILED: broken"), "{text}");
        assert_eq!(text.lines().last(), Some("1 passed, 2 failed, 0 skipped"));
    }

    #[test]
    fn last_line_counts_steps_and_skipped_tests() {
        let report = Report::start();
        assert!(report.run(Step::new("a", |_| Ok(Done::Passed(String::new())))));
        assert!(report.run(Step::new("b", |notes| {
            notes.line("SKIPPED: no root");
            Ok(Done::Passed("kept 2/2".into()))
        })));
        assert!(!report.run(Step::new("c", |_| Ok(Done::Skipped("not installed".into())))));
        assert!(!report.run(Step::new("d", |notes| {
            (0..=LAST_LINES).for_each(|i| notes.line(&format!("line {i}")));
            bail!("broken")
        })));
        let text = report.to_string();
        assert!(text.contains("FAILED: d: broken\n    line 1\n"), "{text}");
        assert!(text.contains("SKIPPED: b: no root"), "{text}");
        assert_eq!(text.lines().last(), Some("2 passed, 1 failed, 2 skipped"));
    }
}
