//! Access to the Debian archive, separate from the host's apt sources.

use crate::host::{self, LogTarget};
use anyhow::{Context as _, Result};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Debian 12, and the suite with newer programs for it.
pub(crate) const BOOKWORM_SUITES: [&str; 2] = ["bookworm", "bookworm-backports"];
/// Metapackage that depends on the newest kernel.
const KERNEL: &str = "linux-image-amd64";

/// Returns the line of `sources.list` for a suite.
pub(crate) fn source(suite: &str) -> String {
    let keys = "/usr/share/keyrings/debian-archive-keyring.gpg";
    format!("deb [signed-by={keys}] http://deb.debian.org/debian {suite} main")
}

/// A private apt configuration and package lists, kept in one directory.
pub(crate) struct Archive {
    home: PathBuf,
}

impl Archive {
    /// Sets up apt in `home` for suites such as `trixie`.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub(crate) fn new(suites: &[&str], home: &Path) -> Result<Self> {
        std::fs::create_dir_all(home.join("lists/partial"))?;
        let lines: String = suites.iter().map(|suite| source(suite) + "\n").collect();
        std::fs::write(home.join("sources.list"), lines)?;
        Ok(Self { home: home.to_owned() })
    }

    /// Sets up apt for Debian 12 and its backports.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub(crate) fn backports() -> Result<Self> {
        let home = host::target_dir()?.join("vm/apt-backports");
        std::fs::create_dir_all(home.join("archives/partial"))?;
        Self::new(&BOOKWORM_SUITES, &home)
    }

    /// Returns an `apt-get` or `apt-cache` command that uses only this archive.
    pub(crate) fn command(&self, program: &str) -> Command {
        let (home, mut command) = (self.home.display(), Command::new(program));
        for option in [
            format!("Dir::Etc::sourcelist={home}/sources.list"),
            "Dir::Etc::sourceparts=-".into(),
            format!("Dir::State::lists={home}/lists"),
            "Dir::State::status=/dev/null".into(),
            format!("Dir::Cache={home}"),
            "Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false".into(),
            "APT::Sandbox::User=root".into(),
        ] {
            command.args(["-o", &option]);
        }
        command
    }

    /// Returns the name of the newest kernel package, such as `linux-image-6.12.1+deb13-amd64`.
    ///
    /// # Errors
    /// When the archive is unreachable or lists no kernel.
    pub(crate) fn kernel(&self, log: LogTarget) -> Result<String> {
        let query = || -> Result<Option<String>> {
            let out = host::output(self.command("apt-cache").args(["depends", KERNEL]))?;
            let text = String::from_utf8_lossy_owned(out.stdout);
            let mut dependencies =
                text.lines().filter_map(|line| line.trim().strip_prefix("Depends: "));
            Ok(dependencies.find(|name| name.starts_with("linux-image-")).map(str::to_owned))
        };
        if let Ok(Some(package)) = query() {
            return Ok(package);
        }
        host::check(self.command("apt-get").arg("update"), log)?;
        query()?.with_context(|| format!("{KERNEL} depends on no kernel package"))
    }
}

/// Fills `dir` with `make`, unless it exists.
///
/// # Errors
/// The error of `make`, or when the directory cannot be written.
pub(crate) fn cached(dir: &Path, make: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    if dir.exists() {
        return Ok(());
    }
    let part = dir.with_file_name("part");
    if part.exists() {
        std::fs::remove_dir_all(&part)?;
    }
    std::fs::create_dir_all(&part)?;
    make(&part)?;
    // Rename last, so that a partial tree is never mistaken for a cached one.
    Ok(std::fs::rename(&part, dir)?)
}

/// Unpacks the packages that are in `dir` into it, except for the paths that match `excluded`, and deletes them.
///
/// # Errors
/// When a package is damaged.
pub(crate) fn unpack(dir: &Path, excluded: &[String], log: LogTarget) -> Result<()> {
    let options: Vec<String> = excluded.iter().map(|path| format!("--exclude={path}")).collect();
    let each = "for deb in *.deb; do \
                dpkg-deb --fsys-tarfile \"$deb\" | tar -x --keep-directory-symlink \"$@\"; rm \"$deb\"; done";
    shell(each, &[&["sh".to_owned()], &options[..]].concat(), dir, log)
}

/// Runs a shell command in `dir`; `args` are `$0`, `$1` and so on.
pub(crate) fn shell(
    line: &str,
    args: &[impl AsRef<OsStr>],
    dir: &Path,
    log: LogTarget,
) -> Result<()> {
    host::check(Command::new("sh").args(["-ec", line]).args(args).current_dir(dir), log)
}
