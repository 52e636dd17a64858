//! `cargo xtask vm`: runs subscribers in a virtual machine with Debian's kernel, independent of the host kernel's
//! features.

pub(crate) mod image;

use crate::debian;
use crate::guests;
use crate::host::LogTarget;
use crate::lab;
use crate::programs::Profile;
use anyhow::Result;
use image::Image;
use std::process::{Command, ExitCode};

/// Default Debian release of the guest kernel. The kernel tests and power-cut tests use the Debian 12 kernel.
pub(crate) const RELEASE: &str = "trixie";

/// Flags of `vm`.
#[derive(clap::Args)]
pub(crate) struct Vm {
    /// Codename of the Debian release that provides the guest kernel.
    #[arg(long, value_name = "NAME", default_value = RELEASE)]
    release: String,
    /// Print the result as one line of JSON; other output goes to standard error.
    #[arg(long)]
    json: bool,
}

impl Vm {
    /// Runs the task.
    ///
    /// # Errors
    /// When not run as root, or when installing packages, building or starting the lab fails.
    pub(crate) fn run(&self) -> Result<ExitCode> {
        lab::require_root()?;
        if let Some(reason) = unsupported_reason() {
            return Ok(guests::skip(&reason, self.json));
        }
        let log = LogTarget::for_json(self.json);
        let mut command =
            lab::prepare(lab::programs_of(&["vm"]), &[debian::VM], Profile::Debug, self.json)?;
        command.args(arguments(&self.release, log)?);
        lab::start(command, self.json)
    }
}

/// Returns the reason why this host cannot run the guest, or `None` if it can.
pub(crate) fn unsupported_reason() -> Option<String> {
    let architecture = Command::new("dpkg").arg("--print-architecture").output();
    let architecture =
        architecture.map(|out| String::from_utf8_lossy(&out.stdout).trim().to_owned());
    match architecture.as_deref() {
        Ok("amd64") => None,
        Ok(other) => Some(format!("the guest requires amd64, but this host is {other}")),
        Err(_) => Some("the guest is built from Debian packages, but dpkg was not found".into()),
    }
}

/// Builds the guest image if it is not cached and returns the lab's arguments.
///
/// # Errors
/// When a package cannot be downloaded or has unexpected contents.
pub(crate) fn arguments(release: &str, log: LogTarget) -> Result<Vec<String>> {
    let Image { kernel, initrd } = Image::build(release, &image::PPPD, log)?;
    let text = |path: std::path::PathBuf| path.display().to_string();
    Ok(vec!["vm".into(), "--kernel".into(), text(kernel), "--initrd".into(), text(initrd)])
}
