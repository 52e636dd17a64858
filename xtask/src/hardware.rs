//! `cargo xtask hardware`: runs the daemon on Debian's kernels in QEMU, with emulated NICs.

mod qemu;

use crate::host::{self, LogTarget};
use crate::programs::{self, Profile, Program};
use crate::vm::image::{Contents, Image};
use crate::{debian, ebpf, guests, lab, vm};
use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The initramfs only mounts the host's file system, which has all further programs and modules.
const INITRAMFS: Contents = Contents {
    name: "hardware",
    init: "chaos-tests/src/hardware/init.sh",
    modules: &["virtio_pci", "9pnet_virtio", "9p"],
    has_pppd: false,
};

/// The case that runs the data plane's tests.
pub(crate) const KERNEL_TESTS_CASE: &str = "6.1/kernel-tests";

/// Flags of `hardware`.
#[derive(clap::Args)]
pub(crate) struct Hardware {
    /// Run only the cases whose name contains one of these words.
    #[arg(value_name = "CASE")]
    only: Vec<String>,
    /// Use the bngd in this directory instead of this checkout's.
    #[arg(long, value_name = "DIR")]
    bin: Option<PathBuf>,
    /// Print the result as one line of JSON; other output goes to standard error.
    #[arg(long)]
    json: bool,
}

impl Hardware {
    /// Runs the task.
    ///
    /// # Errors
    /// When not run as root, or when fetching packages, building or starting the lab fails.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        lab::require_root()?;
        if let Some(reason) = vm::unsupported_reason() {
            return Ok(guests::skip(&reason, self.json));
        }
        let log = LogTarget::for_json(self.json);
        let packages = [debian::TESTS, debian::MODULES];
        let mut command = lab::prepare(guests::GUESTS, &packages, Profile::Debug, self.json)?;
        let dir = Profile::Debug.dir()?;
        if needs(&dir, &self.only)?.iter().any(|need| need == "tests") {
            programs::build(Profile::Debug, &[Program::KernelTests], log)?;
        }
        command.args(arguments(&dir, &self.only, log)?);
        if let Some(dir) = &self.bin {
            // The lab runs in the repository's root.
            command.arg("--bngd").arg(std::path::absolute(dir)?.join("bngd"));
        }
        lab::start(command, self.json)
    }
}

/// Returns the names of all cases. `dir` has the programs.
///
/// # Errors
/// When `guests` does not run.
pub(crate) fn cases(dir: &Path) -> Result<Vec<String>> {
    host::output_lines(host::command(Program::Guests.path(dir)).arg("hardware-cases"))
}

/// Returns the flags of `guests hardware` that the selected cases need.
fn needs(dir: &Path, only: &[String]) -> Result<Vec<String>> {
    host::output_lines(host::command(Program::Guests.path(dir)).arg("hardware-needs").args(only))
}

/// Fetches or compiles what the selected cases need, and returns the arguments of `guests`. `dir` has the programs.
///
/// # Errors
/// When a word matches no case, or a download or build fails.
pub(crate) fn arguments(dir: &Path, only: &[String], log: LogTarget) -> Result<Vec<String>> {
    let mut arguments = vec!["hardware".to_owned()];
    let mut add = |flag: &str, path: &Path| arguments.push(format!("--{flag}={}", path.display()));
    add("qemu", &qemu::find(log)?);
    for need in &needs(dir, only)? {
        match need.as_str() {
            "tests" => add("tests", &Program::KernelTests.path(dir)),
            "objects" => add("objects", &compile_objects(dir, log)?),
            release => {
                let Image { kernel, initrd } = Image::build(release, &INITRAMFS, log)?;
                add(release, &kernel);
                add(release, &initrd);
            }
        }
    }
    Ok([&arguments, only].concat())
}

/// Compiles the eBPF programs with each compiler that is available. Returns a directory with a subdirectory for each.
fn compile_objects(dir: &Path, log: LogTarget) -> Result<PathBuf> {
    debian::ensure_available(&debian::COMPILERS, log);
    let objects = dir.join("ebpf-by-compiler");
    for clang in debian::COMPILERS.iter().flat_map(|set| set.packages) {
        let out = objects.join(clang);
        if out.exists() {
            std::fs::remove_dir_all(&out)?;
        }
        if host::succeeds(Command::new(clang).arg("--version")) {
            host::check(ebpf::compiler(&out)?.env("CLANG", clang), log)?;
        }
    }
    Ok(objects)
}

/// Checks the JSON result of a run and returns a summary.
///
/// # Errors
/// When a case failed, a lost frame was not counted, or no case ran.
pub(crate) fn verdict(value: &Value) -> Result<String> {
    let number = |name: &str| value[name].as_u64().with_context(|| format!("no {name} in {value}"));
    let [cases, failed, uncounted] = [number("cases")?, number("failed")?, number("uncounted")?];
    ensure!(cases > 0, "no case ran");
    ensure!(
        failed + uncounted == 0,
        "{failed} of {cases} cases failed, {uncounted} frames uncounted"
    );
    Ok(format!("{cases} cases, {} frames accounted for", number("offered")?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn run_fails_on_a_failed_case_an_uncounted_frame_or_no_case() {
        let line = |[cases, failed, uncounted]: [u32; 3]| json!({"cases": cases, "failed": failed, "uncounted": uncounted, "offered": 9});
        assert_eq!(verdict(&line([2, 0, 0])).unwrap(), "2 cases, 9 frames accounted for");
        for numbers in [[2, 1, 0], [2, 0, 1], [0, 0, 0]] {
            assert!(verdict(&line(numbers)).is_err(), "{numbers:?}");
        }
    }
}
