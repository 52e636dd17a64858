//! Builds the programs that a task runs, and nothing else.
//!
//! All debug builds select the whole workspace and all release builds the same three packages. Cargo thus always gives a
//! library the same features, and never compiles it a second time.

use crate::debian;
use crate::host::{self, LogTarget};
use anyhow::{Context as _, Result};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// The file, in the directory of a profile, with the compiler settings of the last build.
const SETTINGS_FILE: &str = "compiler-settings";

/// Cargo build profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// For tests and demos.
    Debug,
    /// For benchmarks.
    Release,
    /// For the package: a release build with LTO.
    Dist,
}

impl Profile {
    /// Selects the profile from a task's `--release` flag.
    pub(crate) fn of(release: bool) -> Self {
        if release { Self::Release } else { Self::Debug }
    }

    /// Returns the directory of its programs.
    pub(crate) fn dir(self) -> Result<PathBuf> {
        let name = match self {
            Self::Debug => "debug",
            Self::Release => "release",
            Self::Dist => "dist",
        };
        Ok(host::target_dir()?.join(name))
    }

    fn cargo_arguments(self) -> &'static [&'static str] {
        match self {
            Self::Debug => &["--workspace"],
            // The simulation's features must not reach the product.
            Self::Release => &["--release", "-p", "node", "-p", "cli", "-p", "chaos-tests"],
            Self::Dist => &["--profile", "dist", "-p", "node", "-p", "cli"],
        }
    }
}

/// Something that cargo builds and a task runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Program {
    Bngd,
    Bngctl,
    Lab,
    Guests,
    Sim,
    Reference,
    Replay,
    /// The example that prints the OpenAPI document.
    OpenApi,
    /// The data plane's tests with real packets.
    KernelTests,
    /// The test programs of all crates. They have no path, since cargo runs them.
    UnitTests,
}

impl Program {
    /// Returns the name of its file in the directory of a profile.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Bngd => "bngd",
            Self::Bngctl => "bngctl",
            Self::Lab => "lab",
            Self::Guests => "guests",
            Self::Sim => "sim",
            Self::Reference => "reference",
            Self::Replay => "replay",
            Self::OpenApi => "examples/openapi",
            Self::KernelTests => "kernel-tests",
            Self::UnitTests => "the unit tests",
        }
    }

    /// Returns the crate that it is built from, or `None` if it is built from all.
    pub(crate) fn krate(self) -> Option<&'static str> {
        match self {
            Self::Bngd => Some("node"),
            Self::Bngctl => Some("cli"),
            Self::Lab | Self::Guests => Some("chaos-tests"),
            Self::Sim => Some("sim"),
            Self::Reference => Some("reference"),
            Self::Replay => Some("fuzz"),
            Self::OpenApi => Some("server"),
            Self::KernelTests => Some("dataplane"),
            Self::UnitTests => None,
        }
    }

    /// Returns its path in the directory of a profile, or in a copy of that.
    pub(crate) fn path(self, dir: &Path) -> PathBuf {
        dir.join(self.name())
    }

    fn cargo_arguments(self) -> Vec<&'static str> {
        match self {
            Self::Bngd
            | Self::Bngctl
            | Self::Lab
            | Self::Guests
            | Self::Sim
            | Self::Reference
            | Self::Replay => vec!["--bin", self.name()],
            Self::OpenApi => vec!["--example", "openapi"],
            Self::KernelTests => vec!["--test", "kernel"],
            Self::UnitTests => vec!["--tests"],
        }
    }
}

/// Builds `programs`, and returns their directory.
///
/// # Errors
/// When the compilers cannot be installed or the build fails.
pub(crate) fn build(profile: Profile, programs: &[Program], log: LogTarget) -> Result<PathBuf> {
    debian::ensure(&[debian::BUILD], log)?;
    let dir = profile.dir()?;
    let names: Vec<&str> = programs.iter().map(|program| program.name()).collect();
    log.print(&format!("building {}", names.join(", ")));
    if !Program::Bngd.path(&dir).exists() {
        log.print("the first build takes a quarter of an hour or more on two cores");
    }
    let mut cargo = host::cargo();
    cargo.args(["build", "--locked"]).args(profile.cargo_arguments());
    cargo.args(programs.iter().flat_map(|program| program.cargo_arguments()));
    host::check(&mut cargo, log)?;
    std::fs::write(dir.join(SETTINGS_FILE), settings())?;
    if programs.contains(&Program::KernelTests) {
        link_kernel_tests(&dir)?;
    }
    Ok(dir)
}

/// Returns the environment variables that change how cargo compiles.
fn settings() -> String {
    let mut lines = Vec::new();
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if name.ends_with("RUSTFLAGS") || name.starts_with("CARGO_PROFILE_") {
            lines.push(format!("{name}={}\n", value.display()));
        }
    }
    lines.sort();
    lines.concat()
}

/// Whether the last build in `dir` had the compiler settings that a new one would have.
pub(crate) fn has_same_settings(dir: &Path) -> bool {
    std::fs::read_to_string(dir.join(SETTINGS_FILE)).is_ok_and(|last| last == settings())
}

/// Gives the kernel tests a fixed path, as cargo does for other programs. Their own file name contains a hash.
fn link_kernel_tests(dir: &Path) -> Result<()> {
    let mut cargo = host::cargo();
    cargo.args(["build", "--locked", "--quiet", "--workspace", "--message-format", "json"]);
    let built = host::output(cargo.args(Program::KernelTests.cargo_arguments()))?;
    let tests = String::from_utf8(built.stdout)?.lines().find_map(kernel_tests_in);
    let tests = tests.context("cargo did not build the kernel tests")?;
    let link = Program::KernelTests.path(dir);
    if link.exists() {
        std::fs::remove_file(&link)?;
    }
    Ok(std::fs::hard_link(tests, link)?)
}

/// Returns the executable in one of cargo's JSON messages, if it is that of the kernel tests.
fn kernel_tests_in(line: &str) -> Option<PathBuf> {
    let message: Value = serde_json::from_str(line).ok()?;
    let target = &message["target"];
    if target["name"] != "kernel" || target["kind"][0] != "test" {
        return None;
    }
    message["executable"].as_str().map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn kernel_test_binary_is_found_in_cargo_messages() {
        let line = |name: &str, kind: &str| {
            json!({"executable": "/target/debug/deps/kernel-1", "target": {"name": name, "kind": [kind]}})
                .to_string()
        };
        let program = Some(PathBuf::from("/target/debug/deps/kernel-1"));
        assert_eq!(kernel_tests_in(&line("kernel", "test")), program);
        for other in [line("kernel", "bin"), line("daemon", "test"), "warning: x".to_owned()] {
            assert_eq!(kernel_tests_in(&other), None, "{other}");
        }
    }
}
