//! Finds a QEMU that emulates Intel's igb, which needs version 8.

use crate::archive::{Archive, BOOKWORM_SUITES, cached, unpack};
use crate::debian;
use crate::host::{self, LogTarget};
use anyhow::{Result, ensure};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAM: &str = "qemu-system-x86_64";
/// Runs the unpacked QEMU with the libraries, modules and firmware beside it.
const WRAPPER: &str = r#"#!/bin/sh
usr=$(dirname "$0")/usr
export LD_LIBRARY_PATH="$usr/lib/x86_64-linux-gnu:$usr/../lib/x86_64-linux-gnu"
export QEMU_MODULE_DIR="$usr/lib/x86_64-linux-gnu/qemu"
exec "$usr/bin/qemu-system-x86_64" -L "$usr/share/qemu" -L "$usr/share/seabios" -L /usr/share/seabios "$@"
"#;

/// Returns the program. On Debian 12 it is unpacked from the backports into `target/vm`, and not installed.
///
/// # Errors
/// When the packages cannot be fetched, or their QEMU has no igb either.
pub(super) fn find(log: LogTarget) -> Result<PathBuf> {
    let mut program = PathBuf::from(PROGRAM);
    if has_igb(&program) {
        return Ok(program);
    }
    if debian::is_bookworm() {
        let dir = host::target_dir()?.join("vm/qemu");
        cached(&dir, |dir| unpack_backport(&Archive::backports()?, dir, log))?;
        program = dir.join(PROGRAM);
    } else {
        debian::ensure(&[debian::VM], log)?;
    }
    ensure!(has_igb(&program), "{} does not emulate igb; QEMU 8 does", program.display());
    Ok(program)
}

fn has_igb(program: &Path) -> bool {
    // A list of all devices would load every module, also those of the host's older QEMU.
    let options = Command::new(program).args(["-device", "igb,help"]).output();
    options.is_ok_and(|out| String::from_utf8_lossy(&out.stdout).contains("igb options"))
}

/// Unpacks QEMU into `dir`, with those of its dependencies that the host lacks.
fn unpack_backport(archive: &Archive, dir: &Path, log: LogTarget) -> Result<()> {
    host::check(archive.command("apt-get").arg("update"), log)?;
    let mut download = archive.command("apt-get");
    download.args(["-o", "Dir::State::status=/var/lib/dpkg/status", "-o", "Debug::NoLocking=1"]);
    download.arg("-o").arg(format!("Dir::Cache::archives={}", dir.display()));
    download.args(["install", "--download-only", "--yes", "--no-install-recommends"]);
    host::check(download.args(["--target-release", BOOKWORM_SUITES[1], "qemu-system-x86"]), log)?;
    unpack(dir, &[], log)?;
    let wrapper = dir.join(PROGRAM);
    std::fs::write(&wrapper, WRAPPER)?;
    Ok(std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755))?)
}
