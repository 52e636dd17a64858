//! Turns off the services that Debian enables and starts with a new package. The labs need only the programs.

use crate::host::{self, LogTarget};
use anyhow::Result;
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// The directories in which packages put their units and init scripts.
const UNITS: &str = "/lib/systemd/system";
const INIT_SCRIPTS: &str = "/etc/init.d";

/// Runs an installation, and then stops and disables each service that it has added.
pub(super) fn install_without(apt: &mut Command, log: LogTarget) -> Result<()> {
    let units = names_in(UNITS);
    let scripts = names_in(INIT_SCRIPTS);
    // A failed installation may have started services too.
    let installed = host::check(apt.env("DEBIAN_FRONTEND", "noninteractive"), log);

    // Failures are ignored: some units cannot be disabled, and a container without an init system runs none.
    for unit in names_in(UNITS).difference(&units).filter(|name| starts_by_itself(name)) {
        // With `--root`, this also works where systemd does not run.
        host::succeeds(Command::new("systemctl").args(["--root=/", "disable", unit]));
        host::succeeds(Command::new("systemctl").args(["stop", unit]));
    }
    for script in names_in(INIT_SCRIPTS).difference(&scripts) {
        host::succeeds(Command::new("update-rc.d").args([script, "disable"]));
        host::succeeds(Command::new("invoke-rc.d").args([script, "stop"]));
    }
    installed
}

/// Returns the names in a directory, which may be missing.
fn names_in(directory: &str) -> BTreeSet<String> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

fn starts_by_itself(unit: &str) -> bool {
    let kind = Path::new(unit).extension().unwrap_or_default();
    ["service", "socket", "timer", "path"].iter().any(|known| kind == *known)
}
