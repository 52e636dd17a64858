//! The tasks under Debian's stock kernel, which runs as an ordinary process: power cuts, and the kernel tests.

use crate::debian::{self, Set};
use crate::host::{self, Chatter};
use crate::lab::{self, Profile};
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::OnceLock;

/// What the guests are started with.
const PACKAGES: &[Set] = &[debian::BUILD, debian::LAB, debian::TESTS, debian::GUESTS];
/// The test program of the data plane that wants a kernel.
const KERNEL_TESTS: (&str, &str) = ("dataplane", "kernel");

/// Flags of `powercut`.
#[derive(clap::Args)]
pub(crate) struct Powercut {
    /// How often the power is cut while callers write.
    #[arg(long, value_name = "N", default_value_t = 20)]
    cuts: u32,
    /// Replays the moments of an earlier run, which printed it.
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Leave out the single node, and try three together only.
    #[arg(long)]
    three: bool,
    /// Cut the power only in the phases that are aimed at.
    #[arg(long)]
    aimed: bool,
    /// One line of JSON on standard output, everything else on standard error.
    #[arg(long)]
    json: bool,
}

impl Powercut {
    /// Runs the task.
    ///
    /// # Errors
    /// When packages, the build or the suite fail.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        lab::need_root()?;
        if let Some(reason) = missing() {
            return Ok(skip(&reason, self.json));
        }
        lab::build(PACKAGES, Profile::Debug, Chatter::of(self.json))?;
        let mut command = host::command(binary()?);
        command.args(["powercut", "--cuts", &self.cuts.to_string()]);
        if let Some(seed) = self.seed {
            command.args(["--seed", &seed.to_string()]);
        }
        for (flag, is_set) in [("--three", self.three), ("--aimed", self.aimed)] {
            command.args(is_set.then_some(flag));
        }
        lab::start(command, self.json)
    }
}

/// Flags of `kernel`.
#[derive(clap::Args)]
pub(crate) struct Kernel {
    /// Only tests with this in their name.
    filter: Option<String>,
    /// One line of JSON on standard output, everything else on standard error.
    #[arg(long)]
    json: bool,
}

impl Kernel {
    /// Runs the task.
    ///
    /// # Errors
    /// When packages, the build or the tests fail.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        lab::need_root()?;
        if let Some(reason) = missing() {
            return Ok(skip(&reason, self.json));
        }
        lab::build(PACKAGES, Profile::Debug, Chatter::of(self.json))?;
        let mut command = host::command(binary()?);
        command.args(["kernel", "--tests"]).arg(kernel_tests()?).args(&self.filter);
        lab::start(command, self.json)
    }
}

fn skip(reason: &str, json: bool) -> ExitCode {
    if json {
        println!("{}", json!({ "skipped": reason }));
    } else {
        println!("SKIPPED: {reason}");
    }
    ExitCode::SUCCESS
}

/// Why there can be no guest here; `None` when there can.
pub(crate) fn missing() -> Option<String> {
    let architecture = Command::new("dpkg").arg("--print-architecture").output();
    let architecture =
        architecture.map(|out| String::from_utf8_lossy(&out.stdout).trim().to_owned());
    match architecture.as_deref() {
        Ok("amd64" | "i386") => None,
        Ok(other) => {
            Some(format!("user-mode-linux exists for amd64 and i386, and this is {other}"))
        }
        Err(_) => Some("user-mode-linux is a Debian package, and there is no dpkg here".into()),
    }
}

/// The program that starts guests.
///
/// # Errors
/// When cargo does not tell where it builds.
pub(crate) fn binary() -> Result<PathBuf> {
    Ok(lab::binary(Profile::Debug)?.with_file_name("guests"))
}

/// Builds the kernel tests unless they are built, with the same choice of targets as `cargo xtask test`, so that nothing is
/// compiled twice; returns their program.
///
/// # Errors
/// When the build fails.
pub(crate) fn kernel_tests() -> Result<PathBuf> {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    if let Some(program) = PROGRAM.get() {
        return Ok(program.clone());
    }
    let mut cargo = host::cargo();
    cargo.args(["build", "--workspace", "--all-targets", "--locked", "--message-format", "json"]);
    let built = host::output(&mut cargo)?.stdout;
    let built = String::from_utf8_lossy(&built);
    let program = built.lines().filter_map(program_in).next_back();
    let program = program.with_context(|| format!("cargo built no test {KERNEL_TESTS:?}"))?;
    Ok(PROGRAM.get_or_init(|| program).clone())
}

/// The program that a line of cargo's messages is about, if it is that of the kernel tests.
fn program_in(line: &str) -> Option<PathBuf> {
    let message: Value = serde_json::from_str(line).ok()?;
    let (package, test) = KERNEL_TESTS;
    let is_it = message["target"]["name"] == test
        && message["target"]["kind"][0] == "test"
        && message["package_id"].as_str()?.contains(package);
    message["executable"].as_str().filter(|_| is_it).map(PathBuf::from)
}

/// Judges the line of JSON of a run.
///
/// # Errors
/// When something failed, or nothing was tried.
pub(crate) fn verdict(value: &Value) -> Result<String> {
    let number = |name: &str| value[name].as_u64().with_context(|| format!("no {name} in {value}"));
    let [ok, failed, skipped] = [number("ok")?, number("failed")?, number("skipped")?];
    ensure!(failed == 0, "{failed} checks failed");
    ensure!(ok > 0, "nothing was checked");
    let seed = value["seed"].as_u64().map(|seed| format!(", seed {seed}")).unwrap_or_default();
    Ok(format!("{ok} checks, {skipped} skipped, {} s{seed}", number("seconds")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_of_the_kernel_tests_is_found_among_cargos_messages() {
        let line = |package: &str, kind: &str| {
            json!({"reason": "compiler-artifact", "executable": "/target/debug/deps/kernel-1",
                   "package_id": format!("path+file:///x/{package}#0.1.0"),
                   "target": {"name": "kernel", "kind": [kind]}})
            .to_string()
        };
        let program = Some(PathBuf::from("/target/debug/deps/kernel-1"));
        assert_eq!(program_in(&line("dataplane", "test")), program);
        for other in [line("dataplane", "bin"), line("node", "test"), "warning: x".to_owned()] {
            assert_eq!(program_in(&other), None, "{other}");
        }
    }

    #[test]
    fn a_run_with_a_failed_check_or_without_any_fails() {
        let line = |ok: u32, failed: u32| json!({"ok": ok, "failed": failed, "skipped": 1, "seconds": 9, "seed": 7});
        assert_eq!(verdict(&line(3, 0)).unwrap(), "3 checks, 1 skipped, 9 s, seed 7");
        assert!(verdict(&line(3, 1)).is_err());
        assert!(verdict(&line(0, 0)).is_err());
        assert!(verdict(&json!({})).is_err());
    }
}
