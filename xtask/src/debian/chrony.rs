//! chrony's programs without its service.
//!
//! Debian's package would remove the host's time daemon and take its place. The labs need only the two programs, so they
//! are put into a package of their own, which apt can remove again.

use crate::host::{self, LogTarget};
use anyhow::{Context as _, Result};
use std::fs;
use std::path::Path;
use std::process::Command;

pub(super) const PACKAGE: &str = "chrony";
const PROGRAMS: [&str; 2] = ["usr/sbin/chronyd", "usr/bin/chronyc"];

pub(super) fn is_installed() -> bool {
    PROGRAMS.iter().all(|program| Path::new("/").join(program).exists())
}

/// Builds the package `chrony-programs` from Debian's, and returns its path.
pub(super) fn repack(log: LogTarget) -> Result<String> {
    let dir = host::target_dir()?.join("tools/chrony");
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    host::check(Command::new("apt-get").args(["download", PACKAGE]).current_dir(&dir), log)?;
    let original = fs::read_dir(&dir)?.next().context("apt has downloaded no chrony")??.path();
    let unpacked = dir.join("unpacked");
    host::check(Command::new("dpkg-deb").arg("--extract").arg(&original).arg(&unpacked), log)?;

    let tree = dir.join("tree");
    for subdirectory in ["DEBIAN", "usr/sbin", "usr/bin"] {
        fs::create_dir_all(tree.join(subdirectory))?;
    }
    for program in PROGRAMS {
        fs::copy(unpacked.join(program), tree.join(program))?;
    }
    let mut query = Command::new("dpkg-deb");
    query.arg("--field").arg(&original).args(["Version", "Architecture", "Maintainer", "Depends"]);
    let fields = host::output_lines(&mut query)?.join("\n");
    let control = format!(
        "Package: chrony-programs\n{fields}\nConflicts: chrony\nDescription: chronyd and chronyc for Tandem's tests\n"
    );
    fs::write(tree.join("DEBIAN/control"), control)?;
    let deb = dir.join("chrony-programs.deb");
    host::check(Command::new("dpkg-deb").arg("--build").arg(&tree).arg(&deb), log)?;
    Ok(deb.display().to_string())
}
