//! Tasks that run Debian's stock kernel as user-mode Linux guests: power-cut tests and kernel tests.

use crate::debian::{self, PackageSet};
use crate::host::{self, LogTarget};
use crate::programs::{Profile, Program};
use crate::{ebpf, lab};
use anyhow::Result;
use serde_json::json;
use std::process::{Command, ExitCode};

/// Packages required to run the guests.
const PACKAGES: &[PackageSet] = &[debian::TESTS, debian::GUESTS];
/// The programs of the labs that run the daemon in a guest.
pub(crate) const GUESTS: &[Program] = &[Program::Guests, Program::Bngd];

/// Flags of `powercut`.
#[derive(clap::Args)]
pub(crate) struct Powercut {
    /// Number of power cuts during client writes.
    #[arg(long, value_name = "N", default_value_t = 20)]
    cuts: u32,
    /// Replay the timing of an earlier run, using the seed that it printed.
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Run only this part.
    #[arg(long, value_name = "PART", value_parser = ["writes", "aimed", "cluster"])]
    only: Option<String>,
    /// The same as `--only cluster`.
    #[arg(long, conflicts_with = "only")]
    three: bool,
    /// The same as `--only aimed`.
    #[arg(long, conflicts_with = "only")]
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
        let mut command = lab::prepare(GUESTS, PACKAGES, Profile::Debug, self.json)?;
        command.args(["powercut", "--cuts", &self.cuts.to_string()]);
        if let Some(seed) = self.seed {
            command.args(["--seed", &seed.to_string()]);
        }
        if self.three {
            command.args(["--only", "cluster"]);
        } else if self.aimed {
            command.args(["--only", "aimed"]);
        } else if let Some(part) = &self.only {
            command.args(["--only", part]);
        }
        lab::start(command, self.json)
    }
}

/// Flags of `kernel`.
#[derive(clap::Args)]
pub(crate) struct Kernel {
    /// Run only tests whose name contains this string.
    filter: Option<String>,
    /// Run them on this machine's kernel instead.
    #[arg(long, conflicts_with = "json")]
    host: bool,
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
        if self.host {
            return self.run_on_host();
        }
        if let Some(reason) = unsupported_reason() {
            return Ok(skip(&reason, self.json));
        }
        let log = LogTarget::for_json(self.json);
        debian::ensure(&[&[debian::BUILD, debian::LAB], PACKAGES].concat(), log)?;
        let objects = ebpf::build(Profile::Debug, &[Program::Guests, Program::KernelTests], log)?;
        let dir = Profile::Debug.dir()?;
        let mut command = host::command(Program::Guests.path(&dir));
        command.args(["kernel", "--tests"]).arg(Program::KernelTests.path(&dir));
        if let Some(objects) = objects {
            command.arg("--ebpf").arg(objects);
        }
        command.args(&self.filter);
        lab::start(command, self.json)
    }

    fn run_on_host(&self) -> Result<ExitCode> {
        debian::ensure(&[debian::BUILD, debian::LAB, debian::TESTS], LogTarget::Stdout)?;
        let objects = ebpf::build(Profile::Debug, &[Program::KernelTests], LogTarget::Stdout)?;
        let mut tests = host::command(Program::KernelTests.path(&Profile::Debug.dir()?));
        if let Some(objects) = objects {
            tests.env("TANDEM_EBPF_DIR", objects);
        }
        // A test that is skipped passes, and says so only in its output.
        tests.arg("--nocapture").args(&self.filter);
        lab::start(tests, false)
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
