//! `cargo xtask hardware`: runs the daemon on Debian's kernels in QEMU, with emulated NICs.

mod qemu;

use crate::host::{self, LogTarget};
use crate::lab::{self, Profile};
use crate::vm::image::{Contents, Image};
use crate::{debian, guests, vm};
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
        let sets = [debian::BUILD, debian::LAB, debian::TESTS, debian::MODULES];
        lab::build(&sets, Profile::Debug, log)?;
        let mut command = host::command(guests::binary()?);
        command.args(arguments(&self.only, log)?);
        if let Some(dir) = &self.bin {
            // The lab runs in the repository's root.
            command.arg("--bngd").arg(std::path::absolute(dir)?.join("bngd"));
        }
        lab::start(command, self.json)
    }
}

/// Fetches or builds what the selected cases need, and returns the arguments of the `guests` binary.
///
/// # Errors
/// When a word matches no case, or a download or build fails.
pub(crate) fn arguments(only: &[String], log: LogTarget) -> Result<Vec<String>> {
    let needs = host::output(host::command(guests::binary()?).arg("hardware-needs").args(only))?;
    let mut arguments = vec!["hardware".to_owned()];
    let mut add = |flag: &str, path: &Path| arguments.push(format!("--{flag}={}", path.display()));
    add("qemu", &qemu::find(log)?);
    for need in String::from_utf8(needs.stdout)?.lines() {
        match need {
            "tests" => add("tests", &guests::kernel_tests()?),
            "objects" => add("objects", &compile_objects(log)?),
            release => {
                let Image { kernel, initrd } = Image::build(release, &INITRAMFS, log)?;
                add(release, &kernel);
                add(release, &initrd);
            }
        }
    }
    Ok([&arguments, only].concat())
}

/// Runs the data plane's build script with each compiler that is available. Returns a directory with a subdirectory
/// for each.
fn compile_objects(log: LogTarget) -> Result<PathBuf> {
    debian::ensure_available(&debian::COMPILERS, log);
    let script = guests::dataplane_build_script()?;
    let (objects, source) =
        (host::target_dir()?.join("vm/objects"), host::root().join("dataplane"));
    for clang in debian::COMPILERS.iter().flat_map(|set| set.packages) {
        let out = objects.join(clang);
        if out.exists() {
            std::fs::remove_dir_all(&out)?;
        }
        if !host::succeeds(Command::new(clang).arg("--version")) {
            continue;
        }
        std::fs::create_dir_all(&out)?;
        let mut build = Command::new(&script);
        build.current_dir(&source).env("CARGO_MANIFEST_DIR", &source).env("OUT_DIR", &out);
        host::check(build.env("CARGO_CFG_TARGET_ARCH", "x86_64").env("CLANG", clang), log)?;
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
