//! Tasks that run Debian's stock kernel as user-mode Linux guests: power-cut tests and kernel tests.

use crate::debian::{self, PackageSet};
use crate::host::{self, LogTarget};
use crate::lab::{self, Profile};
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use std::path::PathBuf;
use std::process::{Command, ExitCode};

/// Packages required to run the guests.
const PACKAGES: &[PackageSet] = &[debian::BUILD, debian::LAB, debian::TESTS, debian::GUESTS];
/// Kind and name of two targets of the data plane.
const KERNEL_TESTS: (&str, &str) = ("test", "kernel");
const BUILD_SCRIPT: (&str, &str) = ("custom-build", "build-script-build");

/// Flags of `powercut`.
#[derive(clap::Args)]
pub(crate) struct Powercut {
    /// Number of power cuts during client writes.
    #[arg(long, value_name = "N", default_value_t = 20)]
    cuts: u32,
    /// Replay the timing of an earlier run, using the seed that it printed.
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Skip the single-node test and run only the three-node test.
    #[arg(long)]
    three: bool,
    /// Run only the power cuts that target specific phases.
    #[arg(long)]
    aimed: bool,
    /// Print the result as one line of JSON; other output goes to standard error.
    #[arg(long)]
    json: bool,
}

impl Powercut {
    /// Runs the task.
    ///
    /// # Errors
    /// When not run as root, or when installing packages, building or starting the suite fails.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        lab::require_root()?;
        if let Some(reason) = unsupported_reason() {
            return Ok(skip(&reason, self.json));
        }
        lab::build(PACKAGES, Profile::Debug, LogTarget::for_json(self.json))?;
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
    /// Run only tests whose name contains this string.
    filter: Option<String>,
    /// Print the result as one line of JSON; other output goes to standard error.
    #[arg(long)]
    json: bool,
}

impl Kernel {
    /// Runs the task.
    ///
    /// # Errors
    /// When not run as root, or when installing packages, building or starting the tests fails.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        lab::require_root()?;
        if let Some(reason) = unsupported_reason() {
            return Ok(skip(&reason, self.json));
        }
        lab::build(PACKAGES, Profile::Debug, LogTarget::for_json(self.json))?;
        let mut command = host::command(binary()?);
        command.args(["kernel", "--tests"]).arg(kernel_tests()?).args(&self.filter);
        lab::start(command, self.json)
    }
}

/// Prints why a task cannot run on this host.
pub(crate) fn skip(reason: &str, json: bool) -> ExitCode {
    if json {
        println!("{}", json!({ "skipped": reason }));
    } else {
        println!("SKIPPED: {reason}");
    }
    ExitCode::SUCCESS
}

/// Returns the reason why this host cannot run guests, or `None` if it can.
pub(crate) fn unsupported_reason() -> Option<String> {
    let architecture = Command::new("dpkg").arg("--print-architecture").output();
    let architecture =
        architecture.map(|out| String::from_utf8_lossy(&out.stdout).trim().to_owned());
    match architecture.as_deref() {
        Ok("amd64" | "i386") => None,
        Ok(other) => {
            Some(format!("user-mode-linux requires amd64 or i386, but this host is {other}"))
        }
        Err(_) => Some("user-mode-linux is a Debian package, but dpkg was not found".into()),
    }
}

/// Returns the path of the `guests` binary.
///
/// # Errors
/// When `cargo metadata` fails.
pub(crate) fn binary() -> Result<PathBuf> {
    Ok(lab::binary(Profile::Debug)?.with_file_name("guests"))
}

/// Builds the kernel tests and returns the path of their binary.
///
/// # Errors
/// When the build fails.
pub(crate) fn kernel_tests() -> Result<PathBuf> {
    built(KERNEL_TESTS)
}

/// Returns the path of the program that compiles the eBPF object.
///
/// # Errors
/// When the build fails.
pub(crate) fn dataplane_build_script() -> Result<PathBuf> {
    built(BUILD_SCRIPT)
}

/// Builds the workspace once, and returns a program of the data plane.
fn built(target: (&str, &str)) -> Result<PathBuf> {
    let lines = crate::workspace::messages()?.lines();
    let program = lines.filter_map(|line| program_in(line, target)).next_back();
    program.with_context(|| format!("cargo built no {target:?}"))
}

/// Returns the file named in a cargo JSON message, if it is the data plane's target of this kind and name.
fn program_in(line: &str, (kind, name): (&str, &str)) -> Option<PathBuf> {
    let message: Value = serde_json::from_str(line).ok()?;
    let is_match = message["target"]["name"] == name
        && message["target"]["kind"][0] == kind
        && message["package_id"].as_str()?.contains("/dataplane#");
    message["filenames"][0].as_str().filter(|_| is_match).map(PathBuf::from)
}

/// Checks the JSON result of a run and returns a summary.
///
/// # Errors
/// When a check failed or none ran.
pub(crate) fn verdict(value: &Value) -> Result<String> {
    let number = |name: &str| value[name].as_u64().with_context(|| format!("no {name} in {value}"));
    let [ok, failed, skipped] = [number("ok")?, number("failed")?, number("skipped")?];
    ensure!(failed == 0, "{failed} checks failed");
    ensure!(ok > 0, "no checks ran");
    let seed = value["seed"].as_u64().map(|seed| format!(", seed {seed}")).unwrap_or_default();
    Ok(format!("{ok} checks, {skipped} skipped, {} s{seed}", number("seconds")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_test_binary_is_found_in_cargo_messages() {
        let line = |package: &str, kind: &str| {
            json!({"reason": "compiler-artifact", "filenames": ["/target/debug/deps/kernel-1"],
                   "package_id": format!("path+file:///x/{package}#0.1.0"),
                   "target": {"name": "kernel", "kind": [kind]}})
            .to_string()
        };
        let program = Some(PathBuf::from("/target/debug/deps/kernel-1"));
        assert_eq!(program_in(&line("dataplane", "test"), KERNEL_TESTS), program);
        for other in [line("dataplane", "bin"), line("node", "test"), "warning: x".to_owned()] {
            assert_eq!(program_in(&other, KERNEL_TESTS), None, "{other}");
        }
    }

    #[test]
    fn run_fails_if_a_check_failed_or_none_ran() {
        let line = |ok: u32, failed: u32| json!({"ok": ok, "failed": failed, "skipped": 1, "seconds": 9, "seed": 7});
        assert_eq!(verdict(&line(3, 0)).unwrap(), "3 checks, 1 skipped, 9 s, seed 7");
        assert!(verdict(&line(3, 1)).is_err());
        assert!(verdict(&line(0, 0)).is_err());
        assert!(verdict(&json!({})).is_err());
    }
}
