//! The last result of each step, in `target/test/record`. A pass is valid while the step's inputs are unchanged.

use super::report::{Attempt, Outcome};
use super::steps::{Step, Tier};
use crate::host;
use crate::workspace::{self, Crate};
use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;

/// The stored results, and the checkout as it was when this run began.
pub(super) struct Record {
    dir: PathBuf,
    crates: Vec<Crate>,
    /// The path of each file, and a digest of its contents.
    files: Vec<(String, u64)>,
    /// The abbreviated commit, with a `+` if there are uncommitted changes.
    commit: String,
}

impl Record {
    pub(super) fn open() -> Result<Self> {
        let mut files = Vec::new();
        for path in workspace::files()? {
            let contents = std::fs::read(host::root().join(&path));
            let mut digest = DefaultHasher::new();
            digest.write(&contents.with_context(|| format!("cannot read {path}"))?);
            files.push((path, digest.finish()));
        }
        let head = host::output_lines(host::git().args(["rev-parse", "--short=8", "HEAD"]))?;
        let mut commit = head.concat();
        if !host::output_lines(host::git().args(["status", "--porcelain"]))?.is_empty() {
            commit.push('+');
        }
        let dir = host::target_dir()?.join("test/record");
        Ok(Self { dir, crates: workspace::crates()?, files, commit })
    }

    #[cfg(test)]
    pub(super) fn of_files(dir: PathBuf, files: Vec<(String, u64)>) -> Self {
        Self { dir, crates: Vec::new(), files, commit: String::new() }
    }

    /// Returns the path prefixes on which a step's result depends: its subject or else the crates of its
    /// programs, its further files and the lock file.
    fn input_paths(&self, step: &Step) -> Vec<String> {
        let mut names = Vec::new();
        if step.subject.is_none() {
            for program in step.programs {
                match program.krate() {
                    Some(name) => names.push(name),
                    None => names.extend(self.crates.iter().map(|krate| krate.name.as_str())),
                }
            }
        }
        let mut inputs = workspace::inputs(&self.crates, &names);
        let paths = step.subject.unwrap_or_default().iter().chain(step.files);
        inputs.extend(paths.map(|&path| path.to_owned()));
        inputs
    }

    /// Returns a digest of the step's inputs.
    fn inputs(&self, step: &Step) -> String {
        let inputs = self.input_paths(step);
        let mut digest = DefaultHasher::new();
        for file in &self.files {
            if workspace::is_input(&inputs, &file.0) {
                file.hash(&mut digest);
            }
        }
        format!("{:016x}", digest.finish())
    }

    fn path(&self, step: &Step) -> PathBuf {
        self.dir.join(format!("{}.json", step.name))
    }

    /// Stores a result. Each step has a file of its own, so that neither a second run nor an interruption loses another's.
    pub(super) fn store(&self, step: &Step, attempt: &Attempt) -> Result<()> {
        let entry = json!({
            "outcome": attempt.outcome.name(),
            "text": attempt.text,
            "seconds": attempt.duration.as_secs(),
            "commit": self.commit,
            "inputs": self.inputs(step),
        });
        std::fs::create_dir_all(&self.dir)?;
        Ok(std::fs::write(self.path(step), entry.to_string())?)
    }

    /// Returns the last result. A file that was cut short counts as no result.
    fn last(&self, step: &Step) -> Option<Value> {
        serde_json::from_slice(&std::fs::read(self.path(step)).ok()?).ok()
    }

    pub(super) fn has_valid_pass(&self, step: &Step) -> bool {
        let Some(last) = self.last(step) else { return false };
        last["outcome"] == Outcome::Passed.name() && last["inputs"] == self.inputs(step)
    }

    /// Returns the table of `test --status`.
    pub(super) fn status(&self, steps: &[Step]) -> String {
        let mut table = format!(
            "{:<20} {:<6} {:<11} {:<10} {:>6}\n",
            "STEP", "RUN BY", "RESULT", "COMMIT", "TIME"
        );
        for step in steps {
            let tier = match step.tier {
                Tier::Both => "both",
                Tier::Short => "test",
                Tier::Long => "--all",
            };
            let _infallible =
                writeln!(table, "{:<20} {tier:<6} {}", step.name, self.describe(step));
        }
        let of_all: Vec<&Step> = steps.iter().filter(|step| step.tier != Tier::Short).collect();
        let valid = of_all.iter().filter(|step| self.has_valid_pass(step)).count();
        table + &format!("{valid} of the {} steps of --all have a valid pass\n", of_all.len())
    }

    fn describe(&self, step: &Step) -> String {
        let Some(last) = self.last(step) else { return "not run".to_owned() };
        let outcome = last["outcome"].as_str().unwrap_or_default();
        let commit = last["commit"].as_str().unwrap_or_default();
        let seconds = last["seconds"].as_u64().unwrap_or_default();
        let remark = if last["inputs"] == self.inputs(step) {
            last["text"].as_str().and_then(|text| text.lines().next()).unwrap_or_default()
        } else {
            "outdated: its inputs have changed"
        };
        let remark: String = remark.chars().take(70).collect();
        format!("{outcome:<11} {commit:<10} {seconds:>4} s  {remark}").trim_end().to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_ends_the_passes_of_its_own_slow_steps_and_of_the_quick_ones() {
        let record = Record::open().unwrap();
        let outdated_by = |path: &str| {
            let mut steps = super::super::steps::all();
            steps.retain(|step| workspace::is_input(&record.input_paths(step), path));
            Vec::from_iter(steps.iter().map(|step| step.name))
        };
        let by_console = outdated_by("management/console/src/lib.rs");
        for name in ["unit", "demo", "console-long", "upgrade"] {
            assert!(by_console.contains(&name), "{name}");
        }
        for kind in ["kernel", "hardware", "powercut", "simulation"] {
            assert!(!by_console.iter().any(|name| name.starts_with(kind)), "{by_console:?}");
        }
        let by_data_plane = outdated_by("dataplane/bpf/access.h");
        assert!(by_data_plane.contains(&"kernel-9") && by_data_plane.contains(&"hardware-1"));
    }
}
