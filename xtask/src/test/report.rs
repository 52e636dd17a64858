//! Step results, the progress and the summary of a test run.

use crate::host;
use anyhow::Result;
use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Write as _};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Number of trailing output lines quoted for a failed step.
const LAST_LINES: usize = 24;
/// Maximum length of a quoted line, in characters. Some lines contain the state of a whole cluster.
const QUOTED_MAX: usize = 300;

/// Result of a step that did not fail.
pub(super) enum Done {
    /// The step passed. The text, if any, summarizes its measurements.
    Passed(String),
    /// The lab saw a stall of the host during the check that this describes, and the check failed.
    NotJudged(String),
    /// The step could not run, for this reason.
    Skipped(String),
}

impl Done {
    pub(super) fn passed() -> Self {
        Self::Passed(String::new())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    Failed,
    NotJudged,
    Skipped,
}

impl Outcome {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "FAILED",
            Self::NotJudged => "NOT JUDGED",
            Self::Skipped => "SKIPPED",
        }
    }

    fn fails_the_run(self) -> bool {
        matches!(self, Self::Failed | Self::NotJudged)
    }
}

/// One run of a step.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) outcome: Outcome,
    pub(super) duration: Duration,
    pub(super) text: String,
    notes: Notes,
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.duration.as_secs_f64();
        write!(f, "{:<10} {seconds:>7.1} s  {}", self.outcome.name(), self.notes.step)?;
        match self.text.lines().next() {
            Some(line) => write!(f, ": {}", quoted(line)),
            None => Ok(()),
        }
    }
}

fn quoted(line: &str) -> String {
    line.chars().take(QUOTED_MAX).collect()
}

/// The parts of a step's output that the summary needs.
#[derive(Clone, Default)]
pub(super) struct Notes {
    step: &'static str,
    /// Reasons for skipped tests within the step, from lines that start with `SKIPPED:`.
    skipped: Vec<String>,
    last: VecDeque<String>,
    /// Commands that repeat what failed, if that is not the whole step.
    repeats: Vec<String>,
}

impl Notes {
    pub(super) fn of(step: &'static str) -> Self {
        Self { step, ..Self::default() }
    }

    /// Records a line and prints it after the step's name, because steps run in parallel.
    pub(super) fn print(&mut self, line: &str) {
        println!("[{}] {line}", self.step);
        self.count_skip(line);
        self.line(line);
    }

    /// Keeps a line for the summary of a failure.
    pub(super) fn line(&mut self, line: &str) {
        if self.last.len() == LAST_LINES {
            self.last.pop_front();
        }
        self.last.push_back(quoted(line));
    }

    /// Records a skipped test, if the line reports one.
    pub(super) fn count_skip(&mut self, line: &str) {
        if let Some(reason) = skipped(line) {
            self.skipped.push(reason.to_owned());
        }
    }

    pub(super) fn skipped(&self) -> &[String] {
        &self.skipped
    }

    /// Forgets the skips whose reason begins with `prefix`, because the step runs those tests in another way. Returns
    /// whether there was one.
    pub(super) fn withdraw_skip(&mut self, prefix: &str) -> bool {
        let count = self.skipped.len();
        self.skipped.retain(|reason| !reason.starts_with(prefix));
        self.skipped.len() < count
    }

    pub(super) fn repeat_with(&mut self, command: String) {
        self.repeats.push(command);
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

/// The results of a run, shared by the threads that run its steps.
pub(super) struct Report {
    started: Instant,
    /// The number of selected steps.
    steps: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    attempts: Vec<Attempt>,
    /// The start of each step's latest attempt.
    begun: BTreeMap<&'static str, Instant>,
    running: Vec<&'static str>,
    build: Option<Duration>,
}

impl State {
    /// Returns the last attempt of each step, which is the one that counts.
    fn results(&self) -> Vec<&Attempt> {
        let mut results: Vec<&Attempt> = Vec::new();
        for attempt in &self.attempts {
            results.retain(|earlier| earlier.notes.step != attempt.notes.step);
            results.push(attempt);
        }
        results
    }
}

impl Report {
    /// Starts the clock of a run with this many steps.
    pub(super) fn start(steps: usize) -> Self {
        Self { started: host::now(), steps, state: Mutex::default() }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) fn note_build(&self, duration: Duration) {
        self.state().build = Some(duration);
    }

    /// Runs a step.
    pub(super) fn run(
        &self,
        name: &'static str,
        expected: Duration,
        work: impl FnOnce(&mut Notes) -> Result<Done>,
    ) -> Attempt {
        let number = {
            let mut state = self.state();
            state.begun.insert(name, host::now());
            state.running.push(name);
            state.begun.len()
        };
        let expected = match expected.as_secs() / 60 {
            0 => "a few seconds".to_owned(),
            minutes => format!("about {minutes} min"),
        };
        println!("\n==== {name}: step {number} of {}, {expected}", self.steps);
        self.attempt(Notes::of(name), work)
    }

    /// Runs work that counts like a step, but cannot be selected. `repeat` is the command that repeats it.
    pub(super) fn run_extra(
        &self,
        name: &'static str,
        repeat: &str,
        work: impl FnOnce(&mut Notes) -> Result<Done>,
    ) {
        self.attempt(Notes { repeats: vec![repeat.to_owned()], ..Notes::of(name) }, work);
    }

    fn attempt(&self, mut notes: Notes, work: impl FnOnce(&mut Notes) -> Result<Done>) -> Attempt {
        let started = host::now();
        let (outcome, text) = match work(&mut notes) {
            Ok(Done::Passed(text)) => (Outcome::Passed, text),
            Ok(Done::NotJudged(reason)) => (Outcome::NotJudged, reason),
            Ok(Done::Skipped(reason)) => (Outcome::Skipped, reason),
            Err(error) => (Outcome::Failed, format!("{error:#}")),
        };
        let attempt = Attempt { outcome, duration: started.elapsed(), text, notes };
        println!("---- {attempt}");
        let mut state = self.state();
        state.running.retain(|name| *name != attempt.notes.step);
        state.attempts.push(attempt.clone());
        attempt
    }

    /// Returns the outcome of the step's last attempt.
    pub(super) fn outcome(&self, name: &str) -> Option<Outcome> {
        let state = self.state();
        let last = state.attempts.iter().rfind(|attempt| attempt.notes.step == name);
        last.map(|attempt| attempt.outcome)
    }

    /// Returns a line that says how far the run is. Most labs print nothing until they end.
    pub(super) fn progress(&self) -> String {
        let state = self.state();
        let mut running = Vec::new();
        for name in &state.running {
            running.push(format!("{name} for {} s", state.begun[name].elapsed().as_secs()));
        }
        let ended = state.begun.len() - state.running.len();
        let minutes = self.elapsed().as_secs() / 60;
        format!(
            ".... {ended} of {} steps after {minutes} min; running {}",
            self.steps,
            running.join(", ")
        )
    }

    /// Returns the table of attempts, the skipped tests, and the last output of each failed step, so that the end of a
    /// long log is enough to diagnose a failure.
    pub(super) fn summary(&self) -> String {
        let mut text = String::new();
        let _infallible = self.write_summary(&mut text);
        text
    }

    fn write_summary(&self, text: &mut String) -> fmt::Result {
        let state = self.state();
        writeln!(text, "\n==== summary")?;
        for attempt in &state.attempts {
            writeln!(text, "{attempt}")?;
        }
        let all = self.elapsed().as_secs_f64();
        let build = state.build.unwrap_or_default().as_secs();
        writeln!(
            text,
            "all        {all:>7.1} s  of wall-clock time, {build} s of them for the build"
        )?;
        for Attempt { notes, .. } in state.results() {
            for reason in &notes.skipped {
                writeln!(text, "SKIPPED: {}: {reason}", notes.step)?;
            }
        }
        for attempt in state.results() {
            if attempt.outcome.fails_the_run() {
                writeln!(
                    text,
                    "{}: {}: {}",
                    attempt.outcome.name(),
                    attempt.notes.step,
                    attempt.text
                )?;
                for line in &attempt.notes.last {
                    writeln!(text, "    {line}")?;
                }
            }
        }
        Ok(())
    }

    /// Returns the line of totals. A step with skipped tests still passes, but each such test counts as skipped.
    pub(super) fn totals(&self) -> String {
        let mut passed = 0;
        let mut failed = 0;
        let mut skipped = 0;
        for attempt in self.state().results() {
            match attempt.outcome {
                Outcome::Passed => passed += 1,
                Outcome::Failed | Outcome::NotJudged => failed += 1,
                Outcome::Skipped => skipped += 1,
            }
            skipped += attempt.notes.skipped.len();
        }
        format!("{passed} passed, {failed} failed, {skipped} skipped")
    }

    /// Returns the commands that repeat what failed or was not judged, and `with_skipped` also what could not run.
    pub(super) fn repeat_commands(&self, with_skipped: bool) -> Vec<String> {
        let mut commands = Vec::new();
        for Attempt { outcome, notes, .. } in self.state().results() {
            let is_due = outcome.fails_the_run() || (with_skipped && *outcome == Outcome::Skipped);
            if !is_due {
                continue;
            }
            if notes.repeats.is_empty() {
                commands.push(format!("cargo xtask test {}", notes.step));
            } else {
                commands.extend_from_slice(&notes.repeats);
            }
        }
        commands
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::bail;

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
    fn the_totals_count_steps_and_skipped_tests() {
        let report = Report::start(4);
        report.run("a", Duration::ZERO, |_| Ok(Done::passed()));
        report.run("b", Duration::ZERO, |notes| {
            notes.count_skip("SKIPPED: no root");
            Ok(Done::Passed("kept 2/2".into()))
        });
        report.run("c", Duration::ZERO, |_| Ok(Done::Skipped("not installed".into())));
        report.run("d", Duration::ZERO, |notes| {
            (0..=LAST_LINES).for_each(|i| notes.line(&format!("line {i}")));
            bail!("broken")
        });
        let text = report.summary();
        assert!(text.contains("FAILED: d: broken\n    line 1\n"), "{text}");
        assert!(text.contains("SKIPPED: b: no root"), "{text}");
        assert_eq!(report.totals(), "2 passed, 1 failed, 2 skipped");
        assert_eq!(report.repeat_commands(false), ["cargo xtask test d"]);
        assert_eq!(report.repeat_commands(true), ["cargo xtask test c", "cargo xtask test d"]);
    }
}
