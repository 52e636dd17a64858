//! The programs of one test run, and how a step starts them.

use super::report::{Done, Notes};
use super::steps::Verdict;
use crate::host;
use crate::lab::LastObject;
use crate::package;
use crate::programs::{Profile, Program};
use anyhow::{Context as _, Result, bail};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// The exit code of a lab whose first failed check was spoiled by a stall of the host.
const EXIT_NOT_JUDGED: i32 = 75;
pub(super) const NEEDS_ROOT: &str = "needs root, for network namespaces and BPF";

/// A directory with copies of the programs, so that a build during the run does not replace them. It is removed on drop.
pub(super) struct Site {
    pub(super) dir: PathBuf,
    /// The seed of the run's random tests.
    pub(super) seed: u32,
    /// The Debian package of those programs, once a step has needed it.
    deb: Mutex<Option<PathBuf>>,
}

impl Site {
    /// Creates the directory, and removes those of runs that were interrupted.
    pub(super) fn new(seed: u32) -> Result<Self> {
        let runs = host::target_dir()?.join("test/runs");
        std::fs::create_dir_all(&runs)?;
        for run in std::fs::read_dir(&runs)? {
            let run = run?;
            if !Path::new("/proc").join(run.file_name()).exists() {
                std::fs::remove_dir_all(run.path())?;
            }
        }
        Self::at(runs.join(std::process::id().to_string()), seed)
    }

    pub(super) fn at(dir: PathBuf, seed: u32) -> Result<Self> {
        std::fs::create_dir_all(&dir)?;
        Ok(Self { dir, seed, deb: Mutex::default() })
    }

    pub(super) fn copy_programs(&self, from: &Path, programs: &[Program]) -> Result<()> {
        for program in programs.iter().filter(|program| **program != Program::UnitTests) {
            let copied = std::fs::copy(program.path(from), self.path(*program));
            copied.with_context(|| format!("cannot copy {}", program.name()))?;
        }
        Ok(())
    }

    pub(super) fn path(&self, program: Program) -> PathBuf {
        program.path(&self.dir)
    }

    /// Packages the programs once, and returns the package's path.
    pub(super) fn deb(&self) -> Result<PathBuf> {
        let mut deb = self.deb.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(path) = &*deb {
            return Ok(path.clone());
        }
        let path = package::assemble(Profile::Debug, &self.dir, &self.dir)?;
        Ok(deb.insert(path).clone())
    }

    /// Runs a lab in namespaces of its own.
    pub(super) fn lab(
        &self,
        arguments: &[impl AsRef<OsStr>],
        notes: &mut Notes,
        verdict: Verdict,
    ) -> Result<Done> {
        let mut lab = host::command(self.path(Program::Lab));
        judge(lab.arg("--isolated").args(arguments), notes, verdict)
    }

    /// Runs a lab in virtual machines.
    pub(super) fn guests(
        &self,
        arguments: &[impl AsRef<OsStr>],
        notes: &mut Notes,
        verdict: Verdict,
    ) -> Result<Done> {
        judge(host::command(self.path(Program::Guests)).args(arguments), notes, verdict)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // The next run removes what remains.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Runs a lab with `--json`, and applies `verdict` to its result.
fn judge(command: &mut Command, notes: &mut Notes, verdict: Verdict) -> Result<Done> {
    if !host::is_root() {
        return Ok(Done::Skipped(NEEDS_ROOT.into()));
    }
    let mut last = LastObject::default();
    let mut reason = None;
    let status = host::lines(command.arg("--json"), |line| {
        last.line(line, |text| {
            // The lab's hint names a copy of the program that is gone after the run. The summary has a better one.
            if text.starts_with("to repeat") {
                return;
            }
            notes.print(text);
            if let Some(error) = text.strip_prefix("lab: ").or(text.strip_prefix("guests: ")) {
                reason = Some(error.to_owned());
            }
        });
    })?;
    let line = last.0.unwrap_or_default();
    notes.print(&line);
    if !status.success() {
        let reason = reason.unwrap_or_else(|| format!("{}: {status}", host::command_line(command)));
        if status.code() == Some(EXIT_NOT_JUDGED) {
            return Ok(Done::NotJudged(reason));
        }
        bail!("{reason}");
    }
    verdict(&serde_json::from_str(&line).context("the lab printed no JSON result")?)
}

/// Runs a command, prints its output and records the tests that it skipped.
pub(super) fn run_logged(command: &mut Command, notes: &mut Notes) -> Result<Done> {
    let status = host::lines(command, |line| notes.print(line))?;
    if !status.success() {
        bail!("{} failed", host::command_line(command));
    }
    Ok(Done::passed())
}
